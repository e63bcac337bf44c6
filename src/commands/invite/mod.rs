//! `peermon invite`: prints a short code and sends the cluster key to hosts that prove they know it.

pub mod args;

use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use crate::admin::deploy::invitation::JoinTicket;
use crate::admin::deploy::invitation::server::{Invitation, JoinAttemptCounts, WRONG_JOIN_CODES_MAX};
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::{DaemonAnswer, LoadedSettings};
use crate::client::{Client, DaemonSelector, HostTable, Port};
use crate::cluster::session::Keyring;
use crate::cluster::session::pairing::JoinCode;
use crate::config::paths::DaemonScope;
use crate::daemon::{self, ConfigFileError, file_error_hint};
use crate::model::{Checkup, DaemonStatus, HostState};
use crate::os::fs::secret::{self, SecretError};
use crate::os::process::privileges;
use crate::os::{clock, entropy, shell};
use args::InviteArgs;

/// Seed hosts given to a new member: enough that one is likely to be up.
const MAX_SHARED_SEEDS: usize = 5;

/// Prints the code and serves the invitation.
pub fn run(args: &InviteArgs, console: &Console) -> Result<Exit, Failure> {
    let settings = LoadedSettings::load(console)?;
    let daemon = settings.daemon(&args.client)?;
    if demo::is_demo(&daemon) {
        let hint = "unset PEERMON_SOCKET to invite hosts to your own network";
        return Err(Failure::new(Exit::Failed, "real hosts cannot join the demo's simulated network", hint));
    }

    let DaemonAnswer { reply: (status, table, diagnostics), warnings, .. } =
        settings.request(&daemon, |client| Ok((client.status()?, client.hosts()?, client.checkup()?)))?;
    warnings.iter().for_each(|warning| console.warn(warning));

    let seeds = seed_addresses(&table);
    // A daemon that waits for a network may list itself on loopback.
    let is_advertised = |address: &SocketAddr| status.waits_for.is_none() || !address.ip().is_loopback();
    let Some(local_address) = seeds.first().copied().filter(is_advertised) else {
        let hint = "run peermon doctor to find the cause";
        return Err(Failure::new(Exit::Failed, "this host has no address to advertise yet", hint));
    };
    let keys = read_keys(&status, &diagnostics)?;
    let ticket = || {
        let machines = current_seeds(&settings, &daemon, &seeds, console);
        let ticket = JoinTicket { network: status.network.clone(), keys: keys.clone(), machines };
        serde_json::to_vec(&ticket).expect("strings and addresses serialise")
    };

    let gossip_port = Port::try_from(status.port).unwrap_or(Port::GOSSIP);
    let (listener, port) = listen(local_address.ip(), args.listen, gossip_port)?;
    let invitation = Invitation {
        code: JoinCode::generate(entropy::random_u64()),
        ticket: &ticket,
        max_uses: args.uses,
        expires_at: clock::now().after(Duration::from_secs(args.expire.into())),
        console,
    };

    console.print_stderr(&join_instructions(args, &diagnostics, SocketAddr::new(local_address.ip(), port)));
    console.print(&format!("{}\n", invitation.code))?;
    let attempts = invitation.serve(&listener);
    drop(listener);
    exit_status(args, attempts)
}

/// The seeds for a host that joins now, which may include earlier joiners. `initial_seeds` fill the list, because a
/// daemon that has just restarted knows no peers.
fn current_seeds(
    settings: &LoadedSettings,
    daemon: &DaemonSelector,
    initial_seeds: &[SocketAddr],
    console: &Console,
) -> Vec<SocketAddr> {
    let Ok(answer) = settings.request(daemon, Client::hosts) else {
        console.warn("the daemon does not answer; sending the seed hosts that it knew earlier");
        return initial_seeds.to_vec();
    };

    let mut seeds = seed_addresses(&answer.reply);
    for seed in initial_seeds {
        if seeds.len() < MAX_SHARED_SEEDS && !seeds.contains(seed) {
            seeds.push(*seed);
        }
    }
    seeds
}

/// This host, followed by a few fresh peers.
fn seed_addresses(table: &HostTable) -> Vec<SocketAddr> {
    let local_hosts = table.hosts.iter().filter(|host| host.id == table.own && !host.address.is_unspecified());
    let live_peers = table.hosts.iter().filter(|host| host.id != table.own && host.state == HostState::Fresh);
    let Some(local_address) = local_hosts.map(|host| SocketAddr::new(host.address, host.port)).next() else {
        return Vec::new();
    };
    let peer_addresses = live_peers.map(|host| SocketAddr::new(host.address, host.port));
    [local_address].into_iter().chain(peer_addresses).take(MAX_SHARED_SEEDS).collect()
}

/// Reads the daemon's keys with the invoking user's permissions.
fn read_keys(status: &DaemonStatus, diagnostics: &Checkup) -> Result<Vec<String>, Failure> {
    let path = Path::new(OsStr::from_bytes(&diagnostics.key.path));
    if !status.keyed {
        let message = "this network is open, so there is no key to share";
        let key_path = shell::quote_path(path);
        let hint =
            format!("join it with ./install.sh --open --join HOST, or create a key with peermon keygen {key_path}");
        return Err(Failure::new(Exit::Usage, message, hint));
    }

    let scope = if diagnostics.private { DaemonScope::User } else { DaemonScope::System };
    let allowed_key_owners = daemon::trusted_owners(scope, privileges::current_uid());
    let text = match secret::read(path, allowed_key_owners, |text| Keyring::parse(text).is_ok()) {
        Ok(Some(text)) => text,
        Ok(None) => return Err(key_file_failure(&ConfigFileError::NoKeyFile(path.to_owned(), allowed_key_owners))),
        Err(error @ SecretError::Unreadable { .. }) => {
            return Err(Failure::new(
                Exit::Refused,
                error,
                format!("run {}; inviting requires read access to the key", shell::sudo_peermon("invite")),
            ));
        }
        Err(error) => return Err(key_file_failure(&error.into())),
    };
    Keyring::parse(&text).map_err(|error| key_file_failure(&ConfigFileError::Key { path: path.to_owned(), error }))?;

    let keys = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    Ok(keys.filter(|key| !key.is_empty()).map(str::to_owned).collect())
}

fn key_file_failure(error: &ConfigFileError) -> Failure {
    Failure::new(Exit::Failed, error, file_error_hint(error))
}

/// Listens on the gossip port number, or the next one if another invitation uses it. A loopback network listens only on
/// loopback.
fn listen(local_ip: IpAddr, requested_port: Option<Port>, gossip_port: Port) -> Result<(TcpListener, u16), Failure> {
    let addresses = if local_ip.is_loopback() {
        vec![local_ip]
    } else {
        vec![Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()]
    };
    let ports = requested_port.map_or(vec![gossip_port.get(), gossip_port.next_port()], |port| vec![port.get()]);

    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for (port, address) in ports.iter().flat_map(|port| addresses.iter().map(move |address| (*port, *address))) {
        match TcpListener::bind((address, port)) {
            Ok(listener) => return Ok((listener, port)),
            Err(error) => last_error = error,
        }
    }

    let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let message = format!("cannot listen on TCP port {} ({last_error})", ports.join(" or "));
    Err(Failure::new(Exit::Usage, message, "stop the other invitation, if any, or choose a port with --listen PORT"))
}

fn join_instructions(args: &InviteArgs, diagnostics: &Checkup, address: SocketAddr) -> String {
    let host = match address {
        _ if address.port() != Port::GOSSIP.get() => address.to_string(),
        SocketAddr::V6(v6) => format!("[{}]", v6.ip()),
        SocketAddr::V4(v4) => v4.ip().to_string(),
    };
    let (join, install) = if diagnostics.private {
        ("peermon join".to_owned(), "./install.sh --user")
    } else {
        (shell::sudo_peermon("join"), "sudo ./install.sh")
    };
    let target_hosts_phrase =
        if args.uses == 1 { "On the new host".to_owned() } else { format!("On each of the {} new hosts", args.uses) };
    let expiry_text = match (args.expire / 60, args.expire % 60) {
        (minutes @ 2.., 0) => format!("{minutes} minutes"),
        _ => format!("{} seconds", args.expire),
    };

    format!(
        "{target_hosts_phrase}, run one of these commands within {expiry_text} and enter the code below:\n    {join} {host}\n    \
         {install} --join {host}      # if peermon is not installed yet\n"
    )
}

fn exit_status(args: &InviteArgs, attempts: JoinAttemptCounts) -> Result<Exit, Failure> {
    let JoinAttemptCounts { admitted_count: admitted, wrong_code_count: guesses, .. } = attempts;
    if admitted == args.uses {
        return Ok(Exit::Success);
    }

    let hint = "run peermon invite again for a new code";
    if guesses == WRONG_JOIN_CODES_MAX {
        let message = format!("invitation cancelled after {WRONG_JOIN_CODES_MAX} wrong codes");
        return Err(Failure::new(Exit::Refused, message, hint));
    }
    let message = format!("the code expired; {admitted} of {} hosts joined", args.uses);
    Err(Failure::new(Exit::Partial, message, hint))
}
