//! `peermon serve`: its feeds in the programs that they are for.

mod http;
mod process;
pub mod server;

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::command::binary;
use crate::demo::Demo;
use crate::readme::blocks;
use crate::skip;
pub use process::{Helper, SOON, free_port};

/// A demo of four, and what is served of it.
pub struct Site {
    demo: Demo,
    server: Helper,
    pub port: u16,
    agents: u16,
    pub folder: TempDir,
}

impl Site {
    pub fn open() -> Self {
        let (demo, port, agents) = (Demo::start(4), free_port(), free_port());
        let server = Command::new(binary())
            .args([
                "serve",
                "--listen",
                &format!("127.0.0.1:{port}"),
                "--haproxy-agent",
                &format!("127.0.0.1:{agents}"),
            ])
            .env("PEERMON_SOCKET", demo.socket())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let site = Self { demo, server: Helper(server), port, agents, folder: tempfile::tempdir().unwrap() };
        site.wait_until("it serves", || TcpStream::connect(("127.0.0.1", site.port)).is_ok());
        site
    }

    #[track_caller]
    pub fn wait_until(&self, what: &str, is_so: impl Fn() -> bool) {
        let begin = Instant::now();
        while !is_so() {
            assert!(begin.elapsed() < SOON, "{what}");
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// The head and the body of an answer.
    pub fn ask(&self, request: &str) -> (String, String) {
        ask(self.port, request)
    }

    #[track_caller]
    fn get(&self, path: &str) -> String {
        let (head, body) = self.ask(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\n{body}");
        body
    }

    fn names(&self, path: &str) -> Vec<String> {
        let table: Value = serde_json::from_str(&self.get(path)).unwrap();
        table["nodes"].as_array().unwrap().iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
    }

    fn file(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// The host whose daemon has that socket takes no work.
    pub fn drain(&self, socket: &str, reason: &str) {
        let socket = self.demo.socket().with_file_name(socket);
        let drain = format!("PEERMON_SOCKET='{}' '{}' drain --reason '{reason}'", socket.display(), binary().display());
        assert!(self.demo.shell(&drain).status.success());
    }

    pub fn kill_node1(&self) {
        let kill = self.demo.commands().into_iter().find(|line| line.starts_with("kill ")).unwrap().to_owned();
        assert!(self.demo.shell(&kill).status.success());
    }

    pub fn end(self) {
        drop(self.server);
        self.demo.end();
    }
}

fn ask(port: u16, request: &str) -> (String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    (head.to_owned(), body.to_owned())
}

#[test]
fn the_table_is_served_to_who_means_this_server_and_to_nobody_else() {
    let site = Site::open();
    assert_eq!(site.names("/api/v1/hosts?all=1").len(), 4);
    assert_eq!(site.names("/api/v1/hosts").len(), 3, "the collector is offered by nobody");
    assert_eq!(site.names("/api/v1/hosts/node2"), ["node2"]);
    assert_eq!(site.get("/healthz"), "ok\n");
    let (head, page) = site.ask("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert!(head.contains("default-src 'none'") && head.contains("nosniff"), "{head}");
    let elsewhere = page.replace("http://www.w3.org/2000/svg", "").contains("http://");
    assert!(page.len() < 60_000 && page.contains("node2") && !elsewhere, "{} bytes", page.len());
    for (request, status) in [
        ("GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n", "421"),
        ("GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n", "404"),
        ("POST / HTTP/1.1\r\nHost: localhost\r\n\r\n", "405"),
        ("nonsense\r\n\r\n", "400"),
    ] {
        let (head, _) = site.ask(request);
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {head}");
    }
    // A thousand who say nothing, and somebody who speaks as slowly as can be, hold up nobody.
    let silent: Vec<TcpStream> = (0..1_000).map_while(|_| TcpStream::connect(("127.0.0.1", site.port)).ok()).collect();
    let mut slow = TcpStream::connect(("127.0.0.1", site.port)).unwrap();
    slow.write_all(b"GET / HT").unwrap();
    let begin = Instant::now();
    site.get("/healthz");
    assert!(begin.elapsed() < Duration::from_secs(2), "{:?} beside {} silent ones", begin.elapsed(), silent.len());
    drop(silent);
    let refused = Command::new(binary()).args(["serve", "--listen", "0.0.0.0:0"]).output().unwrap();
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--allow"), "{refused:?}");
    site.end();
}

/// The block of that kind in docs/integrations.md.
fn recipe(kind: &str) -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/integrations.md")).unwrap();
    blocks(&text).into_iter().find(|block| block.kind == kind).unwrap().lines.join("\n")
}

/// Prometheus takes each expression of Grafana's dashboard, and each names something that it scraped.
#[track_caller]
fn check_dashboard(says: &impl Fn(&str) -> Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/grafana/peermon.json");
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap();
    let targets = dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let mut count = 0;
    for expression in targets.map(|target| target["expr"].as_str().unwrap().replace("$host", ".*")) {
        count += 1;
        let letters = expression.bytes().map(|byte| format!("%{byte:02X}"));
        let answer = says(&format!("/api/v1/query?query={}", letters.collect::<String>()));
        assert_eq!(answer["status"], "success", "{expression}: {answer}");
        let words = expression.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let names: Vec<&str> = words.filter(|word| word.starts_with("peermon_")).collect();
        let known = peermon::cli::render::metrics::names();
        assert!(!names.is_empty() && names.iter().all(|name| known.contains(name)), "{expression}");
    }
    assert!(count >= 8, "{count} panels");
}

#[test]
fn prometheus_scrapes_it_and_finds_the_living_hosts_by_it() {
    if skip::without(&["/usr/bin/prometheus", "/usr/bin/promtool"]) {
        return;
    }
    let site = Site::open();
    for path in ["/metrics", "/metrics?all=1"] {
        let metrics = site.file("metrics", &site.get(path));
        let mut check = Command::new("promtool")
            .args(["check", "metrics"])
            .stdin(fs::File::open(metrics).unwrap())
            .output()
            .unwrap();
        check.stdout.append(&mut check.stderr);
        assert!(check.status.success(), "{path}: {}", String::from_utf8_lossy(&check.stdout));
    }
    let own = free_port();
    let config = recipe("yaml").replace("127.0.0.1:9180", &format!("127.0.0.1:{}", site.port));
    // The recipe may list dead hosts too; this test covers the filter.
    let config = config.replace("&state=fresh", "").replace("9100\" }", "9100&state=fresh\", refresh_interval: 1s }");
    let config = format!("global: {{ scrape_interval: 1s }}\n{config}");
    let config = site.file("prometheus.yml", &config);
    let _prometheus = Helper(
        Command::new("prometheus")
            .args([format!("--config.file={config}"), format!("--web.listen-address=127.0.0.1:{own}")])
            .arg(format!("--storage.tsdb.path={}", site.folder.path().join("data").display()))
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let says = |path: &str| -> Value {
        if TcpStream::connect(("127.0.0.1", own)).is_err() {
            return Value::Null;
        }
        let (_, body) = ask(own, &format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"));
        serde_json::from_str(&body).unwrap_or(Value::Null)
    };
    let count = |path: &str, at: &str| says(path).pointer(at).and_then(Value::as_array).map_or(0, Vec::len);
    site.wait_until("all are scraped", || count("/api/v1/query?query=peermon_load1", "/data/result") == 4);
    check_dashboard(&says);
    let nodes = || count("/api/v1/targets?scrapePool=node&state=active", "/data/activeTargets");
    site.wait_until("all are found", || nodes() >= 4);
    let before = nodes();
    site.kill_node1();
    site.wait_until("a dead one is not", || nodes() == before - 1);
    site.end();
}

#[test]
fn haproxy_gives_a_drained_host_nothing_and_knows_a_dead_one() {
    if skip::without(&["/usr/sbin/haproxy"]) {
        return;
    }
    let site = Site::open();
    let socket = site.folder.path().join("haproxy.sock");
    // Its hosts have no sshd: anything that listens does.
    let servers = recipe("haproxy").replace("1990", &site.agents.to_string()).replace("2222", &free_port().to_string());
    let servers = servers.replace("inter 2s", "inter 500");
    let servers = ["127.0.0.2:22 ", "127.0.0.3:22 ", "127.0.0.4:22 "]
        .iter()
        .fold(servers, |text, at| text.replace(at, &format!("127.0.0.1:{} ", site.port)));
    let config = format!(
        "global\n  stats socket {} level admin\ndefaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1s\n  timeout server 1s\n{servers}\n",
        socket.display()
    );
    let config = site.file("haproxy.cfg", &config);
    let _haproxy = Helper(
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
    let is = |name: &str, state: &str| states().get(name).is_some_and(|found| found.contains(state));
    site.wait_until("all are up", || (1..=3).all(|number| is(&format!("node{number}"), "UP")));
    UnixStream::connect(&socket).unwrap().write_all(b"set server lab/node3 state maint\n").unwrap();
    site.wait_until("it is in maintenance", || is("node3", "MAINT"));
    site.drain("3.sock", "fan");
    site.wait_until("it gets nothing", || is("node2", "weight=0"));
    site.kill_node1();
    site.wait_until("it is down", || is("node1", "DOWN"));
    assert!(is("node3", "MAINT"), "{:?}", states());
    site.end();
}

#[test]
fn behind_a_proxy_and_below_a_path_the_page_finds_its_hosts() {
    if skip::without(&["/usr/sbin/nginx"]) {
        return;
    }
    let site = Site::open();
    let (port, folder) = (free_port(), site.folder.path().display());
    let config = format!(
        "daemon off;\nmaster_process off;\npid {folder}/pid;\nerror_log {folder}/error;\nevents {{}}\nhttp {{ access_log off;\n\
         client_body_temp_path {folder}/b; proxy_temp_path {folder}/p; fastcgi_temp_path {folder}/f; uwsgi_temp_path {folder}/u; scgi_temp_path {folder}/s;\n\
         server {{ listen 127.0.0.1:{port}; location /lab/ {{ proxy_pass http://127.0.0.1:{}/; }} }} }}\n",
        site.port
    );
    let config = site.file("nginx.conf", &config);
    let _nginx =
        Helper(Command::new("nginx").args(["-c", &config, "-e", "stderr"]).stderr(Stdio::null()).spawn().unwrap());
    site.wait_until("it serves", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let get = |path: &str| ask(port, &format!("GET {path} HTTP/1.0\r\nHost: www.example.edu\r\n\r\n")).1;
    assert!(get("/lab/").contains("src=\"assets/main.js\""));
    if !crate::dashboard::is_unavailable() {
        let browser = crate::dashboard::Browser::open();
        browser.visit(port, "lab/#/host/node2");
        browser.shows("Uptime");
        browser.check_log();
    }
    assert!(get("/lab/api/v1/hosts?all=1").contains("\"node2\""));
    site.end();
}
