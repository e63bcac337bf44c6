//! Names the running daemon that prevents another from starting, and says what to do instead.

use std::fs;
use std::path::Path;

use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, ClientError, DaemonSelector, Refusal, SkipReason};
use crate::config::paths::{DaemonEndpoint, DaemonScope};
use crate::config::values::Port;
use crate::config::{DaemonSettings, DefaultOrExplicitPath, Environment, user_install};
use crate::os::process::{privileges, processes};
use crate::os::shell;

/// For a user who cannot read the running daemon's key.
const OWN_NETWORK_HINT: &str = "to start a separate network, use other ports and a key from 'peermon keygen FILE': --user -p PORT -l PORT --key-file FILE";

/// The error to report if a running daemon has one of the ports in `settings`. It asks the daemon on the requested
/// client port, or else on the default one.
pub(super) fn find(settings: &DaemonSettings, environment: &Environment) -> Option<Failure> {
    let daemon = match RunningDaemon::query(settings.client_port, environment) {
        Ok(daemon) => daemon,
        Err(ClientError::NoDaemon(_)) => {
            let daemon = RunningDaemon::query(Port::CLIENT, environment).ok()?;
            // Each daemon also uses the next port.
            if daemon.port.abs_diff(settings.port.get()) > 1 {
                return None;
            }
            daemon
        }
        Err(error) if settings.tcp => return other_user_failure(&error, settings.client_port),
        Err(_) => return None,
    };

    let RunningDaemon { pid, port, client_port, .. } = daemon;
    let name = if daemon.is_private { "your private daemon" } else { "the system daemon" };
    let message = format!("{name} is already running (process {pid}, port {port}, client port {client_port})");
    // If the two daemons' gossip ports do not overlap, only the client port conflicts.
    let is_gossip_port_free = port.abs_diff(settings.port.get()) > 1;
    let has_other_ports = port != settings.port.get() || client_port != settings.client_port;
    // Whether the new daemon is assumed to have the running daemon's key, with which it could join that network.
    let shares_key = daemon.is_private || (settings.scope == DaemonScope::System && privileges::current_uid() == 0);

    let mut second_daemon_hint = daemon.other_ports_hint(settings);
    if shares_key && matches!(settings.seeds, DefaultOrExplicitPath::Default(_)) {
        second_daemon_hint += &format!("; to connect the two, write 127.0.0.1:{port} to a seed file and add -f FILE");
    }
    // Assume that the user wants a second daemon if they chose free gossip ports, or changed a port and have the key.
    // Otherwise, they probably meant the running daemon.
    if is_gossip_port_free || (has_other_ports && shares_key) {
        return Some(Failure::new(Exit::Usage, message, second_daemon_hint));
    }

    let alternative = if daemon.is_private { second_daemon_hint } else { OWN_NETWORK_HINT.to_owned() };
    // A user who starts a private daemon does not mean to change the system's.
    let is_unrelated = settings.scope == DaemonScope::User && !daemon.is_private;
    let marker = if daemon.is_private { user_install::collector_marker(environment, client_port) } else { None };
    let hint = match (settings.is_monitor_only, daemon.is_collector) {
        _ if is_unrelated => format!("inspect it with 'peermon status'; {alternative}"),
        (true, false) => match marker {
            Some(marker) => daemon.private_collector_hint(&marker),
            None => format!("to make it a collector, {}", daemon.system_collector_commands(true)),
        },
        (false, true) if daemon.is_private => {
            format!("it is a collector; to make it accept work, {}", daemon.private_restart_commands(""))
        }
        (false, true) => {
            format!("it is a collector; to make it accept work, {}", daemon.system_collector_commands(false))
        }
        (true, true) => match marker.filter(|marker| marker.exists()) {
            Some(marker) => {
                let remove = format!("rm {} && ", shell::quote_path(&marker));
                format!(
                    "it is a collector already; to make it accept work, {}",
                    daemon.private_restart_commands(&remove)
                )
            }
            None => format!("it is a collector already; {alternative}"),
        },
        (false, false) => format!("inspect it with 'peermon status'; {alternative}"),
    };
    Some(Failure::new(Exit::Usage, message, hint))
}

/// The error to report if `error` shows that another user has the client port.
fn other_user_failure(error: &ClientError, client_port: Port) -> Option<Failure> {
    let uid = match error {
        ClientError::Refused(reason) => match Refusal::classify(reason) {
            Refusal::PrivateDaemon { owner_uid } => owner_uid,
            _ => return None,
        },
        ClientError::Untrusted(attempts) => attempts.iter().find_map(|attempt| match attempt.why {
            SkipReason::Stranger { uid } if matches!(attempt.at, DaemonEndpoint::Tcp(_)) => Some(uid),
            SkipReason::Stranger { .. } | SkipReason::Io(_) | SkipReason::Unknown => None,
        })?,
        _ => return None,
    };

    let owner = processes::user_name(uid);
    let message = format!("{owner} is using client port {client_port}, probably for a private daemon");
    Some(Failure::new(Exit::Usage, message, OWN_NETWORK_HINT))
}

struct RunningDaemon {
    pid: u32,
    port: u16,
    client_port: Port,
    is_private: bool,
    is_collector: bool,
}

impl RunningDaemon {
    fn query(client_port: Port, environment: &Environment) -> Result<Self, ClientError> {
        let mut client = Client::connect(&DaemonSelector::OfPort(client_port), environment)?;
        let status = client.status()?;
        let table = client.hosts()?;
        Ok(Self {
            pid: status.pid,
            port: status.port,
            client_port,
            is_private: client.checkup()?.private,
            is_collector: table.hosts.iter().any(|host| host.id == table.own && host.collector),
        })
    }

    /// Suggests free ports in place of those in `settings` that this daemon has.
    fn other_ports_hint(&self, settings: &DaemonSettings) -> String {
        let client_option = format!("-l {}", daemon_commands::free_client_port());
        if self.port.abs_diff(settings.port.get()) > 1 {
            return format!("a second daemon also needs its own client port: {client_option}");
        }

        let hint = format!(
            "each daemon uses two ports, this one {} and {}; for a second daemon, try -p {}",
            self.port,
            self.port.saturating_add(1),
            daemon_commands::free_gossip_port(self.port)
        );
        if self.client_port == settings.client_port { format!("{hint} {client_option}") } else { hint }
    }

    /// The instruction to set `host.collector` and restart the system daemon.
    fn system_collector_commands(&self, is_collector: bool) -> String {
        let sudo = shell::sudo_prefix();
        let set = shell::peermon_as_root(&format!("settings set host.collector {is_collector}"));
        match daemon_commands::service(DaemonScope::System, "restart") {
            Some(restart) => format!("run: {set} && {restart}"),
            None => format!("run this, then start it again: {set} && {sudo}kill {}", self.pid),
        }
    }

    /// The role is stored in `marker`, because `host.collector` would apply to every host that shares the home.
    fn private_collector_hint(&self, marker: &Path) -> String {
        let store = format!("{}touch {} && ", shell::mkdir_command_prefix(marker, ""), shell::quote_path(marker));
        format!("to make it a collector until you remove this file, {}", self.private_restart_commands(&store))
    }

    /// The instruction to restart this private daemon. `prefix` is the start of the command line.
    fn private_restart_commands(&self, prefix: &str) -> String {
        // Restarting the unit would not end a daemon that was started by hand.
        let control_groups = fs::read_to_string(format!("/proc/{}/cgroup", self.pid)).unwrap_or_default();
        if control_groups.contains("/peermon.service")
            && let Some(restart) = daemon_commands::service(DaemonScope::User, "restart")
        {
            return format!("run: {prefix}{restart}");
        }

        let mut command = "peermon daemon --user".to_owned();
        if self.port != Port::GOSSIP.get() || self.client_port != Port::CLIENT {
            command += &format!(" -p {} -l {}", self.port, self.client_port);
        }
        format!("run this, followed by any other options that it needs: {prefix}{command} --stop && {command} --detach")
    }
}
