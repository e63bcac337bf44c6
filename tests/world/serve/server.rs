//! `peermon serve` in front of a fake daemon.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use super::http_request;
use crate::command::Sandbox;
use crate::fake_daemon::FakeDaemon;
use crate::support::process::Process;

pub struct Server {
    /// Zero on a Unix socket.
    pub port: u16,
    /// What it printed before it was ready.
    pub warnings: String,
    _process: Process,
    _sandbox: Sandbox,
}

impl Server {
    /// Listens on a free loopback port unless `options` has `--listen`.
    pub fn start(daemon: &FakeDaemon, options: &str) -> Self {
        Self::at_socket(&daemon.socket(), options)
    }

    /// Like [`Self::start`], for any daemon.
    pub fn at_socket(socket: &Path, options: &str) -> Self {
        let sandbox = Sandbox::new();
        let listen = if options.contains("--listen") { "" } else { "--listen 0" };
        let mut command = sandbox.peermon(&format!("serve {listen} {options} --socket"));
        let mut process = Process(command.arg(socket).stderr(Stdio::piped()).spawn().unwrap());
        let mut warnings = String::new();
        for line in BufReader::new(process.0.stderr.take().unwrap()).lines().map(Result::unwrap) {
            if line.contains("listening on") {
                let port =
                    line.split_once("127.0.0.1:").map_or(0, |(_, port)| port.trim_end_matches('/').parse().unwrap());
                return Self { port, warnings, _process: process, _sandbox: sandbox };
            }
            warnings += &line;
        }
        panic!("the server exited: {warnings}");
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> String {
        let (head, body) = http_request(self.port, &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\n{body}");
        body
    }

    #[track_caller]
    pub fn overview(&self, filter: &str) -> Value {
        let filter: String = form_urlencoded::byte_serialize(filter.as_bytes()).collect();
        serde_json::from_str(&self.get(&format!("/data/overview?q={filter}"))).unwrap()
    }
}
