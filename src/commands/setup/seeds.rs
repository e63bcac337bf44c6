//! Checks that a newly installed daemon has joined the hosts that `--join` names.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use super::install_prefix;
use crate::admin::deploy::invitation::client::{is_inviting, resolve};
use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, ClientError, HostTable};
use crate::cluster::session::RejectReason;
use crate::config::DaemonSettings;
use crate::config::paths::DaemonScope;
use crate::config::seeds::HostAddress;
use crate::model::{RejectCount, SeedFinding, SeedState};
use crate::os::shell;

/// Peers are normally discovered within a second or two.
const PEER_DISCOVERY_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until one of `seeds` answers. Fails if one is up with another key, and only warns if they may be off.
pub(super) fn wait_until_joined(
    seeds: &[String],
    settings: &DaemonSettings,
    connect: impl Fn() -> Result<Client, ClientError>,
    console: &Console,
) -> Result<(), Failure> {
    let addresses: Vec<HostAddress> =
        seeds.iter().filter_map(|seed| HostAddress::parse(seed, settings.port).ok()).collect();
    let count_before = unknown_key_count(&connect);
    let Some(silence) = wait_for_answer(&addresses, &connect) else { return Ok(()) };
    let key_failure = |seed| {
        let daemon_pid = connect().and_then(|mut client| client.status()).ok().map(|status| status.pid);
        other_key_failure(seed, settings, daemon_pid)
    };

    // The daemon counts a seed's refusal as a datagram with an unknown key.
    if let Some(count) = unknown_key_count(&connect).filter(|count| Some(count) != count_before.as_ref())
        && let Some(refusing_seed) = addresses.iter().find(|seed| is_sender(seed, &count))
    {
        return Err(key_failure(refusing_seed));
    }

    // Without a refusal, nothing shows that datagrams get through, so the hint begins with the firewall.
    if let Some(ignoring_seed) = silence.ignoring_seed(&connect) {
        let failure = key_failure(ignoring_seed);
        let requirement = firewall_requirement(settings);
        let hint = format!(
            "check that {requirement}, and that its valid_ips.txt admits this host; otherwise, {}",
            failure.hint
        );
        return Err(Failure { hint, ..failure });
    }

    console.print_stderr(&no_response_message(seeds, settings));
    Ok(())
}

/// What was learnt while no seed answered.
struct Silence<'a> {
    /// The first seed that is not this host.
    first_seed: Option<&'a HostAddress>,
    /// Whether a seed's gossip port was closed, so that no daemon runs there.
    has_closed_port: bool,
}

impl<'a> Silence<'a> {
    /// The seed that seems to run a daemon, but to ignore this host.
    ///
    /// A seed sends no refusal to an address that it excludes. If this host has other peers, the failed join would then
    /// look like a success.
    fn ignoring_seed(&self, connect: impl Fn() -> Result<Client, ClientError>) -> Option<&'a HostAddress> {
        self.first_seed.filter(|seed| is_inviting(seed) || !self.has_closed_port && has_peer(&connect) && is_up(seed))
    }
}

/// Returns `None` as soon as this host has joined, or if it is the only seed itself.
fn wait_for_answer(seeds: &[HostAddress], connect: impl Fn() -> Result<Client, ClientError>) -> Option<Silence<'_>> {
    let mut silence = Silence { first_seed: None, has_closed_port: false };
    let started = Instant::now();
    while started.elapsed() < PEER_DISCOVERY_TIMEOUT {
        if let Ok(checkup) = connect().and_then(|mut client| client.checkup()) {
            let states: Vec<SeedState> = seeds.iter().map(|seed| state_of(seed, &checkup.seeds)).collect();
            // A peer alone proves nothing, because this host may belong to another network.
            let may_be_peer = states.iter().any(|state| matches!(state, SeedState::Answers | SeedState::NotAsked));
            if states.iter().all(|state| *state == SeedState::Own) || may_be_peer && has_peer(&connect) {
                return None;
            }

            silence.has_closed_port |= states.contains(&SeedState::Refuses);
            silence.first_seed = seeds.iter().find(|seed| state_of(seed, &checkup.seeds) != SeedState::Own);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Some(silence)
}

fn has_peer(connect: impl Fn() -> Result<Client, ClientError>) -> bool {
    connect().and_then(|mut client| client.hosts()).is_ok_and(|table| table.hosts.len() > 1)
}

/// The datagrams with an unknown key that the daemon has rejected.
fn unknown_key_count(connect: impl Fn() -> Result<Client, ClientError>) -> Option<RejectCount> {
    let rejects = connect().and_then(|mut client| client.status()).ok()?.rejects;
    rejects.into_iter().find(|reject| reject.reason == RejectReason::UnknownKey.as_str())
}

/// Waits until the daemon lists its own host, which it does only after trying to resolve its seeds. Returns the last
/// table, because a host without a network may never be listed.
pub(super) fn wait_until_listed(connect: impl Fn() -> Result<Client, ClientError>) -> Option<HostTable> {
    let started = Instant::now();
    loop {
        let table = connect().and_then(|mut client| client.hosts()).ok()?;
        if table.own_host().is_some() || started.elapsed() >= PEER_DISCOVERY_TIMEOUT {
            return Some(table);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// An invitation may have saved the seed under another spelling. It then counts as not asked.
fn state_of(seed: &HostAddress, findings: &[SeedFinding]) -> SeedState {
    let finding = findings.iter().find(|finding| finding.machine == seed.to_string());
    finding.map_or(SeedState::NotAsked, |finding| finding.state)
}

/// A machine that is up refuses a connection to a port on which only its daemon's UDP socket listens.
fn is_up(seed: &HostAddress) -> bool {
    resolve(seed).unwrap_or_default().iter().any(|address| {
        TcpStream::connect_timeout(address, CONNECT_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    })
}

fn is_sender(seed: &HostAddress, count: &RejectCount) -> bool {
    resolve(seed).is_ok_and(|addresses| addresses.iter().any(|address| Some(address.ip()) == count.last_sender))
}

/// Both ways out drop the seeds of the other network, whose refusals would isolate this host whenever it is alone.
fn other_key_failure(seed: &HostAddress, settings: &DaemonSettings, daemon_pid: Option<u32>) -> Failure {
    let reload = daemon_pid.map(|pid| format!(" and run: {}kill -HUP {pid}", shell::same_user_prefix()));
    let (invite, join) = match settings.scope {
        DaemonScope::System => (shell::sudo_peermon("invite"), shell::peermon_as_root("join")),
        DaemonScope::User => {
            let program = shell::quote_path(&install_prefix().join("bin/peermon"));
            ("peermon invite".to_owned(), format!("{program} join --user"))
        }
    };
    let message = format!("peermon is installed, but has not joined {seed}, which is up but seems to have another key");
    let hint = format!(
        "to stay in this network, remove it from {}{}; to move, remove the other hosts from that file, and \
         run on that host: {invite}; then on this one: {join} --replace {}",
        shell::quote_path(settings.seeds.path()),
        reload.unwrap_or_default(),
        shell::quote(&seed.to_string())
    );
    Failure::new(Exit::Failed, message, hint)
}

fn no_response_message(seeds: &[String], settings: &DaemonSettings) -> String {
    let steps = daemon_commands::share_key(settings.scope, None, "that host", &seeds[0], "this one");
    format!(
        "warning: no response yet from {}; the daemon will keep trying\nhint: check that its daemon is running and that \
         {}; if it has a different key, {steps}\n",
        seeds.join(" "),
        firewall_requirement(settings)
    )
}

fn firewall_requirement(settings: &DaemonSettings) -> String {
    format!("firewalls allow UDP ports {} and {}", settings.port, settings.port.next_port())
}
