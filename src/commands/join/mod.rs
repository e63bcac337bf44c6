//! `peermon join`: fetches the cluster key and seed hosts from a host running `peermon invite`.

use std::fs;
use std::io::{self, BufRead, IsTerminal, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{AccessFlags, Pid, access, gethostname};

use super::daemon::{key, settings_failure};
use super::invite::args::{Inviter, JoinArgs};
use super::keygen;
use super::settings::args::SettingsFileArgs;
use super::settings::{SettingsFile, failure_from_write_error};
use super::setup::append_missing_lines;
use crate::admin::deploy::invitation::JoinTicket;
use crate::admin::deploy::invitation::client::{fetch_join_ticket, resolve};
use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, DaemonLocation, DaemonSelector, local_daemons};
use crate::cluster::session::Keyring;
use crate::cluster::session::pairing::JoinCode;
use crate::config::paths::{DaemonScope, RuntimeDirs, socket_path};
use crate::config::seeds::{self, HostAddress};
use crate::config::values::NetworkName;
use crate::config::{
    AllowedFileTypes, DaemonConfigSources, DaemonSettings, Environment, FileSettings, system_install, valid_ips,
};
use crate::daemon;
use crate::model::DaemonStatus;
use crate::os::clock;
use crate::os::fs::{atomic_file, nfs, text_file};
use crate::os::net::peer::{HIDDEN_PEER_REASON, kernel_hides_peers};
use crate::os::process::privileges;
use crate::os::shell;

/// Peers are normally discovered within a second or two.
const PEER_DISCOVERY_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of prompts for the code.
const CODE_PROMPTS_MAX: u32 = 5;

/// Whether this user runs a private daemon on a host without a system installation, as root does in a container.
fn has_only_private_daemon() -> bool {
    system_install::default_scope(&Environment::of_process()) == DaemonScope::User
        && LocalDaemonConfig::for_scope(DaemonScope::User).is_ok_and(|config| config.connect_daemon().is_some())
}

/// Fails if `inviter` has the port of this host's system daemon. The caller has then probably forgotten sudo, and would
/// copy the lab's key into their home directory.
fn refuse_system_network(inviter: &HostAddress) -> Result<(), Failure> {
    let port = match inviter {
        HostAddress::Address(address) => address.port(),
        HostAddress::Name(_, port) => *port,
    };
    let system_daemon = LocalDaemonConfig::for_scope(DaemonScope::System).ok().and_then(|config| config.status());
    if system_daemon.is_none_or(|status| status.port != port) {
        return Ok(());
    }

    let host = shell::quote(&inviter.to_string());
    let hint = format!(
        "for a private daemon, add --user; for the system's, run: {}",
        shell::sudo_peermon(&format!("join {host}"))
    );
    Err(Failure::new(Exit::Usage, format_args!("only root can join the system daemon to {inviter}"), hint))
}

/// Joins the network and reloads the daemon.
pub fn run(args: &JoinArgs, console: &Console) -> Result<Exit, Failure> {
    // Root configures the system daemon, unless it gives `--user` or runs only a private daemon. Any other user
    // configures a private one.
    let scope = if args.user || privileges::current_uid() != 0 || has_only_private_daemon() {
        DaemonScope::User
    } else {
        DaemonScope::System
    };
    let daemon_config = LocalDaemonConfig::for_scope(scope)?;
    if scope == DaemonScope::User && !args.user {
        refuse_system_network(&args.host.address)?;
    }
    let replace_key = args.replace || daemon_config.has_no_seeds_or_peers() || daemon_config.has_unused_generated_key();
    let needs_restart = daemon_config.join(&args.host, replace_key, console)?;

    match daemon_config.connect_daemon().or_else(|| daemon_config.connect_key_reader()) {
        Some((_, pid)) if needs_restart => {
            let message = format!("the network name changed; restart the daemon (process {pid}) to finish joining");
            console.info(message);
        }
        Some((_, pid)) if kernel_hides_peers() => {
            let message = format!("cannot reload the daemon: {HIDDEN_PEER_REASON}");
            let hint = format!("to finish joining, run: {}kill -HUP {pid}", shell::same_user_prefix());
            return Err(Failure::new(Exit::Failed, message, hint));
        }
        Some((mut client, pid)) => {
            kill(pid, Signal::SIGHUP).map_err(|errno| {
                Failure::new(
                    Exit::Failed,
                    format_args!("cannot reload the daemon ({errno})"),
                    daemon_commands::start(scope),
                )
            })?;
            daemon_config.wait_for_peers(&mut client, console);
        }
        None => {
            let name = if scope == DaemonScope::User { "private daemon" } else { "daemon" };
            console.info(format_args!("no {name} is running; start it with: {}", daemon_commands::start(scope)));
        }
    }
    Ok(Exit::Success)
}

/// The configuration of the daemon that is joining.
pub(super) struct LocalDaemonConfig {
    scope: DaemonScope,
    environment: Environment,
    settings: DaemonSettings,
}

impl LocalDaemonConfig {
    pub fn for_scope(scope: DaemonScope) -> Result<Self, Failure> {
        let environment = Environment::of_process();
        let source = DaemonConfigSources { flags: FileSettings::default(), scope, environment: environment.clone() };
        let settings = source.read().map_err(settings_failure)?;
        Ok(Self { scope, environment, settings })
    }

    pub fn settings(&self) -> &DaemonSettings {
        &self.settings
    }

    /// The key file, which may not exist.
    pub fn key_path(&self) -> &Path {
        self.settings.key.path()
    }

    /// The seed list.
    pub fn seeds_path(&self) -> &Path {
        self.settings.seeds.path()
    }

    /// The address allowlist.
    pub fn valid_ips_path(&self) -> &Path {
        self.settings.valid_ips.path()
    }

    /// Describes who has access if the network has no key.
    pub fn describe_keyless_access(&self) -> String {
        let allowed_hosts_text = match valid_ips::read(self.valid_ips_path(), AllowedFileTypes::Any) {
            Ok((list, _)) if list.follows_interfaces() => "anyone on this host's local networks".to_owned(),
            Ok((list, _)) if !list.is_empty() => {
                format!("anyone with an address listed in {}", self.valid_ips_path().display())
            }
            Ok(_) | Err(_) => format!("anyone who can reach UDP port {}", self.settings.port),
        };
        format!("{allowed_hosts_text} can join it, read metrics and forge them")
    }

    /// Whether the daemon runs with a key but has no seeds and no peers, as after a fresh installation. Its key can
    /// then be replaced without `--replace`.
    fn has_no_seeds_or_peers(&self) -> bool {
        let has_no_seeds = match seeds::read(self.seeds_path(), AllowedFileTypes::Any, self.settings.port) {
            Ok((seeds, _)) => seeds.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let has_no_peers = |(mut client, _): (Client, Pid)| {
            client.hosts().is_ok_and(|table| table.hosts.len() <= 1) && client.status().is_ok_and(|status| status.keyed)
        };
        has_no_seeds && self.connect_daemon().is_some_and(has_no_peers)
    }

    /// Whether the key was generated for this host, and neither the daemon nor its history knows a peer.
    fn has_unused_generated_key(&self) -> bool {
        let source = DaemonConfigSources {
            flags: FileSettings::default(),
            scope: self.scope,
            environment: self.environment.clone(),
        };
        let recorded_count = daemon::recorded_host_count(&source, &self.settings);
        let table = self.connect_daemon().and_then(|(mut client, _)| client.hosts().ok());
        let host_count = recorded_count.max(table.map(|table| table.hosts.len()));
        key::was_generated_here(self.key_path()) && host_count.is_some_and(|count| count <= 1)
    }

    pub fn is_running_without_key(&self) -> bool {
        self.status().is_some_and(|status| !status.keyed)
    }

    fn status(&self) -> Option<DaemonStatus> {
        self.connect_daemon()?.0.status().ok()
    }

    /// Fetches and saves the ticket. Returns whether the daemon needs a restart rather than a reload.
    pub fn join(&self, inviter: &Inviter, replace_key: bool, console: &Console) -> Result<bool, Failure> {
        // Find local problems before using up the code.
        self.check_writable(replace_key)?;
        let code = match &inviter.code {
            Some(code) => code.clone(),
            None => prompt_for_code()?,
        };

        let addresses = resolve(&inviter.address)?;
        let (mut connection, session_keys, ticket, peer_address) =
            fetch_join_ticket(&inviter.address, &addresses, &code)?;
        self.keep_old_key(console)?;
        let seeds = seed_lines(&ticket.machines, &inviter.address, &addresses, peer_address);
        let has_network_changed = self.save_join_ticket(&ticket, &seeds)?;

        let name = gethostname().unwrap_or_default();
        // The confirmation is only informational; the key is already saved.
        let _ = connection.send_encrypted(&session_keys, name.to_string_lossy().as_bytes());
        console.info(format_args!("saved the cluster key in {}", self.key_path().display()));
        Ok(has_network_changed)
    }

    fn check_writable(&self, replace_key: bool) -> Result<(), Failure> {
        if self.scope == DaemonScope::System {
            // The daemon reads these files as user peermon. The key's mode is set separately.
            umask(Mode::from_bits_truncate(0o022));
        }

        let key_path = self.key_path();
        // `confirm_missing` succeeds if the file exists. It looks twice, because NFS caches the absence of a file.
        if !replace_key && nfs::confirm_missing(key_path, fs::symlink_metadata).is_ok() {
            let message = format!("{} exists: this host already has a cluster key", key_path.display());
            let hint =
                "use --replace to overwrite it; this host will lose contact with peers that have only the old key";
            return Err(Failure::new(Exit::Failed, message, hint));
        }

        for file in [key_path, self.seeds_path()] {
            let dir = file.parent().unwrap_or(Path::new("/"));
            fs::create_dir_all(dir).map_err(|error| failure_from_write_error(file, &error))?;
            access(dir, AccessFlags::W_OK).map_err(|errno| failure_from_write_error(file, &errno.into()))?;
        }
        Ok(())
    }

    /// Saves the inviter's seeds, network name and key, and returns whether the name changed. The key comes after the
    /// other two, so that an interrupted join can be repeated.
    fn save_join_ticket(&self, ticket: &JoinTicket, seeds: &[String]) -> Result<bool, Failure> {
        let invalid_ticket_error = || {
            Failure::new(
                Exit::Failed,
                "received an invalid key or network name",
                "compare peermon --version on both hosts",
            )
        };
        let network: NetworkName = ticket.network.parse().map_err(|_| invalid_ticket_error())?;
        let keys: String = ticket.keys.iter().map(|key| format!("{key}\n")).collect();
        let keyring = Keyring::parse(&keys).map_err(|_| invalid_ticket_error())?;
        debug_assert!(keyring.has_secret_key());

        append_missing_lines(self.seeds_path(), seeds, || Ok(()))?;

        let mut file = SettingsFile::open(&SettingsFileArgs { user: self.scope == DaemonScope::User, file: None })?;
        let has_network_changed = network != self.settings.network;
        if has_network_changed {
            file.set(&"gossip.network".parse().expect("the setting exists"), &[network.as_str().to_owned()])?;
        }

        let key_path = self.key_path();
        atomic_file::replace_secret_file(key_path, &keys, keygen::key_file_reader(key_path))
            .map_err(|error| failure_from_write_error(key_path, &error))?;
        file.set(&"gossip.require_key".parse().expect("the setting exists"), &["true".to_owned()])?;
        Ok(has_network_changed)
    }

    /// Connects to the daemon that uses this configuration.
    fn connect_daemon(&self) -> Option<(Client, Pid)> {
        let RuntimeDirs { session_daemon_dir: session, detached_daemon_dirs: detached, system } =
            RuntimeDirs::for_user(&self.environment, privileges::current_uid());
        let dirs = match self.scope {
            DaemonScope::System => vec![system],
            DaemonScope::User => session.into_iter().chain(detached).collect(),
        };

        dirs.iter().find_map(|dir| {
            let socket = DaemonLocation::Socket(socket_path(dir, self.settings.client_port));
            with_process_id(Client::connect(&DaemonSelector::At(socket), &self.environment).ok()?)
        })
    }

    /// Connects to a daemon that reads this key file, but was started with another client port.
    fn connect_key_reader(&self) -> Option<(Client, Pid)> {
        local_daemons::connect_all(None, &self.environment).find_map(|mut client| {
            if *client.checkup().ok()?.key.path != *self.key_path().as_os_str().as_encoded_bytes() {
                return None;
            }
            with_process_id(client)
        })
    }

    /// The command that restarts the daemon, if it is running.
    pub fn restart_command(&self) -> Option<String> {
        let (_, pid) = self.connect_daemon()?;
        let mut command = daemon_commands::service(self.scope, "restart");
        if command.is_none() && self.scope == DaemonScope::User && !kernel_hides_peers() {
            command = daemon_commands::restart_private(pid.as_raw(), self.settings.client_port);
        }
        Some(command.unwrap_or_else(|| format!("{}kill {pid} and start it again", shell::same_user_prefix())))
    }

    /// Whether the daemon's settings have changed since they were read.
    pub fn is_outdated(&self) -> bool {
        Self::for_scope(self.scope).is_ok_and(|current| current.settings != self.settings)
    }

    /// Backs up an existing key, because this host may have its only copy.
    fn keep_old_key(&self, console: &Console) -> Result<(), Failure> {
        let Ok(text) = text_file::read_lossy(self.key_path()) else { return Ok(()) };
        let backup = self.key_path().with_extension("key.replaced");
        atomic_file::replace_secret_file(&backup, &text, None)
            .map_err(|error| failure_from_write_error(&backup, &error))?;
        console.info(format_args!("kept the previous key in {}", backup.display()));
        Ok(())
    }

    /// Waits for the daemon to discover peers and prints their number.
    fn wait_for_peers(&self, client: &mut Client, console: &Console) {
        let started = clock::now();
        while clock::now().since(started) < PEER_DISCOVERY_TIMEOUT {
            thread::sleep(POLL_INTERVAL);
            let peer_count = client.hosts().map_or(0, |table| table.hosts.len().saturating_sub(1));
            if peer_count > 0 && client.status().is_ok_and(|status| status.keyed) {
                return console.info(format_args!("joined the network (peers: {peer_count})"));
            }
        }

        let ports = format!("{} and {}", self.settings.port, self.settings.port.next_port());
        console.warn(format_args!(
            "no peer has responded yet; check that firewalls allow UDP ports {ports}, or run peermon doctor"
        ));
    }
}

/// Adds the process id of a trusted daemon. If the kernel hides peers, it is only the daemon's own claim, and must not
/// be signalled.
fn with_process_id(mut client: Client) -> Option<(Client, Pid)> {
    let pid = if kernel_hides_peers() { client.status().ok()?.pid.try_into().ok()? } else { client.daemon_pid()? };
    client.is_trusted().then_some((client, Pid::from_raw(pid)))
}

/// The lines for the seed list. `inviter` resolved to `addresses`, and answered at `peer_address`.
fn seed_lines(
    ticket_seeds: &[SocketAddr],
    inviter: &HostAddress,
    addresses: &[SocketAddr],
    peer_address: SocketAddr,
) -> Vec<String> {
    let mut seeds: Vec<String> = ticket_seeds.iter().map(ToString::to_string).collect();
    // The ticket lists the inviter first, at its advertised address.
    let Some(first) = ticket_seeds.first() else { return seeds };
    let is_advertised = |address: &SocketAddr| address.ip().to_canonical() == first.ip().to_canonical();
    let inviter_seed = match inviter {
        HostAddress::Address(address) => SocketAddr::new(address.ip(), first.port()).to_string(),
        HostAddress::Name(name, _) => format!("{name}:{}", first.port()),
    };

    if !is_advertised(&peer_address) {
        // Put this address first, because it is known to work from here.
        seeds.insert(0, inviter_seed);
    } else if matches!(inviter, HostAddress::Name(..))
        && addresses.iter().all(is_advertised)
        && !first.ip().is_loopback()
    {
        // The name outlasts a DHCP lease. One with further addresses could change which address this host advertises.
        seeds.push(inviter_seed);
    }
    seeds
}

/// Reads the code from stdin. On a terminal, prompts again after a typo.
fn prompt_for_code() -> Result<JoinCode, Failure> {
    let hint = "run peermon invite on a member to get a code; for a network without a key, use ./install.sh --open --join \
     HOST";
    let mut input = io::stdin().lock();
    for _ in 0..CODE_PROMPTS_MAX {
        let _ = io::stderr().write_all(b"Enter the code shown by peermon invite: ");
        let mut line = String::new();
        let bytes_read = input.read_line(&mut line).unwrap_or(0);
        if !io::stdin().is_terminal() {
            let _ = io::stderr().write_all(b"\n");
        }

        if bytes_read == 0 {
            return Err(Failure::new(Exit::Usage, "no code was entered", hint));
        }
        match line.trim().parse() {
            Ok(code) => return Ok(code),
            Err(error) if io::stdin().is_terminal() => {
                let _ = io::stderr().write_all(format!("{error}\n").as_bytes());
            }
            Err(error) => return Err(Failure::new(Exit::Usage, error, hint)),
        }
    }
    Err(Failure::new(Exit::Usage, "invalid code", hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Port;

    /// The saved seeds, if the inviter answers at the first of `addresses`.
    fn saved_seeds(advertised: &str, typed: &str, addresses: &[&str]) -> String {
        let addresses: Vec<_> = addresses.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), 1289)).collect();
        let inviter = HostAddress::parse(typed, Port::GOSSIP).unwrap();
        seed_lines(&[advertised.parse().unwrap()], &inviter, &addresses, addresses[0]).join(" ")
    }

    #[test]
    fn typed_name_is_saved_too() {
        assert_eq!(saved_seeds("10.0.0.1:1288", "h0:1289", &["10.0.0.1"]), "10.0.0.1:1288 h0:1288");
        assert_eq!(saved_seeds("10.0.0.1:1288", "h0", &["10.1.0.1"]), "h0:1288 10.0.0.1:1288");
        assert_eq!(saved_seeds("10.0.0.1:1288", "10.0.0.1", &["10.0.0.1"]), "10.0.0.1:1288");
    }

    #[test]
    fn name_that_affects_advertising_is_omitted() {
        assert_eq!(saved_seeds("10.0.0.1:1288", "h0", &["10.0.0.1", "fd00::1"]), "10.0.0.1:1288");
        assert_eq!(saved_seeds("10.1.0.1:1288", "h0", &["10.1.0.1", "10.0.0.1"]), "10.1.0.1:1288");
        assert_eq!(saved_seeds("127.0.0.1:1288", "localhost", &["127.0.0.1"]), "127.0.0.1:1288");
    }
}
