//! Lets `--detach` wait for a seed on the same machine, so that the next command finds the new daemon there.

use std::thread;
use std::time::Instant;

use super::detach::{POLL_INTERVAL, STARTUP_TIMEOUT};
use crate::cli::console::Console;
use crate::cli::daemon_commands::LOOPBACK_ADVICE;
use crate::client::{Client, local_daemons};
use crate::config::seeds::{self, HostAddress};
use crate::config::{AllowedFileTypes, DaemonSettings, Environment};
use crate::model::{DaemonStatus, HostView};

/// Waits until a daemon that is listed as a loopback seed knows the daemon with these `settings`.
pub(super) fn wait_until_joined(settings: &DaemonSettings, environment: &Environment, console: &Console) {
    let Some((mut client, seed)) = find_local_seed(settings, environment) else { return };
    if seed.waits_for.is_some() {
        return console.warn(format_args!("the daemon on port {} has no address; {LOOPBACK_ADVICE}", seed.port));
    }

    // The new daemon advertises loopback until it has learned the seed's address.
    let has_fixed_address = settings.advertise.is_some() || settings.interface.is_some();
    let is_new_daemon = |host: &HostView| {
        let has_final_address = has_fixed_address || host.address.is_loopback() == seed.address.is_loopback();
        let has_metrics = host.state.is_available() && host.load1_hundredths.is_some() && host.cores.is_some();
        host.port == settings.port.get() && has_final_address && has_metrics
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

fn find_local_seed(settings: &DaemonSettings, environment: &Environment) -> Option<(Client, DaemonStatus)> {
    // A pipe can be read only once, and the daemon has done that.
    let path = settings.seeds.path();
    if !path.is_file() {
        return None;
    }

    let (seeds, _) = seeds::read(path, AllowedFileTypes::Any, settings.port).ok()?;
    let ports: Vec<u16> = seeds.iter().filter_map(loopback_port).filter(|port| *port != settings.port.get()).collect();
    if ports.is_empty() {
        return None;
    }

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
