//! What LINSTOR's controller knows, without its secrets. Format: its REST API 1.27, recorded in tests/fixtures/import-linstor.

use std::{collections::BTreeMap, process::Command};

use holdfast_model::refusal::quote;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::failure::{Failure, fail};

pub type Props = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
pub struct Answers {
    pub props: Props,
    pub nodes: Vec<Node>,
    pub pools: Vec<Pool>,
    pub groups: Vec<Group>,
    pub stores: Vec<Store>,
    pub definitions: Vec<Definition>,
    pub resources: Vec<Resource>,
    pub snapshots: Vec<Snapshot>,
}

#[derive(Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    pub props: Props,
}

#[derive(Serialize, Deserialize)]
pub struct Pool {
    pub storage_pool_name: String,
    pub node_name: String,
    pub provider_kind: String,
    #[serde(default)]
    pub props: Props,
}

#[derive(Serialize, Deserialize)]
pub struct Group {
    pub name: String,
    #[serde(default)]
    pub description: String,
    #[serde(default)]
    pub props: Props,
    #[serde(default)]
    pub select_filter: BTreeMap<String, Value>,
    #[serde(default)]
    pub volume_groups: Vec<Device>,
}

/// A key-value store.
#[derive(Serialize, Deserialize)]
pub struct Store {
    pub name: String,
    #[serde(default)]
    pub props: Props,
}

#[derive(Serialize, Deserialize)]
pub struct Definition {
    pub name: String,
    pub uuid: String,
    pub resource_group_name: String,
    #[serde(default)]
    pub external_name: String,
    #[serde(default)]
    pub props: Props,
    #[serde(default)]
    pub flags: Vec<String>,
    #[serde(default)]
    pub layer_data: Vec<Layer>,
    #[serde(default)]
    pub volume_definitions: Vec<Device>,
}

/// A volume definition or a volume group.
#[derive(Serialize, Deserialize)]
pub struct Device {
    pub volume_number: u16,
    #[serde(default)]
    pub size_kib: u64,
    #[serde(default)]
    pub props: Props,
}

#[derive(Serialize, Deserialize)]
pub struct Layer {
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    pub children: Vec<Layer>,
}

/// A definition's part on one node.
#[derive(Serialize, Deserialize)]
pub struct Resource {
    pub name: String,
    pub node_name: String,
    pub layer_object: Layer,
    #[serde(default)]
    pub props: Props,
    #[serde(default)]
    pub flags: Vec<String>,
    #[serde(default)]
    pub volumes: Vec<Volume>,
}

#[derive(Serialize, Deserialize)]
pub struct Volume {
    pub volume_number: u16,
    pub storage_pool_name: String,
    pub provider_kind: String,
}

#[derive(Serialize, Deserialize)]
pub struct Snapshot {
    pub name: String,
    pub resource_name: String,
    #[serde(default)]
    pub flags: Vec<String>,
    #[serde(default)]
    pub volume_definitions: Vec<Device>,
    #[serde(default)]
    pub snapshots: Vec<SnapshotCopy>,
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotCopy {
    pub node_name: String,
    /// Milliseconds since 1970.
    #[serde(default)]
    pub create_timestamp: u64,
}

impl Layer {
    /// Its kind, and those of all layers below it.
    pub fn kinds(&self) -> Vec<&str> {
        [self.kind.as_str()].into_iter().chain(self.children.iter().flat_map(Self::kinds)).collect()
    }
}

/// curl takes certificates and tokens from `~/.curlrc`.
fn get<T: DeserializeOwned>(controller: &str, path: &str) -> Result<T, Failure> {
    let url = format!("{}/v1/{path}", controller.trim_end_matches('/'));
    let output = Command::new("curl").args(["-fsSLg", "--max-time", "300", "--url", &url]).output();
    let output = output.or_else(|error| fail(format!("curl cannot be run ({error}): apt install curl")))?;
    if !output.status.success() {
        return fail(format!(
            "LINSTOR's controller does not answer at {} ({}): add --controller http://HOST:3370, or continue on the box \
             where the import began",
            quote(controller),
            String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default()
        ));
    }
    serde_json::from_slice(&output.stdout).or_else(|error| {
        fail(format!("{url:?} is not a LINSTOR answer ({error}): add --controller http://HOST:3370"))
    })
}

impl Answers {
    pub fn fetch(controller: &str) -> Result<Self, Failure> {
        let version: Value = get(controller, "controller/version")?;
        if version["git_hash"].as_str().is_some_and(|it| it.starts_with("holdfast")) {
            return fail(format!(
                "{} is holdfast's own API: name LINSTOR's with --controller, or continue on the box where the import began",
                quote(controller)
            ));
        }
        let mut groups: Vec<Group> = get(controller, "resource-groups")?;
        for group in &mut groups {
            group.volume_groups = get(controller, &format!("resource-groups/{}/volume-groups", group.name))?;
        }
        let mut props: Props = get(controller, "controller/properties")?;
        props
            .retain(|key, _| !key.to_ascii_lowercase().starts_with("netcom/") && !key.starts_with("encrypt"));
        Ok(Self {
            props,
            nodes: get(controller, "nodes")?,
            pools: get(controller, "view/storage-pools")?,
            groups,
            stores: get(controller, "key-value-store")?,
            definitions: get(controller, "resource-definitions?with_volume_definitions=true")?,
            resources: get(controller, "view/resources")?,
            snapshots: get(controller, "view/snapshots")?,
        })
    }
}
