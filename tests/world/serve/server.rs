//! `peermon serve` in front of a stand-in daemon.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::Value;

use super::{Helper, ask};
use crate::command::Place;
use crate::fake_daemon::FakeDaemon;

pub struct Server {
    /// Zero on a Unix socket.
    pub port: u16,
    /// What it printed before it was ready.
    pub warnings: String,
    _process: Helper,
    _place: Place,
}

impl Server {
    /// Listens on a free loopback port unless `options` has `--listen`.
    pub fn start(daemon: &FakeDaemon, options: &str) -> Self {
        let place = Place::new();
        let listen = if options.contains("--listen") { "" } else { "--listen 0" };
        let mut command = place.peermon(&format!("serve {listen} {options} --socket"));
        let mut process = Helper(command.arg(daemon.socket()).stderr(Stdio::piped()).spawn().unwrap());
        let mut warnings = String::new();
        for line in BufReader::new(process.0.stderr.take().unwrap()).lines().map(Result::unwrap) {
            if line.contains("listening on") {
                let port =
                    line.split_once("127.0.0.1:").map_or(0, |(_, port)| port.trim_end_matches('/').parse().unwrap());
                return Self { port, warnings, _process: process, _place: place };
            }
            warnings += &line;
        }
        panic!("the server exited: {warnings}");
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> String {
        let (head, body) = ask(self.port, &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\n{body}");
        body
    }

    #[track_caller]
    pub fn overview(&self, filter: &str) -> Value {
        let filter: String = form_urlencoded::byte_serialize(filter.as_bytes()).collect();
        serde_json::from_str(&self.get(&format!("/data/overview?q={filter}"))).unwrap()
    }
}
