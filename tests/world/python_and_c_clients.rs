//! Clients in Python and in C, against real daemons.

use std::path::Path;

use crate::command::{Outcome, Sandbox};
use crate::demo::Demo;
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::python::{check_python, run_python};
use crate::rows::{host, host_with_load};
use crate::skip;
use crate::support::daemon::Host;
use crate::support::ports::free_port;
use crate::support::wait::eventually;
use peermon::model::{HostState, HostView};
use peermon::wire::client::Reply;

const PROJECT_DIR: &str = env!("CARGO_MANIFEST_DIR");

fn sample_hosts() -> Vec<HostView> {
    vec![
        HostView { collector: true, ..host("login") },
        HostView { age_hundredths: 4_500, ..host_with_load("quiet", 0.5, 4, 8) },
        host_with_load("busy", 3.5, 4, 2),
        HostView { state: HostState::Dead, ..host("gone") },
    ]
}

#[test]
fn python_keeps_peermon_1_1_attribute_names() {
    let code = "
for entry in PeerMonLib(socket=lib._daemon[1]).nodes_list:
    print(entry.HOSTNAME, entry.IP == entry.address, entry.PORTNUM, entry.cores, entry.ttl, entry.indeg, entry.ram,
          entry.load, entry.score)
";
    check_python(sample_hosts(), code, "quiet True 1288 4 8 0 8388608 0.5 2\nbusy True 1288 4 10 0 2097152 3.5 1\n");
}

#[test]
fn python_exposes_json_fields_as_attributes_and_keys() {
    let code = "
node = lib.nodes_list[0]
print(all(getattr(node, name) == node[name] for name in node), sorted(node) == sorted(dict(node)), node.load_per_core)
print(len(lib.table(all=True)), lib.table().interval_seconds, lib.table().self_name)
try:
    node.cpus
except AttributeError as error:
    print('cores' in str(error))
";
    check_python(sample_hosts(), code, "True True 0.125\n4 20.0 login\nTrue\n");
}

#[test]
fn python_choose_function_matches_query_command() {
    let code = "
names = lambda nodes: [node.name for node in nodes]
print(names(lib.choose(1)), names(lib.choose(5)), names(lib.choose(1, policy='mem', exclude='quiet')))
print(names(lib.choose(1, policy='random', seed=1)) == names(lib.choose(1, policy='random', seed=1)))
";
    check_python(sample_hosts(), code, "['quiet'] ['quiet', 'busy'] ['busy']\nTrue\n");
}

#[test]
fn python_exceptions_include_exit_code_message_and_hint() {
    let code = "
def why(ask):
    try:
        ask()
    except PeermonError as error:
        print(type(error).__name__, error.exit_code, error.message.split(':')[0], bool(error.hint))
why(lambda: lib.choose(5, strict=True))
why(lambda: lib.choose(1, min=3))
why(lambda: lib.choose(1, policy='best'))
why(lambda: lib.choose(1, no_such_option=True))
why(lambda: PeermonLib(socket='/nowhere.sock').nodes_list)
why(lambda: next(PeermonLib(socket='/nowhere.sock').watch()))
why(lambda: PeermonLib(command='/nowhere').nodes_list)
";
    let expected = "\
TooFewHosts 5 peermon query True
NothingEligible 4 peermon query True
UsageError 2 peermon query True
UsageError 2 peermon query True
DaemonUnreachable 3 peermon query True
DaemonUnreachable 3 peermon query True
PeermonNotFound 127 cannot run /nowhere True
";
    check_python(sample_hosts(), code, expected);
}

#[test]
fn python_reports_cause_of_failure() {
    let code = "
impatient = PeermonLib(port=1, socket=lib._daemon[1], timeout=0.001)
for client, options in [(lib, {'exclude': 'unknown'}), (lib, {'explain': True}), (impatient, {'wait': '1s'})]:
    try:
        client.choose(mem_free='1T', **options)
    except NothingEligible as error:
        print('no host is eligible' in error.message, 'timed out' in error.message)
";
    check_python(sample_hosts(), code, "True False\nTrue False\nTrue True\n");
}

#[test]
fn slow_python_watch_skips_old_tables() {
    let mut host = Host::new();
    host.start("node1");
    host.wait_for("query", "node1");
    let code = "
import os, subprocess, time
from peermonlib import PeermonLib
tables = PeermonLib().watch(0.2)
print(len(next(tables)))
time.sleep(1)
subprocess.run([os.environ['PEERMON'], 'drain', 'maintenance'], check=True, capture_output=True)
time.sleep(1)
print(len(next(tables)))
";
    let socket = host.socket();
    let daemon_env = [("PEERMON_SOCKET", socket.to_str().unwrap())];
    let Some(outcome) = run_python(&Sandbox::new(), &["-c", code], &daemon_env) else { return };
    assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str(), outcome.code), ("1\n0\n", "", Some(0)));
}

#[test]
fn python_watch_and_example_work_with_real_daemons() {
    let demo = Demo::start(4);
    let socket = demo.socket().to_str().unwrap().to_owned();
    let daemon_env = [("PEERMON_SOCKET", socket.as_str())];
    let code = "
from itertools import islice
from peermonlib import PeerMonLib
for table in islice(PeerMonLib().watch(0.2), 3):
    print(sorted(node.name for node in table))
print(PeerMonLib().status()['name'])
";
    let sandbox = Sandbox::new();
    let Some(watch_outcome) = run_python(&sandbox, &["-c", code], &daemon_env) else { return };
    let names = "['node1', 'node2', 'node3']\n";
    assert_eq!((watch_outcome.stdout, watch_outcome.stderr.as_str()), (format!("{names}{names}{names}login\n"), ""));

    let template = Path::new(PROJECT_DIR).join("packaging/python/client_template.py");
    let run = |options: &[&str]| {
        let arguments = [&[template.to_str().unwrap()], options].concat();
        let outcome = run_python(&sandbox, &arguments, &daemon_env).unwrap();
        assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(0)));
        outcome.stdout.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let verbose_lines = run(&["-n", "20", "-v", "-i"]);
    assert!(
        verbose_lines.len() == 3 && verbose_lines.iter().all(|line| line.contains("127.0.0.")),
        "{verbose_lines:?}"
    );
    let default_lines = run(&[]);
    assert!(
        default_lines.len() == 2 && default_lines[1] == format!("the best host is {}", default_lines[0]),
        "{default_lines:?}"
    );
    demo.stop();
}

/// Compiles the C client with warnings as errors and with sanitizers. Returns `None` if there is no compiler.
fn compile_c_client(sandbox: &Sandbox) -> Option<String> {
    let client_path = sandbox.home.path().join("client").to_str().unwrap().to_owned();
    let options = "-std=c11 -Wall -Wextra -Werror -pedantic -fsanitize=address,undefined -fno-sanitize-recover -o";
    let source = Path::new(PROJECT_DIR).join("examples/client.c");
    let compiler = sandbox.program("cc", options).arg(&client_path).arg(source).output();
    let Ok(output) = compiler else {
        skip::because("cc is not installed");
        return None;
    };
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(client_path)
}

#[test]
fn c_client_lists_hosts_of_real_daemon() {
    let sandbox = Sandbox::new();
    let Some(client) = compile_c_client(&sandbox) else { return };
    let (mut host, client_port) = (Host::new(), free_port().to_string());
    let options = format!("--name ada --advertise 127.0.0.1 -p {} -l {client_port}", free_port());
    host.spawn(&mut sandbox.peermon(&format!("daemon --user {options}")));
    let outcome = eventually(|| {
        let outcome: Outcome = sandbox.program(&client, &client_port).output().unwrap().into();
        if outcome.stdout.starts_with("ada ") { Ok(outcome) } else { Err(format!("{outcome:?}")) }
    });
    let columns: Vec<&str> = outcome.stdout.split_whitespace().collect();
    let [name, load] = columns[..] else { panic!("{outcome:?}") };
    assert!(name == "ada" && load.parse::<f64>().is_ok_and(|load| load >= 0.0), "{outcome:?}");
    assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(0)));
}

#[test]
fn c_client_handles_valid_and_invalid_replies() {
    let sandbox = Sandbox::new();
    let Some(client) = compile_c_client(&sandbox) else { return };
    let check = |reply: Behavior, stdout: &str, stderr: &str| {
        let daemon = FakeDaemon::on_tcp(reply);
        let outcome: Outcome =
            sandbox.program(&client, &daemon.tcp_address().port().to_string()).output().unwrap().into();
        assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str()), (stdout, stderr));
        assert_eq!(outcome.code, Some(i32::from(!stderr.is_empty())));
    };
    let mut hosts = sample_hosts();
    hosts.push(HostView { cores: None, ..host("odd") });
    let expected = {
        let mut rows: Vec<_> = [("quiet", "0.12"), ("busy", "0.88")].into();
        rows.sort_by_key(|(name, _)| host(name).id);
        rows.iter().map(|(name, load)| format!("{name:40} {load:>8}\n")).collect::<String>()
    };
    check(Behavior::Table(Box::new(table(hosts))), &expected, "");
    check(Behavior::Always(Reply::Refused("not now".into())), "", "client: refused: not now\n");
    check(Behavior::Bytes(b"HTTP/1.1 400 Bad Request\r\n".to_vec()), "", "client: not a peermon daemon\n");
    check(Behavior::Bytes(vec![0, 0, 0, 2, 0x81]), "", "client: lost the connection to the daemon\n");
    check(Behavior::Bytes(vec![0, 0, 0, 2, 0x9b, 0x01]), "", "client: invalid CBOR in the reply\n");
    check(Behavior::Bytes(vec![0, 0, 0, 3, 0x83, 0x02, 0x01]), "", "client: unsupported protocol version\n");
}

#[test]
fn c_client_stays_under_150_lines() {
    let text = std::fs::read_to_string(Path::new(PROJECT_DIR).join("examples/client.c")).unwrap();
    assert!(text.lines().count() < 150, "{} lines", text.lines().count());
}
