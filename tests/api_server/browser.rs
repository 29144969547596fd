//! Headless Chromium over its DevTools pipe: JSON messages that end with a zero byte, on descriptors 3 and 4.

use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{ChildStdout, Command, Stdio},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use holdfast_testkit::{poll::until, skip::skip};
use serde_json::{Value, json};

use super::lab::{Lab, Process};

const COMMAND: &str = "exec chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --hide-scrollbars --window-size=1100,1000 \
    --disable-background-networking --no-proxy-server --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \
    --ignore-certificate-errors --user-data-dir=\"$0\" --remote-debugging-pipe about:blank 3<&0 4>&1 >/dev/null 2>&1";

pub struct Browser {
    process: Process,
    answers: BufReader<ChildStdout>,
    session: Option<Value>,
    /// Exceptions, failed requests and violations of the content security policy.
    pub errors: Vec<Value>,
}

impl Browser {
    pub fn start(lab: &Lab) -> Option<Self> {
        Command::new("chromium")
            .arg("--version")
            .output()
            .inspect_err(|_| skip("chromium is not installed"))
            .ok()?;
        let mut shell = Command::new("sh");
        shell.args(["-c", COMMAND]).arg(lab.path("chromium")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process(shell.spawn().unwrap());
        let answers = BufReader::new(process.0.stdout.take().unwrap());
        let mut browser = Self { process, answers, session: None, errors: Vec::new() };
        let mut target = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        target["flatten"] = true.into();
        browser.session = Some(browser.call("Target.attachToTarget", target)["sessionId"].take());
        browser.call("Log.enable", json!({}));
        browser.call("Runtime.enable", json!({}));
        Some(browser)
    }

    pub fn call(&mut self, method: &str, params: Value) -> Value {
        let mut call = json!({"id": 1, "method": method, "params": params});
        self.session.iter().for_each(|session| call["sessionId"] = session.clone());
        self.process.0.stdin.as_ref().unwrap().write_all(format!("{call}\0").as_bytes()).unwrap();
        loop {
            let bytes = (&mut self.answers).split(0).next().expect("chromium has ended").unwrap();
            let mut message: Value = serde_json::from_slice(&bytes).unwrap();
            if message["id"] == 1 {
                return message["result"].take();
            }
            if message["method"] == "Runtime.exceptionThrown"
                || message["params"]["entry"]["level"] == "error"
            {
                self.errors.push(message);
            }
        }
    }

    pub fn eval(&mut self, script: &str) -> Value {
        let params = json!({"expression": script, "returnByValue": true, "includeCommandLineAPI": true});
        self.call("Runtime.evaluate", params)["result"]["value"].take()
    }

    pub fn sees(&mut self, selector: &str, text: &str) {
        until(text, || {
            self.eval(&format!("$('{selector}').innerText")).as_str().is_some_and(|it| it.contains(text))
        });
    }

    /// Checks that the page fits a desktop and a phone. With SCREENSHOTS=DIR, also saves the pictures.
    pub fn fits(&mut self, name: &str) {
        for (width, scheme) in [(360, "dark"), (1100, "light")] {
            let metrics = json!({"width": width, "height": 1000, "deviceScaleFactor": 1, "mobile": false});
            self.call("Emulation.setDeviceMetricsOverride", metrics);
            self.call(
                "Emulation.setEmulatedMedia",
                json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
            );
            if let Some(dir) = std::env::var_os("SCREENSHOTS") {
                let picture = self.call("Page.captureScreenshot", json!({"captureBeyondViewport": true}));
                let path = Path::new(&dir).join(format!("{name}-{scheme}.png"));
                std::fs::write(path, STANDARD.decode(picture["data"].as_str().unwrap()).unwrap()).unwrap();
            }
            assert_eq!(self.eval("document.documentElement.scrollWidth"), width, "{name}");
        }
    }
}
