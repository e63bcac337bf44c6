//! Reads the network interfaces from /sys and determines which of them lead to other hosts.

use std::fs;
use std::path::Path;

use nix::net::if_::if_nametoindex;

/// Whether an interface leads to other hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkState {
    /// It does, as far as the kernel knows.
    Outward,
    /// A bridge with only containers or virtual machines attached. It has the same address on every host.
    Inward,
    /// It has no carrier, or is a bridge with nothing attached.
    Idle,
}

/// A link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The kernel's interface index.
    index: u32,
    name: String,
    has_carrier: bool,
    is_bridge: bool,
    /// Whether it could be the endpoint of a container or virtual machine: it has neither hardware nor a lower device.
    is_end: bool,
    /// The bridge that it is a port of.
    master: Option<String>,
}

/// The name of the loopback interface.
pub(super) const LOOPBACK: &str = "lo";

/// The bridge names that container and virtual machine managers use.
const BRIDGES: [&str; 12] = [
    "docker",
    "virbr",
    "podman",
    "cni-podman",
    "cni",
    "lxcbr",
    "lxdbr",
    "incusbr",
    "vboxnet",
    "vmnet",
    "nerdctl",
    "mpqemubr",
];

/// All interfaces in this network namespace, or none if the kernel does not list them.
#[must_use]
pub fn links() -> Vec<Link> {
    let Ok(folder) = fs::read_dir("/sys/class/net") else { return Vec::new() };
    folder.filter_map(|entry| link_at(&entry.ok()?.path())).filter(is_of_this_network).collect()
}

/// /sys may show a different network namespace from the process's own.
fn is_of_this_network(link: &Link) -> bool {
    if_nametoindex(&*link.name) == Ok(link.index)
}

/// Classifies the interface `name` among `links`.
#[must_use]
pub fn standing(name: &str, links: &[Link]) -> LinkState {
    let by_name = if is_called_as_a_bridge(name) { LinkState::Inward } else { LinkState::Outward };
    let Some(link) = links.iter().find(|link| link.name == name) else { return by_name };
    if !link.has_carrier {
        return LinkState::Idle;
    }
    if !link.is_bridge {
        return by_name;
    }
    let mut ports = links.iter().filter(|port| port.master.as_deref() == Some(name)).peekable();
    if ports.peek().is_none() {
        LinkState::Idle
    } else if ports.all(|port| port.is_end) {
        LinkState::Inward
    } else {
        by_name
    }
}

fn is_called_as_a_bridge(name: &str) -> bool {
    let is_dockers = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let follows = |rest: &str| rest.bytes().all(|byte| byte.is_ascii_digit());
    name.strip_prefix("br-").is_some_and(is_dockers)
        || BRIDGES.iter().any(|bridge| name.strip_prefix(bridge).is_some_and(follows))
}

/// Reads an interface from `/sys/class/net`.
fn link_at(folder: &Path) -> Option<Link> {
    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap_or_default().trim().to_owned();
    let master = fs::read_link(folder.join("master")).ok();
    Some(Link {
        index: read("ifindex").parse().ok()?,
        name: folder.file_name()?.to_str()?.to_owned(),
        // Many interfaces without a cable report an unknown state.
        has_carrier: matches!(&*read("operstate"), "up" | "unknown"),
        is_bridge: folder.join("bridge").is_dir(),
        is_end: is_end(folder, &read("uevent"), &read("iflink")),
        master: master.and_then(|master| Some(master.file_name()?.to_str()?.to_owned())),
    })
}

/// A `veth` end, `tun`, `tap` or `dummy` has no device type, whereas a bond, VLAN or VXLAN has one. A `team` has lower
/// devices, and a tunnel's other end is not on this host.
fn is_end(folder: &Path, uevent: &str, iflink: &str) -> bool {
    let is_virtual = fs::canonicalize(folder).is_ok_and(|path| path.starts_with("/sys/devices/virtual"));
    let has_lower = || {
        let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name().as_encoded_bytes().starts_with(b"lower_"))
    };
    is_virtual && !uevent.contains("DEVTYPE=") && iflink != "0" && !has_lower()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(name: &str, kind: &str, master: &str, has_carrier: bool) -> Link {
        Link {
            name: name.to_owned(),
            has_carrier,
            is_bridge: kind == "bridge",
            is_end: kind == "end",
            master: Some(master.to_owned()).filter(|master| !master.is_empty()),
            ..Link::default()
        }
    }

    #[test]
    fn a_bridge_without_a_way_out_is_told_from_one_that_has_the_network_behind_it() {
        let links = [
            link("lo", "", "", true),
            link("eth0", "", "br0", true),
            link("eth1", "", "", false),
            link("docker0", "bridge", "", false),
            link("lab", "bridge", "", true),
            link("br0", "bridge", "", true),
            link("vmbr1", "bridge", "", true),
            link("veth1", "end", "vmbr1", true),
            link("tap0", "end", "vmbr1", true),
            link("tap1", "end", "br0", true),
            link("docker1", "end", "", true),
            link("wg0", "wireguard", "", true),
            link("eth2", "end", "", true),
        ];
        for (name, expected) in [
            ("lo", LinkState::Outward),
            ("eth0", LinkState::Outward),
            ("eth1", LinkState::Idle),
            ("docker0", LinkState::Idle),
            ("lab", LinkState::Idle),
            ("br0", LinkState::Outward),
            ("vmbr1", LinkState::Inward),
            ("docker1", LinkState::Inward),
            ("wg0", LinkState::Outward),
            ("eth2", LinkState::Outward),
            // The kernel does not list these.
            ("virbr0", LinkState::Inward),
            ("br-0123456789ab", LinkState::Inward),
            ("podman3", LinkState::Inward),
            ("br-uplink", LinkState::Outward),
            ("dockerlan", LinkState::Outward),
            ("enp3s0", LinkState::Outward),
        ] {
            assert_eq!(standing(name, &links), expected, "{name}");
        }
    }

    #[test]
    fn the_kernel_tells_of_this_hosts_links() {
        let links = links();
        let loopback = links.iter().find(|link| link.name == LOOPBACK).unwrap();
        assert_eq!((loopback.index, loopback.has_carrier, loopback.is_bridge), (1, true, false));
    }
}
