//! A node's identity, settings and limits.

use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Body, Endpoint, HostName, NetworkList};

/// Maximum table size, including the local host: 10,000 plus room for churn, at about 1 KiB each.
pub const HOSTS_MAX: usize = 16_384;

/// The local host's identity.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    /// The host name.
    pub name: HostName,
    /// The advertised endpoint. Pass salt 0; the node changes it when needed.
    pub endpoint: Endpoint,
    /// Additional addresses.
    pub extra_addresses: Vec<IpAddr>,
    /// Metadata from the configuration. Each sample adds the measured values.
    pub encoded_metadata: Body,
    /// Ids (first hash byte) of the cluster keys, in order of preference.
    pub key_ids: Vec<u8>,
}

/// Protocol settings.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The report interval T, from 0.2 to 300 s.
    pub interval: Duration,
    /// Whether the host only collects data and accepts no work.
    pub is_monitor_only: bool,
    /// The addresses allowed to participate.
    pub allowed_networks: NetworkList,
    /// Maximum table size.
    pub hosts_max: usize,
    /// Maximum UDP payload in bytes.
    pub max_datagram_bytes: usize,
}
