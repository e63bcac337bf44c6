//! Derives a private network's ports from the user ID, so that users avoid each other without coordination.
//!
//! A *private network* runs under one user's account. User 1000 first tries ports 13000 and 13001 for gossip and 13002
//! for clients. If one is taken on any host, the next block starts at 15991.

use super::host_profile::HostProfile;
use crate::config::values::Port;

/// Each user gets a block of three ports: two for gossip and one for clients. The range is above well-known services
/// and below the ephemeral ports, which start at 32768.
const FIRST_PORT: u32 = 10_000;
const PORTS_PER_BLOCK: u32 = 3;
const PORT_BLOCK_COUNT: u32 = 7_000;

/// The distance to the next candidate block after a conflict. It is large enough to skip the first choices of
/// neighbouring user IDs.
const PORT_BLOCK_STRIDE: u32 = 997;

/// Candidate blocks to try before giving up.
const PORT_BLOCK_ATTEMPTS_MAX: u32 = 8;

/// By default, only root can bind lower ports.
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

/// The ports of one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Ports {
    /// The first of two consecutive UDP ports.
    #[serde(rename = "port")]
    pub gossip: Port,
    /// Identifies the network to clients on each host.
    #[serde(rename = "client_port")]
    pub client: Port,
}

/// Ports given on the command line.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestedPorts {
    /// `-p`
    pub gossip: Option<Port>,
    /// `-l`
    pub client: Option<Port>,
}

impl Ports {
    /// Prefers the requested ports, then the network's existing ones, then the first block that is free on all `hosts`.
    pub(crate) fn choose(requested: RequestedPorts, existing: Option<Self>, hosts: &[&HostProfile]) -> Option<Self> {
        let running_ports = || {
            let daemon = hosts.iter().find_map(|profile| profile.daemon.as_ref());
            daemon.map(|daemon| daemon.ports)
        };
        let apply_requested_ports = |ports: Self| Self {
            gossip: requested.gossip.unwrap_or(ports.gossip),
            client: requested.client.unwrap_or(ports.client),
        };
        if let Some(ports) = existing.or_else(running_ports) {
            return Some(apply_requested_ports(ports));
        }

        let uid = hosts.first().map_or(0, |profile| profile.uid);
        let is_usable = |ports: &Self| {
            !ports.client_port_overlaps_gossip()
                && hosts.iter().all(|profile| ports.are_free_on_host(profile, requested))
        };
        Self::candidates(uid).map(apply_requested_ports).find(is_usable)
    }

    /// The blocks that user `uid` tries, in order.
    pub(crate) fn candidates(uid: u32) -> impl Iterator<Item = Self> {
        (0..PORT_BLOCK_ATTEMPTS_MAX).map(move |attempt| Self::candidate_port_block(uid, attempt))
    }

    /// The first candidate block of user `uid`.
    pub fn default_for_uid(uid: u32) -> Self {
        Self::candidate_port_block(uid, 0)
    }

    /// Candidate block number `attempt` of user `uid`.
    fn candidate_port_block(uid: u32, attempt: u32) -> Self {
        let gossip =
            FIRST_PORT + (uid % PORT_BLOCK_COUNT + attempt * PORT_BLOCK_STRIDE) % PORT_BLOCK_COUNT * PORTS_PER_BLOCK;
        let port = |number: u32| number.to_string().parse().expect("all blocks are below 32768");
        Self { gossip: port(gossip), client: port(gossip + 2) }
    }

    /// Whether the client port equals a gossip port. The protocols differ, but sharing a number is confusing.
    pub fn client_port_overlaps_gossip(&self) -> bool {
        [self.gossip.get(), self.gossip.next_port()].contains(&self.client.get())
    }

    /// Why the daemon running on a host could not move to these ports. The ports that it holds count as free, and a
    /// host without a daemon has no conflict.
    pub(crate) fn find_port_conflict(&self, profile: &HostProfile) -> Option<String> {
        let current_ports = profile.daemon.as_ref()?.ports;
        let current_udp_ports = [current_ports.gossip.get(), current_ports.gossip.next_port()];
        let new_udp_ports = [self.gossip.get(), self.gossip.next_port()];

        if let Some(port) = new_udp_ports
            .iter()
            .find(|port| !current_udp_ports.contains(port) && profile.udp_ports_in_use.contains(port))
        {
            Some(format!("UDP port {port} is in use"))
        } else if self.client != current_ports.client && profile.tcp_ports_in_use.contains(&self.client.get()) {
            Some(format!("TCP port {} is in use", self.client))
        } else if self.gossip != current_ports.gossip && self.gossip.get() < FIRST_UNPRIVILEGED_PORT && profile.uid != 0
        {
            Some(format!("only root can bind UDP port {}", self.gossip))
        } else {
            None
        }
    }

    /// Requested ports are not checked here; the daemon reports a conflict itself.
    fn are_free_on_host(&self, profile: &HostProfile, requested: RequestedPorts) -> bool {
        let are_gossip_ports_free =
            || [self.gossip.get(), self.gossip.next_port()].iter().all(|port| !profile.udp_ports_in_use.contains(port));
        (requested.gossip.is_some() || are_gossip_ports_free())
            && (requested.client.is_some() || !profile.tcp_ports_in_use.contains(&self.client.get()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::admin::deploy::protocol::DeployedDaemon;

    fn profile(uid: u32, udp: &[u16], tcp: &[u16]) -> HostProfile {
        HostProfile {
            user: None,
            build_id: None,
            os_and_architecture: String::new(),
            glibc_minor: None,
            uid,
            seed_address: None,
            data_dir: String::new(),
            shared_home_id: None,
            version: None,
            daemon: None,
            udp_ports_in_use: udp.iter().copied().collect(),
            tcp_ports_in_use: tcp.iter().copied().collect(),
        }
    }

    fn running_daemon(ports: Ports) -> DeployedDaemon {
        DeployedDaemon { version: String::new(), ports, files: String::new(), saying: None, build: None }
    }

    fn chosen_ports(requested: RequestedPorts, existing: Option<Ports>, hosts: &[HostProfile]) -> Option<(u16, u16)> {
        let chosen = Ports::choose(requested, existing, &hosts.iter().collect::<Vec<_>>());
        chosen.map(|ports| (ports.gossip.get(), ports.client.get()))
    }

    #[test]
    fn default_ports_are_unique_per_user() {
        let mut all_ports = BTreeSet::new();
        for uid in 0..7_000 {
            let Ports { gossip, client } = Ports::candidate_port_block(uid, 0);
            for port in [gossip.get(), gossip.next_port(), client.get()] {
                assert!((10_000..32_768).contains(&port) && all_ports.insert(port), "{uid}: {port}");
            }
        }
        // The documented formula.
        assert_eq!(chosen_ports(RequestedPorts::default(), None, &[profile(1000, &[], &[])]), Some((13_000, 13_002)));
    }

    #[test]
    fn port_ranges_in_use_on_any_host_are_skipped() {
        let free = profile(1000, &[], &[]);
        for taken in [profile(1000, &[13_000], &[]), profile(1000, &[13_001], &[]), profile(1000, &[], &[13_002])] {
            assert_eq!(chosen_ports(RequestedPorts::default(), None, &[free.clone(), taken]), Some((15_991, 15_993)));
        }
        // A client port is TCP, the others are UDP.
        assert_eq!(
            chosen_ports(RequestedPorts::default(), None, &[profile(1000, &[13_002], &[13_000])]),
            Some((13_000, 13_002))
        );
        let all_ports: Vec<u16> = (10_000..32_768).collect();
        assert_eq!(chosen_ports(RequestedPorts::default(), None, &[profile(1000, &all_ports, &[])]), None);
    }

    #[test]
    fn port_choice_prefers_requested_then_existing_then_default() {
        let port = |number: &str| number.parse().unwrap();
        let existing = Some(Ports { gossip: port("4000"), client: port("4002") });
        let requested = |gossip: Option<&str>, client: Option<&str>| RequestedPorts {
            gossip: gossip.map(port),
            client: client.map(port),
        };
        let mut running_host = profile(1000, &[5_000, 5_001], &[5_002]);
        running_host.daemon = Some(running_daemon(Ports { gossip: port("5000"), client: port("5002") }));
        let hosts = [profile(1000, &[], &[]), running_host];
        assert_eq!(chosen_ports(RequestedPorts::default(), existing, &hosts), Some((4_000, 4_002)));
        assert_eq!(chosen_ports(RequestedPorts::default(), None, &hosts), Some((5_000, 5_002)));
        assert_eq!(chosen_ports(requested(Some("6000"), None), existing, &hosts), Some((6_000, 4_002)));
        assert_eq!(chosen_ports(requested(Some("6000"), Some("6002")), None, &[]), Some((6_000, 6_002)));
        // Requested ports apply even if in use. The remaining ones are free and distinct.
        let free = [profile(1000, &[6_000], &[6_002, 13_002])];
        assert_eq!(chosen_ports(requested(Some("6000"), Some("6002")), None, &free), Some((6_000, 6_002)));
        assert_eq!(chosen_ports(requested(Some("6000"), None), None, &free), Some((6_000, 15_993)));
        assert_eq!(chosen_ports(requested(Some("15992"), None), None, &free), Some((15_992, 18_984)));
    }

    #[test]
    fn port_conflicts_are_detected_before_ports_change() {
        let port = |number: &str| number.parse().unwrap();
        let ports = |gossip, client| Ports { gossip: port(gossip), client: port(client) };
        // Ports of the daemon itself, of another program, and privileged ones.
        let mut running_host = profile(1000, &[5_000, 5_001, 6_001], &[5_002, 7_000]);
        assert_eq!(
            ports("6000", "6002").find_port_conflict(&running_host),
            None,
            "without a running daemon, the new one reports the conflict"
        );
        running_host.daemon = Some(running_daemon(Ports { gossip: port("5000"), client: port("5002") }));
        for free in [ports("5000", "5002"), ports("5001", "5003"), ports("4000", "4002")] {
            assert_eq!(free.find_port_conflict(&running_host), None, "{free:?}");
        }
        for (conflicting, reason) in [
            (ports("6000", "6003"), "UDP port 6001 is in use"),
            (ports("4000", "7000"), "TCP port 7000 is in use"),
            (ports("23", "4002"), "only root can bind UDP port 23"),
        ] {
            assert_eq!(conflicting.find_port_conflict(&running_host).as_deref(), Some(reason));
        }
        running_host.uid = 0;
        assert_eq!(ports("23", "4002").find_port_conflict(&running_host), None);
    }
}
