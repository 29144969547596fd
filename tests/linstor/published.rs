//! The configurations in published.txt, sent as linstor-csi and the `linstor` command send them.

use serde_json::{Value, json};

use crate::{
    lab::{Lab, column},
    replay::recorded,
};

/// Adds a parameter to a request like `ToResourceGroupModify` in linstor-csi. Returns what a message about it contains.
fn translate(body: &mut Value, key: &str, value: &str) -> String {
    let (filter, words) = (&mut body["select_filter"], value.split(','));
    let keys = Vec::from_iter(words.clone().map(|it| format!("Aux/{it}")));
    let (field, sent, named) = match key {
        "autoPlace" | "placementCount" => {
            ("place_count", json!(value.parse::<u8>().unwrap()), "number of copies".into())
        }
        "storagePool" => ("storage_pool_list", words.collect(), format!("pool \"{value}")),
        "layerList" => ("layer_stack", words.map(str::to_uppercase).collect(), value.to_uppercase()),
        "replicasOnSame" => ("replicas_on_same", json!(keys), format!("\"Aux/{value}\"")),
        "replicasOnDifferent" => ("replicas_on_different", json!(keys), format!("\"Aux/{value}\"")),
        "xReplicasOnDifferent" => {
            let pairs = keys.iter().map(|it| it.split_once(':').unwrap());
            let map = pairs.map(|(key, most)| (key, most.parse::<u8>().unwrap())).collect();
            ("x_replicas_on_different_map", map, keys[0].replace(':', "="))
        }
        "doNotPlaceWithRegex" => ("not_place_with_rsc_regex", json!(value), "regex".into()),
        "disklessOnRemaining" => ("diskless_on_remaining", json!(value == "true"), "remaining".into()),
        _ => {
            let key = key.replacen("D/", "DrbdOptions/", 1);
            body["override_props"][&key] = json!(value.replace(',', " "));
            return format!("{}=", key.rsplit('/').next().unwrap());
        }
    };
    filter[field] = sent;
    named
}

/// CSI fails if the group has another text for one of the class's properties.
fn check_reads_back(lab: &mut Lab, group: &str, body: &Value) {
    let shown = lab.ok(&format!("GET RG/{group}"));
    for (key, value) in body["override_props"].as_object().unwrap() {
        assert!(shown["props"].get(key).is_none_or(|it| it == value), "{key}: {shown}");
    }
}

/// CSI's calls for a pod on box1.
fn provision(lab: &mut Lab, name: &str, group: &str) {
    lab.ok(&format!("POST RD {{'resource_definition':{{'name':'{name}','resource_group_name':'{group}'}}}}"));
    lab.ok(&format!("POST RD/{name}/volume-definitions {{'volume_definition':{{'size_kib':8192}}}}"));
    for filter in ["['box1'],'place_count':1,'additional_place_count':1", "['box1','box2','box3','box4']"] {
        lab.ok(&format!("POST RD/{name}/autoplace {{'select_filter':{{'node_name_list':{filter}}}}}"));
    }
}

fn labelled() -> Lab {
    let mut lab = Lab::with_db(4, 9);
    for (n, region, zone) in [(1, "x", "a"), (2, "y", "b"), (3, "y", "a"), (4, "x", "b")] {
        lab.ok(&format!(
            "PUT /v1/nodes/box{n} {{'override_props':{{'Aux/topology.kubernetes.io/region':'{region}','Aux/rack':{n},
            'Aux/topology.kubernetes.io/zone':'{zone}','Aux/zone':'{zone}','Aux/class.storage.deckhouse.io/name':1}}}}"
        ));
    }
    lab
}

#[test]
fn each_parameter_is_applied_or_named_in_the_answer() {
    let mut lab = labelled();
    let lines = include_str!("published.txt").lines().filter(|it| it.starts_with(char::is_alphabetic));
    for (n, line) in lines.enumerate() {
        let (object, parameters) = line.split_once(' ').unwrap();
        let (name, is_refused) = (format!("c{n}"), line.contains('!'));
        let mut body = json!({"override_props": {}, "select_filter": {"place_count": 1, "layer_stack": ["DRBD", "STORAGE"]}});
        let named = Vec::from_iter(parameters.split(' ').map(|word| {
            let (key, value) = word.trim_start_matches(['~', '!']).split_once('=').unwrap();
            (translate(&mut body, key, value), word.starts_with(['~', '!']))
        }));
        let call = match object {
            "class" | "group" => {
                lab.ok(&format!("POST RG {{'name':'{name}','select_filter':{{}}}}"));
                check_reads_back(&mut lab, &name, &body);
                &format!("PUT RG/{name}")
            }
            "controller" => "POST /v1/controller/properties",
            "node" => "PUT /v1/nodes/box2",
            "pool" => "PUT /v1/nodes/box2/storage-pools/thin",
            "definition" => "PUT RD/db",
            "volume" => "PUT RD/db/volume-definitions/0",
            "resource-connection" => "PUT RD/db/resource-connections/box1/box2",
            "node-connection" => "PUT /v1/node-connections/box1/box2",
            _ => panic!("{line}"),
        };
        body.as_object_mut().unwrap().retain(|key, _| object == "class" || key == "override_props");
        let (status, answer) = lab.call(&format!("{call} {body}"));
        assert!((status >= 400) == is_refused && (!is_refused || lab.commits == 0), "{line}: {answer}");
        for (text, is_marked) in named {
            assert_eq!(column(&answer, "message").contains(&text), is_marked, "{line}: {text}: {answer}");
        }
        if object != "class" || is_refused {
            continue;
        }
        check_reads_back(&mut lab, &name, &body);
        provision(&mut lab, &name, &name);
        lab.write(&name, "box1");
        let (copies, filter) = (lab.copies(&name), &body["select_filter"]);
        assert_eq!(copies.split(' ').count(), filter["place_count"], "{line}");
        for (rule, is_same) in [("replicas_on_same", true), ("replicas_on_different", false)] {
            if let Some(key) = filter[rule][0].as_str().filter(|it| !it.ends_with("hostname")) {
                let value = |on| {
                    lab.ok(&format!("GET /v1/nodes/{on}"))["props"][key.split('=').next().unwrap()].clone()
                };
                let values = Vec::from_iter(copies.split(' ').map(value));
                assert_eq!(values[0] == values[1], is_same, "{line}: {copies}");
            }
        }
        let options = lab.say(&format!("cat groups/{name}/options"));
        assert!(!line.contains("quorum=suspend-io") || options.contains("on-no-quorum=suspend-io"), "{line}");
    }
    let options = lab.say("cat groups/g/options");
    assert!(
        ["al-extents=6433", "c-max-rate=737280", "md-flushes=no"].iter().all(|it| options.contains(it)),
        "{options}"
    );
}

#[test]
fn the_usual_class_is_accepted_on_drbd_84() {
    let mut lab = Lab::new(3, 8);
    let answer = lab.ok("PUT RG/g {'override_props':{'DrbdOptions/auto-quorum':'suspend-io',
        'DrbdOptions/Resource/on-no-data-accessible':'suspend-io','DrbdOptions/Net/rr-conflict':'retry-connect',
        'DrbdOptions/Resource/on-suspended-primary-outdated':'force-secondary'}}");
    assert_eq!(column(&answer, "message").matches("has no effect").count(), 4);
    assert_eq!(lab.say("cat groups/g/options"), "none");
}

#[test]
fn copies_stay_in_their_zone() {
    let mut lab = labelled();
    let spawn =
        |name: &str| format!("POST RG/g/spawn {{'resource_definition_name':'{name}','volume_sizes':[8192]}}");
    lab.ok("PUT RG/g {'select_filter':{'replicas_on_same':['Aux/zone=b']}}");
    lab.ok(&spawn("one"));
    assert_eq!(
        [lab.copies("one"), lab.say("cat volumes/one/place"), lab.copies("db")],
        ["box2 box4", "zone:b", "box1 box2"]
    );
    lab.ok("POST RD/one/clone {'name':'copy'}");
    assert_eq!(lab.say("cat volumes/copy/place"), "zone:b");
    lab.run("write nodes/box4/labels none; quiet");
    assert!(lab.refuses(&spawn("two"), 996).contains("\"Aux/zone=b\""));
    lab.ok("PUT RG/g {'select_filter':{'replicas_on_same':['Aux/zone']}}");
    lab.ok(&spawn("two"));
    assert_eq!(lab.copies("two"), "box1 box3");
}

#[test]
fn a_group_follows_the_controller_unless_it_has_its_own_value() {
    let mut lab = Lab::new(3, 9);
    for (call, value, expected) in [
        ("POST /v1/controller/properties", "100", "100 100"),
        ("PUT RG/g", "100", "100 100"),
        ("POST /v1/controller/properties", "200", "200 100"),
        ("PUT RG/g", "", "200 200"),
        ("POST /v1/controller/properties", "", "none none"),
    ] {
        lab.ok(&format!("{call} {{'override_props':{{'DrbdOptions/Net/max-buffers':'{value}'}}}}"));
        let options = ["default", "g"].map(|group| lab.say(&format!("cat groups/{group}/options")));
        assert_eq!(options.join(" ").replace("max-buffers=", ""), expected);
    }
}

#[test]
fn what_linstor_sets_by_itself_is_accepted() {
    let (mut lab, mut count) = (Lab::with_db(3, 9), 0);
    for (_, record) in recorded().filter(|(_, it)| it["method"] == "GET" && it["status"] == 200) {
        let (path, answer) = (record["path"].as_str().unwrap(), &record["answer"]);
        let (call, props) = match path.split('?').next().unwrap().rsplit('/').next().unwrap() {
            "properties" => ("POST /v1/controller/properties", answer),
            "nodes" => ("PUT /v1/nodes/box1", &answer[0]["props"]),
            "resource-definitions" => ("PUT RD/db", &answer[0]["props"]),
            "volume-definitions" => ("PUT RD/db/volume-definitions/0", &answer[0]["props"]),
            _ => continue,
        };
        lab.ok(&format!("{call} {}", json!({"override_props": props})));
        count += props.as_object().map_or(0, |all| all.len());
    }
    assert!(count > 40 && !lab.say("cat properties").contains("Passwd"), "{count}");
}

#[test]
fn a_clone_from_another_zone_gets_a_warning() {
    let mut lab = labelled();
    lab.ok("PUT RG/g {'select_filter':{'replicas_on_same':['Aux/zone=b']}}");
    let answer = lab.ok("POST RD/db/clone {'name':'copy'}");
    assert!(column(&answer["messages"], "message").contains("\"Aux/zone=b\" has no effect"), "{answer}");
}

#[test]
fn the_zone_has_the_most_space_in_the_volumes_own_pool() {
    let mut lab = labelled();
    lab.run("mkdir volumes/big; write volumes/big/spec size=2G pool=main place=box1,box3; quiet");
    lab.run("mkdir volumes/wide; write volumes/wide/spec size=2G pool=thin place=box2,box4; quiet");
    lab.ok("PUT RG/g {'select_filter':{'replicas_on_same':['Aux/zone']}}");
    for (name, filter) in [("one", "{}"), ("two", "{'replicas_on_same':['Aux/zone']}")] {
        lab.ok(&format!(
            "POST RG/g/spawn {{'resource_definition_name':'{name}','volume_sizes':[8192],'definitions_only':true,
            'resource_definition_props':{{'StorPoolName':'main'}},'select_filter':{filter}}}"
        ));
        lab.ok(&format!("POST RD/{name}/resources/box1/make-available {{'diskful':false}}"));
        assert_eq!(lab.copies(name), "box2 box4");
    }
}

#[test]
fn a_volume_that_changes_its_group_gets_the_zone_or_a_warning() {
    let mut lab = labelled();
    lab.ok("POST RG {'name':'near','select_filter':{'storage_pool':'thin','replicas_on_same':['Aux/zone']}}");
    lab.run("mkdir volumes/one; write volumes/one/spec size=8M group=g place=box2,box4; quiet");
    let regroup = |lab: &mut Lab, name: &str, group: &str| {
        let answer = lab.ok(&format!("PUT RD/{name} {{'resource_group':'{group}'}}"));
        let warns = column(&answer, "message").contains("\"Aux/zone\" has no effect");
        (lab.say(&format!("cat volumes/{name}/place")), warns)
    };

    assert_eq!(regroup(&mut lab, "db", "near"), ("auto".to_owned(), true));
    assert_eq!(regroup(&mut lab, "one", "near"), ("box2 box4".to_owned(), true));

    lab.run("write volumes/one/place auto");
    assert_eq!(regroup(&mut lab, "one", "g"), ("auto".to_owned(), false));
    assert_eq!(regroup(&mut lab, "one", "near"), ("zone:b".to_owned(), false));

    // Without copies, it gives up the zone of its former rule.
    lab.ok("POST RG/g/spawn {'resource_definition_name':'new','volume_sizes':[8192],'definitions_only':true,
        'select_filter':{'replicas_on_same':['Aux/zone=a']}}");
    lab.ok("PUT RG/near {'select_filter':{'replicas_on_same':['Aux/zone=b']}}");
    regroup(&mut lab, "new", "near");
    lab.ok("POST RD/new/autoplace");
    assert_eq!(lab.copies("new"), "box2 box4");
}
