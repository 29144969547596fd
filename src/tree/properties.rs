//! The files `properties` and `credentials`.

use holdfast_core::world::view::View;
use holdfast_model::{
    refusal::Refusal,
    values::properties::{Owner, Properties},
    wish::Wish,
};

use super::{args::Args, read_volume::Text, value::invalid};

/// The object in whose directory the file is.
fn owner<'v>(view: &'v View, args: &Args<'_>) -> (Owner, Option<&'v Properties>) {
    if let Some(volume) = args.volume(view) {
        (Owner::Volume(volume.name.clone()), Some(&volume.properties))
    } else if let Some(group) = args.group(view) {
        (Owner::Group(group.name.clone()), Some(&group.properties))
    } else if let Some(member) = args.member(view) {
        (Owner::Member(member.name.clone()), Some(&member.properties))
    } else {
        (Owner::Cluster, view.intent.cluster.as_ref().map(|cluster| &cluster.properties))
    }
}

pub fn read(view: &View, args: &Args<'_>) -> Text {
    Some(owner(view, args).1.unwrap_or(&Properties::default()).to_string())
}

pub fn write(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let (owner, now) = owner(view, args);
    if value == "none" && now.is_some_and(|now| !now.is_empty()) {
        return Err(invalid(
            "\"none\" removes nothing here, since Proxmox, Kubernetes or Incus may need these properties: \
             remove each one by writing KEY="
                .to_owned(),
        ));
    }
    Ok(Wish::SetProperties(owner, Properties::parse(value)?))
}

pub fn credentials(view: &View, _: &Args<'_>) -> Text {
    Some(view.intent.cluster.as_ref().map_or(&Properties::default(), |it| &it.credentials).to_string())
}

/// The refusal quotes nothing: everyone may read `errors`.
pub fn set_credentials(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let changes = Properties::parse(value).ok().filter(|it| it.unfit_key().is_none());
    let changes = changes.filter(|it| !it.is_empty() || credentials(view, args).as_deref() == Some(value));
    let unfit = || {
        invalid(
            "what was written into \"credentials\" is not of the form KEY=VALUE: see holdfast help api"
                .to_owned(),
        )
    };
    Ok(Wish::SetProperties(Owner::Credentials, changes.ok_or_else(unfit)?))
}
