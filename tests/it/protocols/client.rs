//! The public client API, as a third-party program uses it.

use peermon::client::{Client, ClientError, DaemonSelector, Environment, Placement};
use peermon::model::{HostState, HostView};
use peermon::wire::client::Reply;

use crate::command::{check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::{host, host_with_load};

fn connect(daemon: &FakeDaemon) -> Result<Client, ClientError> {
    let socket = daemon.socket().to_str().unwrap().parse().unwrap();
    Client::connect(&DaemonSelector::At(socket), &Environment::default())
}

#[test]
fn one_connection_serves_consecutive_requests() {
    let hosts = vec![host_with_load("a", 0.25, 4, 8), HostView { state: HostState::Dead, ..host("b") }];
    let daemon = FakeDaemon::with_hosts(hosts.clone());
    let mut client = connect(&daemon).unwrap();
    assert_eq!(client.hosts().unwrap(), table(hosts.clone()));
    let placements = [Placement { id: hosts[0].id, count: 3 }, Placement { id: hosts[1].id, count: 1 }];
    client.place(&placements).unwrap();
    assert_eq!(daemon.placements(), placements);
    assert_eq!(client.hosts().unwrap(), table(hosts));
    daemon.set_behavior(Behavior::Status(Box::new(status())));
    assert_eq!(connect(&daemon).unwrap().status().unwrap(), status());
}

#[test]
fn receives_table_of_2000_hosts() {
    let hosts: Vec<HostView> = (0..2000).map(|number| host(&format!("node{number}.lab.example.edu"))).collect();
    let daemon = FakeDaemon::with_hosts(hosts.clone());
    assert_eq!(connect(&daemon).unwrap().hosts().unwrap(), table(hosts));
}

#[test]
fn client_failures_map_to_distinct_errors() {
    let daemon = FakeDaemon::with_behavior(Behavior::Always(Reply::Refused("not now".to_owned())));
    let error = connect(&daemon).unwrap().place(&[]).expect_err("refused");
    assert!(matches!(&error, ClientError::Refused(reason) if reason == "not now"), "{error}");
    daemon.set_behavior(Behavior::Always(Reply::Placed));
    assert!(matches!(connect(&daemon).unwrap().hosts(), Err(ClientError::OtherReply(_))));
    daemon.set_behavior(Behavior::Bytes(b"\0\0\0\x05hello".to_vec()));
    assert!(matches!(connect(&daemon).unwrap().hosts(), Err(ClientError::Protocol { .. })));
    daemon.set_behavior(Behavior::Bytes(b"\0\0\0\x05hel".to_vec()));
    assert!(matches!(connect(&daemon).unwrap().hosts(), Err(ClientError::Io { .. })));
    daemon.set_behavior(Behavior::NoReply);
    assert!(matches!(connect(&daemon).unwrap().hosts(), Err(ClientError::Timeout(_))));
    let missing_daemon = DaemonSelector::At("/no/such.sock".parse().unwrap());
    assert!(matches!(Client::connect(&missing_daemon, &Environment::default()), Err(ClientError::NoDaemon(_))));
}

#[test]
fn each_refusal_gets_its_hint() {
    for (reason, hint) in [
        ("only root, the daemon's own user and group peermon-admin may drain or undrain this host", "sudo"),
        ("history is disabled ([history] hours = 0)", "change the setting"),
        ("the private daemon of user 0 does not serve user 1001", "peermon net join"),
        // A mention of root does not mean that sudo would help.
        ("cannot read /proc/self/root", "restart the daemon"),
    ] {
        let daemon = FakeDaemon::with_behavior(Behavior::Always(Reply::Refused(reason.to_owned())));
        check_failure(&run_against(&daemon, "query"), 6, reason, hint);
    }
}
