//! Decides whether the local addresses must be scanned again. A scan takes hundreds of system calls; asking netlink
//! whether anything changed takes one.

use std::net::SocketAddr;
use std::time::Duration;

use tracing::info;

use crate::daemon::file_limit::LOW_FILE_LIMIT_THRESHOLD;
use crate::model::Timestamp;
use crate::os::net::netlink::NetworkChangeMonitor;

/// Scans that must confirm the current address. The kernel announces some changes before it has completed them.
const UNCHANGED_SCANS_REQUIRED: u8 = 2;

/// Longest time without a scan, for changes that the kernel does not announce, such as sysctl settings.
const SCAN_INTERVAL_MAX: Duration = Duration::from_mins(5);

/// Tracks whether the last scan is still valid. The default value always asks for a scan.
#[derive(Debug, Default)]
pub(crate) struct InterfaceScanThrottle {
    change_monitor: Option<NetworkChangeMonitor>,
    /// The peers whose routes were scanned.
    peers: Vec<SocketAddr>,
    unchanged_scan_count: u8,
    last_scan_time: Timestamp,
}

impl InterfaceScanThrottle {
    /// Subscribes to changes, or logs why that is not possible. `file_limit` is the limit on open files.
    pub fn with_change_monitor(file_limit: u64) -> Self {
        let change_monitor = if file_limit < LOW_FILE_LIMIT_THRESHOLD {
            Err(format!("the limit of {file_limit} open files leaves none for netlink"))
        } else {
            NetworkChangeMonitor::subscribe().map_err(|error| format!("cannot use AF_NETLINK: {error}"))
        };
        if let Err(error) = &change_monitor {
            info!("polling for address changes, which uses more CPU: {error}");
        }
        Self { change_monitor: change_monitor.ok(), ..Self::default() }
    }

    /// Whether a scan could give a new result.
    pub fn needs_scan(&mut self, now: Timestamp, peers: &[SocketAddr]) -> bool {
        if self.change_monitor.as_ref().is_none_or(NetworkChangeMonitor::take_change_notifications)
            || self.peers != peers
        {
            peers.clone_into(&mut self.peers);
            self.invalidate();
        }
        self.unchanged_scan_count < UNCHANGED_SCANS_REQUIRED || now.since(self.last_scan_time) >= SCAN_INTERVAL_MAX
    }

    /// Records a scan that found the advertised addresses unchanged.
    pub fn record_unchanged_scan(&mut self, now: Timestamp) {
        self.unchanged_scan_count = self.unchanged_scan_count.saturating_add(1);
        self.last_scan_time = now;
    }

    /// Requests scans, because another input of the choice changed.
    pub fn invalidate(&mut self) {
        self.unchanged_scan_count = 0;
    }
}
