//! Checks that the daemon responds and that no other user holds its client port.

use std::fs::{self, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::libc;
use nix::unistd::gethostname;

use super::check::DoctorCheck;
use super::input::{CheckInput, RunningDaemon, has_systemd};
use crate::cli::render::doctor::Finding;
use crate::cli::render::units;
use crate::client::{ClientError, Daemon};
use crate::config::deployment;
use crate::config::paths::{Candidate, Realm, candidates};
use crate::model::HostName;
use crate::os::net::listeners;
use crate::os::net::udp::{self, UdpSocket};
use crate::os::process::{privileges, processes, tool};
use crate::os::services;

/// Timeout for systemctl and journalctl.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Installed on hosts without systemd.
const INIT_SCRIPT: &str = "/etc/init.d/peermon";

/// Bytes read from the end of a log.
const LOG_TAIL: u64 = 64 << 10;

pub(crate) fn answers(facts: &CheckInput) -> Finding {
    let mut finding = diagnose(facts);
    if let (Err(ClientError::NoDaemon(_)), Daemon::OfPort(port)) = (&facts.running, &facts.wanted)
        && let Some(deployed) = deployment::client_port(&facts.environment).filter(|deployed| deployed != port)
    {
        let select = deployment::selection_hint(deployed);
        finding.fix = Some(match finding.fix {
            Some(fix) if facts.deployment.is_none() => format!("{fix} (or, {select})"),
            Some(_) | None => select,
        });
    }
    finding
}

fn no_deployed_daemon(facts: &CheckInput) -> Finding {
    let log = last_error(facts).map_or(String::new(), |line| format!("; last error in the log: {line}"));
    DoctorCheck::Daemon.fail(
        format!("no daemon answers at client port {}{log}", facts.client_port()),
        "run peermon net up on the machine where you created the network",
    )
}

fn diagnose(facts: &CheckInput) -> Finding {
    match &facts.running {
        Ok(running) => well(facts, running),
        // The user named a socket, so the default daemon's files and ports are irrelevant.
        Err(error @ ClientError::NoDaemon(_)) if matches!(facts.wanted, Daemon::At(_)) => {
            DoctorCheck::Daemon.fail(error.to_string(), "specify the socket or HOST:PORT of a running daemon")
        }
        Err(ClientError::NoDaemon(_)) if facts.deployment.is_some() => no_deployed_daemon(facts),
        Err(ClientError::NoDaemon(_)) if facts.is_other_network() => DoctorCheck::Daemon.fail(
            format!("no daemon answers at client port {}", facts.client_port()),
            format!(
                "start a daemon with -l {}, or run peermon net up if you created the network that way",
                facts.client_port()
            ),
        ),
        Err(ClientError::NoDaemon(_)) => why_none(facts, "no daemon answers"),
        Err(ClientError::Untrusted(_)) => {
            why_none(facts, "no daemon run by root, peermon or you answers (see client-port)")
        }
        Err(error @ ClientError::Timeout(_)) => hangs(facts, error),
        Err(error @ (ClientError::Protocol { .. } | ClientError::OtherReply(_) | ClientError::Refused(_))) => {
            DoctorCheck::Daemon
                .fail(error.to_string(), format!("restart the daemon if peermon was upgraded: {}", facts.restart()))
        }
        Err(error @ (ClientError::Io { .. } | ClientError::Settings(_))) => DoctorCheck::Daemon
            .fail(error.to_string(), "run peermon doctor again; the daemon may be restarting".to_owned()),
    }
}

fn well(facts: &CheckInput, running: &RunningDaemon) -> Finding {
    let RunningDaemon { at, status, checkup, .. } = running;
    if status.core_has_stopped() {
        return DoctorCheck::Daemon.fail(
            format!(
                "answers at {at}, but gossip has been stalled for {}, so peers consider this host dead",
                units::age(status.core_moved_hundredths)
            ),
            facts.restart(),
        );
    }
    let given = checkup.as_ref().map(|checkup| checkup.given.name);
    if let (Some(false), Some(name)) = (given, own_name())
        && name != status.name
        && running.table.hosts.iter().any(|host| host.id == running.table.own)
    {
        return DoctorCheck::Daemon.warn(
            format!("answers at {at} and advertises the name {}, but the host name is now {name}", status.name),
            format!("wait two intervals, or apply the new name now: {}", facts.reload()),
        );
    }
    if let Some(hanging) = status.hanging.iter().find(|hanging| hanging.what.starts_with("writing ")) {
        return DoctorCheck::Daemon.warn(
            format!(
                "answers at {at}, but {} has been blocked for {}; {} log lines dropped",
                hanging.what,
                units::age(hanging.since_hundredths),
                status.log_lines_dropped
            ),
            "resume the terminal (Ctrl-Q) or program that reads the daemon's stderr, or redirect stderr and \
             restart",
        );
    }
    DoctorCheck::Daemon.ok(format!(
        "answers at {at}: peermon {}, process {}, up {}",
        status.software,
        status.pid,
        units::span(status.up_seconds)
    ))
}

/// The system host name, if it is valid for advertising.
fn own_name() -> Option<HostName> {
    let name = gethostname().ok()?;
    HostName::typed(name.to_str()?).ok()
}

/// Diagnoses a daemon that accepts connections but does not reply.
fn hangs(facts: &CheckInput, error: &ClientError) -> Finding {
    // A daemon named with --socket need not be the process that holds the gossip port.
    let is_the_hosts = matches!(facts.wanted, Daemon::OfPort(_));
    let holder = || Some(processes::holder_of_socket(holder(facts.port()).filter(|_| is_the_hosts)?.inode)?.pid);
    match noted_beside_socket(error).or_else(holder) {
        Some(pid) if processes::is_stopped(pid) => {
            DoctorCheck::Daemon.fail(format!("{error}: its process {pid} is suspended"), format!("kill -CONT {pid}"))
        }
        Some(pid) => DoctorCheck::Daemon.fail(
            format!("{error}: its process {pid} is hung, or the host is out of memory"),
            format!("check free -h, then kill -9 {pid} and {}", facts.restart()),
        ),
        None => DoctorCheck::Daemon.fail(
            format!("{error}: it may be suspended, or the host may be out of memory"),
            format!("check ps -o pid,stat,user,cmd -C peermon, then {}", facts.restart()),
        ),
    }
}

/// Reads the pid file next to the socket, if no other user could have written it.
fn noted_beside_socket(error: &ClientError) -> Option<u32> {
    let ClientError::Timeout(Candidate::Unix(socket)) = error else { return None };
    let path = socket.with_extension("pid");
    if !privileges::owns(&path) || !path.parent().is_some_and(privileges::owns) {
        return None;
    }
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// The socket bound to `port` or `port + 1`.
fn holder(port: u16) -> Option<UdpSocket> {
    udp::sockets().into_iter().find(|socket| socket.port == port || socket.port == port + 1)
}

/// Explains a missing daemon from port conflicts, the unit state and the log, in that order.
fn why_none(facts: &CheckInput, what: &str) -> Finding {
    let port = facts.port();
    if let Some(holder) = holder(port) {
        return taken(what, &holder);
    }
    let log = last_error(facts).map_or(String::new(), |line| format!("; last error in the log: {line}"));
    match unit(facts.realm) {
        UnitState::Unknown => {
            let start = match facts.realm {
                Realm::System if Path::new(INIT_SCRIPT).exists() => services::typed("start", "peermon"),
                Realm::System => {
                    "sudo peermon daemon --detach, or peermon daemon --user --detach for a private network".to_owned()
                }
                Realm::User => "peermon daemon --user --detach".to_owned(),
            };
            DoctorCheck::Daemon.fail(format!("{what}, and UDP port {port} is not in use{log}"), start)
        }
        UnitState::Stopped => DoctorCheck::Daemon
            .fail(format!("{what}: peermon.service is stopped{log}"), systemctl(facts.realm, "enable --now peermon")),
        UnitState::Failed(result) => DoctorCheck::Daemon.fail(
            format!("{what}: peermon.service has failed ({result}){log}"),
            format!("check journalctl -u peermon -n 20, then {}", systemctl(facts.realm, "restart peermon")),
        ),
        UnitState::Runs => DoctorCheck::Daemon.fail(
            format!(
                "{what}, although peermon.service is running; its client port may not be {}{log}",
                facts.client_port()
            ),
            "find the client port in peermon.toml or systemctl cat peermon, then run peermon doctor -p PORT".to_owned(),
        ),
    }
}

fn taken(what: &str, holder: &UdpSocket) -> Finding {
    let user = processes::user_name(holder.uid);
    let port = holder.port;
    let is_private_to_another = ![0, privileges::own_uid()].contains(&holder.uid) && user != privileges::USER;
    match processes::holder_of_socket(holder.inode) {
        Some(process) if process.name == "peermon" && is_private_to_another => DoctorCheck::Daemon.fail(
            format!("{what}, but a private daemon of {user} (process {}) holds UDP port {port}", process.pid),
            format!("to check that daemon, run peermon doctor as {user}"),
        ),
        Some(process) if process.name == "peermon" => DoctorCheck::Daemon.fail(
            format!(
                "{what}, but a peermon run by {user} (process {}) holds UDP port {port}; it may use a different \
                 client port",
                process.pid
            ),
            format!("find its -l option with ps -fp {}, then run peermon doctor -p PORT", process.pid),
        ),
        Some(process) => DoctorCheck::Daemon.fail(
            format!("{what}: UDP port {port} is in use by {} (process {}), owned by {user}", process.name, process.pid),
            format!(
                "kill {}, or change the port on every host (-p, or port under [gossip] in peermon.toml)",
                process.pid
            ),
        ),
        None => DoctorCheck::Daemon.fail(
            format!("{what}: UDP port {port} is in use by a process owned by {user}"),
            format!("identify the process with sudo ss -ulpn 'sport = :{port}'"),
        ),
    }
}

/// The state of the daemon's systemd unit.
#[derive(Debug, PartialEq, Eq)]
enum UnitState {
    /// There is no systemd, or no such unit.
    Unknown,
    Stopped,
    Failed(String),
    Runs,
}

fn unit(realm: Realm) -> UnitState {
    if !has_systemd() {
        return UnitState::Unknown;
    }
    let show = ["show", "peermon", "--property=LoadState,ActiveState,Result"];
    let words: Vec<&str> = match realm {
        Realm::System => show.to_vec(),
        Realm::User => ["--user"].into_iter().chain(show).collect(),
    };
    tool::ask("systemctl", &words, TIMEOUT).map_or(UnitState::Unknown, |said| unit_in(&said))
}

fn unit_in(said: &str) -> UnitState {
    let value = |name: &str| said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or("");
    match (value("LoadState"), value("ActiveState")) {
        ("loaded", "failed") => UnitState::Failed(value("Result").to_owned()),
        ("loaded", "active" | "activating" | "reloading") => UnitState::Runs,
        ("loaded", _) => UnitState::Stopped,
        _ => UnitState::Unknown,
    }
}

fn systemctl(realm: Realm, what: &str) -> String {
    match realm {
        Realm::System => format!("systemctl {what}"),
        Realm::User => format!("systemctl --user {what}"),
    }
}

/// The last error in a detached daemon's log file or, failing that, in the journal.
fn last_error(facts: &CheckInput) -> Option<String> {
    let socket = |candidate: Candidate| match candidate {
        Candidate::Unix(path) => Some(path),
        Candidate::Tcp(_) => None,
    };
    let places =
        candidates(&facts.environment, privileges::own_uid(), facts.client_port()).into_iter().filter_map(socket);
    let logs: Vec<PathBuf> = places.map(|path| path.with_extension("log")).collect();
    let from_file = logs.iter().find_map(|log| error_in(&String::from_utf8_lossy(&tail_of(log, facts.uid)?)));
    from_file.or_else(|| {
        let words = ["-u", "peermon", "-n", "50", "-o", "cat", "--no-pager", "-q"];
        (has_systemd() && facts.deployment.is_none())
            .then(|| tool::ask("journalctl", &words, TIMEOUT))?
            .and_then(|said| error_in(&said))
    })
}

/// The end of a log owned by this user or `uid`. Any user can plant files under /tmp, so the directory and the file
/// must have the same trusted owner, and the file must be a regular file.
fn tail_of(log: &Path, uid: u32) -> Option<Vec<u8>> {
    let folder = fs::symlink_metadata(log.parent()?).ok()?;
    if !folder.is_dir() || ![privileges::own_uid(), uid].contains(&folder.uid()) {
        return None;
    }
    // Opening a FIFO would block without O_NONBLOCK.
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK | libc::O_NOCTTY | libc::O_CLOEXEC;
    let mut file = OpenOptions::new().read(true).custom_flags(flags).open(log).ok()?;
    let metadata = file.metadata().ok()?;
    if !metadata.is_file() || metadata.uid() != folder.uid() {
        return None;
    }
    file.seek(SeekFrom::Start(metadata.len().saturating_sub(LOG_TAIL))).ok()?;
    let mut bytes = Vec::new();
    file.take(LOG_TAIL).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Finds the last runtime error (`ERROR …`) or startup error (`peermon daemon: …`).
fn error_in(log: &str) -> Option<String> {
    log.lines().rev().find_map(|line| {
        let place = line.find("ERROR ").map(|place| place + "ERROR ".len());
        let place = place.or_else(|| line.find("peermon daemon: ").map(|place| place + "peermon daemon: ".len()))?;
        Some(line[place..].trim().to_owned()).filter(|text| !text.is_empty())
    })
}

/// Checks who owns the loopback client port and the client sockets.
pub(crate) fn client_port(facts: &CheckInput) -> Finding {
    let port = facts.client_port();
    let trusted = |uid: u32| {
        uid == 0
            || uid == privileges::own_uid()
            || (facts.running.is_ok() && uid == facts.uid)
            || privileges::account().is_some_and(|account| account.uid == uid)
    };
    let listening = listeners::uids(SocketAddr::from((Ipv4Addr::LOCALHOST, port.get()))).unwrap_or_default();
    if let Some(stranger) = listening.iter().copied().find(|uid| !trusted(*uid)) {
        let user = processes::user_name(stranger);
        return DoctorCheck::ClientPort.fail(
            format!(
                "a process owned by {user} listens on TCP 127.0.0.1:{port}, the client port; clients do not trust it"
            ),
            format!(
                "ss -ltnp 'sport = :{port}' identifies it (as root); stop it, or change the daemon's client port with \
             -l"
            ),
        );
    }
    if let Err(ClientError::Untrusted(attempts)) = &facts.running
        && let Some(attempt) = attempts.iter().find(|attempt| attempt.why.is_untrusted())
    {
        return DoctorCheck::ClientPort.fail(
            format!("clients find an untrusted listener first: {attempt}"),
            "ask its owner to stop it, or use --socket to connect anyway".to_owned(),
        );
    }
    match (&facts.wanted, listening.is_empty()) {
        (Daemon::At(place), _) => {
            DoctorCheck::ClientPort.ok(format!("using {place}; no untrusted listener on 127.0.0.1:{port}"))
        }
        (Daemon::OfPort(_), true) => {
            DoctorCheck::ClientPort.ok(format!("no untrusted listener on TCP 127.0.0.1:{port}"))
        }
        (Daemon::OfPort(_), false) => {
            DoctorCheck::ClientPort.ok(format!("TCP 127.0.0.1:{port} belongs to a trusted user"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn what_systemd_says_is_read() {
        let said = |load, active| unit_in(&format!("Result=exit-code\nLoadState={load}\nActiveState={active}\n"));
        assert_eq!(said("loaded", "failed"), UnitState::Failed("exit-code".into()));
        assert_eq!(said("loaded", "inactive"), UnitState::Stopped);
        assert_eq!(said("loaded", "active"), UnitState::Runs);
        assert_eq!(said("not-found", "inactive"), UnitState::Unknown);
        assert_eq!(unit_in(""), UnitState::Unknown);
    }

    #[test]
    fn the_last_error_of_a_log_is_found_and_other_lines_are_not() {
        let log = "2026-01-01T00:00:00Z ERROR first\n2026-01-01T00:00:01Z ERROR HUP changes nothing: no key\n\
                   2026-01-01T00:00:02Z  INFO joined: a\nhint: chmod\n";
        assert_eq!(error_in(log).as_deref(), Some("HUP changes nothing: no key"));
        assert_eq!(
            error_in("peermon daemon: there is no user peermon\nhint: x\n").as_deref(),
            Some("there is no user peermon")
        );
        assert_eq!(error_in(" INFO well\n"), None);
    }

    #[test]
    fn the_end_of_an_own_log_is_read_and_nothing_that_somebody_else_has_put_there() {
        let own = privileges::own_uid();
        let base = tempfile::tempdir().unwrap();
        let folder = base.path().join("peermon-0");
        fs::create_dir(&folder).unwrap();
        let log = folder.join("1981.log");
        let tail = |log: &Path| tail_of(log, own);
        assert_eq!(tail(&log), None);
        fs::write(&log, [vec![b'x'; 100_000], b"end".to_vec()].concat()).unwrap();
        let read = tail(&log).unwrap();
        assert_eq!((read.len(), read.ends_with(b"xend")), (64 << 10, true));

        let aside = base.path().join("peermon-1");
        symlink(&folder, &aside).unwrap();
        assert_eq!(tail(&aside.join("1981.log")), None, "the folder is a link");
        let link = folder.join("1982.log");
        for to in [Path::new("/dev/zero"), &log] {
            symlink(to, &link).unwrap();
            assert_eq!(tail(&link), None, "{}", to.display());
            fs::remove_file(&link).unwrap();
        }
        let pipe = folder.join("1983.log");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(tail(&pipe), None);
        if own == 0 {
            chown(&folder, Some(12_345), None).unwrap();
            assert_eq!(tail(&log), None, "the folder is somebody else's");
            chown(&log, Some(12_345), None).unwrap();
            assert_eq!(tail(&log), None, "both are");
            assert!(tail_of(&log, 12_345).is_some());
            chown(&folder, Some(0), None).unwrap();
            assert_eq!(tail(&log), None, "the file is");
        }
    }
}
