//! Reads the network interfaces from /sys and determines which of them lead to other hosts.

use std::fs;
use std::path::Path;

use nix::net::if_::if_nametoindex;

/// Whether an interface leads to other hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkState {
    /// It does, as far as the kernel knows.
    External,
    /// A bridge with only containers or virtual machines attached. It has the same address on every host.
    HostInternal,
    /// It has no carrier, or is a bridge with nothing attached.
    Disconnected,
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
    may_be_vm_or_container_link: bool,
    /// The bridge that it is a port of.
    master: Option<String>,
}

/// The name of the loopback interface.
pub(super) const LOOPBACK_INTERFACE_NAME: &str = "lo";

/// The bridge names that container and virtual machine managers use.
const BRIDGE_PREFIXES: [&str; 12] = [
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
pub fn list_links() -> Vec<Link> {
    let Ok(dir) = fs::read_dir("/sys/class/net") else { return Vec::new() };
    dir.filter_map(|entry| read_link_info(&entry.ok()?.path())).filter(is_in_this_namespace).collect()
}

/// /sys may show a different network namespace from the process's own.
fn is_in_this_namespace(link: &Link) -> bool {
    if_nametoindex(&*link.name) == Ok(link.index)
}

/// Classifies the interface `name` among `links`.
#[must_use]
pub fn link_state(name: &str, links: &[Link]) -> LinkState {
    let state_implied_by_name =
        if has_virtual_bridge_name(name) { LinkState::HostInternal } else { LinkState::External };
    let Some(link) = links.iter().find(|link| link.name == name) else { return state_implied_by_name };
    if !link.has_carrier {
        return LinkState::Disconnected;
    }
    if !link.is_bridge {
        return state_implied_by_name;
    }

    let mut ports = links.iter().filter(|port| port.master.as_deref() == Some(name)).peekable();
    if ports.peek().is_none() {
        LinkState::Disconnected
    } else if ports.all(|port| port.may_be_vm_or_container_link) {
        LinkState::HostInternal
    } else {
        state_implied_by_name
    }
}

fn has_virtual_bridge_name(name: &str) -> bool {
    let is_docker_network_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_numeric = |rest: &str| rest.bytes().all(|byte| byte.is_ascii_digit());
    name.strip_prefix("br-").is_some_and(is_docker_network_id)
        || BRIDGE_PREFIXES.iter().any(|bridge| name.strip_prefix(bridge).is_some_and(is_numeric))
}

/// Reads an interface from `/sys/class/net`.
fn read_link_info(dir: &Path) -> Option<Link> {
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap_or_default().trim().to_owned();
    let master = fs::read_link(dir.join("master")).ok();
    Some(Link {
        index: read("ifindex").parse().ok()?,
        name: dir.file_name()?.to_str()?.to_owned(),
        // Many interfaces without a cable report an unknown state.
        has_carrier: matches!(&*read("operstate"), "up" | "unknown"),
        is_bridge: dir.join("bridge").is_dir(),
        may_be_vm_or_container_link: may_be_vm_or_container_link(dir, &read("uevent"), &read("iflink")),
        master: master.and_then(|master| Some(master.file_name()?.to_str()?.to_owned())),
    })
}

/// Whether the interface could be a `veth` end, `tun`, `tap` or `dummy`: it is virtual and has no device type. That
/// excludes a bond, VLAN or VXLAN. A `team` is excluded by its lower devices, and an IP tunnel by its `iflink` of 0.
fn may_be_vm_or_container_link(dir: &Path, uevent: &str, iflink: &str) -> bool {
    let is_virtual = fs::canonicalize(dir).is_ok_and(|path| path.starts_with("/sys/devices/virtual"));
    is_virtual && !uevent.contains("DEVTYPE=") && iflink != "0" && !is_stacked(dir)
}

/// Whether the interface sends through another one.
pub(crate) fn is_stacked(interface: &Path) -> bool {
    let mut entries = fs::read_dir(interface).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().as_encoded_bytes().starts_with(b"lower_"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::kernel::{self, Feature};

    fn link(name: &str, kind: &str, master: &str, has_carrier: bool) -> Link {
        Link {
            name: name.to_owned(),
            has_carrier,
            is_bridge: kind == "bridge",
            may_be_vm_or_container_link: kind == "end",
            master: Some(master.to_owned()).filter(|master| !master.is_empty()),
            ..Link::default()
        }
    }

    #[test]
    fn distinguishes_internal_bridges_from_uplinks() {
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
            ("lo", LinkState::External),
            ("eth0", LinkState::External),
            ("eth1", LinkState::Disconnected),
            ("docker0", LinkState::Disconnected),
            ("lab", LinkState::Disconnected),
            ("br0", LinkState::External),
            ("vmbr1", LinkState::HostInternal),
            ("docker1", LinkState::HostInternal),
            ("wg0", LinkState::External),
            ("eth2", LinkState::External),
            // The kernel does not list these.
            ("virbr0", LinkState::HostInternal),
            ("br-0123456789ab", LinkState::HostInternal),
            ("podman3", LinkState::HostInternal),
            ("br-uplink", LinkState::External),
            ("dockerlan", LinkState::External),
            ("enp3s0", LinkState::External),
        ] {
            assert_eq!(link_state(name, &links), expected, "{name}");
        }
    }

    #[test]
    fn lists_loopback_interface() {
        if kernel::skip_without(Feature::InterfacesInSysfs) {
            return;
        }
        let links = list_links();
        let loopback = links.iter().find(|link| link.name == LOOPBACK_INTERFACE_NAME).unwrap();
        assert_eq!((loopback.index, loopback.has_carrier, loopback.is_bridge), (1, true, false));
    }
}
