//! The files `serve`, `serve-on`, `serve-chap` and `serving`.

use holdfast_core::{status::services, world::view::View};
use holdfast_model::{
    intent::Volume,
    refusal::Refusal,
    values::{
        names::{BoxName, VolumeName},
        service::{Chap, Spec},
    },
    wish::{ServeWish, Wish},
};

use super::{
    args::Args,
    read_volume::{Text, or_none},
    value::{invalid, is_off},
};

fn ask(args: &Args<'_>, wish: ServeWish) -> Result<Wish, Refusal> {
    Ok(Wish::Serve(VolumeName::new(args.volume)?, wish))
}

pub fn line(view: &View, args: &Args<'_>) -> Text {
    or_none(args.volume(view)?.service.as_ref().map(|service| &service.spec))
}

pub fn set_line(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let old = args.volume(view).and_then(|volume| Some(&volume.service.as_ref()?.spec));
    ask(args, ServeWish::Line(if is_off(value) { None } else { Some(Spec::replacing(value, old)?.into()) }))
}

pub fn chap(view: &View, args: &Args<'_>) -> Text {
    or_none(args.volume(view)?.chap.as_ref())
}

pub fn set_chap(_: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let chap = || {
        Chap::parse(value)
            .map_err(|why| invalid(format!("what was written into \"serve-chap\" is refused, since {why}")))
    };
    ask(args, ServeWish::Chap(if is_off(value) { None } else { Some(chap()?.into()) }))
}

pub fn on(view: &View, args: &Args<'_>) -> Text {
    let volume = args.volume(view)?;
    or_none((!volume.service_stopped).then(|| ordered_box(volume).map_or("auto", BoxName::as_str)))
}

/// The box that the operator has moved the service to.
pub fn ordered_box(volume: &Volume) -> Option<&BoxName> {
    let run = volume.wanted_service().and_then(|it| it.next.as_ref().or(it.run.as_ref()))?;
    run.ordered.then_some(&run.on)
}

pub fn set_on(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let wish = match value {
        "auto" => ServeWish::Auto,
        _ if is_off(value) && !view.intent.members.contains_key(value) => ServeWish::Stop,
        _ => ServeWish::Move(BoxName::new(value)?),
    };
    ask(args, wish)
}

pub fn serving(view: &View, args: &Args<'_>) -> Text {
    let volume = args.volume(view)?;
    let commands =
        volume.wanted_service().map(|it| it.spec.client_commands(volume.first_id(), volume.chap.as_deref()));
    let failure = volume.wanted_service().and_then(services::failed_migration);
    let lines = or_none(services::serving(view, volume))
        .into_iter()
        .chain(commands.unwrap_or_default())
        .chain(failure);
    Some(lines.collect::<Vec<_>>().join("\n"))
}

pub fn handed_over(view: &View, _: &Args<'_>) -> Text {
    let names = services::handed_over_from_here(view);
    Some(if names.is_empty() { "-".to_owned() } else { names.join(" ") })
}
