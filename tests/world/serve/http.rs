//! Protocol, options and privacy of `peermon serve`.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;

use peermon::model::{HostState, HostView};
use serde_json::json;

use super::server::Server;
use crate::command::run_against;
use crate::dashboard::example;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host, host_with_load};
use crate::support::ports::free_port;
use crate::support::wait::DEADLINE;

fn send_raw(port: u16, request: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    // A server that refuses a request without reading all of it resets the connection.
    if let Err(error) = stream.read_to_end(&mut response) {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
    response
}

fn request(server: &Server, line: &str, headers: &str) -> (String, Vec<u8>) {
    let mut head = send_raw(server.port, &format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n"));
    let body = head.split_off(head.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4);
    (String::from_utf8(head).unwrap(), body)
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines()
        .filter_map(|line| line.split_once(": "))
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map(|(_, value)| value)
}

#[test]
fn http_response_headers_conform_to_rfcs() {
    let daemon = FakeDaemon::with_hosts(vec![host("node1")]);
    let server = Server::start(&daemon, "");
    let (get_head, gzipped) = request(&server, "GET /assets/main.js", "Accept-Encoding: br, gzip\r\n");
    assert_eq!(io::read_to_string(flate2::read::GzDecoder::new(&gzipped[..])).unwrap(), server.get("/assets/main.js"));
    assert!(header(&get_head, "date").unwrap().ends_with("GMT"));
    assert_eq!(header(&get_head, "vary"), Some("Accept, Accept-Encoding"));

    let (head, body) = request(&server, "HEAD /assets/main.js", "Accept-Encoding: gzip\r\n");
    assert_eq!((header(&head, "content-length"), body.len()), (Some(&*gzipped.len().to_string()), 0));
    let (head, _) = request(&server, "GET /assets/main.js", "Accept-Encoding: gzip;q=0\r\n");
    assert_eq!(header(&head, "content-encoding"), None);
    let condition = format!("If-None-Match: {}\r\n", header(&get_head, "etag").unwrap());
    let (head, body) = request(&server, "GET /assets/main.js", &condition);
    assert!(head.contains(" 304 ") && header(&head, "content-length").is_none() && body.is_empty(), "{head}");
    assert_eq!(header(&request(&server, "POST /", "").0, "allow"), Some("GET, HEAD"));
}

#[test]
fn requests_get_correct_status_codes() {
    let daemon = FakeDaemon::with_hosts(vec![host("node1")]);
    let server = Server::start(&daemon, "");
    let (long_header, many_headers) = (format!("X: {}\r\n", "y".repeat(80_000)), "X: y\r\n".repeat(70));
    let cookies = format!("Cookie: a={}\r\n", "y".repeat(30_000));
    for (line, headers, status) in [
        ("GET /", cookies.as_str(), "200"),
        ("GET /?utm_source=x", "", "200"),
        ("GET /api/v1/hosts/node%31", "", "200"),
        ("GET http://localhost/healthz", "", "200"),
        ("GET http://other.example/healthz", "", "421"),
        ("GET /api/v1/hosts?al=1", "", "400"),
        ("GET /assets/missing.js", "", "404"),
        ("GET /", "Host: localhost\r\n", "400"),
        ("GET /", long_header.as_str(), "431"),
        ("GET /", many_headers.as_str(), "431"),
    ] {
        assert_eq!(request(&server, line, headers).0.split(' ').nth(1), Some(status), "{line}");
    }
    assert!(send_raw(server.port, "GET / HTTP/1.1\r\n\r\n").starts_with(b"HTTP/1.1 400 "));
    assert!(send_raw(server.port, "GET /healthz HTTP/1.0\r\n\r\n").ends_with(b"ok\n"));
    assert!(send_raw(server.port, "GET / HT").is_empty(), "a stalled client is disconnected");
}

#[test]
fn assets_are_served_within_size_budget() {
    let daemon = FakeDaemon::with_hosts(vec![host("node1")]);
    let server = Server::start(&daemon, "");
    let mut total = 0;
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/dashboard/web/assets")).unwrap() {
        let line = format!("GET /assets/{}", file.unwrap().file_name().display()).replace("assets/index.html", "");
        let (head, body) = request(&server, &line, "Accept-Encoding: gzip\r\n");
        assert!(head.starts_with("HTTP/1.1 200 "), "{line}: {head}");
        total += body.len();
    }
    eprintln!("assets: {total} bytes gzipped");
    assert!(total < 100_000);
}

#[test]
fn service_discovery_and_haproxy_agent_handle_departed_hosts() {
    let mut hosts = vec![host_with_load("a", 1.0, 4, 8), HostView { not_offered: true, ..host("b") }];
    hosts.extend(["c", "d", "e"].map(|name| HostView { state: HostState::Left, ..host(name) }));
    let (daemon, agent_port) = (FakeDaemon::with_hosts(hosts), free_port());
    let server = Server::start(&daemon, &format!("--haproxy-agent {agent_port}"));
    assert!(server.get("/sd").contains("a:9100"));
    let replies = ["a\n", "b\n", "c\n", "x\n"].map(|name| String::from_utf8(send_raw(agent_port, name)).unwrap());
    assert_eq!(replies, ["up 75%\n", "up 0% #not accepting work\n", "down #left\n", ""]);
}

#[test]
fn host_names_match_ignoring_domain_and_case() {
    let hosts = ["gpu7.a.edu", "n1.a.edu", "n1.b.edu"].map(|name| host_with_load(name, 1.0, 4, 8));
    let (daemon, agent_port) = (FakeDaemon::with_hosts(hosts.to_vec()), free_port());
    let server = Server::start(&daemon, &format!("--haproxy-agent {agent_port}"));
    assert!(server.get("/api/v1/hosts/GPU7").contains("gpu7.a.edu"));
    assert!(run_against(&daemon, "inventory --host gpu7").stdout.contains("peermon_"));
    let replies = ["gpu7\n", "n1.b.edu\n", "n1\n"].map(|name| String::from_utf8(send_raw(agent_port, name)).unwrap());
    assert_eq!(replies, ["up 75%\n", "up 75%\n", ""], "an ambiguous name gets no reply");
}

#[test]
fn invalid_options_are_refused() {
    let daemon = FakeDaemon::with_hosts(vec![host("node1")]);
    for (options, message) in [
        ("--haproxy-agent 0.0.0.0:0", "requires --allow"),
        ("--listen-mode 660", "Unix socket"),
        ("--listen-mode 999", "octal"),
        ("--seats /dev/zero", "4 MiB"),
    ] {
        let outcome = run_against(&daemon, &format!("serve --listen 0 {options}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains(message), "{options}: {}", outcome.stderr);
    }
}

#[test]
fn unix_listener_replaces_only_stale_socket() {
    let daemon = FakeDaemon::with_hosts(vec![host("node1")]);
    let path = daemon.socket().with_file_name("web");
    let listen = format!("--listen unix:{}", path.display());
    fs::write(&path, "notes").unwrap();
    assert!(run_against(&daemon, &format!("serve {listen}")).stderr.contains("not a socket"));
    assert_eq!(fs::read_to_string(&path).unwrap(), "notes");
    fs::remove_file(&path).unwrap();

    let group = format!("--listen-group {}", nix::unistd::getgid());
    for (option, mode) in [("--listen-mode 666", 0o666), (group.as_str(), 0o660)] {
        let _server = Server::start(&daemon, &format!("{listen} {option}"));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
        assert!(run_against(&daemon, &format!("serve {listen}")).stderr.contains("in use"));
        let mut stream = UnixStream::connect(&path).unwrap();
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: www.example\r\n\r\n").unwrap();
        assert!(io::read_to_string(stream).unwrap().ends_with("ok\n"));
    }
}

#[test]
fn option_no_people_hides_job_names_and_owners() {
    let daemon = example::lab_with_jobs();
    let (default_server, private_server) = (Server::start(&daemon, ""), Server::start(&daemon, "--no-people"));
    for path in ["/api/v1/jobs", "/data/jobs"] {
        let (public, private) = (default_server.get(path), private_server.get(path));
        assert!(["\"ada\"", "sweep-1"].iter().all(|name| public.contains(name) && !private.contains(name)), "{path}");
        assert_eq!(private.matches("\"state\":\"waiting\"").count(), 60, "{path}");
    }
    assert!(private_server.get("/data/jobs").contains("--people"));
}

#[test]
fn job_listing_is_cached_across_requests() {
    let daemon = example::lab_with_jobs();
    let server = Server::start(&daemon, "");
    let start = std::time::Instant::now();
    for path in ["/api/v1/jobs", "/data/jobs"].repeat(20) {
        server.get(path);
    }
    assert!((1..=1 + start.elapsed().as_secs() / 2).contains(&daemon.job_listings()));
}

#[test]
fn option_no_people_hides_users_everywhere() {
    let daemon = example::lab(12);
    let (default_server, private_server) = (Server::start(&daemon, ""), Server::start(&daemon, "--no-people"));
    for (path, secret) in [
        ("/api/v1/hosts", "user1"),
        ("/api/v1/gpus", "user1"),
        ("/api/v1/hosts/gpu1/history", "\"users\""),
        ("/metrics?all=1", "peermon_users"),
        ("/data/overview", "user1"),
        ("/data/overview", "\"console\":true"),
        ("/data/overview", "\"users\":1"),
        ("/data/host?name=gpu1", "user1"),
        ("/data/host?name=gpu1", "\"figure\":\"users\""),
    ] {
        assert_eq!(
            [&default_server, &private_server].map(|server| server.get(path).contains(secret)),
            [true, false],
            "{path}: {secret}"
        );
    }
    for filter in ["console", "Users > 0", "cores > 1 && has(user_names)"] {
        assert_eq!(default_server.overview(filter)["filter_error"], json!(null));
        assert!(private_server.overview(filter)["filter_error"].to_string().contains("hidden"), "{filter}");
    }
}

#[test]
fn host_filter_accepts_keywords_ranges_and_expressions() {
    let daemon = example::lab(12);
    let server = Server::start(&daemon, "");
    for (filter, expected) in [
        ("GPU", "gpu1 gpu2 gpu3"),
        ("rtx 4090", "gpu2"),
        ("node[4-5]", "node4 node5"),
        ("gpu1,node4", "gpu1 node4"),
        ("down", "node9"),
        ("cores>32 && name != gpu2", "gpu1 gpu3"),
        ("missing", ""),
    ] {
        let overview = server.overview(filter);
        let matching = overview["hosts"].as_array().unwrap().iter().filter(|host| host["matches"] == true);
        let mut names: Vec<&str> = matching.map(|host| host["name"].as_str().unwrap()).collect();
        names.sort_unstable();
        assert_eq!(names.join(" "), expected, "{filter}");
    }
}

#[test]
fn seat_plan_accepts_spreadsheet_export() {
    let daemon = FakeDaemon::with_hosts(["node1", "node2", "node3.lab"].map(host).to_vec());
    let path = daemon.socket().with_file_name("seats");
    let text = "\u{feff}# Büro\r\nnode1\t\tnode2\r\nNODE3\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        fs::write(&path, bytes).unwrap();
        let server = Server::start(&daemon, &format!("--seats {}", path.display()));
        assert_eq!(server.warnings, "");
        assert_eq!(
            server.overview("")["rooms"],
            json!([{ "name": "Büro", "rows": [["node1", null, "node2"], ["NODE3"]] }])
        );
    }
}

#[test]
fn duplicate_host_names_get_distinct_metric_series() {
    let daemon = FakeDaemon::with_hosts(vec![host("a"), HostView { name: host("a").name, ..host("b") }, host("c")]);
    let metrics = Server::start(&daemon, "").get("/metrics?all=1");
    for id in [host("a").id, host("b").id] {
        assert!(metrics.contains(&format!("peermon_alive{{instance=\"a\",node_id=\"{id}\"}} 1")), "{metrics}");
    }
    assert!(metrics.contains("peermon_alive{instance=\"c\"} 1"));
}

#[test]
fn allowlist_applies_to_http_and_haproxy_agent() {
    if crate::skip::unless_installed(&["/usr/bin/curl"]) {
        return;
    }
    let Some(machine) = crate::machine::Machine::new("web") else { return };
    let script = r#"
        for n in 1 7 200; do ip address add 192.0.2.$n dev lo; done
        /mnt/peermon daemon --user --name web --advertise 127.0.0.1 >/dev/null 2>&1 &
        /mnt/peermon serve --listen 192.0.2.1:8000 --haproxy-agent 192.0.2.1:8001 --allow 192.0.2.0/25 >/dev/null 2>&1 &
        agent() { echo web | curl -sm 20 --interface 192.0.2.$1 telnet://192.0.2.1:8001 | grep -c %; }
        for _ in $(seq 300); do [ "$(agent 7)" = 0 ] || break; sleep 0.1; done
        for n in 7 200; do
            echo "$(curl -so /dev/null -w '%{http_code}' --interface 192.0.2.$n 192.0.2.1:8000) $(agent $n)"
        done
    "#;
    assert_eq!(machine.stdout_of(script).trim(), "200 1\n403 0");
}

#[test]
fn users_are_hidden_beyond_loopback() {
    if crate::skip::unless_installed(&["/usr/bin/curl"]) {
        return;
    }
    let Some(machine) = crate::machine::Machine::new("web") else { return };
    let script = r#"
        ip address add 192.0.2.1 dev lo
        /mnt/peermon daemon --user --name web --advertise 127.0.0.1 >/dev/null 2>&1 &
        /mnt/peermon serve --listen 192.0.2.1:8000 --allow 192.0.2.0/25 >/dev/null 2>&1 &
        for _ in $(seq 300); do curl -sf '192.0.2.1:8000/data/overview?q=console' && break; sleep 0.1; done
    "#;
    let overview: serde_json::Value = serde_json::from_str(&machine.stdout_of(script)).unwrap();
    assert!(overview["filter_error"].to_string().contains("hidden"), "{overview}");
}

#[test]
fn api_names_unobserved_periods() {
    let daemon = example::lab_with_unobserved_hours();
    let server = Server::start(&daemon, "");
    for (path, host_count) in [("/api/v1/events", 2), ("/api/v1/hosts/node2/history", 1)] {
        let reply: serde_json::Value = serde_json::from_str(&server.get(path)).unwrap();
        let gaps = reply["unobserved"].as_array().expect(path);
        assert_eq!(gaps.len(), host_count, "{gaps:?}");

        let gap = gaps.iter().find(|gap| gap["name"] == "node2").expect(path);
        for (key, expected) in [("from_seconds", 18_000), ("until_seconds", 7_200)] {
            assert!(gap[key].as_u64().unwrap().abs_diff(expected) <= 100, "{gap}");
        }
    }
}
