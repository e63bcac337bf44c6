//! `peermon serve`, tested with the programs that consume its output.

mod agreement;
mod alerts;
mod http;
pub mod prometheus;
pub mod server;

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::command::{Sandbox, binary};
use crate::demo::Demo;
use crate::readme::code_blocks;
use crate::skip;
use crate::support::ports::free_port;
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};
use prometheus::{Prometheus, lint_metrics};

/// A demo of four hosts with `peermon serve` in front of it.
pub struct DemoServer {
    demo: Demo,
    server: Process,
    pub port: u16,
    agent_port: u16,
    pub dir: TempDir,
}

impl DemoServer {
    pub fn start() -> Self {
        let (demo, port, agent_port) = (Demo::start(4), free_port(), free_port());
        let server = demo
            .sandbox
            .peermon("serve")
            .args(["--listen", &format!("127.0.0.1:{port}"), "--haproxy-agent", &format!("127.0.0.1:{agent_port}")])
            .env("PEERMON_SOCKET", demo.socket())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let demo_server = Self { demo, server: Process(server), port, agent_port, dir: tempfile::tempdir().unwrap() };
        demo_server.wait_until("the server listens", || TcpStream::connect(("127.0.0.1", demo_server.port)).is_ok());
        demo_server
    }

    #[track_caller]
    pub fn wait_until(&self, description: &str, condition: impl Fn() -> bool) {
        eventually(|| ensure(condition(), description));
    }

    /// Sends a raw request and returns the head and the body of the response.
    pub fn request(&self, request: &str) -> (String, String) {
        http_request(self.port, request)
    }

    #[track_caller]
    fn get(&self, path: &str) -> String {
        let (head, body) = self.request(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\n{body}");
        body
    }

    fn host_names(&self, path: &str) -> Vec<String> {
        let table: Value = serde_json::from_str(&self.get(path)).unwrap();
        table["nodes"].as_array().unwrap().iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
    }

    fn write_file(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Drains the host whose daemon has this socket.
    pub fn drain(&self, socket: &str, reason: &str) {
        let socket = self.demo.socket().with_file_name(socket);
        let drain = format!("PEERMON_SOCKET='{}' '{}' drain --reason '{reason}'", socket.display(), binary().display());
        assert!(self.demo.shell(&drain).status.success());
    }

    pub fn kill_node1(&self) {
        let kill = self.demo.commands().into_iter().find(|line| line.starts_with("kill ")).unwrap().to_owned();
        assert!(self.demo.shell(&kill).status.success());
    }

    pub fn stop(self) {
        drop(self.server);
        self.demo.stop();
    }
}

fn http_request(port: u16, request: &str) -> (String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    (head.to_owned(), body.to_owned())
}

#[test]
fn serves_host_table_and_rejects_bad_requests() {
    let server = DemoServer::start();
    assert_eq!(server.host_names("/api/v1/hosts?all=1").len(), 4);
    assert_eq!(server.host_names("/api/v1/hosts").len(), 3, "the collector is not eligible");
    assert_eq!(server.host_names("/api/v1/hosts/node2"), ["node2"]);
    assert_eq!(server.get("/healthz"), "ok\n");
    let (head, page) = server.request("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert!(head.contains("default-src 'none'") && head.contains("nosniff"), "{head}");
    let has_external_url = page.replace("http://www.w3.org/2000/svg", "").contains("http://");
    assert!(page.len() < 60_000 && page.contains("node2") && !has_external_url, "{} bytes", page.len());
    for (request, status) in [
        ("GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n", "421"),
        ("GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n", "404"),
        ("POST / HTTP/1.1\r\nHost: localhost\r\n\r\n", "405"),
        ("nonsense\r\n\r\n", "400"),
    ] {
        let (head, _) = server.request(request);
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {head}");
    }
    let public_listen = Sandbox::new().peermon("serve --listen 0.0.0.0:0").output().unwrap();
    assert_eq!(public_listen.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&public_listen.stderr).contains("--allow"), "{public_listen:?}");
    server.stop();
}

#[test]
fn timing_idle_connections_delay_no_client() {
    let server = DemoServer::start();
    let idle_connections: Vec<TcpStream> =
        (0..1_000).map_while(|_| TcpStream::connect(("127.0.0.1", server.port)).ok()).collect();
    let mut stalled_connection = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    stalled_connection.write_all(b"GET / HT").unwrap();
    let start = Instant::now();
    server.get("/healthz");
    assert!(
        start.elapsed() < Duration::from_secs(2),
        "{:?} with {} idle connections",
        start.elapsed(),
        idle_connections.len()
    );
    drop(idle_connections);
    server.stop();
}

/// Returns the code block of this kind in docs/integrations.md.
fn recipe(kind: &str) -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/integrations.md")).unwrap();
    code_blocks(&text).into_iter().find(|block| block.kind == kind).unwrap().lines.join("\n")
}

#[test]
fn prometheus_scrapes_and_discovers_live_hosts() {
    if skip::unless_installed(&["/usr/bin/prometheus", "/usr/bin/promtool"]) {
        return;
    }
    let server = DemoServer::start();
    for path in ["/metrics", "/metrics?all=1"] {
        lint_metrics(&server.get(path));
    }
    // The recipe adds a job to the configuration in docs/monitoring.md.
    let base_config = alerts::manual_block("yaml");
    let (_, base_jobs) = base_config.split_once("scrape_configs:").unwrap();
    let config = format!("{}{base_jobs}", recipe("yaml"));
    let config = config.replace("127.0.0.1:9180", &format!("127.0.0.1:{}", server.port));
    // The recipe may list dead hosts too; this test covers the filter.
    let config = config.replace("&state=fresh", "").replace("9100\" }", "9100&state=fresh\", refresh_interval: 1s }");
    let prometheus = Prometheus::start(server.dir.path(), &config);
    let prometheus_api = |path: &str| prometheus.get(path);
    let count =
        |path: &str, pointer: &str| prometheus_api(path).pointer(pointer).and_then(Value::as_array).map_or(0, Vec::len);
    server.wait_until("all hosts are scraped", || count("/api/v1/query?query=peermon_load1", "/data/result") == 4);
    let target_count = || count("/api/v1/targets?scrapePool=node&state=active", "/data/activeTargets");
    server.wait_until("all hosts are discovered", || target_count() >= 4);
    let before = target_count();
    server.kill_node1();
    server.wait_until("the dead host is removed", || target_count() == before - 1);
    server.stop();
}

#[test]
fn haproxy_tracks_drained_and_dead_hosts() {
    if skip::unless_installed(&["/usr/sbin/haproxy"]) {
        return;
    }
    let server = DemoServer::start();
    let socket = server.dir.path().join("haproxy.sock");
    // The hosts run no sshd, but any listening port will do.
    let servers =
        recipe("haproxy").replace("1990", &server.agent_port.to_string()).replace("2222", &free_port().to_string());
    let servers = servers.replace("inter 2s", "inter 500");
    let servers = ["127.0.0.2:22 ", "127.0.0.3:22 ", "127.0.0.4:22 "]
        .iter()
        .fold(servers, |text, address| text.replace(address, &format!("127.0.0.1:{} ", server.port)));
    let config = format!(
        "global\n  stats socket {} level admin\ndefaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1s\n  timeout server 1s\n{servers}\n",
        socket.display()
    );
    let config = server.write_file("haproxy.cfg", &config);
    let _haproxy = Process(
        Command::new("haproxy")
            .args(["-f", &config, "-db"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    // The state and weight of each server.
    let states = || -> BTreeMap<String, String> {
        let Ok(mut stream) = UnixStream::connect(&socket) else { return BTreeMap::new() };
        stream.write_all(b"show stat\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let rows = text.lines().map(|line| line.split(',').collect::<Vec<_>>()).filter(|row| row.len() > 18);
        rows.map(|row| (row[1].to_owned(), format!("{} weight={}", row[17], row[18]))).collect()
    };
    let has_state = |name: &str, state: &str| states().get(name).is_some_and(|actual| actual.contains(state));
    server.wait_until("all servers are up", || (1..=3).all(|number| has_state(&format!("node{number}"), "UP")));
    UnixStream::connect(&socket).unwrap().write_all(b"set server lab/node3 state maint\n").unwrap();
    server.wait_until("node3 is in maintenance", || has_state("node3", "MAINT"));
    server.drain("3.sock", "fan");
    server.wait_until("node2 has weight 0", || has_state("node2", "weight=0"));
    server.kill_node1();
    server.wait_until("node1 is down", || has_state("node1", "DOWN"));
    assert!(has_state("node3", "MAINT"), "{:?}", states());
    server.stop();
}

#[test]
fn dashboard_works_behind_proxy_under_subpath() {
    if skip::unless_installed(&["/usr/sbin/nginx"]) {
        return;
    }
    let server = DemoServer::start();
    let (port, dir) = (free_port(), server.dir.path().display());
    let config = format!(
        "daemon off;\nmaster_process off;\npid {dir}/pid;\nerror_log {dir}/error;\nevents {{}}\nhttp {{ access_log off;\n\
         client_body_temp_path {dir}/b; proxy_temp_path {dir}/p; fastcgi_temp_path {dir}/f; uwsgi_temp_path {dir}/u; scgi_temp_path {dir}/s;\n\
         server {{ listen 127.0.0.1:{port}; location /lab/ {{ proxy_pass http://127.0.0.1:{}/; }} }} }}\n",
        server.port
    );
    let config = server.write_file("nginx.conf", &config);
    let _nginx =
        Process(Command::new("nginx").args(["-c", &config, "-e", "stderr"]).stderr(Stdio::null()).spawn().unwrap());
    server.wait_until("the server listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let get = |path: &str| http_request(port, &format!("GET {path} HTTP/1.0\r\nHost: www.example.edu\r\n\r\n")).1;
    assert!(get("/lab/").contains("src=\"assets/main.js\""));
    if !crate::dashboard::is_browser_missing() {
        let browser = crate::dashboard::Browser::launch();
        browser.visit(port, "lab/#/host/node2");
        browser.wait_for_text("Uptime");
        browser.check_log();
    }
    assert!(get("/lab/api/v1/hosts?all=1").contains("\"node2\""));
    server.stop();
}
