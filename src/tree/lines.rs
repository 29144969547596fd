//! A value that arrives in several writes, as bash's `echo` and `printf` send it.
//!
//! Shells ignore errors of close(2), and no write says whether another follows. So each write requests all lines
//! so far. If one is refused, the earlier ones are undone and the later ones are refused too.

use holdfast_core::world::view::View;
use holdfast_model::{
    intent::Volume,
    refusal::{Errno, Refusal},
    values::properties::Properties,
    wish::{DeviceChange, Or, ServeWish, VolumeChange, Wish},
};

use super::{
    path,
    value::{invalid, is_blank_rest},
    verbs::{self, for_leader},
};

/// What was written through one open file.
#[derive(Default)]
pub struct Lines {
    text: Vec<u8>,
    /// The file's text and its volume before the first line.
    old_text: Vec<u8>,
    old_volume: Option<Volume>,
    /// The request of the newest write, and the last one that may be in force.
    asked: Option<Wish>,
    applied: Option<Wish>,
    refusal: Option<Refusal>,
}

fn volume_at<'v>(view: &'v View, path: &str) -> Option<&'v Volume> {
    path::find(view, path)?.args.volume(view)
}

impl Lines {
    /// The requests for one more write, to be made in this order. Report their result to [`Lines::answered`].
    pub fn write(
        &mut self,
        view: &View,
        path: &str,
        bytes: &[u8],
        offset: u64,
    ) -> Result<Vec<Wish>, Refusal> {
        if is_blank_rest(bytes, offset) && self.text.is_empty() {
            return Ok(Vec::new());
        }
        // A refused write does not advance the offset, so the next line looks like a first one. A retry is one.
        if let Some(refusal) = self.refusal.as_ref().filter(|_| offset > 0 || bytes != self.text) {
            let text = format!("{refusal}; the later lines were ignored: write all settings on one line");
            return Err(refusal.reworded(text));
        }
        let volume = volume_at(view, path);
        if offset == 0 || self.text.is_empty() {
            let old_text = path::read(view, path).unwrap_or_default();
            *self = Self { old_text, old_volume: volume.cloned(), ..Self::default() };
        } else if volume.map(Volume::first_id) != self.old_volume.as_ref().map(Volume::first_id) {
            self.applied = None;
            return Err(invalid(format!("{path:?} belongs to another volume now: open it again")));
        }
        if offset != self.text.len() as u64 {
            return verbs::write(view, path, bytes, offset).map(|wish| vec![wish]);
        }
        self.text.extend(bytes);
        if is_heading(&self.text) {
            return Ok(Vec::new());
        }
        let wish = verbs::write(view, path, &self.text, 0)?;
        if self.applied.as_ref() == Some(&wish) {
            return Ok(Vec::new());
        }
        let mut wishes = if self.starts_over(view, path, &wish) { self.undo(view, path) } else { Vec::new() };
        wishes.push(self.asked.insert(wish).clone());
        Ok(wishes)
    }

    /// All lines so far.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Notes the result of a write. After a refusal, returns the requests that undo the earlier lines.
    pub fn answered(&mut self, view: &View, path: &str, refusal: Option<&Refusal>) -> Vec<Wish> {
        let is_unknown = refusal.is_some_and(|it| it.errno == Errno::TimedOut);
        if is_unknown && self.applied.is_none() && self.refusal.is_none() {
            // The first line may still commit. It is undone only if another line follows.
            self.refusal = refusal.cloned();
            return Vec::new();
        }
        let may_be_applied = refusal.is_none() || is_unknown;
        self.applied = self.asked.take().filter(|_| may_be_applied).or(self.applied.take());
        let Some(refusal) = refusal else { return Vec::new() };
        self.refusal.get_or_insert_with(|| refusal.clone());
        let wishes = self.undo(view, path);
        self.applied = None;
        wishes
    }

    /// The refusal, with what became of the earlier lines.
    pub fn undone(&mut self, view: &View, path: &str, refusal: &Refusal) -> Refusal {
        let result = if path::read(view, path).as_ref() == Some(&self.old_text) {
            "the earlier lines were undone".to_owned()
        } else {
            format!("the earlier lines could not all be undone: cat {path}")
        };
        self.refusal.insert(refusal.reworded(format!("{refusal}; {result}"))).clone()
    }

    /// An earlier line has placed a new volume, but settings like `filesystem` and `pool` have to come first.
    fn starts_over(&self, view: &View, path: &str, wish: &Wish) -> bool {
        let (Wish::ChangeVolume(_, change), Some(now)) = (wish, volume_at(view, path)) else { return false };
        let mut new = now.clone();
        change.apply(&mut new);
        change.size.is_some() && new != *now && view.intent.is_deployed(now) && self.is_new(view, now)
    }

    /// It had no copies before the first line, and none has been usable since. So giving them up loses nothing.
    fn is_new(&self, view: &View, now: &Volume) -> bool {
        let is_free = !now.hold && now.clients.is_empty() && now.service.is_none();
        self.old_volume.as_ref().is_some_and(|old| old.size.is_none() || old.undeployed)
            && view.intent.assignments.get(&now.id).is_none_or(|a| is_free && !a.born && a.from.is_none())
    }

    fn undo(&self, view: &View, path: &str) -> Vec<Wish> {
        let wishes = match (&self.applied, self.old_volume.as_ref().zip(volume_at(view, path))) {
            (None, _) => Vec::new(),
            (Some(Wish::SetProperties(owner, changes)), _) => {
                let old =
                    Properties::parse(String::from_utf8_lossy(&self.old_text).trim()).unwrap_or_default();
                let pair =
                    |(key, _): (&str, _)| (key.to_owned(), old.get(key).unwrap_or_default().to_owned());
                return vec![Wish::SetProperties(owner.clone(), changes.iter().map(pair).collect())];
            }
            (Some(Wish::Serve(..)), Some((old, _))) => undo_serve(old),
            (Some(Wish::ChangeVolume(name, change)), Some((old, now))) if change.options.is_none() => {
                let all = match self.is_new(view, now) {
                    true => undo_creation(old, change, view.intent.is_deployed(now)).into(),
                    false => vec![undo_settings(old, change)],
                };
                all.into_iter().map(|change| Wish::ChangeVolume(name.clone(), change)).collect()
            }
            (Some(_), _) => return Vec::from_iter(verbs::write(view, path, &self.old_text, 0)),
        };
        wishes.into_iter().map_while(|wish| for_leader(view, wish).ok()).collect()
    }
}

/// Comments before the first setting.
fn is_heading(text: &[u8]) -> bool {
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    text.starts_with(b"# ")
        && text.len() <= super::args::VALUE_MAX_BYTES
        && lines.all(|line| line.is_empty() || line.starts_with(b"#"))
}

fn undo_serve(old: &Volume) -> Vec<Wish> {
    let line = ServeWish::Line(old.service.as_ref().map(|it| it.spec.clone().into()));
    let line = Wish::Serve(old.name.clone(), line);
    // `none` in `serve` resets `serve-on`.
    let stop = Wish::Serve(old.name.clone(), ServeWish::Stop);
    vec![if old.service_stopped { Wish::All(vec![line, stop]) } else { line }]
}

/// The old values of the keys in `change`, except sizes: copies cannot shrink.
fn undo_settings(old: &Volume, change: &VolumeChange) -> VolumeChange {
    fn old_value<T: Clone>(changed: &Option<Or<T>>, old: &Option<T>) -> Option<Or<T>> {
        changed.as_ref().map(|_| old.clone().map_or(Or::Default, Or::Set))
    }
    VolumeChange {
        replicas: old_value(&change.replicas, &old.replicas),
        pool: old_value(&change.pool, &old.pool),
        spread: old_value(&change.spread, &old.spread),
        filesystem: old_value(&change.filesystem, &old.filesystem),
        place: change.place.as_ref().map(|_| old.place.clone()),
        zones: change.place.as_ref().and(old.zones.clone()),
        group: change.group.as_ref().map(|_| old.group.clone()),
        ..VolumeChange::default()
    }
}

/// The first change gives up the copies and sizes, and the second brings back what had no size.
fn undo_creation(old: &Volume, change: &VolumeChange, is_deployed: bool) -> [VolumeChange; 2] {
    let device = |nr: &u16| {
        (*nr, old.more.get(nr).copied().flatten().map_or(DeviceChange::Remove, DeviceChange::Size))
    };
    [
        VolumeChange {
            deployed: is_deployed.then_some(false),
            size: old.size,
            no_size: true,
            peers: change.peers.map(|_| old.peers),
            sector_size: change.sector_size.map(|_| old.sector_size),
            devices: change.devices.keys().map(device).collect(),
            ..undo_settings(old, change)
        },
        VolumeChange {
            deployed: Some(!old.undeployed),
            devices: old.more.keys().map(|nr| (*nr, DeviceChange::Make)).collect(),
            ..VolumeChange::default()
        },
    ]
}
