//! The client protocol. Each line of frames.txt is a command, a request that it sent and the daemon's reply.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use ciborium::Value;
use peermon::wire::client::{decode_reply, decode_request, encode_reply, encode_request};

use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon};
use crate::fixture::{self, cbor, extends, from_hex, read_frame, to_frame, to_hex};
use crate::host;
use crate::support::daemon::Host;
use crate::support::process::Process;
use crate::support::wait::eventually;

/// Commands whose output depends only on their one reply, and the files that hold it.
const PRINTED: &[(&str, &str)] = &[("query --all --json", "query.json"), ("query --status --json", "status.json")];

pub const HOSTS_REQUEST: &[u8] = &[0, 0, 0, 3, 0x82, 1, 0];

/// A request of type 255, which no version defines.
const UNKNOWN_REQUEST: &[u8] = &[0, 0, 0, 4, 0x82, 1, 0x18, 255];

// Request types.
const SUBMIT_FACTS: u64 = 4;
const CLAIM: u64 = 7;
const CLAIM_FOR_JOB: u64 = 27;
const HOLD_JOB: u64 = 28;
const RELEASE: u64 = 17;
const SUBSCRIBE_SAMPLE: u64 = 18;
const SUBSCRIBE_WAITER: u64 = 19;
const ENQUEUE: u64 = 23;
const LIST_TURNS: u64 = 25;
const LIST_JOBS: u64 = 30;
const MACHINE_IDENTITY: u64 = 37;
const DOWN_HOSTS: u64 = 42;

/// The reply type of a refusal.
const REFUSED: u64 = 0;

/// The first field of the reply to a hold request while the daemon has no GPU sample.
const SETTLING: u64 = 1;

/// The client port of the proxy, which selects its socket.
const PROXY_PORT: &str = "28884";

struct Exchange {
    command: String,
    request: Vec<u8>,
    reply: Vec<u8>,
}

fn exchanges(release: &Path) -> Vec<Exchange> {
    let parse = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        Exchange { command: fields[0].to_owned(), request: from_hex(fields[1]), reply: from_hex(fields[2]) }
    };
    fixture::read(&release.join("frames.txt")).lines().map(parse).collect()
}

/// An integer in a frame. Index 0 is the protocol version, and index 1 is the frame type.
fn integer(frame: &[u8], index: usize) -> u64 {
    cbor(frame).as_array().unwrap()[index].deserialized().unwrap()
}

fn frame_type(frame: &[u8]) -> u64 {
    integer(frame, 1)
}

fn is_hold(request: &[u8]) -> bool {
    frame_type(request) == HOLD_JOB
}

fn with_field(frame: &[u8], index: usize, value: Value) -> Vec<u8> {
    let mut fields = cbor(frame);
    fields.as_array_mut().unwrap()[index] = value;
    to_frame(&fields)
}

/// Replaces the recorded host's id in the requests that contain one.
fn addressed_to(host: &Host, request: &[u8]) -> Vec<u8> {
    match frame_type(request) {
        CLAIM | CLAIM_FOR_JOB | HOLD_JOB => with_field(request, 2, host.id().as_bytes()[..].into()),
        _ => request.to_vec(),
    }
}

pub fn send(socket: &Path, request: &[u8]) -> Vec<u8> {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(request).unwrap();
    read_frame(&mut stream).expect("the daemon replies")
}

#[test]
fn frames_keep_all_fields_of_past_versions() {
    for Exchange { command, request, reply } in fixture::compatible_releases().flat_map(|release| exchanges(&release)) {
        let new_request = encode_request(&decode_request(&request[4..]).expect(&command));
        let new_reply = encode_reply(&decode_reply(&reply[4..]).expect(&command));
        for (new, old) in [(cbor(&new_request), cbor(&request)), (cbor(&new_reply), cbor(&reply))] {
            assert!(extends(&new, &old), "{command}: {old:?} became {new:?}");
        }
    }
}

#[test]
fn daemon_serves_requests_of_past_versions() {
    let host = Host::running();
    for Exchange { command, request, reply } in fixture::compatible_releases().flat_map(|release| exchanges(&release)) {
        // Whether the rate limit refuses a request depends on timing.
        if frame_type(&reply) == REFUSED {
            continue;
        }
        let request = addressed_to(&host, &request);
        eventually(|| {
            let new = send(&host.socket(), &request);
            let is_same_type = (0..2).all(|index| integer(&new, index) == integer(&reply, index));
            if is_same_type { Ok(()) } else { Err(format!("{command}: {:?}", cbor(&new))) }
        });
    }
}

#[test]
fn past_version_clients_can_reserve_and_free_gpus() {
    for release in fixture::compatible_releases() {
        let host = Host::running();
        let exchanges = exchanges(&release);
        // The status and the GPUs. The last field is an idle time.
        let answer = |reply: &[u8]| [2, 3].map(|index| integer(reply, index));
        let is_final = |hold: &&Exchange| is_hold(&hold.request) && answer(&hold.reply)[0] != SETTLING;
        for Exchange { command, request, reply } in exchanges.iter().filter(is_final) {
            let request =
                if command == "hold on another host" { request.clone() } else { addressed_to(&host, request) };
            eventually(|| {
                let new = answer(&send(&host.socket(), &request));
                if new == answer(reply) { Ok(()) } else { Err(format!("{command}: {new:?}")) }
            });
        }
        host.wait_for("gpus", "reserved");
        let last = exchanges.iter().find(|exchange| frame_type(&exchange.request) == RELEASE).unwrap();
        assert_eq!(send(&host.socket(), &last.request), last.reply);
        host.wait_for("query --gpu 1", "node1");
    }
}

#[test]
fn daemon_notifies_subscribers_of_past_versions() {
    for release in fixture::compatible_releases() {
        let host = Host::running();
        let exchanges = exchanges(&release);
        let first = |wanted| exchanges.iter().find(|exchange| frame_type(&exchange.request) == wanted).unwrap();
        let subscription = first(SUBSCRIBE_SAMPLE);
        let hold = exchanges.iter().find(|exchange| is_hold(&exchange.request)).unwrap();
        eventually(|| {
            let mut stream = UnixStream::connect(host.socket()).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
            stream.write_all(&subscription.request).unwrap();
            // The daemon needs a new sample after a reservation has ended.
            send(&host.socket(), &addressed_to(&host, &hold.request));
            send(&host.socket(), &first(RELEASE).request);
            let frames = [(); 2].map(|()| read_frame(&mut stream));
            let is_notified = frames.iter().all(|frame| frame.as_ref() == Some(&subscription.reply));
            if is_notified { Ok(()) } else { Err(format!("expected a confirmation and an event, got {frames:?}")) }
        });
    }
}

#[test]
fn replies_of_past_versions_print_same_values() {
    for release in fixture::compatible_releases() {
        for (command, file) in PRINTED {
            let exchange = exchanges(&release).into_iter().find(|exchange| exchange.command == *command).unwrap();
            let new = run_against(&FakeDaemon::with_behavior(Behavior::Bytes(exchange.reply)), command);
            assert_eq!(new.code, Some(0), "{new:?}");
            let old = fixture::read(&release.join(file));
            assert!(fixture::json_extends(&new.stdout, &old), "{command} printed\n{}instead of\n{old}", new.stdout);
        }
    }
}

#[test]
fn unknown_request_gets_released_refusal() {
    let refusal = send(&Host::running().socket(), UNKNOWN_REQUEST);
    for release in fixture::compatible_releases() {
        assert_eq!(cbor(&refusal), cbor(&from_hex(&fixture::read(&release.join("unknown-request.hex")))));
    }
}

/// What `jobs --all --json` prints if the daemon's job list is `reply`.
fn print_job_list(reply: Vec<u8>) -> String {
    let host = Host::running();
    proxy(&host, move |request| (frame_type(request) == LIST_JOBS).then(|| reply.clone()));
    host.stdout(&format!("jobs --all --json --socket {}", proxy_socket(&host).display()))
}

#[test]
fn released_job_list_prints_same_values() {
    for release in fixture::compatible_releases() {
        let reply = from_hex(&fixture::read(&release.join("job-list.hex")));
        let encoded = encode_reply(&decode_reply(&reply[4..]).unwrap());
        assert!(extends(&cbor(&encoded), &cbor(&reply)), "{:?}", cbor(&encoded));
        let [new, old] = [print_job_list(reply), fixture::read(&release.join("job-list.json"))].map(|json| {
            let mut list = serde_json::from_str(&json).unwrap();
            fixture::mask(&mut list, &["reason"]);
            list
        });
        assert!(extends(&new, &old), "{old:?} became {new:?}");
    }
}

/// Records the list of a running job and a waiting one.
pub fn record_job_list(directory: &Path) {
    let host = Host::running();
    host::install_recording_ssh(&host, "");
    let _jobs = [("first", "running"), ("second", "no free GPUs")].map(|(name, state)| {
        let arguments = format!("run --no-probe --name {name} --gpu 1 --memory 1G --time 1h -- cat");
        let job = Process(host.job_command(&arguments).stdin(Stdio::piped()).spawn().unwrap());
        host.wait_for("jobs", state);
        job
    });
    let traffic = proxy(&host, |_| None);
    host.stdout(&format!("jobs --all --socket {}", proxy_socket(&host).display()));
    let exchanges = traffic.try_iter().map(|line| {
        let (request, reply) = line.split_once('\t').unwrap();
        (frame_type(&from_hex(request)), reply.to_owned())
    });
    let (_, reply) = exchanges.filter(|(request, _)| *request == LIST_JOBS).last().unwrap();
    fs::write(directory.join("job-list.json"), print_job_list(from_hex(&reply))).unwrap();
    fixture::write_lines(&directory.join("job-list.hex"), [reply]);
}

/// Runs the release's client against its daemon through a recording proxy.
pub fn record(directory: &Path) {
    let host = Host::running();
    host.wait_for("query --gpu 1", "node1");
    host.wait_for("history node1 --json", "load_percent");
    host.write(".config/peermon/peermon.toml", "[ssh]\nprogram = \"/bin/true\"\nprobe = false\nalways = true\n");
    let traffic = proxy(&host, |_| None);
    let mut lines = Vec::new();
    let mut keep = |command: &str| {
        let mut frames = vec![traffic.recv_timeout(Duration::from_secs(60)).expect(command)];
        frames.extend(traffic.try_iter());
        frames.dedup();
        lines.extend(frames.iter().map(|frames| format!("{command}\t{frames}")));
    };
    let mut run = |command: &str| {
        let outcome = host.run(&format!("{command} --socket {}", proxy_socket(&host).display()));
        keep(command);
        outcome.stdout
    };
    for command in ["mpigen -", "ssh --gpu 1", "doctor", "drain maintenance"] {
        run(command);
    }
    host.wait_for("events", "maintenance");
    for (command, file) in PRINTED {
        fs::write(directory.join(file), run(command)).unwrap();
    }
    for command in [
        "history node1",
        "history node1 --since 7d",
        "history --all",
        "query --at 1s",
        "events",
        "events --since 7d",
        "undrain",
    ] {
        run(command);
    }
    for (name, kind) in [("machine identity", MACHINE_IDENTITY), ("down hosts", DOWN_HOSTS)] {
        send(&proxy_socket(&host), &with_field(HOSTS_REQUEST, 1, kind.into()));
        keep(name);
    }
    record_holds(&mut lines);
    fixture::write_lines(&directory.join("frames.txt"), lines);
}

/// Records the sensor, a job that holds the only GPU and a job that waits for it.
fn record_holds(lines: &mut Vec<String>) {
    let host = Host::running();
    host.install_ssh([("node1", &host)]);
    host.install_sshd("");
    host.wait_for("query --gpu 1", "node1");
    let traffic = proxy(&host, |_| None);
    let spawn = |arguments: &str| {
        Process(
            host.job_command(arguments).env("PEERMON_CLIENT_PORT", PROXY_PORT).stdin(Stdio::piped()).spawn().unwrap(),
        )
    };
    let mut seen = Vec::new();
    // Records new reservation and sensor frames until a request satisfies `is_last`, and returns that request.
    let mut keep_until = |command: &str, is_last: &dyn Fn(&[u8]) -> bool| loop {
        let frames = traffic.recv_timeout(Duration::from_secs(60)).expect(command);
        let request = from_hex(frames.split_once('\t').unwrap().0);
        if request != HOSTS_REQUEST && !seen.contains(&frames) {
            lines.push(format!("{command}\t{frames}"));
            seen.push(frames);
        }
        if is_last(&request) {
            break request;
        }
    };
    let mut job = spawn("run --no-probe --gpu 1 -- cat");
    // A renewal names the GPUs on which the job runs.
    let renewal = keep_until("run --gpu 1", &|request| is_hold(request) && integer(request, 6) != 0);
    let waiter = spawn("run --no-probe --gpu 1 -- true");
    keep_until("run --gpu 1", &|request| frame_type(request) == SUBSCRIBE_WAITER);
    drop(waiter);
    spawn("run --detach --no-probe --name queued --gpu 1 -- true").wait();
    keep_until("run --detach", &|request| frame_type(request) == ENQUEUE);
    keep_until("run --detach", &|request| frame_type(request) == LIST_TURNS);
    spawn("cancel queued").wait();
    keep_until("cancel", &|request| frame_type(request) == LIST_JOBS);

    // No command provokes the other answers reliably, so these requests are variations of the renewal.
    let takeover = with_field(&with_field(&renewal, 3, 1.into()), 6, 0.into());
    let elsewhere = with_field(&takeover, 2, [0; 6][..].into());
    for (command, request) in [("hold a taken GPU", takeover), ("hold on another host", elsewhere)] {
        eventually(|| {
            let reply = send(&proxy_socket(&host), &request);
            keep_until(command, &|sent| sent == request);
            if integer(&reply, 2) == SETTLING { Err(format!("{command}: no sample")) } else { Ok(()) }
        });
    }
    job.0.stdin.take();
    keep_until("run --gpu 1", &|request| frame_type(request) == RELEASE);

    let _sensor = spawn("sense --proc-root proc");
    let types = RefCell::new(BTreeSet::new());
    keep_until("sense", &|request| {
        types.borrow_mut().insert(frame_type(request));
        types.borrow().is_superset(&[SUBMIT_FACTS, SUBSCRIBE_SAMPLE].into())
    });
}

/// Records the daemon's reply to a request from a later version.
pub fn record_refusal(directory: &Path) {
    let host = Host::running();
    fixture::write_lines(&directory.join("unknown-request.hex"), [to_hex(&send(&host.socket(), UNKNOWN_REQUEST))]);
}

fn proxy_socket(host: &Host) -> PathBuf {
    host.socket().with_file_name(format!("{PROXY_PORT}.sock"))
}

/// Forwards the requests that `intercept` does not answer to the daemon, and reports each request and reply in hex.
fn proxy(host: &Host, intercept: impl Fn(&[u8]) -> Option<Vec<u8>> + Clone + Send + 'static) -> mpsc::Receiver<String> {
    let (listener, daemon) = (UnixListener::bind(proxy_socket(host)).unwrap(), host.socket());
    let (sender, traffic) = mpsc::channel();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (sender, daemon, intercept) = (sender.clone(), daemon.clone(), intercept.clone());
            thread::spawn(move || {
                while let Some(request) = read_frame(&mut client).filter(|_| daemon.exists()) {
                    let reply = intercept(&request).unwrap_or_else(|| send(&daemon, &request));
                    let _ = sender.send(format!("{}\t{}", to_hex(&request), to_hex(&reply)));
                    let _ = client.write_all(&reply);
                }
            });
        }
    });
    traffic
}
