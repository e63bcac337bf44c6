//! `machines.txt`: the seed hosts. Each line has a host, a range or a comma-separated list.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use super::lines::{FileWarning, TextSource, WARNINGS_MAX, content_lines, read_text};
use super::values::{Port, ValueError};
use crate::model::HostName;
use crate::model::parse::{excerpt, hostlist};

/// The maximum number of seed hosts. Each is contacted once a second at startup.
pub const MACHINES_MAX: usize = 1000;

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Machine {
    /// An IP address and port.
    Address(SocketAddr),
    /// A name, which is resolved when it is used, and a port.
    Name(HostName, u16),
}

/// An error while parsing a [`Machine`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MachineError {
    /// An invalid host name or address.
    #[error("'{0}' is neither an address nor a host name")]
    Host(String),
    /// An invalid port or host range.
    #[error(transparent)]
    Port(#[from] ValueError),
}

impl Machine {
    /// Parses `IP:PORT`, `NAME:PORT` or `[IPv6]:PORT`. If the port is omitted, `default` is used.
    pub fn parse(text: &str, default: Port) -> Result<Self, MachineError> {
        if let Ok(address) = IpAddr::from_str(text) {
            return Ok(Self::Address((address.to_canonical(), default.get()).into()));
        }
        let wrong = || MachineError::Host(excerpt(text));
        if let Some(rest) = text.strip_prefix('[') {
            let (address, port) = rest.split_once(']').ok_or_else(wrong)?;
            let address = IpAddr::V6(Ipv6Addr::from_str(address).map_err(|_| wrong())?).to_canonical();
            let port = if port.is_empty() { default } else { port.strip_prefix(':').ok_or_else(wrong)?.parse()? };
            return Ok(Self::Address((address, port.get()).into()));
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, port.parse()?),
            None => (text, default),
        };
        if let Ok(address) = IpAddr::from_str(host) {
            return Ok(Self::Address((address, port.get()).into()));
        }
        // Text that ends in a number is a mistyped address, not a name (RFC 3696, 2).
        let mistyped = host
            .strip_suffix('.')
            .unwrap_or(host)
            .rsplit('.')
            .next()
            .is_some_and(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        match HostName::typed(host) {
            Ok(name) if !mistyped => Ok(Self::Name(name, port.get())),
            Ok(_) | Err(_) => Err(wrong()),
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

/// Reads the seed hosts at `path`, with a warning for each invalid line. `default` is the port for entries without one.
pub fn read(path: &Path, source: TextSource, default: Port) -> io::Result<(Vec<Machine>, Vec<FileWarning>)> {
    Ok(parse(path, &read_text(path, source)?, default))
}

/// Parses `text`, the contents of the file at `path`. Returns the seed hosts and a warning for each invalid line.
#[must_use]
pub fn parse(path: &Path, text: &str, default: Port) -> (Vec<Machine>, Vec<FileWarning>) {
    let mut machines = Vec::new();
    let mut findings = Vec::new();
    for (line, content) in content_lines(text) {
        let mut warn = |what| findings.push(FileWarning { file: path.into(), line, what });
        let entries = hostlist::expand_line(content).map_err(MachineError::from);
        let parse = |entries: Vec<String>| {
            entries.iter().map(|entry| Machine::parse(entry, default)).collect::<Result<Vec<_>, _>>()
        };
        match entries.and_then(parse) {
            Ok(more) => machines.extend(more),
            Err(error) => warn(format!("{error}; line ignored")),
        }
        let what = if machines.len() > MACHINES_MAX {
            format!("only the first {MACHINES_MAX} seed hosts are used")
        } else if findings.len() == WARNINGS_MAX {
            "too many invalid lines; the rest of the file is ignored".to_owned()
        } else {
            continue;
        };
        findings.push(FileWarning { file: path.into(), line, what });
        break;
    }
    machines.truncate(MACHINES_MAX);
    (machines, findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_names_and_ports_are_read_as_in_the_old_manual_and_beyond() {
        let text = "# seeds\n130.58.68.76:1288\n130.58.68.165 # no port\nlab-1.example.edu:1300\r\n\n  lab-2\n\
                    [2001:db8::1]:1301\n[2001:db8::2]\n2001:db8::3\n";
        let (machines, findings) = parse(Path::new("machines.txt"), text, Port::GOSSIP);
        assert_eq!(findings, []);
        let address = |text: &str| Machine::Address(text.parse().unwrap());
        let name = |text: &str, port| Machine::Name(text.parse().unwrap(), port);
        assert_eq!(
            machines,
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
    fn a_bad_line_is_found_with_its_number_and_the_rest_is_used() {
        let text = "256.256.256.256:1288\nnode1:99999\nnode2\n-oProxyCommand=x\n[::1\nnode3:x\n\u{fffd}\n";
        let (machines, findings) = parse(Path::new("m.txt"), text, Port::GOSSIP);
        assert_eq!(machines, [Machine::Name("node2".parse().unwrap(), 1288)]);
        assert_eq!(findings.iter().map(|finding| finding.line).collect::<Vec<_>>(), [1, 2, 4, 5, 6, 7]);
        assert_eq!(
            findings[0].to_string(),
            "m.txt:1: '256.256.256.256:1288' is neither an address nor a host name; line ignored"
        );
        assert!(findings[1].to_string().contains("'99999' is not a port"), "{}", findings[1]);
    }

    #[test]
    fn a_name_of_the_machines_file_may_end_in_a_dot_and_leads_where_it_leads_without() {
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
            let machine = Machine::parse(text, Port::GOSSIP);
            assert_eq!(machine.map(|machine| machine.to_string()).ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn ranges_are_expanded() {
        let (machines, findings) = parse(Path::new("m.txt"), "n[1-2]:7, m\nLab hosts\nn[1-99999999]\n", Port::GOSSIP);
        assert_eq!(machines.iter().map(ToString::to_string).collect::<Vec<_>>(), ["n1:7", "n2:7", "m:1288"]);
        assert_eq!(findings.iter().map(|finding| finding.line).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn an_endless_list_ends_somewhere() {
        let (machines, findings) = parse(Path::new("m.txt"), &"node\n".repeat(1002), Port::GOSSIP);
        assert_eq!((machines.len(), findings.len()), (1000, 1));
    }
}
