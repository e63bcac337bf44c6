//! The client protocol. Each line of frames.txt is a command, a request that it sent and the daemon's reply.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use ciborium::Value;
use peermon::client::{Client, Daemon, Place};
use peermon::config::Environment;
use peermon::wire::client::{Reply, Request, decode_reply, decode_request, encode_reply, encode_request};

use crate::command::ask;
use crate::fake_daemon::{Answer, FakeDaemon};
use crate::fixture::{self, extends, from_hex, to_hex};
use crate::host::{Host, Process, eventually};

/// Commands whose output depends only on their one reply, and the files that hold it.
const PRINTED: &[(&str, &str)] = &[("query --all --json", "query.json"), ("query --status --json", "status.json")];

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

fn cbor(frame: &[u8]) -> Value {
    ciborium::from_reader(&frame[4..]).unwrap()
}

/// The protocol version and frame type.
fn kind(frame: &[u8]) -> Vec<Value> {
    cbor(frame).as_array().unwrap()[..2].to_vec()
}

fn read_frame(stream: &mut UnixStream) -> Option<Vec<u8>> {
    let mut header = [0; 4];
    stream.read_exact(&mut header).ok()?;
    let mut body = vec![0; u32::from_be_bytes(header) as usize];
    stream.read_exact(&mut body).ok()?;
    Some([&header[..], &body].concat())
}

fn send(socket: &Path, request: &[u8]) -> Vec<u8> {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(request).unwrap();
    read_frame(&mut stream).expect("the daemon replies")
}

#[test]
fn frames_keep_their_fields() {
    for Exchange { command, request, reply } in fixture::releases().flat_map(|release| exchanges(&release)) {
        let new_request = encode_request(&decode_request(&request[4..]).expect(&command));
        let new_reply = encode_reply(&decode_reply(&reply[4..]).expect(&command));
        for (new, old) in [(cbor(&new_request), cbor(&request)), (cbor(&new_reply), cbor(&reply))] {
            assert!(extends(&new, &old), "{command}: {old:?} became {new:?}");
        }
    }
}

#[test]
fn daemon_serves_released_requests() {
    let host = Host::running();
    let daemon = Daemon::At(Place::Socket(host.socket()));
    let own = Client::connect(&daemon, &Environment::of_process()).unwrap().hosts().unwrap().own;
    for Exchange { command, mut request, reply } in fixture::releases().flat_map(|release| exchanges(&release)) {
        // Whether the rate limit refuses a request depends on timing.
        if matches!(decode_reply(&reply[4..]), Ok(Reply::Refused(_))) {
            continue;
        }
        // A host's id depends on its address, which differs from the recording.
        if let Ok(Request::Claim(_, claim)) = decode_request(&request[4..]) {
            request = encode_request(&Request::Claim(own, claim));
        }
        eventually(|| {
            let new = send(&host.socket(), &request);
            if kind(&new) == kind(&reply) { Ok(()) } else { Err(format!("{command}: {:?}", cbor(&new))) }
        });
    }
}

#[test]
fn released_replies_print_the_same_values() {
    for release in fixture::releases() {
        for (command, file) in PRINTED {
            let exchange = exchanges(&release).into_iter().find(|exchange| exchange.command == *command).unwrap();
            let new = ask(&FakeDaemon::answering(Answer::Bytes(exchange.reply)), command);
            assert_eq!(new.code, Some(0), "{new:?}");
            let old = fixture::read(&release.join(file));
            assert!(fixture::json_extends(&new.stdout, &old), "{command} printed\n{}instead of\n{old}", new.stdout);
        }
    }
}

/// Runs the release's client against its daemon through a recording proxy.
pub fn record(directory: &Path) {
    let host = Host::running();
    host.wait_for("query --gpu 1", "node1");
    host.wait_for("history node1 --json", "load_percent");
    host.write(".config/peermon/peermon.toml", "[ssh]\nprogram = \"/bin/true\"\nprobe = false\n");
    let traffic = proxy(&host);
    let mut lines = Vec::new();
    let mut keep = |command: &str| {
        let mut frames = vec![traffic.recv_timeout(Duration::from_secs(60)).expect(command)];
        frames.extend(traffic.try_iter());
        frames.dedup();
        lines.extend(frames.iter().map(|frames| format!("{command}\t{frames}")));
    };
    let mut run = |command: &str| {
        let outcome = host.run(&format!("{command} --socket ./proxy"));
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
    for command in ["history node1", "query --at 1s", "events", "undrain"] {
        run(command);
    }
    let _sensor = Process(host.command("sense --socket ./proxy --proc-root").arg(host.path("proc")).spawn().unwrap());
    keep("sense");
    fixture::write_lines(&directory.join("frames.txt"), lines);
}

fn proxy(host: &Host) -> mpsc::Receiver<String> {
    let (listener, daemon) = (UnixListener::bind(host.path("proxy")).unwrap(), host.socket());
    let (sender, traffic) = mpsc::channel();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (sender, daemon) = (sender.clone(), daemon.clone());
            thread::spawn(move || {
                while let Some(request) = read_frame(&mut client) {
                    let reply = send(&daemon, &request);
                    let _ = sender.send(format!("{}\t{}", to_hex(&request), to_hex(&reply)));
                    let _ = client.write_all(&reply);
                }
            });
        }
    });
    traffic
}
