//! Checks that peers can reach this host and that its seed hosts respond.

use std::net::SocketAddr;
use std::path::Path;

use super::check::DoctorCheck;
use super::input::CheckInput;
use super::{NO_DAEMON, OLD_DAEMON, OLDER_VERSION, firewall, hosts};
use crate::cli::render::doctor::Finding;
use crate::cli::render::units;
use crate::cluster::session::Reject;
use crate::model::{Checkup, DaemonStatus, PeerFinding, Reach, RejectCount, SeedFinding, SeedState};
use crate::os::{services, shell};

/// A new daemon normally discovers its peers well within this time.
const JOINING_SECONDS: u64 = 3;

/// Hosts listed in a message; the rest are only counted.
const NAMED_MAX: usize = 3;

pub(crate) fn reached(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Reached.skip(NO_DAEMON) };
    if let Some(peer) = hosts::taken_for_another(running) {
        return DoctorCheck::Reached
            .skip(format!("traffic from {peer} arrives but is meant for another daemon (see duplicates)"));
    }
    match &running.checkup {
        Some(checkup) => judge_reached(checkup, &running.status, |port| firewall::how_to_open(port, facts.realm)),
        None => DoctorCheck::Reached.skip(OLD_DAEMON),
    }
}

/// `how_to_open` returns the firewall command for a gossip port.
fn judge_reached(checkup: &Checkup, status: &DaemonStatus, how_to_open: impl Fn(u16) -> String) -> Finding {
    let (port, peers) = (status.port, &checkup.peers);
    let of = |reach| peers.iter().filter(move |peer| peer.reach == reach);
    let names = |reach| listed(of(reach).map(|peer| peer.name.to_string()).collect());
    let [reaching, answering, silent] =
        [Reach::Reaches, Reach::OnlyAnswers, Reach::Silent].map(|reach| of(reach).count());
    match (reaching, answering, silent) {
        (0, 0, 0) => match status.last_heard_hundredths {
            Some(age) if status.isolated => DoctorCheck::Reached.fail(
                format!("isolated: the last datagram from a peer arrived {} ago", units::age(age)),
                how_to_open(port),
            ),
            None if hears_only_answers(checkup, status) => DoctorCheck::Reached.fail(
                format!(
                    "seed hosts reply, but traffic they initiate does not arrive: UDP port {port} is blocked on \
                     this host"
                ),
                how_to_open(port),
            ),
            Some(_) | None => DoctorCheck::Reached.skip("no peers are known, so reachability cannot be tested"),
        },
        (0, 0, _) if checkup.peers.iter().all(|peer| refuses(peer, &checkup.seeds)) => {
            DoctorCheck::Reached.skip(format!("no daemon is running on {} (see seeds)", names(Reach::Silent)))
        }
        (0, 0, _) => DoctorCheck::Reached.fail(
            format!("no reply from {}: a firewall or a missing route blocks traffic", names(Reach::Silent)),
            how_to_open(port),
        ),
        (0, _, _) => {
            let (answer, they_send) =
                if answering == 1 { ("replies", "it initiates") } else { ("reply", "they initiate") };
            let names = names(Reach::OnlyAnswers);
            DoctorCheck::Reached.fail(
                format!(
                    "{names} {answer}, but traffic {they_send} does not arrive: UDP port {port} is blocked on this \
                 host"
                ),
                how_to_open(port),
            )
        }
        (_, 0, _) => {
            let silent = match silent {
                0 => String::new(),
                _ => format!(" ({} did not answer)", names(Reach::Silent)),
            };
            DoctorCheck::Reached.ok(format!(
                "{} of {} probed peers can reach UDP port {port}{silent}",
                reaching,
                peers.len()
            ))
        }
        (..) => DoctorCheck::Reached.warn(
            format!(
                "{} can reach UDP port {port}, but traffic from {} is dropped",
                names(Reach::Reaches),
                names(Reach::OnlyAnswers)
            ),
            how_to_open(port),
        ),
    }
}

/// Detects a stateful firewall: it admits the welcome, which is a reply, but blocks all later traffic to the gossip
/// port.
fn hears_only_answers(checkup: &Checkup, status: &DaemonStatus) -> bool {
    let is_answered = checkup.seeds.iter().any(|seed| seed.state == SeedState::Answers);
    is_answered && (status.isolated || status.up_seconds >= JOINING_SECONDS)
}

/// Whether `peer` is a seed host whose gossip port is closed.
fn refuses(peer: &PeerFinding, seeds: &[SeedFinding]) -> bool {
    let (name, address) = (peer.name.to_string(), peer.address.to_string());
    seeds.iter().any(|seed| seed.state == SeedState::Refuses && [&*name, &*address].contains(&host_of(&seed.machine)))
}

pub(crate) fn seeds(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Seeds.skip(NO_DAEMON) };
    let Some(checkup) = &running.checkup else { return DoctorCheck::Seeds.skip(OLD_DAEMON) };
    let words = FixContext {
        file: facts.files.machines.path(),
        reload: &facts.reload(),
        start: &services::typed("start", "peermon"),
        doctor: &facts.remote_doctor(),
        private: checkup.private,
        deployed: facts.deployment.is_some(),
    };
    judge_seeds(checkup, &running.status, &words, |port| firewall::how_to_open(port, facts.realm))
}

/// The paths and commands used in suggested fixes.
struct FixContext<'a> {
    /// The machines file.
    file: &'a Path,
    /// The command that reloads the daemon.
    reload: &'a str,
    /// The command that starts the service.
    start: &'a str,
    /// A private network, whose daemons are not system services.
    private: bool,
    /// A network whose daemons and seed list `peermon net` manages.
    deployed: bool,
    /// The command that runs doctor on a peer.
    doctor: &'a str,
}

/// A `mkdir` prefix for the fix, if the file's directory is missing.
fn make_folder_of(file: &Path) -> String {
    let missing = file.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.exists());
    missing.map_or_else(String::new, |folder| format!("mkdir -p {} && ", shell::path(folder)))
}

fn judge_seeds(
    checkup: &Checkup,
    status: &DaemonStatus,
    words: &FixContext<'_>,
    how_to_open: impl Fn(u16) -> String,
) -> Finding {
    let (file, reload) = (shell::path(words.file), words.reload);
    let rejects = &status.rejects;
    let others: Vec<&SeedFinding> = checkup.seeds.iter().filter(|seed| seed.state != SeedState::Own).collect();
    if others.is_empty() {
        return DoctorCheck::Seeds.warn(
            format!("{file} lists no other host: after a restart, this host is isolated until a peer contacts it"),
            format!("{}echo HOST >> {file} && {reload}", make_folder_of(words.file)),
        );
    }
    let asked: Vec<&SeedFinding> = others.iter().copied().filter(|seed| seed.state != SeedState::NotAsked).collect();
    let bad: Vec<&SeedFinding> = asked.iter().copied().filter(|seed| seed.state != SeedState::Answers).collect();
    let answering = asked.len() - bad.len();
    let counted = match others.len() - asked.len() {
        0 => format!("{answering} of {} seed hosts respond", asked.len()),
        more => format!("{answering} of {} seed hosts respond; {more} more were not probed", asked.len()),
    };
    let Some(first) = bad.first() else { return DoctorCheck::Seeds.ok(counted) };
    let is_all_silent = answering == 0 && bad.iter().all(|seed| seed.state == SeedState::Silent);
    if is_all_silent && checkup.peers.iter().any(|peer| peer.reach == Reach::Reaches) {
        let (port, above) = (status.port, status.port.saturating_add(1));
        return DoctorCheck::Seeds.fail(
            format!("{counted}, although peers can reach UDP port {port}: replies to port {above} are blocked"),
            how_to_open(port),
        );
    }
    let troubles = listed(bad.iter().map(|seed| format!("{} {}", seed.machine, trouble(seed, rejects))).collect());
    let (says, fix) = (format!("{counted}: {troubles}"), fix_for(first, words));
    if answering > 0 { DoctorCheck::Seeds.warn(says, fix) } else { DoctorCheck::Seeds.fail(says, fix) }
}

fn trouble(seed: &SeedFinding, rejects: &[RejectCount]) -> String {
    match seed.state {
        SeedState::Answers | SeedState::Own | SeedState::NotAsked => "answers".to_owned(),
        SeedState::Unresolved => "does not resolve".to_owned(),
        SeedState::Refuses => "has no daemon listening".to_owned(),
        SeedState::Silent => silence(seed, rejects),
    }
}

/// Explains a seed's silence. A seed with a different key shows up in the reject counters.
fn silence(seed: &SeedFinding, rejects: &[RejectCount]) -> String {
    let key = Reject::UnknownKey.as_str();
    let stranger = rejects.iter().find(|reject| reject.reason == key).and_then(|reject| reject.last_sender);
    let address = seed.machine.parse::<SocketAddr>().ok().map(|address| address.ip());
    if address.is_some() && rejects.iter().any(|reject| reject.reason == OLDER_VERSION && reject.last_sender == address)
    {
        return "runs an older peermon".to_owned();
    }
    match (stranger, address) {
        (Some(stranger), Some(address)) if stranger == address => {
            "does not respond (it has a different key, or none)".to_owned()
        }
        // The seed is given by name, so it may or may not be that sender.
        (Some(stranger), None) => {
            format!("does not respond (firewall, host down, or a different key; {stranger} uses an unknown key)")
        }
        (Some(_) | None, _) => "does not respond (firewall, host down, or a different key or network name)".to_owned(),
    }
}

fn fix_for(seed: &SeedFinding, words: &FixContext<'_>) -> String {
    let FixContext { reload, start, private, deployed, doctor, .. } = words;
    let file = shell::path(words.file);
    let host = shell::word(host_of(&seed.machine));
    match seed.state {
        SeedState::Answers | SeedState::Own | SeedState::NotAsked => String::new(),
        SeedState::Unresolved => {
            format!("getent hosts {host}; fix name resolution, or correct the entry in {file} and {reload}")
        }
        SeedState::Refuses if *deployed => "peermon net up".to_owned(),
        SeedState::Silent if *deployed => format!("ssh {host} {doctor}"),
        SeedState::Refuses if *private => {
            format!("on {host}: peermon daemon --user --detach; or remove it from {file} and {reload}")
        }
        SeedState::Refuses => {
            format!("ssh {host} {start}; or remove it from {file} and {reload}")
        }
        SeedState::Silent => format!("ssh {host} {doctor}; or remove it from {file} and {reload}"),
    }
}

/// Strips the port and any IPv6 brackets.
fn host_of(machine: &str) -> &str {
    let host = machine.rsplit_once(':').map_or(machine, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

fn listed(all: Vec<String>) -> String {
    match all.len().saturating_sub(NAMED_MAX) {
        0 => all.join(", "),
        more => format!("{} and {more} more", all[..NAMED_MAX].join(", ")),
    }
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

    fn words_of(file: &str) -> FixContext<'_> {
        FixContext {
            file: Path::new(file),
            reload: "reload",
            start: "start it",
            private: false,
            deployed: false,
            doctor: "peermon doctor",
        }
    }

    fn checkup(peers: Vec<PeerFinding>, seeds: &[(&str, SeedState)]) -> Checkup {
        let seed = |(machine, state): &(&str, SeedState)| SeedFinding { machine: (*machine).to_owned(), state: *state };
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
    fn check_reached(reaches: &[Reach], verdict: CheckVerdict, says: &str) {
        let peer = |(number, reach): (usize, &Reach)| PeerFinding {
            name: format!("node-{number}").parse().unwrap(),
            address: [192, 0, 2, 9].into(),
            reach: *reach,
        };
        let peers: Vec<PeerFinding> = reaches.iter().enumerate().map(peer).collect();
        let found = judge_reached(&checkup(peers, &[]), &status(), |port| format!("open {port}"));
        assert_eq!(found.verdict, verdict, "{found:?}");
        assert!(found.says.contains(says), "{found:?}");
        assert_eq!(
            found.fix.is_some_and(|fix| fix == "open 1288"),
            !matches!(verdict, CheckVerdict::Ok | CheckVerdict::Skip)
        );
    }

    #[test]
    fn whether_a_peer_reaches_this_host_is_told_from_whether_it_answers() {
        use Reach::{OnlyAnswers, Reaches, Silent};
        check_reached(&[Reaches, Reaches, Reaches], CheckVerdict::Ok, "3 of 3 probed peers can reach UDP port 1288");
        check_reached(&[Reaches, Silent], CheckVerdict::Ok, "(node-1 did not answer)");
        check_reached(
            &[OnlyAnswers],
            CheckVerdict::Fail,
            "node-0 replies, but traffic it initiates does not arrive: UDP port 1288 is blocked",
        );
        check_reached(
            &[OnlyAnswers, OnlyAnswers, Silent],
            CheckVerdict::Fail,
            "node-0, node-1 reply, but traffic they initiate",
        );
        check_reached(
            &[OnlyAnswers, Reaches],
            CheckVerdict::Warn,
            "node-1 can reach UDP port 1288, but traffic from node-0",
        );
        check_reached(&[Silent, Silent], CheckVerdict::Fail, "no reply from node-0, node-1");
        check_reached(&[], CheckVerdict::Skip, "no peers are known");
        let isolated = DaemonStatus { isolated: true, last_heard_hundredths: Some(1_234), ..status() };
        let found = judge_reached(&checkup(Vec::new(), &[]), &isolated, |_| String::new());
        assert_eq!((found.verdict, found.says.contains("12.4 s ago")), (CheckVerdict::Fail, true), "{found:?}");
    }

    #[test]
    fn a_newcomer_that_hears_only_answers_has_a_closed_port_and_one_that_has_just_begun_may_not_have() {
        let answered = checkup(Vec::new(), &[("a:1", SeedState::Answers)]);
        let judge = |up_seconds, checkup: &Checkup| {
            judge_reached(checkup, &DaemonStatus { up_seconds, ..status() }, |port| format!("open {port}"))
        };
        let found = judge(3, &answered);
        assert_eq!((found.verdict, found.fix.as_deref()), (CheckVerdict::Fail, Some("open 1288")), "{found:?}");
        assert!(found.says.contains("UDP port 1288 is blocked"), "{found:?}");
        assert_eq!(judge(2, &answered).verdict, CheckVerdict::Skip);
        assert_eq!(judge(100, &checkup(Vec::new(), &[("a:1", SeedState::Refuses)])).verdict, CheckVerdict::Skip);
    }

    fn peer(reach: Reach) -> Vec<PeerFinding> {
        vec![PeerFinding { name: "node-0".parse().unwrap(), address: [192, 0, 2, 9].into(), reach }]
    }

    #[test]
    fn a_peer_whose_daemon_is_gone_is_no_firewall() {
        for machine in ["node-0:1288", "192.0.2.9:1288"] {
            let gone = checkup(peer(Reach::Silent), &[(machine, SeedState::Refuses)]);
            let found = judge_reached(&gone, &status(), |_| String::new());
            assert_eq!(found.verdict, CheckVerdict::Skip, "{found:?}");
        }
        let silent = checkup(peer(Reach::Silent), &[("node-0:1288", SeedState::Silent)]);
        assert_eq!(judge_reached(&silent, &status(), |_| String::new()).verdict, CheckVerdict::Fail);
    }

    #[test]
    fn seeds_that_all_are_silent_beside_peers_that_reach_this_host_show_that_the_second_port_is_closed() {
        let closed = checkup(peer(Reach::Reaches), &[("a:1", SeedState::Silent)]);
        let found = judge_seeds(&closed, &status(), &words_of("m.txt"), |port| format!("open {port}"));
        assert_eq!((found.verdict, found.fix.as_deref()), (CheckVerdict::Fail, Some("open 1288")), "{found:?}");
        assert!(found.says.contains("port 1289 are blocked"), "{found:?}");
        let refused = checkup(peer(Reach::Reaches), &[("a:1", SeedState::Refuses)]);
        let found = judge_seeds(&refused, &status(), &words_of("m.txt"), |port| format!("open {port}"));
        assert_ne!(found.fix.as_deref(), Some("open 1288"), "{found:?}");
    }

    #[test]
    fn what_is_to_be_typed_has_files_and_machines_as_single_words_whatever_they_are_called() {
        let words = words_of("x; touch pwned");
        let fix = |seeds| judge_seeds(&checkup(Vec::new(), seeds), &status(), &words, |_| String::new()).fix.unwrap();
        assert_eq!(fix(&[]), "echo HOST >> 'x; touch pwned' && reload");
        assert_eq!(
            fix(&[("$(touch pwned):1", SeedState::Silent)]),
            "ssh '$(touch pwned)' peermon doctor; or remove it from 'x; touch pwned' and reload"
        );
    }

    #[track_caller]
    fn check_seeds(states: &[(&str, SeedState)], verdict: CheckVerdict, says: &str, fix: &str) {
        let reason = Reject::UnknownKey.as_str().to_owned();
        let rejects = vec![RejectCount { reason, count: 1, last_sender: Some([192, 0, 2, 5].into()) }];
        let status = DaemonStatus { rejects, ..status() };
        let found = judge_seeds(&checkup(Vec::new(), states), &status, &words_of("m.txt"), |_| String::new());
        assert_eq!(found.verdict, verdict, "{found:?}");
        assert!(found.says.contains(says), "{found:?}");
        assert!(found.fix.clone().unwrap_or_default().starts_with(fix), "{found:?}");
    }

    #[test]
    fn each_way_in_which_a_seed_does_not_answer_has_words_of_its_own() {
        use SeedState::{Answers, NotAsked, Own, Refuses, Silent, Unresolved};
        check_seeds(&[("a:1", Answers), ("b:1", Own), ("c:1", Answers)], CheckVerdict::Ok, "2 of 2 seed hosts", "");
        check_seeds(&[("a:1", Answers), ("b:1", NotAsked)], CheckVerdict::Ok, "1 of 1 seed hosts respond; 1 more", "");
        check_seeds(&[("b:1", Own)], CheckVerdict::Warn, "m.txt lists no other host", "echo HOST >> m.txt && reload");
        check_seeds(&[], CheckVerdict::Warn, "m.txt lists no other host", "echo");
        check_seeds(
            &[("a:1", Answers), ("b:1", Unresolved)],
            CheckVerdict::Warn,
            "b:1 does not resolve",
            "getent hosts b;",
        );
        check_seeds(&[("b:1", Refuses)], CheckVerdict::Fail, "b:1 has no daemon", "ssh b start it; or");
        let refused = checkup(Vec::new(), &[("b:1", Refuses)]);
        let found =
            judge_seeds(&refused, &status(), &FixContext { private: true, ..words_of("m.txt") }, |_| String::new());
        assert!(found.fix.as_ref().unwrap().starts_with("on b: "), "{found:?}");
        check_seeds(
            &[("[::1]:9", Silent)],
            CheckVerdict::Fail,
            "[::1]:9 does not respond (firewall",
            "ssh ::1 peermon doctor",
        );
        check_seeds(&[("192.0.2.5:1", Silent)], CheckVerdict::Fail, "a different key, or none", "ssh 192.0.2.5 ");
        check_seeds(
            &[("192.0.2.6:1", Silent)],
            CheckVerdict::Fail,
            "a different key or network name",
            "ssh 192.0.2.6 ",
        );
        check_seeds(&[("a:1", Silent)], CheckVerdict::Fail, "192.0.2.5 uses an unknown key", "ssh a ");
    }
}
