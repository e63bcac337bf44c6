//! Parses what a remote host reports about its platform and deployment state, and compares versions.
//!
//! `peermon net` uses this *profile* to choose the executable, the ports and the seed hosts.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::error::HostError;
use super::protocol::{AgentReply, DeployedDaemon};
use super::remote::RemoteReply;
use crate::cli::render::versions::version_sort_key;
use crate::config::ssh_hosts::parse_user;
use crate::model::is_advertisable;
use crate::os::net::{listeners, udp};

/// The information that bootstrap.sh reports about a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostProfile {
    /// `uname -sm`
    pub os_and_architecture: String,
    /// The glibc minor version; `None` without glibc.
    pub glibc_minor: Option<u32>,
    /// The remote user's ID.
    pub uid: u32,
    /// The remote user's name, if it has one.
    pub user: Option<String>,
    /// The seed entry for this host: the address that ssh connected to, or else its name.
    pub seed_address: Option<String>,
    /// The remote data directory.
    pub data_dir: String,
    /// A marker that is equal on hosts that share the data directory.
    pub shared_home_id: Option<String>,
    /// The version of the installed executable.
    pub version: Option<String>,
    /// Its [`build_id`](super::executables::build_id), if its agent reports one.
    pub build_id: Option<String>,
    /// The deployed daemon, if it is running.
    pub daemon: Option<DeployedDaemon>,
    /// UDP ports in use.
    pub udp_ports_in_use: BTreeSet<u16>,
    /// TCP ports with a listener.
    pub tcp_ports_in_use: BTreeSet<u16>,
}

impl HostProfile {
    /// Parses a reply.
    pub fn from_reply(reply: RemoteReply) -> Result<Self, HostError> {
        Self::parse(reply).ok_or(HostError::BadReply("malformed host information in the reply"))
    }

    fn parse(reply: RemoteReply) -> Option<Self> {
        Some(Self {
            os_and_architecture: reply.first_value_for_keyword("system")?.to_owned(),
            glibc_minor: reply.first_value_for_keyword("libc").and_then(parse_glibc_minor),
            uid: reply.first_value_for_keyword("uid")?.parse().ok()?,
            user: reply.first_value_for_keyword("user").and_then(|name| parse_user(name).ok()),
            seed_address: seed_address(reply.first_value_for_keyword("reached"), reply.first_value_for_keyword("name")),
            data_dir: reply.first_value_for_keyword("folder")?.to_owned(),
            shared_home_id: reply.first_value_for_keyword("home").map(str::to_owned),
            version: reply.version().map(str::to_owned),
            build_id: reply.first_value_for_keyword("build").map(str::to_owned),
            udp_ports_in_use: reply
                .values_for_keyword("udp")
                .filter_map(udp::parse_socket)
                .map(|socket| socket.port)
                .collect(),
            tcp_ports_in_use: reply.values_for_keyword("tcp").filter_map(listeners::parse_listening_port).collect(),
            daemon: if let Some(AgentReply::Daemon(daemon)) = reply.agent_reply { daemon } else { None },
        })
    }
}

/// From `getconf GNU_LIBC_VERSION`, or the first line of `ldd --version`.
fn parse_glibc_minor(version_line: &str) -> Option<u32> {
    let is_glibc = version_line.to_ascii_lowercase().contains("libc") && !version_line.contains("musl");
    if !is_glibc {
        return None;
    }

    let version = version_line.split(' ').next_back()?;
    version.strip_prefix("2.")?.parse().ok()
}

/// The server address in `SSH_CONNECTION`, or `name` if that address is missing, loopback or link-local. A
/// daemon advertises the address from which it reaches its seeds, and cannot advertise a link-local one.
fn seed_address(ssh_connection: Option<&str>, name: Option<&str>) -> Option<String> {
    let address = ssh_connection.and_then(|ssh_connection| ssh_connection.split(' ').nth(2)?.parse::<IpAddr>().ok());
    let address = address.map(|address| address.to_canonical()).filter(|address| is_advertisable(*address));
    address.map(|address| address.to_string()).or_else(|| name.map(str::to_owned))
}

/// Whether `version` precedes `reference`. An unparsable version counts as older.
pub(crate) fn is_older_version(version: &str, reference: &str) -> bool {
    version_sort_key(version) < version_sort_key(reference)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_versions_sort_before_valid_versions() {
        for (version, reference) in [
            ("1.9.0", "2.0.0"),
            ("2.0.0-dev", "2.0.0"),
            ("2.9.0", "2.10.0"),
            ("2.9.0-rc.2", "2.9.0-rc.10"),
            ("2.0.0-dev", "2.0.1-dev"),
            ("", "2.0.0-dev"),
            ("two", "2.0.0-dev"),
        ] {
            assert!(
                is_older_version(version, reference) && !is_older_version(reference, version),
                "{version} {reference}"
            );
        }
        assert!(!is_older_version("2.0.0-dev", "2.0.0-dev"));
    }

    #[test]
    fn seed_address_comes_from_ssh_connection_if_routable() {
        let seed_for = |ssh_connection: &str| seed_address(Some(ssh_connection), Some("node1")).unwrap();
        assert_eq!(seed_for("10.9.0.254 50000 10.9.0.1 22"), "10.9.0.1");
        assert_eq!(seed_for("::1 50000 2001:db8::1 22"), "2001:db8::1");
        assert_eq!(seed_for("169.254.0.2 50000 169.254.0.1 22"), "node1");
        for local_only in ["127.0.0.1 1 127.0.0.1 22", "::1 1 ::1 22", "fe80::2%eth0 1 fe80::1%eth0 22", "", "x"] {
            assert_eq!(seed_for(local_only), "node1", "{local_only}");
        }
    }
}
