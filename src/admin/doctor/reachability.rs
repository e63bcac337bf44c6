//! The checks of `peermon doctor` that peers can reach this host, and that its *seed* hosts, which a daemon contacts to
//! join, respond.
//!
//! Both use the daemon's *checkup*, in which it probes those hosts. If only replies arrive from a peer (`OnlyAnswers`),
//! a stateful firewall here probably blocks the gossip port.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use super::check::DoctorCheck;
use super::input::DoctorInput;
use super::{NO_DAEMON_MESSAGE, abbreviated_list, firewall, hosts};
use crate::cli::daemon_commands;
use crate::cli::render::doctor::Finding;
use crate::cli::render::units;
use crate::client::HostTable;
use crate::cluster::session::RejectReason;
use crate::config::paths::DaemonScope;
use crate::config::values::Port;
use crate::model::{Checkup, DaemonStatus, PeerFinding, Reachability, RejectCount, SeedFinding, SeedState};
use crate::os::net::addresses;
use crate::os::{services, shell};
use crate::scheduler::placement::find_hosts_by_name;

/// A new daemon normally discovers its peers well within this time.
const JOIN_GRACE_SECONDS: u64 = 3;

pub(crate) fn check_reachability(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::Reachability.skip(NO_DAEMON_MESSAGE) };
    if let Some(peer) = hosts::find_peer_with_session_mismatch(running_daemon) {
        return DoctorCheck::Reachability
            .skip(format!("traffic from {peer} arrives but is meant for another daemon (see duplicates)"));
    }
    match &running_daemon.checkup {
        Some(checkup) => evaluate_reachability(checkup, &running_daemon.status, |port| {
            firewall::open_ports_command(port, input.daemon_scope)
        }),
        None => DoctorCheck::Reachability.skip(running_daemon.missing_checkup_message()),
    }
}

/// `open_ports_command` returns the firewall command for a gossip port.
fn evaluate_reachability(
    checkup: &Checkup,
    status: &DaemonStatus,
    open_ports_command: impl Fn(u16) -> String,
) -> Finding {
    let port = status.port;
    let peers = &checkup.peers;
    let peers_with_reachability = |reach| peers.iter().filter(move |peer| peer.reach == reach);
    let names =
        |reach| abbreviated_list(&peers_with_reachability(reach).map(|peer| peer.name.to_string()).collect::<Vec<_>>());
    let [reachable_count, responding_count, silent_peers] =
        [Reachability::Reaches, Reachability::OnlyAnswers, Reachability::Silent]
            .map(|reach| peers_with_reachability(reach).count());

    // Each probed peer is counted once: its own traffic arrives here, only its replies do, or nothing does.
    match (reachable_count, responding_count, silent_peers) {
        // There was no peer to probe. Judge by the seeds, and by whether any peer was ever heard.
        (0, 0, 0) => match status.last_heard_hundredths {
            None if is_behind_stateful_firewall(checkup, status) && has_left_seeds_on_loopback(checkup, status) => {
                DoctorCheck::Reachability.fail(
                    format!("its seed on this machine replies, but is not accepted as a peer of {}", status.address),
                    "if the seed advertises loopback, restart this daemon with --advertise 127.0.0.1",
                )
            }
            Some(_) if status.isolated && has_seed_with_other_key(checkup, status) => {
                DoctorCheck::Reachability.skip("no peer shares this host's key (see seeds)")
            }
            Some(age) if status.isolated => DoctorCheck::Reachability.fail(
                format!("isolated: the last datagram from a peer arrived {} ago", units::format_age(age)),
                open_ports_command(port),
            ),
            None if is_behind_stateful_firewall(checkup, status) => DoctorCheck::Reachability.fail(
                format!(
                    "seed hosts reply, but traffic they initiate does not arrive: UDP port {port} is blocked on \
                     this host"
                ),
                open_ports_command(port),
            ),
            Some(_) | None => DoctorCheck::Reachability.skip("no peers are known, so reachability cannot be tested"),
        },
        // All probed peers are silent. That is no sign of a firewall if they are seeds on which no daemon runs.
        (0, 0, _) if checkup.peers.iter().all(|peer| is_seed_with_closed_port(peer, &checkup.seeds)) => {
            DoctorCheck::Reachability
                .skip(format!("no daemon is running on {} (see seeds)", names(Reachability::Silent)))
        }
        (0, 0, _) => DoctorCheck::Reachability.fail(
            format!("no reply from {}: a firewall or a missing route blocks traffic", names(Reachability::Silent)),
            open_ports_command(port),
        ),
        // Some reply, but none reaches this host by itself.
        (0, _, _) => {
            let (reply_verb, initiator_clause) =
                if responding_count == 1 { ("replies", "it initiates") } else { ("reply", "they initiate") };
            let names = names(Reachability::OnlyAnswers);
            DoctorCheck::Reachability.fail(
                format!(
                    "{names} {reply_verb}, but traffic {initiator_clause} does not arrive: UDP port {port} is blocked on this \
                 host"
                ),
                open_ports_command(port),
            )
        }
        // Every peer that replies also reaches this host.
        (_, 0, _) => {
            let silent_peers = match silent_peers {
                0 => String::new(),
                _ => format!(" ({} did not answer)", names(Reachability::Silent)),
            };
            DoctorCheck::Reachability.ok(format!(
                "{} of {} probed peers can reach UDP port {port}{silent_peers}",
                reachable_count,
                peers.len()
            ))
        }
        // Some reach this host, and others only reply.
        (..) => DoctorCheck::Reachability.warn(
            format!(
                "{} can reach UDP port {port}, but traffic from {} is dropped",
                names(Reachability::Reaches),
                names(Reachability::OnlyAnswers)
            ),
            open_ports_command(port),
        ),
    }
}

/// Whether this daemon advertises a network address, although all its seeds are on loopback. Such a daemon rejects a
/// seed that advertises a loopback address.
fn has_left_seeds_on_loopback(checkup: &Checkup, status: &DaemonStatus) -> bool {
    let is_loopback = |seed: &SeedFinding| {
        seed.machine.starts_with("localhost:")
            || seed.machine.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    };
    !status.address.is_loopback() && checkup.seeds.iter().all(is_loopback)
}

/// Whether a daemon without peers seems to be behind a stateful firewall: a seed answers its handshake, but the daemon
/// is isolated or has had time to join. Such a firewall admits only that reply.
fn is_behind_stateful_firewall(checkup: &Checkup, status: &DaemonStatus) -> bool {
    let has_seed_reply = checkup.seeds.iter().any(|seed| seed.state == SeedState::Answers);
    has_seed_reply && (status.isolated || status.up_seconds >= JOIN_GRACE_SECONDS)
}

fn has_seed_with_other_key(checkup: &Checkup, status: &DaemonStatus) -> bool {
    let mut silent_seeds = checkup.seeds.iter().filter(|seed| seed.state == SeedState::Silent);
    let sender = unknown_key_sender(&status.rejects);
    silent_seeds.any(|seed| seed.machine.parse::<SocketAddr>().is_ok_and(|address| Some(address.ip()) == sender))
}

fn unknown_key_sender(rejects: &[RejectCount]) -> Option<IpAddr> {
    rejects.iter().find(|reject| reject.reason == RejectReason::UnknownKey.as_str())?.last_sender
}

/// Whether `peer` is a seed host whose gossip port is closed.
fn is_seed_with_closed_port(peer: &PeerFinding, seeds: &[SeedFinding]) -> bool {
    let name = peer.name.to_string();
    let address = peer.address.to_string();
    seeds.iter().any(|seed| {
        seed.state == SeedState::Refuses && [&*name, &*address].contains(&host_part_of_address(&seed.machine))
    })
}

pub(crate) fn check_seeds(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::Seeds.skip(NO_DAEMON_MESSAGE) };
    let Some(checkup) = &running_daemon.checkup else {
        return DoctorCheck::Seeds.skip(running_daemon.missing_checkup_message());
    };
    if running_daemon.is_single_machine() && checkup.seeds.iter().all(|seed| seed.state == SeedState::Own) {
        return DoctorCheck::Seeds
            .ok("none is needed on a single machine; peermon invite and peermon join connect hosts");
    }

    let context = SeedFixContext {
        file: input.files.seed_file.path(),
        reload_daemon_command: &input.reload_command(),
        restart_command: &input.restart_command(),
        start_command: &services::service_command("start", "peermon"),
        doctor_command: &input.remote_doctor_command(),
        is_private_network: checkup.private,
        is_deployed_network: input.deployment.is_some(),
        has_only_loopback: addresses::has_only_loopback(),
        client_port: input.port_differs_from_settings().then(|| input.client_port()),
        sudo: input.sudo_prefix(),
        silent_seeds: classify_silent_seeds(checkup, &input.known_hosts(&running_daemon.table)),
    };
    evaluate_seeds(checkup, &running_daemon.status, &context, |port| {
        firewall::open_ports_command(port, input.daemon_scope)
    })
}

/// What the host table says about the seeds that did not respond.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SilentSeeds {
    /// At least one is running.
    Running,
    /// None is known to be running, but one is not in the table. It may have long been off, or have another key.
    Unknown,
    Down,
}

fn classify_silent_seeds(checkup: &Checkup, known_hosts: &HostTable) -> SilentSeeds {
    let mut result = SilentSeeds::Down;
    for seed in checkup.seeds.iter().filter(|seed| seed.state == SeedState::Silent) {
        let hosts = find_hosts_by_name(&known_hosts.hosts, host_part_of_address(&seed.machine));
        if hosts.iter().any(|host| host.state.is_available()) {
            return SilentSeeds::Running;
        }
        if hosts.is_empty() {
            result = SilentSeeds::Unknown;
        }
    }
    result
}

/// The paths and commands used in suggested fixes.
struct SeedFixContext<'a> {
    /// The seed list.
    file: &'a Path,
    reload_daemon_command: &'a str,
    restart_command: &'a str,
    start_command: &'a str,
    /// A private network, whose daemons are not system services.
    is_private_network: bool,
    /// A network whose daemons and seed list `peermon net` manages.
    is_deployed_network: bool,
    /// The command that runs doctor on a peer.
    doctor_command: &'a str,
    /// This machine has no network.
    has_only_loopback: bool,
    /// The daemon's client port, unless the settings name it.
    client_port: Option<Port>,
    /// The prefix of a command that changes the seed list.
    sudo: &'a str,
    silent_seeds: SilentSeeds,
}

/// Passes if all probed seeds answer, warns if only some do, and fails if none does. The special cases come first:
/// there is no seed to probe, or something else explains the seeds' silence.
fn evaluate_seeds(
    checkup: &Checkup,
    status: &DaemonStatus,
    context: &SeedFixContext<'_>,
    open_ports_command: impl Fn(u16) -> String,
) -> Finding {
    let file = shell::quote_path(context.file);
    let reload_daemon_command = context.reload_daemon_command;
    let rejects = &status.rejects;
    // An `Own` seed is this host itself, which is of no help in joining.
    let remote_seeds: Vec<&SeedFinding> = checkup.seeds.iter().filter(|seed| seed.state != SeedState::Own).collect();
    if remote_seeds.is_empty() {
        let append = shell::append_command("HOST", context.file, context.sudo);
        return DoctorCheck::Seeds.warn(
            format!("{file} lists no other host: after a restart, this host is isolated until a peer contacts it"),
            format!("{}{append} && {reload_daemon_command}", shell::mkdir_command_prefix(context.file, context.sudo)),
        );
    }

    let probed_seeds: Vec<&SeedFinding> =
        remote_seeds.iter().copied().filter(|seed| seed.state != SeedState::NotAsked).collect();
    let failing_seeds: Vec<&SeedFinding> =
        probed_seeds.iter().copied().filter(|seed| seed.state != SeedState::Answers).collect();
    let responding_count = probed_seeds.len() - failing_seeds.len();
    let summary = match remote_seeds.len() - probed_seeds.len() {
        0 => format!("{responding_count} of {} seed hosts respond", probed_seeds.len()),
        remaining => {
            format!("{responding_count} of {} seed hosts respond; {remaining} more were not probed", probed_seeds.len())
        }
    };
    let Some(first) = failing_seeds.first() else { return DoctorCheck::Seeds.ok(summary) };

    // If this host had peers and all of them shut down cleanly, seeds that do not answer are expected. It is still a
    // problem if none of their names resolves.
    let hosts = status.hosts;
    // The sum omits hosts that announced their departure, so 1 means that only this host remains.
    let is_alone = hosts.fresh + hosts.late + hosts.suspect + hosts.dead == 1;
    let have_peers_left = is_alone && status.last_heard_hundredths.is_some() && !status.isolated;
    if have_peers_left && failing_seeds.iter().any(|seed| seed.state != SeedState::Unresolved) {
        return DoctorCheck::Seeds.skip("the last peer has shut down, so the seed hosts cannot be tested");
    }

    // Unresolved names do not count beside a silent seed, because a host that is off may lose its name.
    let resolved_seeds: Vec<&SeedFinding> =
        probed_seeds.iter().copied().filter(|seed| seed.state != SeedState::Unresolved).collect();
    let are_all_seeds_silent =
        !resolved_seeds.is_empty() && resolved_seeds.iter().all(|seed| seed.state == SeedState::Silent);
    // Peers reach the first gossip port, yet no seed's reply arrives. If a seed is known to be running, suspect the
    // second port, which receives those replies, or a different key.
    if are_all_seeds_silent && checkup.peers.iter().any(|peer| peer.reach == Reachability::Reaches) {
        let first = resolved_seeds[0];
        let port = status.port;
        let mut finding = if context.silent_seeds == SilentSeeds::Running {
            report_blocked_replies(&summary, status, context, open_ports_command(port))
        } else {
            warn_about_down_seeds(&summary, first, status, context, &open_ports_command(port))
        };

        if let Some(seed) = failing_seeds.iter().find(|seed| seed.state == SeedState::Unresolved) {
            finding.message += &format!("; {} does not resolve", seed.machine);
        }
        if let Some(fix) = &mut finding.fix
            && context.silent_seeds != SilentSeeds::Down
            && status.keyed
            && !context.is_deployed_network
        {
            let scope = if checkup.private { DaemonScope::User } else { DaemonScope::System };
            let steps = daemon_commands::share_key(
                scope,
                context.client_port,
                host_part_of_address(&first.machine),
                &first.machine,
                "this one",
            );
            *fix += &suggest_removing_old_seeds(status, context);
            *fix += &format!("; if this host missed a key change, {steps}");
        }
        return finding;
    }

    let has_no_contact = are_all_seeds_silent && status.datagrams_in == 0;
    if has_no_contact && context.has_only_loopback {
        return DoctorCheck::Seeds.fail(
            format!("{summary}: the daemon at {} may be waiting for a network", first.machine),
            daemon_commands::LOOPBACK_ADVICE,
        );
    }

    let problems: Vec<String> =
        failing_seeds.iter().map(|seed| format!("{} {}", seed.machine, describe_seed_problem(seed, rejects))).collect();
    let message = format!("{summary}: {}", abbreviated_list(&problems));
    let mut fix = suggest_seed_fix(first, context);
    // If nothing has ever arrived, also suggest opening the local ports. If every host's firewall is closed, no host
    // gets the replies that would show that its own is closed.
    if has_no_contact {
        fix += &format!("; only if no firewall rule admits the other hosts: {}", open_ports_command(status.port));
    }
    if first.state == SeedState::Silent && status.keyed && !context.is_deployed_network {
        fix += &suggest_removing_old_seeds(status, context);
        fix += &format!("; if its key differs, {}", suggest_sharing_key(first, checkup, status, context));
    }
    if responding_count > 0 { DoctorCheck::Seeds.warn(message, fix) } else { DoctorCheck::Seeds.fail(message, fix) }
}

fn report_blocked_replies(summary: &str, status: &DaemonStatus, context: &SeedFixContext<'_>, fix: String) -> Finding {
    let port = status.port;
    let second_port = port.saturating_add(1);
    let mut message =
        format!("{summary}, although peers can reach UDP port {port}: replies to port {second_port} are blocked");
    if status.keyed && !context.is_deployed_network {
        message += ", or the seeds have a different key";
    }
    DoctorCheck::Seeds.fail(message, fix)
}

fn warn_about_down_seeds(
    summary: &str,
    seed: &SeedFinding,
    status: &DaemonStatus,
    context: &SeedFixContext<'_>,
    open_ports_command: &str,
) -> Finding {
    let state = if context.silent_seeds == SilentSeeds::Down { "down" } else { "probably down" };
    let key_note = if status.keyed { ", or have returned with another key" } else { "" };
    let mut fix = format!(
        "if they are running: {}; if that passes, replies to port {} may be blocked here: {open_ports_command}",
        suggest_seed_fix(seed, context),
        status.port.saturating_add(1)
    );
    if !context.is_deployed_network {
        let file = shell::quote_path(context.file);
        fix = format!("add a host that stays on to {file} and {}; {fix}", context.reload_daemon_command);
    }
    DoctorCheck::Seeds.warn(format!("{summary}: the seeds are {state}{key_note}"), fix)
}

/// A further clause for a fix, if a host with another key is running. `join --replace` keeps the seeds of the previous
/// network, and their refusals isolate this host whenever it is alone. So do the hellos of its former peers, which only
/// a restart forgets.
fn suggest_removing_old_seeds(status: &DaemonStatus, context: &SeedFixContext<'_>) -> String {
    if unknown_key_sender(&status.rejects).is_none() {
        return String::new();
    }
    let file = shell::quote_path(context.file);
    format!("; if this host has changed networks, remove the old hosts from {file} and {}", context.restart_command)
}

/// The commands that give this host and `seed` the same key. A host without peers takes the seed's key. One with peers
/// cannot tell which key is current, because they may all have missed a change.
fn suggest_sharing_key(
    seed: &SeedFinding,
    checkup: &Checkup,
    status: &DaemonStatus,
    context: &SeedFixContext<'_>,
) -> String {
    let scope = if checkup.private { DaemonScope::User } else { DaemonScope::System };
    if checkup.peers.is_empty() {
        return daemon_commands::share_key(scope, context.client_port, "that host", &seed.machine, "this one");
    }
    let address = format!("HOST:{}", status.port);
    daemon_commands::share_key(
        scope,
        context.client_port,
        "a HOST that has the current key",
        &address,
        "each one that lacks it",
    )
}

fn describe_seed_problem(seed: &SeedFinding, rejects: &[RejectCount]) -> String {
    match seed.state {
        SeedState::Answers | SeedState::Own | SeedState::NotAsked => "answers".to_owned(),
        SeedState::Unresolved => "does not resolve".to_owned(),
        SeedState::Refuses => "has no daemon listening".to_owned(),
        SeedState::Silent => explain_silent_seed(seed, rejects),
    }
}

/// Explains a seed's silence. A seed with a different key shows up in the reject counters.
fn explain_silent_seed(seed: &SeedFinding, rejects: &[RejectCount]) -> String {
    let address = seed.machine.parse::<SocketAddr>().ok().map(|address| address.ip());

    match (unknown_key_sender(rejects), address) {
        (Some(unknown_key_sender), Some(address)) if unknown_key_sender == address => {
            "refuses this host (it has a different key, or none, or another network name)".to_owned()
        }
        // The seed is given by name, so it may or may not be that sender.
        (Some(unknown_key_sender), None) => {
            format!(
                "does not respond (firewall, host down, or a different key; {unknown_key_sender} uses an unknown key)"
            )
        }
        (Some(_) | None, _) => "does not respond (firewall, host down, or a different key or network name)".to_owned(),
    }
}

fn suggest_seed_fix(seed: &SeedFinding, context: &SeedFixContext<'_>) -> String {
    let SeedFixContext {
        reload_daemon_command,
        start_command,
        is_private_network,
        is_deployed_network,
        doctor_command,
        ..
    } = context;
    let file = shell::quote_path(context.file);
    let host = shell::quote(host_part_of_address(&seed.machine));

    match seed.state {
        SeedState::Answers | SeedState::Own | SeedState::NotAsked => String::new(),
        SeedState::Unresolved => {
            format!(
                "getent hosts {host}; fix name resolution, or correct the entry in {file} and {reload_daemon_command}"
            )
        }
        SeedState::Refuses if *is_deployed_network => "peermon net up".to_owned(),
        SeedState::Silent => format!("ssh {host} {doctor_command}"),
        SeedState::Refuses if *is_private_network => {
            format!(
                "on {host}: {doctor_command}, which shows how to start it; or remove it from {file} and {reload_daemon_command}"
            )
        }
        SeedState::Refuses => {
            format!("ssh {host} {start_command}; or remove it from {file} and {reload_daemon_command}")
        }
    }
}

fn host_part_of_address(seed_address: &str) -> &str {
    let host = seed_address.rsplit_once(':').map_or(seed_address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;
    use crate::model::StateCounts;

    fn status() -> DaemonStatus {
        DaemonStatus {
            name: "me".parse().unwrap(),
            software: "2".into(),
            pid: 7,
            up_seconds: 100,
            network: "default".into(),
            keyed: true,
            interval_hundredths: 2_000,
            port: 1288,
            address: [192, 0, 2, 1].into(),
            hosts: StateCounts::default(),
            last_heard_hundredths: None,
            isolated: false,
            twin: false,
            lacking_first_key: 0,
            datagrams_in: 0,
            datagrams_out: 0,
            bytes_in: 0,
            bytes_out: 0,
            kernel_drops: 0,
            send_errors: 0,
            rejects: Vec::new(),
            core_moved_hundredths: 0,
            hanging: Vec::new(),
            log_lines_dropped: 0,
            waits_for: None,
            silent_family: None,
        }
    }

    fn fix_context(file: &str) -> SeedFixContext<'_> {
        SeedFixContext {
            file: Path::new(file),
            reload_daemon_command: "reload",
            restart_command: "restart",
            start_command: "start it",
            is_private_network: false,
            is_deployed_network: false,
            doctor_command: "peermon doctor",
            has_only_loopback: false,
            client_port: None,
            sudo: "",
            silent_seeds: SilentSeeds::Running,
        }
    }

    fn checkup(peers: Vec<PeerFinding>, seeds: &[(&str, SeedState)]) -> Checkup {
        let seed = |(seed_address, state): &(&str, SeedState)| SeedFinding {
            machine: (*seed_address).to_owned(),
            state: *state,
        };
        Checkup {
            private: false,
            settings: Default::default(),
            machines: Default::default(),
            valid_ips: Default::default(),
            key: Default::default(),
            proc_root: Default::default(),
            bound: None,
            intervals: Vec::new(),
            examined_hundredths: 0,
            is_over: true,
            peers,
            seeds: seeds.iter().map(seed).collect(),
            given: Default::default(),
        }
    }

    #[track_caller]
    fn assert_reachability_finding(reaches: &[Reachability], verdict: CheckVerdict, expected_text: &str) {
        let peer = |(number, reach): (usize, &Reachability)| PeerFinding {
            name: format!("node-{number}").parse().unwrap(),
            address: [192, 0, 2, 9].into(),
            reach: *reach,
        };
        let peers: Vec<PeerFinding> = reaches.iter().enumerate().map(peer).collect();
        let finding = evaluate_reachability(&checkup(peers, &[]), &status(), |port| format!("open {port}"));
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        assert!(finding.message.contains(expected_text), "{finding:?}");
        assert_eq!(
            finding.fix.is_some_and(|fix| fix == "open 1288"),
            !matches!(verdict, CheckVerdict::Ok | CheckVerdict::Skip)
        );
    }

    #[test]
    fn reachability_check_fails_if_peers_cannot_initiate_traffic() {
        use Reachability::{OnlyAnswers, Reaches, Silent};
        assert_reachability_finding(
            &[Reaches, Reaches, Reaches],
            CheckVerdict::Ok,
            "3 of 3 probed peers can reach UDP port 1288",
        );
        assert_reachability_finding(&[Reaches, Silent], CheckVerdict::Ok, "(node-1 did not answer)");
        assert_reachability_finding(
            &[OnlyAnswers],
            CheckVerdict::Fail,
            "node-0 replies, but traffic it initiates does not arrive: UDP port 1288 is blocked",
        );
        assert_reachability_finding(
            &[OnlyAnswers, OnlyAnswers, Silent],
            CheckVerdict::Fail,
            "node-0, node-1 reply, but traffic they initiate",
        );
        assert_reachability_finding(
            &[OnlyAnswers, Reaches],
            CheckVerdict::Warn,
            "node-1 can reach UDP port 1288, but traffic from node-0",
        );
        assert_reachability_finding(&[Silent, Silent], CheckVerdict::Fail, "no reply from node-0, node-1");
        assert_reachability_finding(&[], CheckVerdict::Skip, "no peers are known");
        let isolated = DaemonStatus { isolated: true, last_heard_hundredths: Some(1_234), ..status() };
        let finding = evaluate_reachability(&checkup(Vec::new(), &[]), &isolated, |_| String::new());
        assert_eq!(
            (finding.verdict, finding.message.contains("12.4 s ago")),
            (CheckVerdict::Fail, true),
            "{finding:?}"
        );
    }

    #[test]
    fn port_is_reported_blocked_if_only_replies_arrive() {
        let answered = checkup(Vec::new(), &[("a:1", SeedState::Answers)]);
        let evaluate = |up_seconds, checkup: &Checkup| {
            evaluate_reachability(checkup, &DaemonStatus { up_seconds, ..status() }, |port| format!("open {port}"))
        };
        let finding = evaluate(3, &answered);
        assert_eq!((finding.verdict, finding.fix.as_deref()), (CheckVerdict::Fail, Some("open 1288")), "{finding:?}");
        assert!(finding.message.contains("UDP port 1288 is blocked"), "{finding:?}");
        assert_eq!(evaluate(2, &answered).verdict, CheckVerdict::Skip);
        assert_eq!(evaluate(100, &checkup(Vec::new(), &[("a:1", SeedState::Refuses)])).verdict, CheckVerdict::Skip);
    }

    fn peer(reach: Reachability) -> Vec<PeerFinding> {
        vec![PeerFinding { name: "node-0".parse().unwrap(), address: [192, 0, 2, 9].into(), reach }]
    }

    #[test]
    fn stopped_peer_is_not_reported_as_firewall_problem() {
        for seed_address in ["node-0:1288", "192.0.2.9:1288"] {
            let stopped = checkup(peer(Reachability::Silent), &[(seed_address, SeedState::Refuses)]);
            let finding = evaluate_reachability(&stopped, &status(), |_| String::new());
            assert_eq!(finding.verdict, CheckVerdict::Skip, "{finding:?}");
        }
        let silent = checkup(peer(Reachability::Silent), &[("node-0:1288", SeedState::Silent)]);
        assert_eq!(evaluate_reachability(&silent, &status(), |_| String::new()).verdict, CheckVerdict::Fail);
    }

    #[test]
    fn silent_seeds_with_reachable_peers_suggest_blocked_port() {
        let closed = checkup(peer(Reachability::Reaches), &[("a:1", SeedState::Silent)]);
        let keyless = DaemonStatus { keyed: false, ..status() };
        let finding = evaluate_seeds(&closed, &keyless, &fix_context("m.txt"), |port| format!("open {port}"));
        assert_eq!((finding.verdict, finding.fix.as_deref()), (CheckVerdict::Fail, Some("open 1288")), "{finding:?}");
        assert!(finding.message.contains("port 1289 are blocked"), "{finding:?}");
        let refused = checkup(peer(Reachability::Reaches), &[("a:1", SeedState::Refuses)]);
        let finding = evaluate_seeds(&refused, &status(), &fix_context("m.txt"), |port| format!("open {port}"));
        assert_ne!(finding.fix.as_deref(), Some("open 1288"), "{finding:?}");
    }

    #[test]
    fn silent_seeds_may_have_newer_key() {
        let outdated = checkup(peer(Reachability::Reaches), &[("a:1", SeedState::Silent)]);
        let finding = evaluate_seeds(&outdated, &status(), &fix_context("m.txt"), |port| format!("open {port}"));
        assert!(finding.message.contains("1289 are blocked, or the seeds have a different key"), "{finding:?}");

        // This host must take the seed's key, although it has peers.
        let fix = finding.fix.unwrap();
        assert!(fix.starts_with("open 1288; ") && fix.ends_with("join --replace a:1"), "{fix}");
    }

    #[test]
    fn down_seed_warning_names_other_causes() {
        let seeds = checkup(peer(Reachability::Reaches), &[("a:1", SeedState::Silent), ("b:1", SeedState::Unresolved)]);
        let context = SeedFixContext { silent_seeds: SilentSeeds::Unknown, ..fix_context("m.txt") };
        let finding = evaluate_seeds(&seeds, &status(), &context, |_| String::new());

        assert_eq!(finding.verdict, CheckVerdict::Warn);
        assert!(finding.message.contains("b:1 does not resolve"), "{finding:?}");
        assert!(finding.fix.as_ref().unwrap().ends_with("join --replace a:1"), "{finding:?}");
    }

    #[test]
    fn seed_may_lose_its_name_overnight() {
        let hosts = StateCounts { fresh: 1, left: 1, ..StateCounts::default() };
        let last_host_up = DaemonStatus { hosts, last_heard_hundredths: Some(100), ..status() };
        let verdict = |seeds: &[(&str, SeedState)]| {
            evaluate_seeds(&checkup(Vec::new(), seeds), &last_host_up, &fix_context("m.txt"), |_| String::new()).verdict
        };

        assert_eq!(verdict(&[("192.0.2.9:1", SeedState::Silent), ("a:1", SeedState::Unresolved)]), CheckVerdict::Skip);
        assert_eq!(verdict(&[("a:1", SeedState::Unresolved)]), CheckVerdict::Fail);
    }

    #[test]
    fn suggested_commands_quote_paths_and_hosts() {
        let context = fix_context("x; touch pwned");
        let fix =
            |seeds| evaluate_seeds(&checkup(Vec::new(), seeds), &status(), &context, |_| String::new()).fix.unwrap();
        assert_eq!(fix(&[]), "echo HOST >> 'x; touch pwned' && reload");
        assert_eq!(
            fix(&[("$(touch pwned):1", SeedState::Refuses)]),
            "ssh '$(touch pwned)' start it; or remove it from 'x; touch pwned' and reload"
        );
        let silent = fix(&[("$(touch pwned):1", SeedState::Silent)]);
        assert!(silent.starts_with("ssh '$(touch pwned)' peermon doctor;"), "{silent}");
        assert!(silent.contains("--replace '$(touch pwned):1'"), "{silent}");
    }

    #[track_caller]
    fn assert_seeds_finding(states: &[(&str, SeedState)], verdict: CheckVerdict, expected_text: &str, fix: &str) {
        let reason = RejectReason::UnknownKey.as_str().to_owned();
        let rejects = vec![RejectCount { reason, count: 1, last_sender: Some([192, 0, 2, 5].into()) }];
        let status = DaemonStatus { rejects, ..status() };
        let finding = evaluate_seeds(&checkup(Vec::new(), states), &status, &fix_context("m.txt"), |_| String::new());
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        assert!(finding.message.contains(expected_text), "{finding:?}");
        assert!(finding.fix.clone().unwrap_or_default().starts_with(fix), "{finding:?}");
    }

    #[test]
    fn each_seed_failure_has_distinct_message() {
        use SeedState::{Answers, NotAsked, Own, Refuses, Silent, Unresolved};
        assert_seeds_finding(
            &[("a:1", Answers), ("b:1", Own), ("c:1", Answers)],
            CheckVerdict::Ok,
            "2 of 2 seed hosts",
            "",
        );
        assert_seeds_finding(
            &[("a:1", Answers), ("b:1", NotAsked)],
            CheckVerdict::Ok,
            "1 of 1 seed hosts respond; 1 more",
            "",
        );
        assert_seeds_finding(
            &[("b:1", Own)],
            CheckVerdict::Warn,
            "m.txt lists no other host",
            "echo HOST >> m.txt && reload",
        );
        assert_seeds_finding(&[], CheckVerdict::Warn, "m.txt lists no other host", "echo");
        assert_seeds_finding(
            &[("a:1", Answers), ("b:1", Unresolved)],
            CheckVerdict::Warn,
            "b:1 does not resolve",
            "getent hosts b;",
        );
        assert_seeds_finding(&[("b:1", Refuses)], CheckVerdict::Fail, "b:1 has no daemon", "ssh b start it; or");
        let refused = checkup(Vec::new(), &[("b:1", Refuses)]);
        let finding = evaluate_seeds(
            &refused,
            &status(),
            &SeedFixContext { is_private_network: true, ..fix_context("m.txt") },
            |_| String::new(),
        );
        assert!(finding.fix.as_ref().unwrap().starts_with("on b: "), "{finding:?}");
        assert_seeds_finding(
            &[("[::1]:9", Silent)],
            CheckVerdict::Fail,
            "[::1]:9 does not respond (firewall",
            "ssh ::1 peermon doctor",
        );
        assert_seeds_finding(
            &[("192.0.2.5:1", Silent)],
            CheckVerdict::Fail,
            "a different key, or none",
            "ssh 192.0.2.5 ",
        );
        assert_seeds_finding(
            &[("192.0.2.6:1", Silent)],
            CheckVerdict::Fail,
            "a different key or network name",
            "ssh 192.0.2.6 ",
        );
        assert_seeds_finding(&[("a:1", Silent)], CheckVerdict::Fail, "192.0.2.5 uses an unknown key", "ssh a ");
    }
}
