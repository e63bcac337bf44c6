//! Hosts whose sshd is down, and hosts that are down altogether.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use peermon::facts::{HealthCheckLevel, HealthCheckResult, HostFacts, Problem, mark_sshd_missing};
use peermon::history::{Contact, History, STEP_DURATION};
use peermon::model::{HistoryQuery, HostState, HostView, NetworkList, Timestamp};
use peermon::scheduler::placement::dns_selection::{AddressFamilies, DnsSelection};
use peermon::scheduler::placement::{Policy, SelectionCriteria, rank};

use crate::command::{check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, host_with_load};

const START: Timestamp = Timestamp::from_micros(0);
const BALANCED: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

/// An idle host without sshd, which also fails another check, and a busy one.
fn lab() -> Vec<HostView> {
    let mut facts = HostFacts::default();
    HealthCheckResult::new(HealthCheckLevel::Failing, "fan", "stopped").add_to_facts(&mut facts);
    mark_sshd_missing(&mut facts);
    vec![
        HostView { further: facts.metadata_facts, ..host_with_load("node1", 0.0, 4, 8) },
        host_with_load("node2", 9.0, 4, 8),
    ]
}

#[test]
fn host_without_sshd_ranks_last() {
    let hosts = lab();
    let problems: Vec<String> = Problem::list(&hosts[0]).iter().map(Problem::to_string).collect();
    assert_eq!(problems, ["fan: stopped", "sshd: is down"]);
    let mut ranking = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), 1);
    ranking.move_sticky_host_to_front("ada");
    assert_eq!(ranking.best(2), [&hosts[1], &hosts[0]]);
}

/// The hosts of [`lab`], as a collector sees them.
fn remote_lab() -> FakeDaemon {
    FakeDaemon::with_hosts([vec![HostView { collector: true, ..host("node9") }], lab()].concat())
}

#[test]
fn host_file_omits_host_without_sshd() {
    let daemon = remote_lab();
    let working = format!("{}\n", lab()[1].address);

    let enough = run_against(&daemon, "mpigen -I -n 1 -").expect_success();
    assert!(enough.stdout == working && !enough.stderr.contains("sshd"), "{enough:?}");
    let too_few = run_against(&daemon, "mpigen -I -n 20 -").expect_success();
    assert!(too_few.stdout == working && too_few.stderr.contains("omitted node1 (without sshd)"), "{too_few:?}");
    check_failure(&run_against(&daemon, "mpigen -I -n 2 --strict -"), 5, "node1 (without sshd)", "--strict");
}

#[test]
fn host_file_keeps_last_host_without_sshd() {
    let daemon = remote_lab();

    let outcome = run_against(&daemon, "mpigen -I --exclude node2 -").expect_success();
    assert!(outcome.stdout.trim() == lab()[0].address.to_string() && outcome.stderr.contains("sshd"), "{outcome:?}");
}

#[test]
fn host_file_lists_lab_without_any_sshd() {
    let hosts = ["node1", "node2", "node3"].map(|name| HostView { further: lab().remove(0).further, ..host(name) });
    let daemon = FakeDaemon::with_hosts(hosts.to_vec());

    for options in ["-n 20", "-n 3 --strict"] {
        let outcome = run_against(&daemon, &format!("mpigen -I {options} -")).expect_success();
        assert_eq!(outcome.stdout.lines().count(), 3, "{outcome:?}");
        assert!(outcome.stderr.contains("sense.checks.sshd"), "{outcome:?}");
    }
}

#[test]
fn host_file_waits_for_host_with_sshd() {
    let outcome = run_against(&remote_lab(), "mpigen -I --where load<1 --wait=1 -");
    assert!(outcome.code == Some(4) && outcome.stderr.contains("1 without sshd"), "{outcome:?}");
}

#[test]
fn some_launchers_need_local_sshd() {
    for format in ["parallel", "dask", "ray", "deepspeed"] {
        let arguments = format!("mpigen -I -n 2 --format {format} -");
        let outcome = run_against(&FakeDaemon::with_hosts(lab()), &arguments).expect_success();
        assert!(outcome.stderr.contains("omitted node1 (without sshd)"), "{outcome:?}");
    }
}

#[test]
fn slurm_host_file_needs_no_sshd() {
    let outcome = run_against(&remote_lab(), "mpigen -n 2 -s 1 --strict --format slurm -").expect_success();
    assert_eq!(outcome.stdout, "node2\nnode1\n");
}

#[test]
fn host_file_keeps_this_host_without_sshd() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "mpigen -I -n 2 --strict -").expect_success();
    assert_eq!(outcome.stdout.lines().count(), 2);
}

#[test]
fn local_host_file_needs_no_sshd() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "mpigen -I --exclude node2 -");
    assert_eq!((outcome.stdout.trim(), outcome.stderr.as_str()), (lab()[0].address.to_string().as_str(), ""));
}

#[test]
fn dns_drops_host_without_sshd() {
    let (hosts, families) = (lab(), AddressFamilies::Both);
    let selection = DnsSelection { count: Some(2), hysteresis: 0.15, families, networks: NetworkList::default() };
    let choose = |candidates: &[HostView]| {
        let mut ranking = rank(candidates, &SelectionCriteria::unfiltered(BALANCED), 1);
        selection.exclude_unpublishable_hosts(&mut ranking);
        let chosen = selection.choose(&BALANCED, &ranking.eligible, &BTreeSet::from([hosts[0].address]));
        chosen.iter().map(|ranked| ranked.host.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(choose(&hosts), ["node2"]);
    assert_eq!(choose(&hosts[..1]), ["node1"], "the name is never emptied");
}

/// The events of node1 after steps in which it has heard no peer for so many seconds, and so many of its three peers look dead.
fn events_after(steps: &[(u64, usize)]) -> Vec<String> {
    let (mut history, mut now) = (History::new(START, 24, false), START);
    for &(silence, dead_count) in [(0, 0)].iter().chain(steps) {
        let mut hosts = ["node1", "node2", "node3", "node4"].map(host);
        hosts[1..=dead_count].iter_mut().for_each(|host| host.state = HostState::Dead);
        now = now.after(STEP_DURATION);
        history.set_contact(Contact {
            local_id: hosts[0].id,
            silence: Duration::from_secs(silence),
            is_isolated: silence >= 10,
        });
        history.record_host_samples(now, hosts.into_iter());
    }
    let mut events = history.query(now, &HistoryQuery::Events).events;
    events.sort_by_key(|event| (std::cmp::Reverse(event.ago_seconds), event.name.clone()));
    events.iter().map(|event| format!("{} {}", event.name, event.what)).collect()
}

#[test]
fn failures_need_contact_with_a_peer() {
    assert_eq!(events_after(&[(0, 2)]), ["node2 dead", "node3 dead"]);
    assert_eq!(events_after(&[(2, 2), (2, 2)]), ["node2 dead", "node3 dead"]);
    assert!(events_after(&[(4, 3), (9, 3), (0, 3), (0, 0)]).is_empty());
    assert_eq!(events_after(&[(4, 3), (9, 3), (14, 3), (19, 3), (0, 3), (0, 0)]), ["node1 warning"]);
    assert_eq!(events_after(&[(0, 2), (9, 3), (14, 3)]), ["node2 dead", "node3 dead", "node4 dead"]);
}

#[test]
fn expired_host_keeps_its_seat() {
    let seated = HostView { labels: vec!["seat=B12-07".parse().unwrap()], ..host("node7") };
    let (mut history, now) = (History::new(START, 24, false), START.after(STEP_DURATION));
    history.record_host_samples(START, [seated.clone()].into_iter());
    history.record_host_samples(now, [HostView { state: HostState::Dead, ..seated }].into_iter());
    let restored = History::new(now, 24, false).restore_from_bytes(now, &history.save(), Duration::ZERO).unwrap();
    let daemon =
        FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![host("node1")]), restored, now))));
    let listing = run_against(&daemon, "query --all --fields name,labels --output csv").stdout;
    assert!(listing.contains("node7,seat=B12-07"), "{listing}");
}

/// The Nagios line of node1, whose table has forgotten the peers of these samples.
fn nagios_after(samples: &[&[HostView]]) -> String {
    let mut history = History::new(START, 24, false);
    let mut now = START;
    for peers in samples {
        now = now.after(STEP_DURATION);
        history.record_host_samples(now, peers.iter().cloned().chain([host("node1")]));
    }
    let daemon = FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![host("node1")]), history, now))));
    run_against(&daemon, "query --output nagios").stdout
}

#[test]
fn expired_suspect_stays_down() {
    let line = nagios_after(&[&[host("node2")], &[HostView { state: HostState::Suspect, ..host("node2") }]]);
    assert!(line.contains("down: node2"), "{line}");
}

#[test]
fn former_address_raises_no_alarm() {
    let old = |state| HostView { state, ..host("node2") };
    let new = |state| HostView { id: host("node3").id, ..old(state) };
    let line = nagios_after(&[
        &[old(HostState::Fresh)],
        &[old(HostState::Fresh), new(HostState::Fresh)],
        &[old(HostState::Dead), new(HostState::Fresh)],
        &[new(HostState::Left)],
    ]);
    assert!(line.contains("OK - 1 of 1"), "{line}");
}
