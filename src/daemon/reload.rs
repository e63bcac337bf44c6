//! Reloads the configuration on SIGHUP, in a separate thread so that a hung file server cannot block gossip. At most
//! one reload runs at a time.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tracing::warn;

use super::command::{CoreCommand, ReloadedConfig};
use super::files::{read_keyring, read_seeds, read_valid_ips};
use super::hints::file_error_hint;
use super::stalls::StallTracker;
use super::waker::WakingSender;
use crate::config::paths::DaemonPaths;
use crate::config::{DaemonConfigSources, DaemonSettings};
use crate::model::Timestamp;
use crate::os::fs::fuse;

/// After this long, the reload is logged as blocked and systemd is notified that the daemon is ready.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the files are being read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ReloadState {
    #[default]
    Idle,
    Running(Timestamp),
    /// Still running, and already logged as blocked.
    Overdue,
}

impl ReloadState {
    /// Starts a reload unless one is running. Returns whether it started.
    pub fn start(
        &mut self,
        now: Timestamp,
        source: &DaemonConfigSources,
        running_settings: &DaemonSettings,
        stalls: &StallTracker,
        result_sender: &WakingSender<CoreCommand>,
    ) -> bool {
        if *self != Self::Idle {
            return false;
        }

        let source = source.clone();
        let running_settings = running_settings.clone();
        let stalls = stalls.clone();
        let result_sender = result_sender.clone();
        let reload_task = move || {
            // Fails only during shutdown.
            let _ = result_sender
                .send(CoreCommand::ReloadFinished(read_config(&source, &running_settings, &stalls).map(Box::new)));
        };

        let is_thread_spawned = thread::Builder::new().name("files".to_owned()).spawn(reload_task).is_ok();
        if is_thread_spawned {
            *self = Self::Running(now);
        }
        is_thread_spawned
    }

    /// Returns true once when the reload becomes overdue.
    pub fn mark_overdue_if_timed_out(&mut self, now: Timestamp) -> bool {
        match self {
            Self::Running(since) if now.since(*since) >= RELOAD_TIMEOUT => {
                *self = Self::Overdue;
                true
            }
            Self::Running(_) | Self::Idle | Self::Overdue => false,
        }
    }
}

/// Returns `new` with the running values of the settings that need a restart, and logs those that differ.
fn revert_settings_needing_restart(running_settings: &DaemonSettings, mut new: DaemonSettings) -> DaemonSettings {
    fn keep_running_value<T: Clone + PartialEq>(key: &str, running_value: &T, new: &mut T) {
        if running_value != new {
            warn!("restart the daemon to apply the new value of {key}");
            new.clone_from(running_value);
        }
    }

    keep_running_value("log", &running_settings.log, &mut new.log);
    keep_running_value("[gossip] port", &running_settings.port, &mut new.port);
    keep_running_value("[gossip] interval", &running_settings.interval, &mut new.interval);
    keep_running_value("[gossip] network", &running_settings.network, &mut new.network);
    keep_running_value("[gossip] max_datagram", &running_settings.max_datagram, &mut new.max_datagram);
    keep_running_value("[gossip] authentic", &running_settings.signs_records, &mut new.signs_records);
    keep_running_value("[gossip] discovery", &running_settings.discovery, &mut new.discovery);
    keep_running_value("[host] collector", &running_settings.is_monitor_only, &mut new.is_monitor_only);
    keep_running_value("[host] advertise", &running_settings.advertise, &mut new.advertise);
    keep_running_value("[host] interface", &running_settings.interface, &mut new.interface);
    keep_running_value("[client] port", &running_settings.client_port, &mut new.client_port);
    keep_running_value("[client] tcp", &running_settings.tcp, &mut new.tcp);
    keep_running_value("[client] legacy_port", &running_settings.legacy_port, &mut new.legacy_port);
    keep_running_value("[sense] paths", &running_settings.monitored_dirs, &mut new.monitored_dirs);
    keep_running_value("[history] hours", &running_settings.history_hours, &mut new.history_hours);
    keep_running_value("[history] people", &running_settings.history_records_users, &mut new.history_records_users);
    new
}

fn read_config(
    source: &DaemonConfigSources,
    running_settings: &DaemonSettings,
    stalls: &StallTracker,
) -> Result<ReloadedConfig, String> {
    // A child process tries each read first, because a thread that hangs on FUSE would make the daemon unkillable.
    let track_file_read = |path: &Path| {
        let stall_guard = stalls.track_call(&Arc::from(format!("reading {}", path.display())));
        fuse::read_in_child_process(path);
        stall_guard
    };

    let settings_path =
        DaemonPaths::for_scope(source.scope, &source.environment).map(|paths| paths.settings).unwrap_or_default();
    let settings = {
        let _stall_guard = track_file_read(&settings_path);
        revert_settings_needing_restart(running_settings, source.read().map_err(|error| error.to_string())?)
    };
    let seeds = {
        let _stall_guard = track_file_read(settings.seeds.path());
        read_seeds(&settings).map_err(|error| error.to_string())?
    };
    let allowed_networks = {
        let _stall_guard = track_file_read(settings.valid_ips.path());
        read_valid_ips(&settings).map_err(|error| error.to_string())?
    };
    let keyring = {
        let _stall_guard = track_file_read(settings.key.path());
        read_keyring(&settings).map_err(|error| format!("{error} (hint: {})", file_error_hint(&error)))?
    };
    Ok(ReloadedConfig { settings, seeds, allowed_networks, keyring })
}
