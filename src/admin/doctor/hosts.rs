//! Checks the host table for duplicates, mixed versions and mixed intervals.

use std::collections::BTreeMap;

use super::check::DoctorCheck;
use super::input::{CheckInput, RunningDaemon};
use super::{NO_DAEMON, OLD_DAEMON, OLDER_VERSION};
use crate::cli::render::doctor::Finding;
use crate::cluster::session::Reject;
use crate::model::{HostName, HostState, HostView, IntervalInUse, PeerFinding, Reach, RejectCount};

/// Items listed in a message; the rest are only counted.
const NAMES_MAX: usize = 3;

/// For this long after a restart, peers may still address the previous incarnation.
const NEW_SECONDS: u64 = 10;

pub(crate) fn twins(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Twins.skip(NO_DAEMON) };
    match taken_for_another(running).filter(|_| !running.status.twin) {
        Some(peer) => DoctorCheck::Twins.fail(
            format!(
                "{peer} sends traffic here that is meant for another daemon at {}: a cloned machine or a \
                 duplicate address",
                running.status.address
            ),
            UNCLONE,
        ),
        None => judge_twins(running.status.twin, &running.table.hosts),
    }
}

/// The fix for a cloned machine. Many DHCP servers assign leases by machine ID.
const UNCLONE: &str =
    "on the clone: rm /etc/machine-id && systemd-machine-id-setup; assign a unique address and name; reboot";

/// A peer whose datagrams are encrypted for a different session, which means that it is talking to another daemon with
/// this host's address.
pub(crate) fn taken_for_another(running: &RunningDaemon) -> Option<&HostName> {
    let peers = &running.checkup.as_ref()?.peers;
    let before = refusals(&running.refused_before).map_or(0, |reject| reject.count);
    let after = refusals(&running.status.rejects).filter(|reject| reject.count > before)?;
    let is_old = running.status.up_seconds >= NEW_SECONDS;
    let unheard = |peer: &&PeerFinding| peer.reach == Reach::OnlyAnswers && after.last_sender == Some(peer.address);
    peers.iter().filter(|_| is_old).find(unheard).map(|peer| &peer.name)
}

fn refusals(rejects: &[RejectCount]) -> Option<&RejectCount> {
    rejects.iter().find(|reject| reject.reason == Reject::DoesNotOpen.as_str())
}

fn is_living(host: &HostView) -> bool {
    match host.state {
        HostState::Fresh | HostState::Late | HostState::Suspect => true,
        HostState::Left | HostState::Dead => false,
    }
}

/// Detects clones by a shared address or name. A clone with its own address and name is harmless.
fn judge_twins(has_twin: bool, hosts: &[HostView]) -> Finding {
    let living: Vec<&HostView> = hosts.iter().filter(|host| is_living(host)).collect();
    if has_twin {
        return DoctorCheck::Twins.fail(
            "another daemon uses this host's address and port: a cloned machine or a duplicate address",
            UNCLONE,
        );
    }
    let mut by_name: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    let mut by_address: BTreeMap<_, Vec<&HostView>> = BTreeMap::new();
    for host in &living {
        by_name.entry(host.name.as_str()).or_default().push(host);
        by_address.entry(host.address).or_default().push(host);
    }
    if let Some((name, twins)) = by_name.iter().find(|(_, twins)| is_of_several_addresses(twins)) {
        let places: Vec<String> = twins.iter().map(|host| place(host)).collect();
        let last = twins.last().map_or(String::new(), |host| host.address.to_string());
        return DoctorCheck::Twins.fail(
            format!("{} hosts are called {name} ({}): work may be sent to the wrong one", twins.len(), some(&places)),
            format!(
                "ssh {last} hostnamectl set-hostname NAME, or set name under [host] in its peermon.toml; then restart \
             its daemon"
            ),
        );
    }
    if let Some((address, twins)) = by_address.iter().find(|(_, twins)| twins.len() > 1) {
        let places: Vec<String> = twins.iter().map(|host| format!("{} at {}", host.name, place(host))).collect();
        return DoctorCheck::Twins.warn(
            format!(
                "one machine appears {} times ({}), so its cores are counted more than once",
                twins.len(),
                some(&places)
            ),
            format!("stop the extra daemons (ssh {address} pgrep -a peermon), or give each its own --network"),
        );
    }
    DoctorCheck::Twins.ok(match living.len() {
        1 => "no duplicates: this is the only host".to_owned(),
        count => format!("{count} hosts, no duplicate names or addresses"),
    })
}

fn is_of_several_addresses(hosts: &[&HostView]) -> bool {
    hosts.iter().any(|host| host.address != hosts[0].address)
}

fn place(host: &HostView) -> String {
    std::net::SocketAddr::new(host.address, host.port).to_string()
}

/// Lists the first few items and counts the rest.
fn some(all: &[String]) -> String {
    let shown = all.iter().take(NAMES_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

pub(crate) fn mixture(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Mixture.skip(NO_DAEMON) };
    let own = env!("CARGO_PKG_VERSION");
    if &*running.status.software != own {
        return DoctorCheck::Mixture.warn(
            format!("this is peermon {own}, but the daemon is running {}", running.status.software),
            facts.restart(),
        );
    }
    if let Some(finding) = older_sender(&running.status.rejects, &running.table.hosts) {
        return finding;
    }
    match &running.checkup {
        Some(checkup) => judge_mixture(&running.table.hosts, &checkup.intervals),
        None => DoctorCheck::Mixture.skip(OLD_DAEMON),
    }
}

/// Warns about incompatible traffic. The counter never resets, so the warning ends once the last sender has joined.
fn older_sender(rejects: &[RejectCount], hosts: &[HostView]) -> Option<Finding> {
    let reject = rejects.iter().find(|reject| reject.reason == OLDER_VERSION)?;
    let sender = reject.last_sender?;
    if hosts.iter().any(|host| is_living(host) && (host.address == sender || host.addresses.contains(&sender))) {
        return None;
    }
    Some(DoctorCheck::Mixture.warn(
        format!(
            "{} datagrams came from an older peermon (last from {sender}), which cannot join this network",
            reject.count
        ),
        format!("upgrade peermon on {sender} and restart its daemon"),
    ))
}

fn judge_mixture(hosts: &[HostView], intervals: &[IntervalInUse]) -> Finding {
    let mut versions: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    for host in hosts.iter().filter(|host| is_living(host)) {
        versions.entry(&host.software).or_default().push(host);
    }
    if versions.len() > 1 {
        let kinds: Vec<String> = versions
            .iter()
            .map(|(version, hosts)| format!("{version} on {} (e.g. {})", count_of(hosts.len()), hosts[0].name))
            .collect();
        let (_, few) = versions.iter().min_by_key(|(_, hosts)| hosts.len()).expect("there are several");
        return DoctorCheck::Mixture.warn(
            format!("hosts run different versions: {}", some(&kinds)),
            format!(
                "install the same version everywhere, beginning with {}; see peermon query --all --fields \
                 name,version",
                few[0].name
            ),
        );
    }
    if intervals.len() > 1 {
        let seconds = |interval: &IntervalInUse| f64::from(interval.hundredths) / 100.0;
        let kinds: Vec<String> = intervals
            .iter()
            .map(|interval| {
                let hosts = count_of(usize::try_from(interval.hosts).unwrap_or(usize::MAX));
                format!("{} s on {hosts} (e.g. {})", seconds(interval), interval.example)
            })
            .collect();
        let most = intervals.iter().max_by_key(|interval| interval.hosts).expect("there are several");
        return DoctorCheck::Mixture.warn(
            format!("hosts report at different intervals: {}", some(&kinds)),
            format!(
                "set interval = {} under [gossip] in peermon.toml on every host, then restart the daemons",
                seconds(most)
            ),
        );
    }
    let version = versions.keys().next().copied().unwrap_or("unknown");
    let interval = intervals
        .first()
        .map_or(String::new(), |interval| format!(" and report every {} s", f64::from(interval.hundredths) / 100.0));
    DoctorCheck::Mixture.ok(format!("all hosts run {version}{interval}"))
}

fn count_of(hosts: usize) -> String {
    if hosts == 1 { "1 host".to_owned() } else { format!("{hosts} hosts") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;
    use crate::model::Endpoint;

    fn host(number: u8, name: &str) -> HostView {
        let endpoint = Endpoint { address: [192, 0, 2, number].into(), port: 1288, salt: 0 };
        HostView {
            id: endpoint.id(),
            name: name.parse().unwrap(),
            address: endpoint.address,
            addresses: vec![endpoint.address],
            port: endpoint.port,
            state: HostState::Fresh,
            age_hundredths: 0,
            load1_hundredths: Some(1),
            pending_hundredths: 0,
            cores: Some(4),
            memory_available_mib: Some(1),
            memory_total_mib: Some(2),
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: "2.0.0".into(),
            not_offered: false,
            further: Default::default(),
        }
    }

    #[track_caller]
    fn check_twins(hosts: &[HostView], verdict: CheckVerdict, says: &str) {
        let found = judge_twins(false, hosts);
        assert_eq!(found.verdict, verdict, "{found:?}");
        assert!(found.says.contains(says), "{found:?}");
    }

    #[test]
    fn two_hosts_of_one_name_and_one_host_twice_are_told_apart() {
        check_twins(&[host(1, "a"), host(2, "b")], CheckVerdict::Ok, "2 hosts");
        check_twins(&[host(1, "a")], CheckVerdict::Ok, "the only host");
        check_twins(
            &[host(1, "a"), host(2, "a")],
            CheckVerdict::Fail,
            "2 hosts are called a (192.0.2.1:1288, 192.0.2.2:1288)",
        );
        let second = HostView { port: 1300, ..host(1, "a") };
        check_twins(
            &[host(1, "a"), second],
            CheckVerdict::Warn,
            "one machine appears 2 times (a at 192.0.2.1:1288, a at 192.0.2.1:1300)",
        );
        let other = HostView { port: 1300, ..host(1, "b") };
        check_twins(&[host(1, "a"), other], CheckVerdict::Warn, "one machine appears 2 times");
        let gone = HostView { state: HostState::Dead, ..host(2, "a") };
        check_twins(&[host(1, "a"), gone], CheckVerdict::Ok, "the only host");
        assert_eq!(judge_twins(true, &[host(1, "a")]).verdict, CheckVerdict::Fail);
    }

    #[test]
    fn older_peermon_is_reported_until_it_joins() {
        let rejects =
            [RejectCount { reason: OLDER_VERSION.into(), count: 4, last_sender: Some([192, 0, 2, 2].into()) }];
        let found = older_sender(&rejects, &[host(1, "a")]).unwrap();
        assert!(found.says.contains("older peermon (last from 192.0.2.2)"), "{found:?}");
        assert_eq!(older_sender(&rejects, &[host(1, "a"), host(2, "b")]), None);
    }

    #[test]
    fn many_are_counted_and_not_listed() {
        let hosts: Vec<HostView> = (1..=9).map(|number| host(number, "a")).collect();
        check_twins(
            &hosts,
            CheckVerdict::Fail,
            "9 hosts are called a (192.0.2.1:1288, 192.0.2.2:1288, 192.0.2.3:1288 and 6 more)",
        );
    }

    #[test]
    fn versions_and_intervals_that_differ_are_named_with_a_host_that_has_them() {
        let interval = |hundredths, hosts| IntervalInUse { hundredths, hosts, example: "c".parse().unwrap() };
        let hosts = [host(1, "a"), host(2, "b"), HostView { software: "1.9".into(), ..host(3, "c") }];
        let found = judge_mixture(&hosts, &[interval(2_000, 3)]);
        assert_eq!(found.verdict, CheckVerdict::Warn);
        assert!(found.says.ends_with("1.9 on 1 host (e.g. c), 2.0.0 on 2 hosts (e.g. a)"), "{found:?}");
        assert!(found.fix.unwrap().contains("beginning with c;"));
        let found = judge_mixture(&hosts[..2], &[interval(50, 1), interval(2_000, 2)]);
        assert!(found.says.ends_with("0.5 s on 1 host (e.g. c), 20 s on 2 hosts (e.g. c)"), "{found:?}");
        assert!(found.fix.unwrap().starts_with("set interval = 20 under"));
        let found = judge_mixture(&hosts[..2], &[interval(2_000, 2)]);
        assert_eq!(
            (found.verdict, found.says.as_str()),
            (CheckVerdict::Ok, "all hosts run 2.0.0 and report every 20 s")
        );
    }
}
