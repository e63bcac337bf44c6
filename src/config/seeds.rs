//! `machines.txt`: the seed hosts. Each line has a host, a range or a comma-separated list.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use super::lines::{AllowedFileTypes, FileWarning, WARNINGS_MAX, content_lines, read_text};
use super::values::{Port, ValueError};
use crate::model::HostName;
use crate::model::parse::{excerpt, hostlist};

/// The maximum number of seed hosts. Each is contacted once a second at startup.
pub const SEEDS_MAX: usize = 1000;

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostAddress {
    /// An IP address and port.
    Address(SocketAddr),
    /// A name, which is resolved when it is used, and a port.
    Name(HostName, u16),
}

/// An error while parsing a [`HostAddress`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostAddressError {
    /// An invalid host name or address.
    #[error("'{0}' is neither an address nor a host name")]
    Host(String),
    /// An invalid port or host range.
    #[error(transparent)]
    Port(#[from] ValueError),
}

impl HostAddress {
    /// Parses `IP:PORT`, `NAME:PORT` or `[IPv6]:PORT`. If the port is omitted, `default_port` is used.
    pub fn parse(text: &str, default_port: Port) -> Result<Self, HostAddressError> {
        if let Ok(address) = IpAddr::from_str(text) {
            return Ok(Self::Address((address.to_canonical(), default_port.get()).into()));
        }

        let invalid_host = || HostAddressError::Host(excerpt(text));
        if let Some(rest) = text.strip_prefix('[') {
            let (address, port) = rest.split_once(']').ok_or_else(invalid_host)?;
            let address = IpAddr::V6(Ipv6Addr::from_str(address).map_err(|_| invalid_host())?).to_canonical();
            let port = if port.is_empty() {
                default_port
            } else {
                port.strip_prefix(':').ok_or_else(invalid_host)?.parse()?
            };
            return Ok(Self::Address((address, port.get()).into()));
        }

        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, port.parse()?),
            None => (text, default_port),
        };
        if let Ok(address) = IpAddr::from_str(host) {
            return Ok(Self::Address((address, port.get()).into()));
        }

        // Text that ends in a number is a mistyped address, not a name (RFC 3696, 2).
        let is_mistyped_address = host
            .strip_suffix('.')
            .unwrap_or(host)
            .rsplit('.')
            .next()
            .is_some_and(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        match HostName::parse_user_input(host) {
            Ok(name) if !is_mistyped_address => Ok(Self::Name(name, port.get())),
            Ok(_) | Err(_) => Err(invalid_host()),
        }
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

/// Reads the seed hosts at `path`, with a warning for each invalid line. Entries without a port get `default_port`.
pub fn read(
    path: &Path,
    allowed_file_types: AllowedFileTypes,
    default_port: Port,
) -> io::Result<(Vec<HostAddress>, Vec<FileWarning>)> {
    Ok(parse(path, &read_text(path, allowed_file_types)?, default_port))
}

/// Parses `text`, the contents of the file at `path`. Returns the seed hosts and a warning for each invalid line.
#[must_use]
pub fn parse(path: &Path, text: &str, default_port: Port) -> (Vec<HostAddress>, Vec<FileWarning>) {
    let mut seeds = Vec::new();
    let mut warnings = Vec::new();
    for (line, content) in content_lines(text) {
        let mut warn = |message| warnings.push(FileWarning { file: path.into(), line, message });
        let entries = hostlist::expand_line(content).map_err(HostAddressError::from);
        let parse = |entries: Vec<String>| {
            entries.iter().map(|entry| HostAddress::parse(entry, default_port)).collect::<Result<Vec<_>, _>>()
        };
        match entries.and_then(parse) {
            Ok(line_seeds) => seeds.extend(line_seeds),
            Err(error) => warn(format!("{error}; line ignored")),
        }

        let message = if seeds.len() > SEEDS_MAX {
            format!("only the first {SEEDS_MAX} seed hosts are used")
        } else if warnings.len() == WARNINGS_MAX {
            "too many invalid lines; the rest of the file is ignored".to_owned()
        } else {
            continue;
        };
        warnings.push(FileWarning { file: path.into(), line, message });
        break;
    }

    seeds.truncate(SEEDS_MAX);
    (seeds, warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_addresses_names_and_ports_are_parsed() {
        let text = "# seeds\n130.58.68.76:1288\n130.58.68.165 # no port\nlab-1.example.edu:1300\r\n\n  lab-2\n\
                    [2001:db8::1]:1301\n[2001:db8::2]\n2001:db8::3\n";
        let (seeds, warnings) = parse(Path::new("machines.txt"), text, Port::GOSSIP);
        assert_eq!(warnings, []);
        let address = |text: &str| HostAddress::Address(text.parse().unwrap());
        let name = |text: &str, port| HostAddress::Name(text.parse().unwrap(), port);
        assert_eq!(
            seeds,
            [
                address("130.58.68.76:1288"),
                address("130.58.68.165:1288"),
                name("lab-1.example.edu", 1300),
                name("lab-2", 1288),
                address("[2001:db8::1]:1301"),
                address("[2001:db8::2]:1288"),
                address("[2001:db8::3]:1288"),
            ]
        );
    }

    #[test]
    fn invalid_seed_line_is_reported_and_skipped() {
        let text = "256.256.256.256:1288\nnode1:99999\nnode2\n-oProxyCommand=x\n[::1\nnode3:x\n\u{fffd}\n";
        let (seeds, warnings) = parse(Path::new("m.txt"), text, Port::GOSSIP);
        assert_eq!(seeds, [HostAddress::Name("node2".parse().unwrap(), 1288)]);
        assert_eq!(warnings.iter().map(|warning| warning.line).collect::<Vec<_>>(), [1, 2, 4, 5, 6, 7]);
        assert_eq!(
            warnings[0].to_string(),
            "m.txt:1: '256.256.256.256:1288' is neither an address nor a host name; line ignored"
        );
        assert!(warnings[1].to_string().contains("'99999' is not a port"), "{}", warnings[1]);
    }

    #[test]
    fn trailing_dot_in_name_is_ignored() {
        for (text, expected) in [
            ("ns1.lab.test.", Some("ns1.lab.test:1288")),
            ("ns1.lab.test.:1300", Some("ns1.lab.test:1300")),
            ("lab-2.", Some("lab-2:1288")),
            ("LAB-2.", Some("LAB-2:1288")),
            ("ns1.lab.test..", None),
            (".", None),
            ("..", None),
            (".:1288", None),
            ("10.0.0.1.", None),
            ("10.0.0.1.:1288", None),
            ("256.256.256.256.", None),
            ("::1.", None),
            ("[::1].", None),
        ] {
            let seed = HostAddress::parse(text, Port::GOSSIP);
            assert_eq!(seed.map(|seed| seed.to_string()).ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn seed_host_ranges_are_expanded() {
        let (seeds, warnings) = parse(Path::new("m.txt"), "n[1-2]:7, m\nLab hosts\nn[1-99999999]\n", Port::GOSSIP);
        assert_eq!(seeds.iter().map(ToString::to_string).collect::<Vec<_>>(), ["n1:7", "n2:7", "m:1288"]);
        assert_eq!(warnings.iter().map(|warning| warning.line).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn seed_list_is_truncated_at_limit() {
        let (seeds, warnings) = parse(Path::new("m.txt"), &"node\n".repeat(1002), Port::GOSSIP);
        assert_eq!((seeds.len(), warnings.len()), (1000, 1));
    }
}
