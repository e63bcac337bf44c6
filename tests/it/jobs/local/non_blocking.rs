//! Standard streams that another process, such as ssh, has made non-blocking.

use std::fs;
use std::io::{self, PipeReader, Read, Write};
use std::process::Command;

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

use super::fixture::Cluster;
use crate::command::Sandbox;
use crate::fake_daemon::FakeDaemon;
use crate::rows::host;
use crate::support::process::Process;
use crate::support::records::Records;

/// Several times the capacity of a pipe.
const OUTPUT_BYTES: usize = 300_000;

/// Both output streams go to one non-blocking pipe.
fn spawn(mut command: Command) -> (Process, PipeReader) {
    let (reader, writer) = io::pipe().unwrap();
    fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
    (Process(command.spawn().unwrap()), reader)
}

/// Reads in small pieces, so that the pipe fills.
fn read_slowly(mut reader: PipeReader) -> String {
    let mut bytes = Vec::new();
    while reader.by_ref().take(8).read_to_end(&mut bytes).unwrap() > 0 {}
    String::from_utf8(bytes).unwrap()
}

#[test]
fn command_output_is_complete() {
    let cluster = Cluster::start(&[0]);
    for stream in [1, 2] {
        let script = format!("head -c {OUTPUT_BYTES} /dev/zero >&{stream}");
        let mut ssh = cluster.command("ssh");
        ssh.arg(&script);

        for command in [cluster.shell("run", &script), cluster.shell("run -n 1", &script), ssh] {
            let description = format!("{:?}", command.get_args());
            let (mut process, output) = spawn(command);
            assert_eq!(read_slowly(output).matches('\0').count(), OUTPUT_BYTES, "{description}");
            assert_eq!(process.wait(), Some(0), "{description}");
        }
    }
}

#[test]
fn late_input_arrives() {
    let cluster = Cluster::start(&[0]);
    let script = "echo; cat";
    let mut ssh = cluster.command("ssh");
    ssh.arg(script);

    for mut command in [cluster.shell("run", script), ssh] {
        let (reader, mut writer) = io::pipe().unwrap();
        fcntl_setfl(&reader, OFlags::NONBLOCK).unwrap();
        command.stdin(reader.try_clone().unwrap());
        let (mut process, mut output) = spawn(command);

        output.read_exact(&mut [0]).unwrap();
        writer.write_all(b"input").unwrap();
        drop(writer);

        assert_eq!(read_slowly(output), "input");
        assert_eq!(process.wait(), Some(0));
        assert!(fcntl_getfl(&reader).unwrap().contains(OFlags::NONBLOCK));
    }
}

#[test]
fn log_is_complete() {
    let sandbox = Sandbox::new();
    Records::in_home(sandbox.home.path()).add("aaaaaaaa", "fit").start("node3").end("done", Some(0), 1);
    fs::write(sandbox.home.path().join("aaaaaaaa.out"), vec![0; OUTPUT_BYTES]).unwrap();

    let (mut process, output) = spawn(sandbox.peermon("logs fit"));
    assert_eq!(read_slowly(output).matches('\0').count(), OUTPUT_BYTES);
    assert_eq!(process.wait(), Some(0));
}

#[test]
fn host_list_is_complete() {
    let daemon = FakeDaemon::with_hosts((0..300).map(|number| host(&format!("n{number}"))).collect());
    let sandbox = Sandbox::new();
    let mut command = sandbox.peermon("query --json --socket");
    command.arg(daemon.socket());

    let (mut process, output) = spawn(command);
    let list: serde_json::Value = serde_json::from_str(&read_slowly(output)).unwrap();
    assert_eq!(list["nodes"].as_array().unwrap().len(), 300);
    assert_eq!(process.wait(), Some(0));
}
