//! Names as LINSTOR treats them: compared without regard to case, and shown as first written.

use holdfast_model::{
    intent::Group,
    refusal::quote,
    values::names::{BoxName, GroupName, LabelName, NAME_MAX_BYTES, PoolName, VolumeName},
};
use holdfast_tree::inventory::{Inventory, Leg, Member, Scope, Volume};

use super::{
    body::Field,
    failure::{Code, Failure, LAG, Result},
};

pub const DEFAULT_GROUP: &str = "DfltRscGrp";
pub const DISKLESS_POOL: &str = "DfltDisklessStorPool";
/// Groups whose names differ, in the API and in the tree. Incus names a group after its pool, which is often `default`.
const GROUPS: [(&str, &str); 2] = [(DEFAULT_GROUP, "default"), ("default", "linstor-default")];

pub fn scope(volume: &str) -> Scope {
    Scope::Named(vec![volume.to_owned()])
}

pub fn of_group(name: &GroupName) -> &str {
    GROUPS.iter().find(|(_, tree)| *tree == name.as_str()).map_or(name.as_str(), |(api, _)| api)
}

pub fn new_group(name: &str) -> Result<GroupName> {
    let tree = GROUPS.iter().find(|(api, _)| api.eq_ignore_ascii_case(name)).map_or(name, |(_, tree)| tree);
    let new = GroupName::new(tree).map_err(|refusal| Code::InvalidGroupName.because(refusal))?;
    if !of_group(&new).eq_ignore_ascii_case(name) {
        return Err(Code::InvalidGroupName.because(format!("{} is reserved: use another name", quote(name))));
    }
    Ok(new)
}

/// The name of a new volume, and the free-form name that it is derived from if the client gives no other.
pub struct NewName {
    pub name: VolumeName,
    pub external: String,
}

impl NewName {
    pub fn read(name: Field<'_>, external: Field<'_>) -> Result<Self> {
        let external = external.text()?;
        let derived = || {
            let chars = external.chars().skip_while(|c| !c.is_ascii_alphanumeric()).take(NAME_MAX_BYTES);
            chars.map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' }).collect()
        };
        let name =
            VolumeName::new(name.name()?.unwrap_or_else(derived)).and_then(|it| it.check_new().map(|()| it));
        Ok(Self { name: name.map_err(|refusal| Code::InvalidName.because(refusal))?, external })
    }
}

/// The item of exactly this name, or else the only one that differs in case.
pub fn pick<'a, T>(
    items: impl IntoIterator<Item = &'a T>,
    name: &str,
    of: impl Fn(&T) -> &str,
) -> Option<&'a T> {
    let alike: Vec<_> = items.into_iter().filter(|item| of(item).eq_ignore_ascii_case(name)).collect();
    alike.iter().copied().find(|item| alike.len() == 1 || of(item) == name)
}

pub fn missing(code: Code, kind: &str, name: &str) -> Failure {
    let command = kind.to_ascii_lowercase().replace(' ', "-");
    code.because(format!("{kind} {} not found: see linstor {command} list", quote(name)))
}

/// Lookups that fail with LINSTOR's code.
pub trait Find {
    fn volume(&self, name: &str) -> Result<&Volume>;
    fn group(&self, name: &str) -> Result<&Group>;
    fn member(&self, name: &str) -> Result<&Member>;
    fn online(&self, name: &str) -> Result<&BoxName>;
    fn pool(&self, name: &str) -> Result<&PoolName>;
    fn leg(&self, volume: &str, on: &str) -> Result<(&Volume, &BoxName, &Leg)>;
}

impl Find for Inventory {
    fn volume(&self, name: &str) -> Result<&Volume> {
        pick(&self.volumes, name, |it| it.name.as_str())
            .ok_or_else(|| missing(Code::NoDefinition, "Resource definition", name))
    }

    fn group(&self, name: &str) -> Result<&Group> {
        pick(&self.groups, name, |it| of_group(&it.name))
            .ok_or_else(|| missing(Code::NoGroup, "Resource group", name))
    }

    fn member(&self, name: &str) -> Result<&Member> {
        pick(&self.boxes, name, |it| it.name.as_str()).ok_or_else(|| missing(Code::NoNode, "Node", name))
    }

    fn online(&self, name: &str) -> Result<&BoxName> {
        let Member { name, reachable, .. } = self.member(name)?;
        let offline =
            || Code::NotConnected.because(format!("{name} is offline: bring it back, then try again"));
        reachable.then_some(name).ok_or_else(|| offline().after(LAG))
    }

    fn pool(&self, name: &str) -> Result<&PoolName> {
        pick(self.pools.keys(), name, PoolName::as_str)
            .ok_or_else(|| missing(Code::NoPool, "Storage pool", name))
    }

    fn leg(&self, volume: &str, on: &str) -> Result<(&Volume, &BoxName, &Leg)> {
        let (volume, on) = (self.volume(volume)?, &self.member(on)?.name);
        let absent = || missing(Code::NoResource, "Resource", &format!("{} on {on}", volume.name));
        Ok((volume, on, volume.leg(on).ok_or_else(absent)?))
    }
}

/// A UUID of version 8 that is the same on every box: the 128-bit FNV-1a hash of what identifies the object.
pub fn uuid(identity: &str) -> String {
    // The padding spreads the last characters over all digits.
    let hash =
        identity.bytes().chain([0; 16]).fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128, |hash, byte| {
            (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b)
        });
    let hex = format!("{hash:032x}");
    format!("{}-{}-8{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}

/// The label for a property. Kubernetes' keys contain slashes, which become dots.
pub fn label_of(key: &str) -> Option<LabelName> {
    LabelName::new(key.strip_prefix("Aux/")?.replace('/', ".")).ok().filter(|label| label.as_str() != "box")
}
