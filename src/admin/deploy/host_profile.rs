//! A remote host's platform and deployment state, and version comparison.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::error::HostError;
use super::protocol::{AgentAnswer, NetDaemon};
use super::remote::RemoteReply;
use crate::os::net::{listeners, udp};

/// The information that bootstrap.sh reports about a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostProfile {
    /// `uname -sm`
    pub system: String,
    /// The glibc minor version; `None` without glibc.
    pub glibc: Option<u32>,
    /// The remote user's ID.
    pub uid: u32,
    /// The seed entry for this host: the address that ssh connected to, or else its name.
    pub place: Option<String>,
    /// The remote data directory.
    pub folder: String,
    /// A marker that is equal on hosts that share the data directory.
    pub home: Option<String>,
    /// The version of the installed executable.
    pub version: Option<String>,
    /// The deployed daemon, if it is running.
    pub daemon: Option<NetDaemon>,
    /// UDP ports in use.
    pub udp: BTreeSet<u16>,
    /// TCP ports with a listener.
    pub tcp: BTreeSet<u16>,
}

impl HostProfile {
    /// Parses a reply.
    pub fn read(said: RemoteReply) -> Result<Self, HostError> {
        Self::from(said).ok_or(HostError::BadReply("malformed host information in the reply"))
    }

    fn from(said: RemoteReply) -> Option<Self> {
        Some(Self {
            system: said.get("system")?.to_owned(),
            glibc: said.get("libc").and_then(glibc),
            uid: said.get("uid")?.parse().ok()?,
            place: place(said.get("reached"), said.get("name")),
            folder: said.get("folder")?.to_owned(),
            home: said.get("home").map(str::to_owned),
            version: said.version().map(str::to_owned),
            udp: said.all("udp").filter_map(udp::socket_in).map(|socket| socket.port).collect(),
            tcp: said.all("tcp").filter_map(listeners::port_in).collect(),
            daemon: if let Some(AgentAnswer::Daemon(daemon)) = said.answer { daemon } else { None },
        })
    }
}

/// From `getconf GNU_LIBC_VERSION`, or the first line of `ldd --version`.
fn glibc(said: &str) -> Option<u32> {
    let is_glibc = said.to_ascii_lowercase().contains("libc") && !said.contains("musl");
    said.split(' ').next_back().filter(|_| is_glibc)?.strip_prefix("2.")?.parse().ok()
}

/// The server address in `SSH_CONNECTION`, or `name` if that address is loopback or link-local.
fn place(reached: Option<&str>, name: Option<&str>) -> Option<String> {
    let address = reached.and_then(|reached| reached.split(' ').nth(2)?.parse::<IpAddr>().ok());
    let address = address.map(|address| address.to_canonical()).filter(|address| !address.is_loopback());
    address.map(|address| address.to_string()).or_else(|| name.map(str::to_owned))
}

/// Whether version `there` precedes `here`. An unparsable version counts as older.
pub(crate) fn is_older(there: &str, here: &str) -> bool {
    parts(there) < parts(here)
}

/// A sort key in which a pre-release precedes its release (Semantic Versioning, item 11).
fn parts(version: &str) -> Option<([u64; 3], bool, &str)> {
    let (numbers, suffix) = version.split_once('-').unwrap_or((version, ""));
    let mut numbers = numbers.split('.').map(|number| number.parse().ok());
    let three = [numbers.next()??, numbers.next()??, numbers.next()??];
    Some((three, suffix.is_empty(), suffix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_version_is_known_by_its_numbers_and_what_is_none_is_older() {
        for (there, here) in [
            ("1.9.0", "2.0.0"),
            ("2.0.0-dev", "2.0.0"),
            ("2.9.0", "2.10.0"),
            ("2.0.0-dev", "2.0.1-dev"),
            ("", "2.0.0-dev"),
            ("two", "2.0.0-dev"),
        ] {
            assert!(is_older(there, here) && !is_older(here, there), "{there} {here}");
        }
        assert!(!is_older("2.0.0-dev", "2.0.0-dev"));
    }

    #[test]
    fn others_find_a_host_where_it_was_reached_unless_that_is_only_for_itself() {
        let place = |reached: &str| place(Some(reached), Some("node1")).unwrap();
        assert_eq!(place("10.9.0.254 50000 10.9.0.1 22"), "10.9.0.1");
        assert_eq!(place("::1 50000 2001:db8::1 22"), "2001:db8::1");
        for own in ["127.0.0.1 1 127.0.0.1 22", "::1 1 ::1 22", "fe80::2%eth0 1 fe80::1%eth0 22", "", "x"] {
            assert_eq!(place(own), "node1", "{own}");
        }
    }
}
