//! Lets `peermon doctor` check that the daemon responds, and that no other user holds its client port.
//!
//! A *deployed* daemon is one that `peermon net up` started. A *private* daemon is any that runs under a user's own
//! account.

use std::fs::{self, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::libc;
use nix::unistd::gethostname;

use super::check::DoctorCheck;
use super::input::{DoctorInput, RunningDaemon, has_systemd};
use super::{networks, state_dir};
use crate::cli::render::doctor::Finding;
use crate::cli::render::units;
use crate::cli::settings::{gossip_port_hint, private_daemon_hint};
use crate::cli::{daemon_commands, demo};
use crate::client::{ClientError, DaemonSelector, Refusal};
use crate::config::paths::{DaemonEndpoint, DaemonScope, candidate_endpoints};
use crate::config::{Environment, deployment, user_install};
use crate::model::HostName;
use crate::os::net::listeners;
use crate::os::net::udp::{self, UdpSocket};
use crate::os::process::{privileges, processes, tool};
use crate::os::{services, shell};

/// Timeout for systemctl and journalctl.
const SYSTEMD_COMMAND_TIMEOUT: Duration = Duration::from_millis(500);

/// Installed on hosts without systemd.
const INIT_SCRIPT: &str = "/etc/init.d/peermon";

const LOG_TAIL_BYTES: u64 = 64 << 10;

/// Diagnoses the selected daemon. If none answers at the selected port, the user may have meant the deployed daemon or
/// the system's. The fix then points to those too.
pub(crate) fn check_daemon(input: &DoctorInput) -> Finding {
    let mut finding = diagnose_daemon(input);
    if let (Err(ClientError::NoDaemon(_)), DaemonSelector::OfPort(port)) =
        (&input.running_daemon, &input.selected_daemon)
        && let Some(deployed_port) =
            deployment::client_port(&input.environment).filter(|deployed_port| deployed_port != port)
    {
        let selection_hint = deployment::port_selection_hint(deployed_port);
        // Append the hint to the fix. If the user seems to mean the deployed daemon, give only the hint.
        finding.fix = Some(match finding.fix {
            Some(fix) if input.deployment.is_none() => format!("{fix} (or, {selection_hint})"),
            Some(_) | None => selection_hint,
        });
    }
    if let (Err(ClientError::NoDaemon(_)), DaemonSelector::OfPort(_)) = (&input.running_daemon, &input.selected_daemon)
        && let Some(system_fix) = networks::system_daemon_fix(input)
    {
        finding.fix = finding.fix.map(|fix| format!("{system_fix}; for your private one: {fix}"));
    }
    finding
}

fn missing_deployed_daemon_finding(input: &DoctorInput) -> Finding {
    let log = last_logged_error(input).map_or_default(|line| format!("; last error in the log: {line}"));
    DoctorCheck::Daemon.fail(
        format!("no daemon answers at client port {}{log}", input.client_port()),
        "run peermon net up on the machine where you created the network",
    )
}

fn diagnose_daemon(input: &DoctorInput) -> Finding {
    match &input.running_daemon {
        Ok(running_daemon) => check_running_daemon(input, running_daemon),
        // The user named a socket, so the default daemon's files and ports are irrelevant.
        Err(error @ ClientError::NoDaemon(_)) if matches!(input.selected_daemon, DaemonSelector::At(_)) => {
            let fix = if demo::is_unusable(&input.selected_daemon) {
                demo::ENDED_HINT
            } else {
                "specify the socket or HOST:PORT of a running daemon"
            };
            DoctorCheck::Daemon.fail(error.to_string(), fix)
        }
        Err(ClientError::NoDaemon(_)) if input.deployment.is_some() => missing_deployed_daemon_finding(input),
        Err(ClientError::NoDaemon(_)) if input.port_differs_from_settings() => DoctorCheck::Daemon.fail(
            format!("no daemon answers at client port {}", input.client_port()),
            gossip_port_hint(input.client_port()).unwrap_or_else(|| {
                format!(
                    "start a daemon with -l {}, or run peermon net up if you created the network that way",
                    input.client_port()
                )
            }),
        ),
        Err(ClientError::NoDaemon(_)) => diagnose_missing_daemon(input, "no daemon answers"),
        Err(ClientError::Untrusted(_)) => {
            diagnose_missing_daemon(input, "no daemon run by root, peermon or you answers (see client-port)")
        }
        Err(error @ ClientError::Timeout(_)) => diagnose_hang(input, error),
        Err(error @ (ClientError::Protocol { .. } | ClientError::OtherReply(_) | ClientError::Refused(_))) => {
            let hint = match error.refusal() {
                Some(Refusal::PrivateDaemon { owner_uid }) => private_daemon_hint(owner_uid),
                _ => format!("restart the daemon if peermon was upgraded: {}", input.restart_command()),
            };
            DoctorCheck::Daemon.fail(error.to_string(), hint)
        }
        Err(error @ (ClientError::Io { .. } | ClientError::Settings(_))) => DoctorCheck::Daemon
            .fail(error.to_string(), "run peermon doctor again; the daemon may be restarting".to_owned()),
    }
}

fn check_running_daemon(input: &DoctorInput, running_daemon: &RunningDaemon) -> Finding {
    let RunningDaemon { endpoint, status, checkup, .. } = running_daemon;
    if status.is_gossip_stalled() {
        return DoctorCheck::Daemon.fail(
            format!(
                "answers at {endpoint}, but gossip has been stalled for {}, so peers consider this host dead",
                units::format_age(status.core_moved_hundredths)
            ),
            input.restart_command(),
        );
    }

    // Warn if the host was renamed and the daemon still advertises the old name. A configured name may differ on
    // purpose. The check is also skipped while the daemon's table lacks its own host.
    let is_name_configured = checkup.as_ref().map(|checkup| checkup.given.name);
    if let (Some(false), Some(name)) = (is_name_configured, system_host_name())
        && name != status.name
        && running_daemon.table.own_host().is_some()
    {
        return DoctorCheck::Daemon.warn(
            format!("answers at {endpoint} and advertises the name {}, but the host name is now {name}", status.name),
            format!("wait two intervals, or apply the new name now: {}", input.reload_command()),
        );
    }

    // Of the blocked calls that the daemon reports, only writes to its log have a description that starts like this.
    if let Some(stall) = status.hanging.iter().find(|stall| stall.what.starts_with("writing ")) {
        return DoctorCheck::Daemon.warn(
            format!(
                "answers at {endpoint}, but {} has been blocked for {}; {} log lines dropped",
                stall.what,
                units::format_age(stall.since_hundredths),
                status.log_lines_dropped
            ),
            "resume the terminal (Ctrl-Q) or program that reads the daemon's stderr, or redirect stderr and \
             restart",
        );
    }

    // Check the directory in which the daemon saves its state. Skip this if the daemon is untrusted, has refused a
    // checkup, or is another user's private daemon, whose directory is unknown.
    let is_state_dir_known = input.daemon_scope == DaemonScope::System || input.uid == privileges::current_uid();
    if running_daemon.is_trusted
        && checkup.is_some()
        && is_state_dir_known
        && let Some((problem, fix)) = state_dir::find_state_dir_problem(input)
    {
        return DoctorCheck::Daemon.warn(format!("answers at {endpoint}, but {problem}"), fix);
    }

    DoctorCheck::Daemon.ok(format!(
        "answers at {endpoint}: peermon {}, process {}, up {}",
        status.software,
        status.pid,
        units::format_duration(status.up_seconds)
    ))
}

/// The system host name, if it is valid for advertising.
fn system_host_name() -> Option<HostName> {
    let name = gethostname().ok()?;
    HostName::parse_user_input(name.to_str()?).ok()
}

/// Diagnoses a daemon that accepts connections but does not reply.
fn diagnose_hang(input: &DoctorInput, error: &ClientError) -> Finding {
    // A daemon named with --socket need not be the process that holds the gossip port.
    let is_default_daemon = matches!(input.selected_daemon, DaemonSelector::OfPort(_));
    let port_owner_pid = || {
        if !is_default_daemon {
            return None;
        }
        let socket = find_gossip_socket(input.port())?;
        Some(processes::find_socket_holder(socket.inode)?.pid)
    };

    match read_pid_file(error).or_else(port_owner_pid) {
        Some(pid) if processes::is_stopped(pid) => DoctorCheck::Daemon.fail(
            format!("{error}: its process {pid} is suspended"),
            format!("{}kill -CONT {pid}", input.sudo_prefix()),
        ),
        Some(pid) => DoctorCheck::Daemon.fail(
            format!("{error}: its process {pid} is hung, or the host is out of memory"),
            format!("check free -h, then {}kill -9 {pid} and {}", input.sudo_prefix(), input.restart_command()),
        ),
        None => DoctorCheck::Daemon.fail(
            format!("{error}: it may be suspended, or the host may be out of memory"),
            format!("check ps -o pid,stat,user,cmd -C peermon, then {}", input.restart_command()),
        ),
    }
}

/// Reads the pid file next to the socket, if no other user could have written it.
fn read_pid_file(error: &ClientError) -> Option<u32> {
    let ClientError::Timeout(DaemonEndpoint::Unix(socket)) = error else { return None };
    let path = socket.with_extension("pid");
    if !privileges::is_owned_by_current_user(&path) || !path.parent().is_some_and(privileges::is_owned_by_current_user)
    {
        return None;
    }
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// The socket bound to `port` or `port + 1`.
fn find_gossip_socket(port: u16) -> Option<UdpSocket> {
    udp::list_sockets().into_iter().find(|socket| socket.port == port || socket.port == port + 1)
}

/// Explains a missing daemon from port conflicts, the unit state and the log, in that order.
fn diagnose_missing_daemon(input: &DoctorInput, symptom: &str) -> Finding {
    let port = input.port();
    if let Some(socket) = find_gossip_socket(port) {
        return port_conflict_finding(symptom, &socket);
    }

    let log = last_logged_error(input).map_or_default(|line| format!("; last error in the log: {line}"));
    match unit_state(input.daemon_scope) {
        SystemdUnitState::Unknown => {
            let start_command = match input.daemon_scope {
                DaemonScope::System if Path::new(INIT_SCRIPT).exists() => {
                    services::root_service_command("start", "peermon")
                }
                DaemonScope::System => shell::sudo_peermon("daemon --detach"),
                DaemonScope::User => daemon_commands::START_PRIVATE.to_owned(),
            };
            DoctorCheck::Daemon.fail(format!("{symptom}, and UDP port {port} is not in use{log}"), start_command)
        }
        SystemdUnitState::Stopped => DoctorCheck::Daemon.fail(
            format!("{symptom}: peermon.service is stopped{log}"),
            systemctl_command(input.daemon_scope, "enable --now peermon"),
        ),
        SystemdUnitState::Failed(result) => DoctorCheck::Daemon.fail(
            format!("{symptom}: peermon.service has failed ({result}){log}"),
            format!(
                "check journalctl -u peermon -n 20, then {}",
                systemctl_command(input.daemon_scope, "restart peermon")
            ),
        ),
        SystemdUnitState::Running => DoctorCheck::Daemon.fail(
            format!(
                "{symptom}, although peermon.service is running; its client port may not be {}{log}",
                input.client_port()
            ),
            "find the client port in peermon.toml or systemctl cat peermon, then run peermon doctor -p PORT".to_owned(),
        ),
    }
}

fn port_conflict_finding(symptom: &str, socket: &UdpSocket) -> Finding {
    let user = processes::user_name(socket.uid);
    let port = socket.port;
    let is_owned_by_other_user =
        ![0, privileges::current_uid()].contains(&socket.uid) && user != privileges::DAEMON_USER;
    match processes::find_socket_holder(socket.inode) {
        Some(process) if process.name == "peermon" && is_owned_by_other_user => DoctorCheck::Daemon.fail(
            format!("{symptom}, but a private daemon of {user} (process {}) holds UDP port {port}", process.pid),
            format!("to check that daemon, run peermon doctor as {user}"),
        ),
        Some(process) if process.name == "peermon" => DoctorCheck::Daemon.fail(
            format!(
                "{symptom}, but a peermon run by {user} (process {}) holds UDP port {port}; it may use a different \
                 client port",
                process.pid
            ),
            format!("find its -l option with ps -fp {}, then run peermon doctor -p PORT", process.pid),
        ),
        Some(process) => DoctorCheck::Daemon.fail(
            format!(
                "{symptom}: UDP port {port} is in use by {} (process {}), owned by {user}",
                process.name, process.pid
            ),
            format!("kill {}, or change the port (-p, or port under [gossip] in peermon.toml)", process.pid),
        ),
        None => DoctorCheck::Daemon.fail(
            format!("{symptom}: UDP port {port} is in use by a process owned by {user}"),
            format!("identify the process with sudo ss -ulpn 'sport = :{port}'"),
        ),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum SystemdUnitState {
    /// There is no systemd, or no unit that can start on this host.
    Unknown,
    Stopped,
    Failed(String),
    Running,
}

fn unit_state(scope: DaemonScope) -> SystemdUnitState {
    let can_start = scope == DaemonScope::System || user_install::has_run_on_this_host(&Environment::of_process());
    if !has_systemd() || !can_start {
        return SystemdUnitState::Unknown;
    }

    let systemctl_show_args = ["show", "peermon", "--property=LoadState,ActiveState,Result,NRestarts"];
    let args: Vec<&str> = match scope {
        DaemonScope::System => systemctl_show_args.to_vec(),
        DaemonScope::User => ["--user"].into_iter().chain(systemctl_show_args).collect(),
    };
    tool::capture_output("systemctl", &args, SYSTEMD_COMMAND_TIMEOUT)
        .map_or(SystemdUnitState::Unknown, |output| parse_unit_state(&output))
}

fn parse_unit_state(output: &str) -> SystemdUnitState {
    let property_value =
        |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or("");
    let result = property_value("Result");
    let has_restarted = property_value("NRestarts").parse().is_ok_and(|count: u32| count > 0);

    match (property_value("LoadState"), property_value("ActiveState")) {
        ("loaded", "failed") => SystemdUnitState::Failed(result.to_owned()),
        ("loaded", "activating") if result != "success" => SystemdUnitState::Failed(result.to_owned()),
        // A unit that is activating after a restart counts as failed, whatever its result. Each restart resets the
        // result, and a daemon that cannot start pauses before it exits.
        ("loaded", "activating") if has_restarted => SystemdUnitState::Failed("restarting".to_owned()),
        ("loaded", "active" | "activating" | "reloading") => SystemdUnitState::Running,
        ("loaded", _) => SystemdUnitState::Stopped,
        _ => SystemdUnitState::Unknown,
    }
}

fn systemctl_command(scope: DaemonScope, args: &str) -> String {
    match scope {
        DaemonScope::System => format!("{}systemctl {args}", shell::sudo_prefix()),
        DaemonScope::User => format!("systemctl --user {args}"),
    }
}

/// The last error in a detached daemon's log file or, failing that, in the journal.
fn last_logged_error(input: &DoctorInput) -> Option<String> {
    let socket = |candidate: DaemonEndpoint| match candidate {
        DaemonEndpoint::Unix(path) => Some(path),
        DaemonEndpoint::Tcp(_) => None,
    };
    let socket_paths = candidate_endpoints(&input.environment, privileges::current_uid(), input.client_port())
        .into_iter()
        .filter_map(socket);
    let logs: Vec<PathBuf> = socket_paths.map(|path| path.with_extension("log")).collect();

    let error_from_log_file =
        logs.iter().find_map(|log| find_last_error(&String::from_utf8_lossy(&read_log_tail(log, input.uid)?)));
    if error_from_log_file.is_some() {
        return error_from_log_file;
    }

    if !has_systemd() || input.deployment.is_some() {
        return None;
    }
    let args = ["-u", "peermon", "-n", "50", "-o", "cat", "--no-pager", "-q"];
    let journal = tool::capture_output("journalctl", &args, SYSTEMD_COMMAND_TIMEOUT)?;
    find_last_error(&journal)
}

/// The end of a log owned by this user or `uid`. Any user can plant files under /tmp, so the directory and the file
/// must have the same trusted owner, and the file must be a regular file.
fn read_log_tail(log: &Path, uid: u32) -> Option<Vec<u8>> {
    let dir = fs::symlink_metadata(log.parent()?).ok()?;
    if !dir.is_dir() || ![privileges::current_uid(), uid].contains(&dir.uid()) {
        return None;
    }

    // Opening a FIFO would block without O_NONBLOCK.
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK | libc::O_NOCTTY | libc::O_CLOEXEC;
    let mut file = OpenOptions::new().read(true).custom_flags(flags).open(log).ok()?;
    let metadata = file.metadata().ok()?;
    if !metadata.is_file() || metadata.uid() != dir.uid() {
        return None;
    }

    file.seek(SeekFrom::Start(metadata.len().saturating_sub(LOG_TAIL_BYTES))).ok()?;
    let mut bytes = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Finds the last runtime error (`ERROR …`) or startup error (`peermon daemon: …`).
fn find_last_error(log: &str) -> Option<String> {
    log.lines().rev().find_map(|line| {
        let offset = line.find("ERROR ").map(|offset| offset + "ERROR ".len());
        let offset =
            offset.or_else(|| line.find("peermon daemon: ").map(|offset| offset + "peermon daemon: ".len()))?;
        Some(line[offset..].trim().to_owned()).filter(|text| !text.is_empty())
    })
}

/// Checks who owns the loopback client port and the client sockets.
pub(crate) fn check_client_port(input: &DoctorInput) -> Finding {
    let port = input.client_port();
    let is_trusted = |uid: u32| {
        uid == 0
            || uid == privileges::current_uid()
            || (input.running_daemon.is_ok() && uid == input.uid)
            || privileges::daemon_account().is_some_and(|account| account.uid == uid)
    };

    let listener_uids =
        listeners::listener_uids(SocketAddr::from((Ipv4Addr::LOCALHOST, port.get()))).unwrap_or_default();
    if let Some(untrusted_uid) = listener_uids.iter().copied().find(|uid| !is_trusted(*uid)) {
        let user = processes::user_name(untrusted_uid);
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

    if let Err(ClientError::Untrusted(attempts)) = &input.running_daemon
        && let Some(attempt) = attempts.iter().find(|attempt| attempt.why.is_untrusted())
    {
        return DoctorCheck::ClientPort.fail(
            format!("clients find an untrusted listener first: {attempt}"),
            "ask its owner to stop it, or use --socket to connect anyway".to_owned(),
        );
    }

    match (&input.selected_daemon, listener_uids.is_empty()) {
        (DaemonSelector::At(location), _) => {
            DoctorCheck::ClientPort.ok(format!("using {location}; no untrusted listener on 127.0.0.1:{port}"))
        }
        (DaemonSelector::OfPort(_), true) => {
            DoctorCheck::ClientPort.ok(format!("no untrusted listener on TCP 127.0.0.1:{port}"))
        }
        (DaemonSelector::OfPort(_), false) => {
            DoctorCheck::ClientPort.ok(format!("TCP 127.0.0.1:{port} belongs to a trusted user"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn parses_systemd_unit_state() {
        let parse =
            |load, active| parse_unit_state(&format!("Result=exit-code\nLoadState={load}\nActiveState={active}\n"));
        assert_eq!(parse("loaded", "failed"), SystemdUnitState::Failed("exit-code".into()));
        assert_eq!(parse("loaded", "inactive"), SystemdUnitState::Stopped);
        assert_eq!(parse("loaded", "active"), SystemdUnitState::Running);
        assert_eq!(parse("not-found", "inactive"), SystemdUnitState::Unknown);
        assert_eq!(parse_unit_state(""), SystemdUnitState::Unknown);
    }

    #[test]
    fn restarting_unit_has_failed() {
        for (active, result, restarts, expected) in [
            ("activating", "exit-code", 0, SystemdUnitState::Failed("exit-code".into())),
            ("activating", "success", 3, SystemdUnitState::Failed("restarting".into())),
            ("activating", "success", 0, SystemdUnitState::Running),
            ("active", "success", 3, SystemdUnitState::Running),
        ] {
            let output = format!("Result={result}\nNRestarts={restarts}\nLoadState=loaded\nActiveState={active}\n");
            assert_eq!(parse_unit_state(&output), expected, "{output}");
        }
    }

    #[test]
    fn finds_last_error_in_log() {
        let log = "2026-01-01T00:00:00Z ERROR first\n2026-01-01T00:00:01Z ERROR HUP changes nothing: no key\n\
                   2026-01-01T00:00:02Z  INFO joined: a\nhint: chmod\n";
        assert_eq!(find_last_error(log).as_deref(), Some("HUP changes nothing: no key"));
        assert_eq!(
            find_last_error("peermon daemon: there is no user peermon\nhint: x\n").as_deref(),
            Some("there is no user peermon")
        );
        assert_eq!(find_last_error(" INFO well\n"), None);
    }

    #[test]
    fn reads_log_tail_only_from_trusted_regular_files() {
        let own_uid = privileges::current_uid();
        let base = tempfile::tempdir().unwrap();
        let dir = base.path().join("peermon-0");
        fs::create_dir(&dir).unwrap();
        let log = dir.join("1981.log");
        let tail = |log: &Path| read_log_tail(log, own_uid);
        assert_eq!(tail(&log), None);
        fs::write(&log, [vec![b'x'; 100_000], b"end".to_vec()].concat()).unwrap();
        let bytes = tail(&log).unwrap();
        assert_eq!((bytes.len(), bytes.ends_with(b"xend")), (64 << 10, true));

        let linked_dir = base.path().join("peermon-1");
        symlink(&dir, &linked_dir).unwrap();
        assert_eq!(tail(&linked_dir.join("1981.log")), None, "the directory is a symlink");
        let link = dir.join("1982.log");
        for target in [Path::new("/dev/zero"), &log] {
            symlink(target, &link).unwrap();
            assert_eq!(tail(&link), None, "{}", target.display());
            fs::remove_file(&link).unwrap();
        }
        let pipe = dir.join("1983.log");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(tail(&pipe), None);
        if own_uid == 0 {
            chown(&dir, Some(12_345), None).unwrap();
            assert_eq!(tail(&log), None, "another user owns the directory");
            chown(&log, Some(12_345), None).unwrap();
            assert_eq!(tail(&log), None, "another user owns the directory and the file");
            assert!(read_log_tail(&log, 12_345).is_some());
            chown(&dir, Some(0), None).unwrap();
            assert_eq!(tail(&log), None, "another user owns the file");
        }
    }
}
