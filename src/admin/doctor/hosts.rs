//! The checks of `peermon doctor` that search the daemon's host table for duplicate names and addresses, mixed versions
//! and mixed report intervals.

use std::collections::BTreeMap;

use super::check::DoctorCheck;
use super::input::{DoctorInput, RunningDaemon};
use super::{NO_DAEMON_MESSAGE, abbreviated_list};
use crate::cli::render::doctor::Finding;
use crate::cli::render::units::format_host_count;
use crate::cluster::session::RejectReason;
use crate::model::{HostName, HostState, HostView, IntervalInUse, PeerFinding, Reachability, RejectCount};

/// For this long after a restart, peers may still encrypt their datagrams for the previous daemon.
const RESTART_GRACE_SECONDS: u64 = 10;

pub(crate) fn check_duplicate_hosts(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::Duplicates.skip(NO_DAEMON_MESSAGE) };
    // `twin` means that the daemon has detected a duplicate of this host itself, which takes precedence over the
    // indirect sign from a peer.
    match find_peer_with_session_mismatch(running_daemon) {
        Some(peer) if !running_daemon.status.twin => DoctorCheck::Duplicates.fail(
            format!(
                "{peer} sends traffic here that is meant for another daemon at {}: a cloned machine or a \
                 duplicate address",
                running_daemon.status.address
            ),
            CLONED_MACHINE_FIX,
        ),
        Some(_) | None => evaluate_duplicate_hosts(running_daemon.status.twin, &running_daemon.table.hosts),
    }
}

/// The fix for a cloned machine. Many DHCP servers assign leases by machine ID.
const CLONED_MACHINE_FIX: &str =
    "on the clone: rm /etc/machine-id && systemd-machine-id-setup; assign a unique address and name; reboot";

/// A peer that seems to be talking to another daemon with this host's address.
///
/// Datagrams are encrypted for one run of a daemon, its *session*, so those meant for the other daemon fail to decrypt
/// here. Three signs during the daemon's connectivity probe identify the peer: only its replies were accepted, the
/// count of decryption failures rose, and the last failure came from its address.
pub(crate) fn find_peer_with_session_mismatch(running_daemon: &RunningDaemon) -> Option<&HostName> {
    if running_daemon.status.up_seconds < RESTART_GRACE_SECONDS {
        return None;
    }

    let peers = &running_daemon.checkup.as_ref()?.peers;
    let failure_count_before_probe =
        decryption_failures(&running_daemon.reject_counts_before_probe).map_or(0, |reject| reject.count);
    let failures_after_probe = decryption_failures(&running_daemon.status.rejects)
        .filter(|reject| reject.count > failure_count_before_probe)?;

    let is_undecryptable_peer = |peer: &&PeerFinding| {
        peer.reach == Reachability::OnlyAnswers && failures_after_probe.last_sender == Some(peer.address)
    };
    peers.iter().find(is_undecryptable_peer).map(|peer| &peer.name)
}

fn decryption_failures(rejects: &[RejectCount]) -> Option<&RejectCount> {
    rejects.iter().find(|reject| reject.reason == RejectReason::DecryptionFailed.as_str())
}

fn is_alive(host: &HostView) -> bool {
    match host.state {
        HostState::Fresh | HostState::Late | HostState::Suspect => true,
        HostState::Left | HostState::Dead => false,
    }
}

/// Detects clones by a shared address or name. A clone with its own address and name is harmless.
fn evaluate_duplicate_hosts(has_duplicate: bool, hosts: &[HostView]) -> Finding {
    let live_hosts: Vec<&HostView> = hosts.iter().filter(|host| is_alive(host)).collect();
    if has_duplicate {
        return DoctorCheck::Duplicates.fail(
            "another daemon uses this host's address and port: a cloned machine or a duplicate address",
            CLONED_MACHINE_FIX,
        );
    }

    let mut hosts_by_name: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    let mut hosts_by_address: BTreeMap<_, Vec<&HostView>> = BTreeMap::new();
    for host in &live_hosts {
        hosts_by_name.entry(host.name.as_str()).or_default().push(host);
        // A collector only monitors and offers no cores, so it may share a machine with another daemon.
        if !host.collector {
            hosts_by_address.entry(host.address).or_default().push(host);
        }
    }

    if let Some((name, duplicates)) = hosts_by_name.iter().find(|(_, duplicates)| has_distinct_addresses(duplicates)) {
        let endpoints: Vec<String> = duplicates.iter().map(|host| format_endpoint(host)).collect();
        let last_address = duplicates.last().map_or_default(|host| host.address.to_string());
        return DoctorCheck::Duplicates.fail(
            format!("{} hosts are called {name} ({}): work may be sent to the wrong one", duplicates.len(), abbreviated_list(&endpoints)),
            format!(
                "ssh {last_address} hostnamectl set-hostname NAME, or set name under [host] in its peermon.toml; then restart \
             its daemon"
            ),
        );
    }

    if let Some((address, duplicates)) = hosts_by_address.iter().find(|(_, duplicates)| duplicates.len() > 1) {
        let endpoints: Vec<String> =
            duplicates.iter().map(|host| format!("{} at {}", host.name, format_endpoint(host))).collect();
        return DoctorCheck::Duplicates.warn(
            format!(
                "one machine appears {} times ({}), so its cores are counted more than once",
                duplicates.len(),
                abbreviated_list(&endpoints)
            ),
            format!("stop the extra daemons (ssh {address} pgrep -a peermon), or give each its own --network"),
        );
    }

    DoctorCheck::Duplicates.ok(match live_hosts.len() {
        1 => "no duplicates: this is the only host".to_owned(),
        count => format!("{count} hosts, no duplicate names or addresses"),
    })
}

fn has_distinct_addresses(hosts: &[&HostView]) -> bool {
    hosts.iter().any(|host| host.address != hosts[0].address)
}

fn format_endpoint(host: &HostView) -> String {
    std::net::SocketAddr::new(host.address, host.port).to_string()
}

pub(crate) fn check_mixed_versions(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::MixedVersions.skip(NO_DAEMON_MESSAGE) };
    let own_version = env!("CARGO_PKG_VERSION");
    if &*running_daemon.status.software != own_version {
        return DoctorCheck::MixedVersions.warn(
            format!("this is peermon {own_version}, but the daemon is running {}", running_daemon.status.software),
            input.restart_command(),
        );
    }

    match &running_daemon.checkup {
        Some(checkup) => evaluate_versions_and_intervals(&running_daemon.table.hosts, &checkup.intervals),
        None => DoctorCheck::MixedVersions.skip(running_daemon.missing_checkup_message()),
    }
}

fn evaluate_versions_and_intervals(hosts: &[HostView], intervals: &[IntervalInUse]) -> Finding {
    let mut versions: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    for host in hosts.iter().filter(|host| is_alive(host)) {
        versions.entry(&host.software).or_default().push(host);
    }

    if versions.len() > 1 {
        let descriptions: Vec<String> = versions
            .iter()
            .map(|(version, hosts)| format!("{version} on {} (e.g. {})", format_host_count(hosts.len()), hosts[0].name))
            .collect();
        let (_, minority_version_hosts) =
            versions.iter().min_by_key(|(_, hosts)| hosts.len()).expect("the list has more than one entry");
        return DoctorCheck::MixedVersions.warn(
            format!("hosts run different versions: {}", abbreviated_list(&descriptions)),
            format!(
                "install the same version everywhere, beginning with {}; see peermon query --all --fields \
                 name,version",
                minority_version_hosts[0].name
            ),
        );
    }

    if intervals.len() > 1 {
        let interval_seconds = |interval: &IntervalInUse| f64::from(interval.hundredths) / 100.0;
        let descriptions: Vec<String> = intervals
            .iter()
            .map(|interval| {
                let hosts = format_host_count(usize::try_from(interval.hosts).unwrap_or(usize::MAX));
                format!("{} s on {hosts} (e.g. {})", interval_seconds(interval), interval.example)
            })
            .collect();
        let most_common_interval =
            intervals.iter().max_by_key(|interval| interval.hosts).expect("the list has more than one entry");
        return DoctorCheck::MixedVersions.warn(
            format!("hosts report at different intervals: {}", abbreviated_list(&descriptions)),
            format!(
                "set interval = {} under [gossip] in peermon.toml on every host, then restart the daemons",
                interval_seconds(most_common_interval)
            ),
        );
    }

    let version = versions.keys().next().copied().unwrap_or("unknown");
    let interval = intervals
        .first()
        .map_or_default(|interval| format!(" and report every {} s", f64::from(interval.hundredths) / 100.0));
    DoctorCheck::MixedVersions.ok(format!("all hosts run {version}{interval}"))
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
    fn assert_duplicates_finding(hosts: &[HostView], verdict: CheckVerdict, expected_text: &str) {
        let finding = evaluate_duplicate_hosts(false, hosts);
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        assert!(finding.message.contains(expected_text), "{finding:?}");
    }

    #[test]
    fn duplicate_host_name_fails_but_duplicate_address_warns() {
        assert_duplicates_finding(&[host(1, "a"), host(2, "b")], CheckVerdict::Ok, "2 hosts");
        assert_duplicates_finding(&[host(1, "a")], CheckVerdict::Ok, "the only host");
        assert_duplicates_finding(
            &[host(1, "a"), host(2, "a")],
            CheckVerdict::Fail,
            "2 hosts are called a (192.0.2.1:1288, 192.0.2.2:1288)",
        );
        let second = HostView { port: 1300, ..host(1, "a") };
        assert_duplicates_finding(
            &[host(1, "a"), second],
            CheckVerdict::Warn,
            "one machine appears 2 times (a at 192.0.2.1:1288, a at 192.0.2.1:1300)",
        );
        let other = HostView { port: 1300, ..host(1, "b") };
        assert_duplicates_finding(&[host(1, "a"), other], CheckVerdict::Warn, "one machine appears 2 times");
        let dead = HostView { state: HostState::Dead, ..host(2, "a") };
        assert_duplicates_finding(&[host(1, "a"), dead], CheckVerdict::Ok, "the only host");
        assert_eq!(evaluate_duplicate_hosts(true, &[host(1, "a")]).verdict, CheckVerdict::Fail);
    }

    #[test]
    fn long_lists_of_duplicate_hosts_are_abbreviated() {
        let hosts: Vec<HostView> = (1..=9).map(|number| host(number, "a")).collect();
        assert_duplicates_finding(
            &hosts,
            CheckVerdict::Fail,
            "9 hosts are called a (192.0.2.1:1288, 192.0.2.2:1288, 192.0.2.3:1288 and 6 more)",
        );
    }

    #[test]
    fn mixed_version_or_interval_warning_gives_example_host() {
        let interval = |hundredths, hosts| IntervalInUse { hundredths, hosts, example: "c".parse().unwrap() };
        let hosts = [host(1, "a"), host(2, "b"), HostView { software: "1.9".into(), ..host(3, "c") }];
        let finding = evaluate_versions_and_intervals(&hosts, &[interval(2_000, 3)]);
        assert_eq!(finding.verdict, CheckVerdict::Warn);
        assert!(finding.message.ends_with("1.9 on 1 host (e.g. c), 2.0.0 on 2 hosts (e.g. a)"), "{finding:?}");
        assert!(finding.fix.unwrap().contains("beginning with c;"));
        let finding = evaluate_versions_and_intervals(&hosts[..2], &[interval(50, 1), interval(2_000, 2)]);
        assert!(finding.message.ends_with("0.5 s on 1 host (e.g. c), 20 s on 2 hosts (e.g. c)"), "{finding:?}");
        assert!(finding.fix.unwrap().starts_with("set interval = 20 under"));
        let finding = evaluate_versions_and_intervals(&hosts[..2], &[interval(2_000, 2)]);
        assert_eq!(
            (finding.verdict, finding.message.as_str()),
            (CheckVerdict::Ok, "all hosts run 2.0.0 and report every 20 s")
        );
    }
}
