//! A real Prometheus, and promtool.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Process, free_port, http_request};

pub struct Prometheus {
    port: u16,
    _process: Process,
}

impl Prometheus {
    /// Scrapes and evaluates rules every second. Its files are in `dir`.
    pub fn start(dir: &Path, config: &str) -> Self {
        let config = format!("global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n{config}");
        fs::write(dir.join("prometheus.yml"), config).unwrap();
        let port = free_port();
        let process = Command::new("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .current_dir(dir)
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { port, _process: Process(process) }
    }

    /// Null until the server is ready.
    pub fn get(&self, path: &str) -> Value {
        if TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            return Value::Null;
        }
        let (_, body) = http_request(self.port, &format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"));
        serde_json::from_str(&body).unwrap_or(Value::Null)
    }

    /// The series that `expression` returns.
    pub fn query(&self, expression: &str) -> Vec<Value> {
        let encoded: String = form_urlencoded::byte_serialize(expression.as_bytes()).collect();
        self.get(&format!("/api/v1/query?query={encoded}"))["data"]["result"].as_array().cloned().unwrap_or_default()
    }
}

#[track_caller]
pub fn check_with_promtool(dir: &Path, arguments: &str) {
    let output =
        Command::new("sh").args(["-c", &format!("promtool {arguments} 2>&1")]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// Checks the format and the naming conventions.
#[track_caller]
pub fn lint_metrics(text: &str) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("metrics"), text).unwrap();
    check_with_promtool(dir.path(), "check metrics <metrics");
}
