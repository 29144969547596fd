//! The web page in Chromium.

use holdfast_testkit::poll::until;
use nix::sys::signal::{SIGCONT, SIGSTOP};
use serde_json::json;

use super::{
    browser::Browser,
    lab::{Lab, ask},
};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

#[test]
fn it_follows_the_cluster_and_says_when_it_is_stale() {
    let Some(lab) = Lab::start() else { return };
    let Some(mut browser) = Browser::start(&lab) else { return };
    lab.model("cluster 3 9 2T");
    for (name, size, place) in [
        ("db", 200, "box1,box2"),
        ("mail", 80, "box2,box3"),
        ("vm-100-disk-0", 32, "box1,box3"),
        ("archive", 900, "box2"),
    ] {
        lab.model(&format!("mkdir volumes/{name}; write volumes/{name}/spec size={size}G place={place}"));
    }
    lab.model("write volumes/vm-100-disk-0/properties Aux/pm/vmid=100");
    lab.model("run 20m; use db box1; use mail box2; write volumes/archive/place box2 box3; run 5m");
    until("the volumes", || ask(&lab.http, "GET /status.json", "").1.contains("archive"));
    lab.run("api issue anna anna --read-only");
    browser.call(
        "Page.navigate",
        json!({"url": format!("https://anna:{}@{}/", lab.read("anna/token"), lab.https)}),
    );
    browser.sees("#volumes", "in use");
    browser.sees("#volumes", "resync");
    browser.sees("#events", "echo ... > credentials");
    assert_eq!(
        browser.eval("$$('.map').map(it => it.querySelectorAll('.mark:not(.diskless)').length)"),
        json!([2, 3, 3])
    );
    assert_eq!(browser.eval("$$('progress').map(it => it.value)"), json!([11, 58, 49]));
    browser.fits("syncing");

    browser.eval("$('#boxes .name').focus()");
    lab.model("power-off box1; run 1m");
    browser.sees("#problems", "ssh box1 systemctl status holdfast");
    browser.sees("h1", "critical");
    browser.sees("#problems", "volume-degraded (2)");
    browser.sees("#volumes", "VM 100");
    browser.sees("#events", "nodes/box1 state");
    assert_eq!(browser.eval("$$('.problem h3').some(it => it.innerText.includes('degraded'))"), false);
    assert_eq!(browser.eval("document.activeElement.innerText"), "box1", "an update keeps the focus");
    browser.fits("degraded");
    browser.eval("$('.map [title^=db]').click()");
    browser.sees("#details", "1 of 2");
    browser.fits("details");
    browser.eval("$('#close').click()");
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);

    lab.server.signal(SIGSTOP);
    browser.sees("#stale", "still waiting");
    browser.fits("stale");
    lab.server.signal(SIGCONT);
    browser.sees("h1", "critical");
    lab.model("crash box2");
    browser.sees("#stale", "Stale data from");
}

#[test]
fn a_thousand_volumes_fit_and_names_stay_text() {
    let Some(lab) = Lab::start() else { return };
    let Some(mut browser) = Browser::start(&lab) else { return };
    lab.model("mkdir volumes/db; write volumes/db/size 1G; quiet");
    browser.call("Page.navigate", json!({"url": format!("http://{}/", lab.any)}));
    browser.sees("#volumes", "ready");
    // The model would take minutes to create them, and refuses such names.
    let mut status: serde_json::Value = serde_json::from_str(&lab.read("lab/box1/status.json")).unwrap();
    let mut volumes = vec![status["volumes"][0].take(); 1_000];
    for (number, volume) in volumes.iter_mut().enumerate() {
        volume["name"] = format!("pvc-{number:08}-7c1e-4b0a-9f55-3d2a6c81e0b4").into();
    }
    volumes[999]["state"] = "failed".into();
    status["volumes"] = volumes.into();
    for field in ["/cluster", "/volumes/999/name", "/boxes/0/disks/0/model"] {
        *status.pointer_mut(field).unwrap() = MARKUP.into();
    }
    browser.eval(&format!(
        "const real = fetch; fetch = async url => /json$/.test(url) ? Response.json({status}) : real(url)"
    ));
    browser.sees("#volumes td", MARKUP);
    assert_eq!(browser.eval("[$$('.map .mark').length, $$('#volumes .name').length]"), json!([3_000, 25]));
    browser.fits("thousand");
    assert_eq!(browser.eval("$('#volumes [data-more]').click(); $$('#volumes .name').length"), 100);
    browser.eval("$('#filter').focus()");
    browser.call("Input.insertText", json!({"text": "PVC-00000777"}));
    browser.sees("#volumes h2", "1 of 1000");
    browser.eval("$('#boxes .name').click()");
    browser.sees("#details", MARKUP);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
    assert_eq!(
        browser.eval("try { document.body.innerHTML = '<b>' } catch (error) { error.name }"),
        "TypeError"
    );
}
