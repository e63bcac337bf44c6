//! A minimal WebDriver client for headless Chromium.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use domain::utils::base64;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::process::Process;
use crate::support::wait::{DEADLINE, ensure, eventually};

pub const DESKTOP: (u32, u32) = (1440, 900);
pub const PHONE: (u32, u32) = (375, 667);

pub struct Browser {
    port: u16,
    session: String,
    _driver: Process,
    profile: TempDir,
}

impl Browser {
    pub fn launch() -> Self {
        let port = free_port();
        let profile = tempfile::tempdir().unwrap();
        let mut driver = Command::new("chromedriver");
        driver.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        // The browser also keeps certificates, crash reports and caches outside its profile.
        for name in ["HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"] {
            driver.env(name, profile.path());
        }
        let mut browser = Self { port, session: String::new(), _driver: Process(driver.spawn().unwrap()), profile };
        eventually(|| ensure(TcpStream::connect(("127.0.0.1", port)).is_ok(), "chromedriver is not listening"));
        let arguments = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--no-first-run",
            "--disable-background-networking",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            "--no-proxy-server",
            "--hide-scrollbars",
            &format!("--user-data-dir={}", browser.profile.path().display()),
        ];
        let capabilities =
            json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "ALL" } });
        let new_session =
            browser.request("POST", "/session", &json!({ "capabilities": { "alwaysMatch": capabilities } }));
        browser.session =
            format!("/session/{}", new_session["sessionId"].as_str().unwrap_or_else(|| panic!("{new_session}")));
        browser.resize(DESKTOP);
        browser
    }

    fn request(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if method == "POST" { body.to_string() } else { String::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            self.port,
            body.len()
        );
        stream.write_all((head + &body).as_bytes()).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        // chromedriver keeps the connection open, so read exactly Content-Length bytes.
        let mut reader = BufReader::new(stream);
        let (mut line, mut length) = (String::new(), 0);
        while reader.read_line(&mut line).unwrap() > 2 {
            let (name, value) = line.split_once(':').unwrap_or_default();
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().unwrap();
            }
            line.clear();
        }
        let mut response = vec![0; length];
        reader.read_exact(&mut response).unwrap();
        serde_json::from_slice::<Value>(&response).unwrap()["value"].take()
    }

    pub fn command(&self, command: &str, body: &Value) -> Value {
        self.request("POST", &format!("{}/{command}", self.session), body)
    }

    /// Evaluates this JavaScript expression.
    pub fn evaluate(&self, script: &str) -> Value {
        self.command("execute/sync", &json!({ "script": format!("return {script}"), "args": [] }))
    }

    #[track_caller]
    pub fn wait_until(&self, script: &str, expected: &Value) -> Duration {
        let start = Instant::now();
        eventually(|| {
            let actual = self.evaluate(script);
            ensure(actual == *expected, format_args!("{script}: {actual}, not {expected}"))
        });
        start.elapsed()
    }

    pub fn visit(&self, port: u16, path: &str) {
        self.command("url", &json!({ "url": format!("http://127.0.0.1:{port}/{path}") }));
    }

    /// Waits until the page contains `text`.
    #[track_caller]
    pub fn wait_for_text(&self, text: &str) {
        let page = "document.querySelector('main').innerText";
        self.wait_until(&format!("{page}.includes({}) || {page}", json!(text)), &json!(true));
    }

    pub fn resize(&self, (width, height): (u32, u32)) {
        let screen = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.command("goog/cdp/execute", &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": screen }));
    }

    pub fn screenshot(&self) -> Vec<u8> {
        let encoded_png = self.request("GET", &format!("{}/screenshot", self.session), &Value::Null);
        base64::decode(encoded_png.as_str().unwrap()).unwrap()
    }

    /// Fails after a script error, a failed request or a violation of the content security policy.
    #[track_caller]
    pub fn check_log(&self) {
        assert_eq!(self.command("se/log", &json!({ "type": "browser" })), json!([]));
    }

    /// Types `keys` into the element, or clicks it if `keys` is `None`.
    pub fn interact(&self, selector: &str, keys: Option<&str>) {
        let located = self.command("element", &json!({ "using": "css selector", "value": selector }));
        let id =
            located.as_object().unwrap().values().next().and_then(Value::as_str).unwrap_or_else(|| panic!("{located}"));
        let error = match keys {
            Some(text) => self.command(&format!("element/{id}/value"), &json!({ "text": text })),
            None => self.command(&format!("element/{id}/click"), &json!({})),
        };
        assert!(error.is_null(), "{selector}: {error}");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.request("DELETE", &self.session, &Value::Null);
    }
}
