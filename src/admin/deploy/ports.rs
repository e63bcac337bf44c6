//! Derives a private network's ports from the user ID, so that users avoid each other without coordination.

use super::host_profile::HostProfile;
use crate::config::values::Port;

/// Each user gets a block of three ports: two for gossip and one for clients. The range is above well-known services
/// and below the ephemeral ports, which start at 32768.
const FIRST: u32 = 10_000;
const EACH: u32 = 3;
const PLACES: u32 = 7_000;

/// The distance to the next candidate block after a conflict. It is large enough to skip the first choices of
/// neighbouring user IDs.
const STRIDE: u32 = 997;

/// Candidate blocks to try before giving up.
const TRIES: u32 = 8;

/// By default, only root can bind lower ports.
const PRIVILEGED_BELOW: u16 = 1_024;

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
    pub(crate) fn settle(requested: RequestedPorts, known: Option<Self>, hosts: &[&HostProfile]) -> Option<Self> {
        let running = || {
            let daemon = hosts.iter().find_map(|profile| profile.daemon.as_ref());
            daemon.map(|daemon| daemon.ports)
        };
        let fitted = |ports: Self| Self {
            gossip: requested.gossip.unwrap_or(ports.gossip),
            client: requested.client.unwrap_or(ports.client),
        };
        if let Some(ports) = known.or_else(running) {
            return Some(fitted(ports));
        }
        let uid = hosts.first().map_or(0, |profile| profile.uid);
        let will_do =
            |ports: &Self| !ports.clash() && hosts.iter().all(|profile| ports.are_free_on(profile, requested));
        (0..TRIES).map(|place| fitted(Self::of(uid, place))).find(will_do)
    }

    /// The first candidate block of user `uid`.
    pub fn first(uid: u32) -> Self {
        Self::of(uid, 0)
    }

    /// Candidate block number `place` of user `uid`.
    fn of(uid: u32, place: u32) -> Self {
        let gossip = FIRST + (uid % PLACES + place * STRIDE) % PLACES * EACH;
        let port = |number: u32| number.to_string().parse().expect("FIRST + PLACES * EACH is below 32768");
        Self { gossip: port(gossip), client: port(gossip + 2) }
    }

    /// Whether the client port equals a gossip port. The protocols differ, but sharing a number is confusing.
    pub fn clash(&self) -> bool {
        [self.gossip.get(), self.gossip.above()].contains(&self.client.get())
    }

    /// Why the daemon running on a host could not move to these ports.
    pub(crate) fn conflict(&self, profile: &HostProfile) -> Option<String> {
        let daemon = profile.daemon.as_ref()?.ports;
        let own = [daemon.gossip.get(), daemon.gossip.above()];
        let wanted = [self.gossip.get(), self.gossip.above()];
        if let Some(port) = wanted.iter().find(|port| !own.contains(port) && profile.udp.contains(port)) {
            Some(format!("UDP port {port} is in use"))
        } else if self.client != daemon.client && profile.tcp.contains(&self.client.get()) {
            Some(format!("TCP port {} is in use", self.client))
        } else if self.gossip != daemon.gossip && self.gossip.get() < PRIVILEGED_BELOW && profile.uid != 0 {
            Some(format!("only root can bind UDP port {}", self.gossip))
        } else {
            None
        }
    }

    /// Requested ports are not checked here; the daemon reports a conflict itself.
    fn are_free_on(&self, profile: &HostProfile, asked_for: RequestedPorts) -> bool {
        let gossip_is_free = || [self.gossip.get(), self.gossip.above()].iter().all(|port| !profile.udp.contains(port));
        (asked_for.gossip.is_some() || gossip_is_free())
            && (asked_for.client.is_some() || !profile.tcp.contains(&self.client.get()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::admin::deploy::protocol::NetDaemon;

    fn profile(uid: u32, udp: &[u16], tcp: &[u16]) -> HostProfile {
        HostProfile {
            system: String::new(),
            glibc: None,
            uid,
            place: None,
            folder: String::new(),
            home: None,
            version: None,
            daemon: None,
            udp: udp.iter().copied().collect(),
            tcp: tcp.iter().copied().collect(),
        }
    }

    fn running(ports: Ports) -> NetDaemon {
        NetDaemon { version: String::new(), ports, files: String::new(), saying: None }
    }

    fn settled(requested: RequestedPorts, known: Option<Ports>, hosts: &[HostProfile]) -> Option<(u16, u16)> {
        let settled = Ports::settle(requested, known, &hosts.iter().collect::<Vec<_>>());
        settled.map(|ports| (ports.gossip.get(), ports.client.get()))
    }

    #[test]
    fn the_ports_of_two_users_differ_and_are_nobody_elses() {
        let mut all = BTreeSet::new();
        for uid in 0..7_000 {
            let Ports { gossip, client } = Ports::of(uid, 0);
            for port in [gossip.get(), gossip.above(), client.get()] {
                assert!((10_000..32_768).contains(&port) && all.insert(port), "{uid}: {port}");
            }
        }
        // The documented formula.
        assert_eq!(settled(RequestedPorts::default(), None, &[profile(1000, &[], &[])]), Some((13_000, 13_002)));
    }

    #[test]
    fn where_a_port_is_taken_on_any_host_the_next_place_is_picked() {
        let free = profile(1000, &[], &[]);
        for taken in [profile(1000, &[13_000], &[]), profile(1000, &[13_001], &[]), profile(1000, &[], &[13_002])] {
            assert_eq!(settled(RequestedPorts::default(), None, &[free.clone(), taken]), Some((15_991, 15_993)));
        }
        // A client port is TCP, the others are UDP.
        assert_eq!(
            settled(RequestedPorts::default(), None, &[profile(1000, &[13_002], &[13_000])]),
            Some((13_000, 13_002))
        );
        let all: Vec<u16> = (10_000..32_768).collect();
        assert_eq!(settled(RequestedPorts::default(), None, &[profile(1000, &all, &[])]), None);
    }

    #[test]
    fn flags_win_over_what_the_network_has_and_that_over_what_is_picked() {
        let port = |number: &str| number.parse().unwrap();
        let known = Some(Ports { gossip: port("4000"), client: port("4002") });
        let requested = |gossip: Option<&str>, client: Option<&str>| RequestedPorts {
            gossip: gossip.map(port),
            client: client.map(port),
        };
        let mut runs = profile(1000, &[5_000, 5_001], &[5_002]);
        runs.daemon = Some(running(Ports { gossip: port("5000"), client: port("5002") }));
        let hosts = [profile(1000, &[], &[]), runs];
        assert_eq!(settled(RequestedPorts::default(), known, &hosts), Some((4_000, 4_002)));
        assert_eq!(settled(RequestedPorts::default(), None, &hosts), Some((5_000, 5_002)));
        assert_eq!(settled(requested(Some("6000"), None), known, &hosts), Some((6_000, 4_002)));
        assert_eq!(settled(requested(Some("6000"), Some("6002")), None, &[]), Some((6_000, 6_002)));
        // Requested ports apply even if in use. The remaining ones are free and distinct.
        let free = [profile(1000, &[6_000], &[6_002, 13_002])];
        assert_eq!(settled(requested(Some("6000"), Some("6002")), None, &free), Some((6_000, 6_002)));
        assert_eq!(settled(requested(Some("6000"), None), None, &free), Some((6_000, 15_993)));
        assert_eq!(settled(requested(Some("15992"), None), None, &free), Some((15_992, 18_984)));
    }

    #[test]
    fn a_daemon_goes_on_with_other_ports_only_where_it_can_have_them() {
        let port = |number: &str| number.parse().unwrap();
        let ports = |gossip, client| Ports { gossip: port(gossip), client: port(client) };
        // Ports of the daemon itself, of another program, and privileged ones.
        let mut runs = profile(1000, &[5_000, 5_001, 6_001], &[5_002, 7_000]);
        assert_eq!(ports("6000", "6002").conflict(&runs), None, "where none runs, the daemon says so itself");
        runs.daemon = Some(running(Ports { gossip: port("5000"), client: port("5002") }));
        for free in [ports("5000", "5002"), ports("5001", "5003"), ports("4000", "4002")] {
            assert_eq!(free.conflict(&runs), None, "{free:?}");
        }
        for (barred, why) in [
            (ports("6000", "6003"), "UDP port 6001 is in use"),
            (ports("4000", "7000"), "TCP port 7000 is in use"),
            (ports("23", "4002"), "only root can bind UDP port 23"),
        ] {
            assert_eq!(barred.conflict(&runs).as_deref(), Some(why));
        }
        runs.uid = 0;
        assert_eq!(ports("23", "4002").conflict(&runs), None);
    }
}
