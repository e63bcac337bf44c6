//! Reloads the configuration on SIGHUP, in a separate thread so that a hung file server cannot block gossip. At most
//! one reload runs at a time.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tracing::warn;

use super::core::CoreCommand;
use super::files::{read_keyring, read_machines, read_valid_ips};
use super::stalls::StallTracker;
use super::waker::WakingSender;
use crate::cluster::session::Keyring;
use crate::config::paths::DaemonPaths;
use crate::config::seeds::Machine;
use crate::config::{DaemonSettings, DaemonSource};
use crate::model::{NetworkList, Timestamp};
use crate::os::fs::fuse;

/// After this long, the reload is logged as blocked and systemd is notified that the daemon is ready.
const PATIENCE: Duration = Duration::from_secs(2);

/// The reloaded configuration.
#[derive(Debug)]
pub(super) struct FilesRead {
    pub settings: DaemonSettings,
    pub machines: Vec<Machine>,
    pub valid: NetworkList,
    pub keyring: Keyring,
}

/// Whether the files are being read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reload {
    #[default]
    Idle,
    Begun(Timestamp),
    /// Still running, and already logged as blocked.
    Late,
}

impl Reload {
    /// Starts a reload unless one is running. Returns whether it started.
    pub fn begin(
        &mut self,
        now: Timestamp,
        source: &DaemonSource,
        running: &DaemonSettings,
        board: &StallTracker,
        done: &WakingSender<CoreCommand>,
    ) -> bool {
        if *self != Self::Idle {
            return false;
        }
        let (source, running, board, done) = (source.clone(), running.clone(), board.clone(), done.clone());
        let read = move || {
            // Fails only during shutdown.
            let _ = done.send(CoreCommand::FilesRead(read_again(&source, &running, &board).map(Box::new)));
        };
        let begun = thread::Builder::new().name("files".to_owned()).spawn(read).is_ok();
        if begun {
            *self = Self::Begun(now);
        }
        begun
    }

    /// Returns true once when the reload becomes overdue.
    pub fn is_late(&mut self, now: Timestamp) -> bool {
        match self {
            Self::Begun(since) if now.since(*since) >= PATIENCE => {
                *self = Self::Late;
                true
            }
            Self::Begun(_) | Self::Idle | Self::Late => false,
        }
    }
}

/// Returns `new` with the running values of the settings that need a restart, and logs those that differ.
fn keep_startup_settings(running: &DaemonSettings, mut new: DaemonSettings) -> DaemonSettings {
    fn keep<T: Clone + PartialEq>(key: &str, running: &T, new: &mut T) {
        if running != new {
            warn!("restart the daemon to apply the new value of {key}");
            new.clone_from(running);
        }
    }
    keep("log", &running.log, &mut new.log);
    keep("[gossip] port", &running.port, &mut new.port);
    keep("[gossip] interval", &running.interval, &mut new.interval);
    keep("[gossip] network", &running.network, &mut new.network);
    keep("[gossip] max_datagram", &running.max_datagram, &mut new.max_datagram);
    keep("[gossip] authentic", &running.authentic, &mut new.authentic);
    keep("[gossip] discovery", &running.discovery, &mut new.discovery);
    keep("[host] collector", &running.collector, &mut new.collector);
    keep("[host] advertise", &running.advertise, &mut new.advertise);
    keep("[host] interface", &running.interface, &mut new.interface);
    keep("[client] port", &running.client_port, &mut new.client_port);
    keep("[client] tcp", &running.tcp, &mut new.tcp);
    keep("[client] legacy_port", &running.legacy_port, &mut new.legacy_port);
    keep("[sense] paths", &running.folders, &mut new.folders);
    keep("[history] hours", &running.history_hours, &mut new.history_hours);
    keep("[history] people", &running.history_has_people, &mut new.history_has_people);
    new
}

fn read_again(source: &DaemonSource, running: &DaemonSettings, board: &StallTracker) -> Result<FilesRead, String> {
    let reading = |path: &Path| {
        let reading = board.begin(&Arc::from(format!("reading {}", path.display())));
        fuse::go_first(path);
        reading
    };
    let usual = DaemonPaths::of(source.realm, &source.environment).map(|paths| paths.settings).unwrap_or_default();
    let settings = {
        let _reading = reading(&usual);
        keep_startup_settings(running, source.read().map_err(|error| error.to_string())?)
    };
    let machines = {
        let _reading = reading(settings.machines.path());
        read_machines(&settings).map_err(|error| error.to_string())?
    };
    let valid = {
        let _reading = reading(settings.valid_ips.path());
        read_valid_ips(&settings).map_err(|error| error.to_string())?
    };
    let keyring = {
        let _reading = reading(settings.key.path());
        read_keyring(&settings).map_err(|error| error.to_string())?
    };
    Ok(FilesRead { settings, machines, valid, keyring })
}
