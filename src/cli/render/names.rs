//! One name or address per line, for scripts.

use crate::model::HostView;

/// How a host is identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostNamingMode {
    /// Its name.
    Names,
    /// Its advertised address (`-I`).
    Addresses,
}

impl HostNamingMode {
    /// The name or address of `host`.
    #[must_use]
    pub fn format_host(self, host: &HostView) -> String {
        match self {
            Self::Names => host.name.to_string(),
            Self::Addresses => host.address.to_string(),
        }
    }
}

/// Formats `hosts`, one per line.
#[must_use]
pub fn hosts(hosts: &[&HostView], naming: HostNamingMode) -> String {
    hosts.iter().map(|host| naming.format_host(host) + "\n").collect()
}
