//! A minimal WebDriver client for headless Chromium.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use domain::utils::base64;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::serve::{Helper, SOON, free_port};

pub const DESKTOP: (u32, u32) = (1440, 900);
pub const PHONE: (u32, u32) = (375, 667);

pub struct Browser {
    port: u16,
    session: String,
    _driver: Helper,
    profile: TempDir,
}

impl Browser {
    pub fn open() -> Self {
        let port = free_port();
        let mut driver = Command::new("chromedriver");
        driver.arg(format!("--port={port}")).stdout(Stdio::null()).stderr(Stdio::null());
        let mut browser = Self {
            port,
            session: String::new(),
            _driver: Helper(driver.spawn().unwrap()),
            profile: tempfile::tempdir().unwrap(),
        };
        let begin = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(begin.elapsed() < SOON);
            thread::sleep(Duration::from_millis(50));
        }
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
        let wanted = json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "ALL" } });
        let made = browser.ask("POST", "/session", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session = format!("/session/{}", made["sessionId"].as_str().unwrap_or_else(|| panic!("{made}")));
        browser.resize(DESKTOP);
        browser
    }

    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if method == "POST" { body.to_string() } else { String::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            self.port,
            body.len()
        );
        stream.write_all((head + &body).as_bytes()).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        // It does not hang up.
        let mut lines = BufReader::new(stream);
        let (mut line, mut length) = (String::new(), 0);
        while lines.read_line(&mut line).unwrap() > 2 {
            let (name, value) = line.split_once(':').unwrap_or_default();
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().unwrap();
            }
            line.clear();
        }
        let mut said = vec![0; length];
        lines.read_exact(&mut said).unwrap();
        serde_json::from_slice::<Value>(&said).unwrap()["value"].take()
    }

    pub fn does(&self, command: &str, body: &Value) -> Value {
        self.ask("POST", &format!("{}/{command}", self.session), body)
    }

    /// What this JavaScript returns.
    pub fn run(&self, script: &str) -> Value {
        self.does("execute/sync", &json!({ "script": format!("return {script}"), "args": [] }))
    }

    #[track_caller]
    pub fn until(&self, script: &str, wanted: &Value) -> Duration {
        let begin = Instant::now();
        loop {
            let found = self.run(script);
            if found == *wanted {
                return begin.elapsed();
            }
            assert!(begin.elapsed() < SOON, "{script}: {found}, not {wanted}");
            thread::sleep(Duration::from_millis(100));
        }
    }

    pub fn visit(&self, port: u16, path: &str) {
        self.does("url", &json!({ "url": format!("http://127.0.0.1:{port}/{path}") }));
    }

    /// Waits until the page contains `text`.
    #[track_caller]
    pub fn shows(&self, text: &str) {
        let page = "document.querySelector('main').innerText";
        self.until(&format!("{page}.includes({}) || {page}", json!(text)), &json!(true));
    }

    pub fn resize(&self, (width, height): (u32, u32)) {
        let screen = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.does("goog/cdp/execute", &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": screen }));
    }

    pub fn screenshot(&self) -> Vec<u8> {
        let picture = self.ask("GET", &format!("{}/screenshot", self.session), &Value::Null);
        base64::decode(picture.as_str().unwrap()).unwrap()
    }

    /// Fails after a script error, a failed request or a violation of the content security policy.
    #[track_caller]
    pub fn check_log(&self) {
        assert_eq!(self.does("se/log", &json!({ "type": "browser" })), json!([]));
    }

    /// Clicks, or types this.
    pub fn at(&self, element: &str, typed: Option<&str>) {
        let found = self.does("element", &json!({ "using": "css selector", "value": element }));
        let id =
            found.as_object().unwrap().values().next().and_then(Value::as_str).unwrap_or_else(|| panic!("{found}"));
        let refused = match typed {
            Some(text) => self.does(&format!("element/{id}/value"), &json!({ "text": text })),
            None => self.does(&format!("element/{id}/click"), &json!({})),
        };
        assert!(refused.is_null(), "{element}: {refused}");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.ask("DELETE", &self.session, &Value::Null);
    }
}
