//! Helps a second daemon on one machine to join the first, which its seed file lists as, for example, `127.0.0.1:1288`.
//!
//! Daemons on loopback and on the network reject each other's addresses, so `peermon daemon` looks up which kind the
//! first one uses. `--detach` also waits until the two have met.

use std::thread;
use std::time::{Duration, Instant};

use super::detach::{POLL_INTERVAL, STARTUP_TIMEOUT};
use crate::cli::console::Console;
use crate::cli::daemon_commands::LOOPBACK_ADVICE;
use crate::client::{Client, local_daemons};
use crate::config::seeds::{self, HostAddress};
use crate::config::{AllowedFileTypes, DaemonSettings, Environment};
use crate::model::{DaemonStatus, HostView};

/// Time for a seed to answer, since a script may have started it at the same moment.
const SEED_STARTUP_GRACE: Duration = Duration::from_millis(500);

/// The status of the first daemon. `None` if there is none, or if the settings already choose the new daemon's address.
pub(super) fn status(settings: &DaemonSettings, environment: &Environment) -> Option<DaemonStatus> {
    if settings.advertise.is_some() || settings.interface.is_some() {
        return None;
    }

    let ports = local_seed_ports(settings)?;
    let start_time = Instant::now();
    loop {
        let is_last_attempt = start_time.elapsed() >= SEED_STARTUP_GRACE;
        let status = find_local_seed(&ports, environment).map(|(_, status)| status);
        if status.is_some() || is_last_attempt {
            return status;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until a daemon that is listed as a loopback seed knows the daemon with these `settings`.
pub(super) fn wait_until_joined(settings: &DaemonSettings, environment: &Environment, console: &Console) {
    let Some(ports) = local_seed_ports(settings) else { return };
    let Some((mut client, seed)) = find_local_seed(&ports, environment) else { return };
    if seed.waits_for.is_some() {
        return console.warn(format_args!("the daemon on port {} has no address; {LOOPBACK_ADVICE}", seed.port));
    }

    let is_new_daemon = |host: &HostView| {
        let has_metrics = host.state.is_available() && host.load1_hundredths.is_some() && host.cores.is_some();
        host.port == settings.port.get() && has_metrics
    };

    let start_time = Instant::now();
    while start_time.elapsed() < STARTUP_TIMEOUT {
        if client.hosts().is_ok_and(|table| table.hosts.iter().any(is_new_daemon)) {
            return;
        }
        thread::sleep(POLL_INTERVAL);
    }
    console.warn(format_args!(
        "the daemon on port {} does not list this one yet; run 'peermon doctor -p {}'",
        seed.port, settings.client_port
    ));
}

/// The ports of the other daemons that are listed as loopback seeds, if there are any.
fn local_seed_ports(settings: &DaemonSettings) -> Option<Vec<u16>> {
    // Skip a seed file that is a pipe: it can be read only once, and the daemon needs it.
    let path = settings.seeds.path();
    if !path.is_file() {
        return None;
    }

    let (seeds, _) = seeds::read(path, AllowedFileTypes::Any, settings.port).ok()?;
    let ports: Vec<u16> = seeds.iter().filter_map(loopback_port).filter(|port| *port != settings.port.get()).collect();
    if ports.is_empty() { None } else { Some(ports) }
}

fn find_local_seed(ports: &[u16], environment: &Environment) -> Option<(Client, DaemonStatus)> {
    local_daemons::connect_all(None, environment).find_map(|mut client| {
        let status = client.status().ok()?;
        ports.contains(&status.port).then_some((client, status))
    })
}

fn loopback_port(seed: &HostAddress) -> Option<u16> {
    match seed {
        HostAddress::Address(address) => address.ip().is_loopback().then_some(address.port()),
        HostAddress::Name(name, port) => (name.as_str() == "localhost").then_some(*port),
    }
}
