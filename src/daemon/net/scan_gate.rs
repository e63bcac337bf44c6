//! Decides whether the local addresses must be scanned again. A scan takes hundreds of system calls; asking netlink
//! whether anything changed takes one.

use std::net::SocketAddr;
use std::time::Duration;

use tracing::info;

use crate::daemon::file_limit::SPARE_FDS_THRESHOLD;
use crate::model::Timestamp;
use crate::os::net::netlink::NetworkChangeMonitor;

/// Scans that must confirm the current address. The kernel announces some changes before it has completed them.
const CONFIRMING_SCANS: u8 = 2;

/// Longest time without a scan, for changes that the kernel does not announce, such as sysctl settings.
const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// Tracks whether the last scan is still valid. The default value always asks for a scan.
#[derive(Debug, Default)]
pub(crate) struct InterfaceScanThrottle {
    changes: Option<NetworkChangeMonitor>,
    /// The peers whose routes were scanned.
    peers: Vec<SocketAddr>,
    confirmations: u8,
    last_scan: Timestamp,
}

impl InterfaceScanThrottle {
    /// Subscribes to changes, or logs why that is not possible. `file_limit` is the limit on open files.
    pub fn subscribe(file_limit: u64) -> Self {
        let changes = if file_limit < SPARE_FDS_THRESHOLD {
            Err(format!("the limit of {file_limit} open files leaves none for netlink"))
        } else {
            NetworkChangeMonitor::subscribe().map_err(|error| format!("cannot use AF_NETLINK: {error}"))
        };
        let changes = changes.inspect_err(|error| info!("polling for address changes, which uses more CPU: {error}"));
        Self { changes: changes.ok(), ..Self::default() }
    }

    /// Whether a scan could give a new result.
    pub fn needs_scan(&mut self, now: Timestamp, peers: &[SocketAddr]) -> bool {
        if self.changes.as_ref().is_none_or(NetworkChangeMonitor::take_change_notifications) || self.peers != peers {
            peers.clone_into(&mut self.peers);
            self.invalidate();
        }
        self.confirmations < CONFIRMING_SCANS || now.since(self.last_scan) >= SCAN_INTERVAL_MAX
    }

    /// Records a scan that found the advertised addresses unchanged.
    pub fn record_unchanged_scan(&mut self, now: Timestamp) {
        (self.confirmations, self.last_scan) = (self.confirmations.saturating_add(1), now);
    }

    /// Requests scans, because another input of the choice changed.
    pub fn invalidate(&mut self) {
        self.confirmations = 0;
    }
}
