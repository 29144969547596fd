//! Input that is sloppy, wrong or not served.

use serde_json::{Value, json};

use crate::{
    lab::{Lab, code, column},
    replay::recorded,
};

const UNPARSABLE: i64 = 0xfffd;

#[test]
fn strings_nulls_case_and_trailing_slashes_are_accepted() {
    let mut lab = Lab::new(3, 9);
    lab.ok("POST RG/G/spawn/ {'resource_definition_name':'MyDb','volume_sizes':['8192'],'partial':null,
        'definitions_only':'False','select_filter':{'place_count':'3','storage_pool':'THIN','replicas_on_same':null}}");
    let shown = lab.ok("GET RD/%6DydB/resources/BOX3/?");
    assert_eq!(
        [&shown["name"], &shown["node_name"], &shown["props"]["StorPoolName"]],
        ["MyDb", "box3", "thin"]
    );
    assert!(lab.ok("GET RD?with_volume_definitions=True")[0]["volume_definitions"].is_array());
    assert_eq!(column(&lab.ok("GET /v1/nodes?offset=1&limit=1"), "name"), "box2");
    lab.refuses("POST RD {'resource_definition':{'name':'MYDB'}}", 501);
}

#[test]
fn an_ambiguous_name_deletes_nothing() {
    let mut lab = Lab::new(3, 9);
    lab.run("mkdir volumes/db; mkdir volumes/DB; quiet");
    assert_eq!(code(&lab.ok("DELETE RD/Db")), 3000);
    lab.ok("DELETE RD/db");
    assert_eq!(lab.say("ls volumes"), "DB");
}

#[test]
fn a_refusal_quotes_the_input_and_changes_nothing() {
    let mut lab = Lab::with_db(3, 9);
    for (line, code, quoted) in [
        ("POST RG {'name':'x','frob':1}", UNPARSABLE, "frob"),
        ("POST RG [1]", UNPARSABLE, "[1]"),
        ("POST RG {'name':'x','select_filter':{'place_count':'two'}}", UNPARSABLE, "two"),
        ("POST RG {'name':'x','select_filter':{'place_count':-1}}", 219, "-1"),
        ("POST RG {'name':'../x'}", 237, "../x"),
        ("POST RG {'name':'linstor-default'}", 237, "linstor-default"),
        ("POST RD {'resource_definition':{'name':'snapshot-ns-claim'}}", 202, "snapshot-ns-claim"),
        ("POST RD {'resource_definition':{'name':'_x'}}", 202, "_x"),
        ("POST RD {'resource_definition':{'name':'x_imeta'}}", 202, "x_imeta"),
        ("POST RD {'resource_definition':{'name':'x'},'drbd_secret':'s'}", 234, "drbd_secret"),
        ("POST RD/db/volume-definitions {'volume_definition':{'size_kib':4,'volume_number':10}}", 205, "10"),
        ("PUT RD/db/volume-definitions/0 {'size_kib':0}", 206, "0"),
        ("PUT RD/db/volume-definitions/0 {'size_kib':9223372036854775807}", 206, "9223372036854775807"),
        ("GET RD/db/volume-definitions/x", 303, "x"),
        ("GET RD/a%0Ab", 301, "a\nb"),
    ] {
        let message = lab.refuses(line, code);
        assert!(message.contains(&format!("{quoted:?}")), "{line}: {message}");
    }
    lab.refuses(&format!("POST RG {}", "[".repeat(100_000)), UNPARSABLE);
}

#[test]
fn what_is_not_served_is_501() {
    let mut lab = Lab::with_db(3, 9);
    for line in [
        "GET /v1/schedules",
        "GET /v1/stats/x",
        "DELETE /v1/nodes/box3",
        "DELETE RD//db",
        "DELETE RD/db/resources/",
        "PATCH RD/db",
    ] {
        let (status, answer) = lab.call(line);
        assert_eq!((status, code(&answer)), (501, 998), "{line}");
    }
}

/// The JSON pointers of all values.
fn pointers(value: &Value, at: String) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten().map(|(key, it)| (key.replace('/', "~1"), it));
    let items = value.as_array().into_iter().flatten().enumerate().map(|(n, it)| (n.to_string(), it));
    fields
        .chain(items)
        .flat_map(|(key, it)| pointers(it, format!("{at}/{key}")))
        .chain([at.clone()])
        .collect()
}

#[test]
fn any_value_in_any_field_gets_a_short_answer() {
    let mut lab = Lab::with_db(3, 9);
    lab.ok("POST RG {'name':'rg1'}");
    for (_, record) in recorded().filter(|(_, record)| !record["body"].is_null()) {
        for pointer in pointers(&record["body"], String::new()) {
            for odd in
                [json!(null), json!(-1), json!(1e300), json!("é".repeat(5000)), json!([[]]), json!({"": {}})]
            {
                let mut body = record["body"].clone();
                *body.pointer_mut(&pointer).unwrap() = odd;
                let path = record["path"].as_str().unwrap();
                let (status, answer) = lab.send(record["method"].as_str().unwrap(), path, &body.to_string());
                assert!(
                    status < 400 || code(&answer) > 0 && column(&answer, "message").len() < 600,
                    "{path}{pointer}: {answer}"
                );
            }
        }
    }
}
