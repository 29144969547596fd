//! LINSTOR's groups and properties, as calls to holdfast's own implementation of its API. Each setting is first tried alone,
//! without effect, so that a refused one can be listed and left out.

use std::time::Duration;

use holdfast_api::{
    Local,
    linstor::{self, Cluster, Request},
};
use holdfast_model::{refusal::Refusal, wish::Wish};
use holdfast_tree::inventory::{Inventory, Scope};
use serde_json::{Value, json};

use super::answers::{Answers, Definition, Device, Group, Props, Resource};
use crate::failure::{Outcome, fail};

/// Prefixes of the properties that LINSTOR maintains for its own work.
const BOOKKEEPING: [&str; 17] = [
    "BackupShipping/",
    "Cluster/",
    "CurStltConnName",
    "DrbdCurrentGi",
    "DrbdOptions/Disk/block-size",
    "DrbdOptions/Disk/discard-",
    "DrbdOptions/Disk/rs-discard-granularity",
    "DrbdOptions/auto-diskful-allow-cleanup",
    "DrbdOptions/auto-resync-after-disable",
    "DrbdOptions/auto-verify-alg",
    "DrbdPrimarySetOn",
    "Internal/",
    "Linstor/",
    "NodeUname",
    "StorDriver/internal/",
    "cloned-from",
    "default",
];
/// The name of the group and the volume that settings are tried on.
const TRIAL: &str = "import-trial";

/// A cluster that accepts every transaction and forgets it.
struct Dry<'a>(&'a Inventory, Duration);

impl Cluster for Dry<'_> {
    fn look(&mut self, _: &Scope) -> Result<Inventory, Refusal> {
        Ok(self.0.clone())
    }

    fn commit(&mut self, _: Vec<Wish>) -> Result<(), Refusal> {
        Ok(())
    }

    fn wait(&mut self, at_most: Duration) {
        self.1 += at_most;
    }

    fn elapsed(&self) -> Duration {
        self.1
    }
}

fn request(method: &str, path: &str, body: Value) -> Request {
    Request {
        method: method.into(),
        path: format!("/v1/{path}"),
        query: String::new(),
        body: body.to_string().into(),
    }
}

/// The messages of a call that succeeds, or the one with which it fails.
fn ask(cluster: &mut dyn Cluster, request: &Request) -> Result<Vec<String>, String> {
    let answer = linstor::serve(cluster, request);
    let entries: Vec<Value> = serde_json::from_slice(&answer.body).unwrap_or_default();
    let messages = Vec::from_iter(entries.iter().filter_map(|it| it["message"].as_str().map(str::to_owned)));
    if answer.status < 300 { Ok(messages) } else { Err(messages.join(" ")) }
}

#[derive(Default)]
pub struct Settings {
    calls: Vec<Request>,
    /// What holdfast refuses or only stores, and why.
    pub dropped: Vec<String>,
}

impl Settings {
    /// Those of the controller, nodes, key-value stores and groups. Applying them twice does no harm.
    pub fn of_cluster(answers: &Answers, seen: &Inventory) -> Self {
        let (mut all, seen) = (Self::default(), &Inventory { volumes: Vec::new(), ..seen.clone() });
        let mut edit = |owner: &str, method, path: &str, props| {
            let call = |props: &Props| request(method, path, json!({"override_props": props}));
            let props = all.accepted(seen, owner, props, call);
            all.calls.extend((!props.is_empty()).then(|| call(&props)));
        };
        edit("controller", "POST", "controller/properties", &answers.props);
        for node in &answers.nodes {
            edit(&node.name, "PUT", &format!("nodes/{}", node.name), &node.props);
        }
        for store in &answers.stores {
            let call = request(
                "PUT",
                &format!("key-value-store/{}", store.name),
                json!({"override_props": store.props}),
            );
            if all.accepts(seen, &store.name, &call) {
                all.calls.push(call);
            }
        }
        answers.groups.iter().for_each(|group| all.add_group(seen, group));
        all
    }

    /// Those that create the volume `name` without copies. `seen` needs no volumes.
    pub fn of_definition(definition: &Definition, name: &str, seen: &Inventory) -> Self {
        let mut all = Self::default();
        let create = |fields| request("POST", "resource-definitions", json!({"resource_definition": fields}));
        let props = all.accepted(seen, "definition", &definition.props, |props| {
            create(json!({"name": TRIAL, "props": props}))
        });
        all.calls.push(create(json!({
            "name": name,
            "external_name": definition.external_name,
            "resource_group_name": definition.resource_group_name,
            "props": props,
        })));
        for device @ Device { volume_number, size_kib, .. } in &definition.volume_definitions {
            let props = all.of_device(seen, &format!("volume {volume_number}"), device);
            all.calls.push(request(
                "POST",
                &format!("resource-definitions/{name}/volume-definitions"),
                json!({"volume_definition": {"volume_number": volume_number, "size_kib": size_kib, "props": props}}),
            ));
        }
        all
    }

    /// The `Aux/` properties of resources, as holdfast's API stores them on their volume.
    pub fn of_resources(resources: &[&Resource]) -> Props {
        let all =
            resources.iter().flat_map(|it| it.props.iter().map(|(key, value)| (&it.node_name, key, value)));
        all.filter(|(_, key, _)| key.starts_with("Aux/"))
            .map(|(on, key, value)| (format!("linstor/on/{on}/{key}"), value.clone()))
            .collect()
    }

    pub fn apply(&self, cluster: &mut Local) -> Outcome {
        self.calls.iter().try_for_each(|call| match ask(cluster.new_call(), call) {
            Err(why) => fail(format!("{} {} is refused: {why}", call.method, call.path)),
            Ok(_) => Ok(()),
        })
    }

    fn add_group(&mut self, seen: &Inventory, group: &Group) {
        let (name, path) = (&group.name, format!("resource-groups/{}", group.name));
        let create = |body| request("POST", "resource-groups", body);
        let props =
            self.accepted(seen, name, &group.props, |props| create(json!({"name": TRIAL, "props": props})));
        let mut filter = group.select_filter.clone();
        if filter.contains_key("storage_pool_list") {
            filter.remove("storage_pool");
        }
        filter.retain(|key, value| {
            self.accepts(seen, name, &create(json!({"name": TRIAL, "select_filter": {key: value}})))
        });
        if filter.contains_key("replicas_on_same") {
            self.dropped.push(format!(
                "{name}: replicas_on_same holds only for new volumes; set the others' volumes/VOL/place"
            ));
        }
        let mut body = json!({"description": group.description, "select_filter": filter});
        if ask(&mut Dry(seen, Duration::ZERO), &request("GET", &path, json!({}))).is_err() {
            (body["name"], body["props"]) = (json!(name), json!(props));
            self.calls.push(create(body));
        } else {
            body["override_props"] = json!(props);
            self.calls.push(request("PUT", &path, body));
        }
        for device in &group.volume_groups {
            let (nr, props) = (device.volume_number, self.of_device(seen, name, device));
            self.calls.extend([
                request("DELETE", &format!("{path}/volume-groups/{nr}"), json!({})),
                request(
                    "POST",
                    &format!("{path}/volume-groups"),
                    json!({"volume_number": nr, "props": props}),
                ),
            ]);
        }
    }

    /// Volume groups and volume definitions accept the same properties.
    fn of_device(&mut self, seen: &Inventory, owner: &str, device: &Device) -> Props {
        let mut seen = seen.clone();
        seen.groups.iter_mut().for_each(|group| group.properties = Default::default());
        self.accepted(&seen, owner, &device.props, |props| {
            let body = json!({"volume_number": device.volume_number, "props": props});
            request("POST", "resource-groups/DfltRscGrp/volume-groups", body)
        })
    }

    fn accepted(
        &mut self,
        seen: &Inventory,
        owner: &str,
        props: &Props,
        call: impl Fn(&Props) -> Request,
    ) -> Props {
        let mut props = props.clone();
        props.retain(|key, value| {
            !BOOKKEEPING.iter().any(|prefix| key.starts_with(prefix))
                && self.accepts(seen, owner, &call(&[(key.clone(), value.clone())].into()))
        });
        props
    }

    fn accepts(&mut self, seen: &Inventory, owner: &str, call: &Request) -> bool {
        let answer = ask(&mut Dry(seen, Duration::ZERO), call);
        let causes = match &answer {
            // Warnings follow the success.
            Ok(messages) => Vec::from_iter(messages.iter().skip(1).map(|it| it.trim_end_matches('.'))),
            // The advice after the semicolon is for the API's clients.
            Err(why) => vec![why.rsplit_once("; ").map_or(why.as_str(), |(cause, _)| cause)],
        };
        self.dropped.extend(causes.iter().map(|why| format!("{owner}: {why}")));
        answer.is_ok()
    }
}
