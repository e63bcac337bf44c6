//! Chooses the hosts to which `peermon dns-update` points a DNS name, so that logins to that name reach idle hosts.
//!
//! The name gets the best hosts, but a published host stays while it is nearly as good as its replacement. This file
//! also decides whether the daemon's host table is too unreliable to publish from.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::criteria::ExclusionReason;
use super::occupancy;
use super::policy::Policy;
use super::rank::{RankedHost, Ranking, compare_by_cost, sort_by_cost};
use super::ties::{MUCH_FASTER_CLASSES, is_tied, order_ties, set_stray_tasks};
use crate::facts::{UserPresence, lacks_sshd};
use crate::model::{HostState, HostView, NetworkList, NodeId, SeededRng, is_advertisable};

/// The size from which a host counts as a server.
pub const SERVER_CPUS_MIN: u32 = 32;

/// The limits if `count` is `None`. More IPv6 addresses would overflow an answer of 512 bytes, and a client needs a
/// second address if the first host fails.
const AUTOMATIC_COUNT_MAX: usize = 16;
const AUTOMATIC_COUNT_MIN: usize = 2;

/// The address families to publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum AddressFamilies {
    /// A only.
    V4,
    /// AAAA only.
    V6,
    /// Both, as far as each host has them.
    #[default]
    Both,
}

/// The parameters of the selection.
#[derive(Clone, Debug, PartialEq)]
pub struct DnsSelection {
    /// The number of hosts, or `None` to choose it automatically.
    pub count: Option<usize>,
    /// The fraction by which a published host may be worse than its replacement, on top of the tie tolerance. Under
    /// `balanced`, with 0.15, a tolerance of 0.1 and a replacement that costs 0.3, the host may cost up to 0.46.
    pub hysteresis: f64,
    /// The address families.
    pub families: AddressFamilies,
    /// Publish only addresses in these networks. An empty list allows all.
    pub networks: NetworkList,
}

impl DnsSelection {
    /// The default of `--hysteresis`: 15%.
    pub const DEFAULT_HYSTERESIS: f64 = 0.15;

    /// The number of hosts in PeerMon 1.1. It is the default, except that `balanced` adapts it to the lab.
    pub const BASE_COUNT: usize = 5;

    /// The addresses to publish for `host`: the first suitable one of each family. The advertised address comes first,
    /// because the others may belong to host-internal bridges.
    #[must_use]
    pub fn addresses(&self, host: &HostView) -> Vec<IpAddr> {
        let publishable_addresses: Vec<IpAddr> = std::iter::once(host.address)
            .chain(host.addresses.iter().copied())
            .map(|address| address.to_canonical())
            .filter(|address| is_advertisable(*address) && self.networks.accepts(*address))
            .collect();

        let first = |is_wanted: fn(&IpAddr) -> bool| publishable_addresses.iter().copied().find(is_wanted);
        let (v4, v6) = match self.families {
            AddressFamilies::V4 => (first(IpAddr::is_ipv4), None),
            AddressFamilies::V6 => (None, first(IpAddr::is_ipv6)),
            AddressFamilies::Both => (first(IpAddr::is_ipv4), first(IpAddr::is_ipv6)),
        };
        v4.into_iter().chain(v6).collect()
    }

    /// Excludes the hosts that have no address to publish. Hosts without sshd are excluded too unless no other is left,
    /// because a client cannot tell which address is the last resort.
    pub fn exclude_unpublishable_hosts(&self, ranking: &mut Ranking<'_>) {
        // An unusable address cannot be published either, so both cases get the same reason.
        for (_, reason) in ranking.excluded.iter_mut().filter(|(_, reason)| *reason == ExclusionReason::UnusableAddress)
        {
            *reason = ExclusionReason::NoPublishableAddress;
        }

        ranking.exclude(&ExclusionReason::NoPublishableAddress, |host| self.addresses(host).is_empty());
        if ranking.eligible.iter().any(|ranked| !lacks_sshd(ranked.host)) {
            ranking.exclude(&ExclusionReason::SshdDown, lacks_sshd);
        }
    }

    /// Also allows the addresses that eligible hosts advertise outside [`Self::networks`], if users can reach them.
    ///
    /// A public address is allowed, a private one unless most workers have a public IPv4 address, and a VPN's never.
    /// `known_hosts` includes those that are down, or the decision would flip at night.
    pub fn allow_advertised_addresses(&mut self, ranking: &Ranking<'_>, known_hosts: &[HostView]) {
        let workers: Vec<&HostView> = known_hosts.iter().filter(|host| !host.collector).collect();
        let addressed = workers.iter().filter(|host| is_advertisable(host.address));
        let public_count = addressed.clone().filter(|host| has_public_ipv4(host)).count();
        let other_count = addressed.count() - public_count;

        // The history keeps no address. If any worker is public, those known only from it count as public too, because a
        // wrongly published address fails logins.
        let unknown_count = workers.iter().filter(|host| host.address.is_unspecified()).count();
        let is_public_lab = public_count > 0 && public_count + unknown_count > other_count;

        let advertised = ranking.eligible.iter().map(|ranked| ranked.host.address.to_canonical());
        let allowed = advertised.filter(|address| match AddressScope::of(*address) {
            AddressScope::Public => true,
            AddressScope::Private => !is_public_lab,
            AddressScope::Shared => false,
        });
        self.networks = self.networks.clone().with_addresses(allowed);
    }

    /// Limits the name to IPv4 if the eligible hosts have fewer distinct IPv6 than IPv4 addresses. Dual-stack clients
    /// prefer IPv6, so a few AAAA records would get all their logins.
    pub fn omit_rare_ipv6(&mut self, ranking: &mut Ranking<'_>) {
        let addresses = ranking.eligible.iter().flat_map(|ranked| self.addresses(ranked.host));
        let (ipv4, ipv6): (BTreeSet<_>, BTreeSet<_>) = addresses.partition(IpAddr::is_ipv4);
        if ipv6.len() < ipv4.len() {
            self.families = AddressFamilies::V4;
            self.exclude_unpublishable_hosts(ranking);
        }
    }

    /// The hosts that the name should point to, given the currently `published` addresses.
    ///
    /// These are the steps under the `balanced` policy. They use the costs of [`super::rank()`], where lower is better.
    /// Hosts with nearly equal costs are *tied*.
    ///
    /// 1. The caller has applied [`Self::exclude_unpublishable_hosts`].
    /// 2. Of hosts that share their addresses, only the first counts, because the others would add nothing.
    /// 3. Hosts are tied with the cheapest one as for a login. This forgives a few *stray* tasks, up to half a task per
    ///    CPU, but not on a *server* (32 CPUs or more). At a load of 30, a server would otherwise beat idle desktops.
    /// 4. Unless `count` is set, `automatic_count` decides how many hosts the name gets.
    /// 5. Up to half of the places go to servers that are tied for best and not much slower than the fastest host. An
    ///    idle server has room for its share of a class, however many sessions were forgotten on it.
    /// 6. Servers and other hosts are both taken by cost. Of tied hosts, the one with the fewest users per CPU comes
    ///    first. Stray tasks, a lower clock and three expected logins count as further users, but pending jobs do not.
    ///    Equal hosts are ordered by whether their report is late and then by id, so that a quiet lab keeps its name.
    /// 7. A published host that would lose its place keeps it if it is nearly as good as its replacement. Noise
    ///    therefore does not change the name.
    ///
    /// Other policies replace steps 3 to 6 with the order of the ranking. In step 7 they compare only costs, except
    /// that `random` keeps a published host at any cost.
    #[must_use]
    pub fn choose<'a>(
        &self,
        policy: &Policy,
        eligible: &[RankedHost<'a>],
        published: &BTreeSet<IpAddr>,
    ) -> Vec<RankedHost<'a>> {
        let mut seen = BTreeSet::new();
        let mut deduplicated_hosts: Vec<RankedHost<'a>> = Vec::new();
        for ranked in eligible {
            let previous_address_count = seen.len();
            seen.extend(self.addresses(ranked.host));
            if seen.len() > previous_address_count {
                deduplicated_hosts.push(*ranked);
            }
        }

        let is_published = |ranked: &RankedHost<'_>| {
            ranked.host.addresses.iter().chain([&ranked.host.address]).any(|address| published.contains(address))
        };

        let published_count = deduplicated_hosts.iter().filter(|ranked| is_published(ranked)).count();
        // A name that has lost a host must change anyway, so step 4 then ignores its current size.
        let current_count = published.is_subset(&seen).then_some(published_count);
        let count = self.order_for_name(policy, &mut deduplicated_hosts, current_count);

        let (best, rest) = deduplicated_hosts.split_at(count);
        let (mut chosen, mut additions): (Vec<_>, Vec<_>) = best.iter().copied().partition(is_published);
        let mut published_hosts_to_remove: Vec<RankedHost<'a>> = rest.iter().copied().filter(is_published).collect();

        // Step 7. A published host may displace the costliest addition if its cost is low enough. It must also have no
        // more users per CPU than that addition, counting its clock. The addition may be a server with many users, so
        // the host is also compared with `rest[0]`, the first host without a place.
        additions.sort_by(compare_by_cost);
        published_hosts_to_remove.sort_by(compare_by_cost);
        for removal in published_hosts_to_remove {
            if let Some(worst) = additions.last()
                && removal.occupancy() <= worst.occupancy().min(rest[0].occupancy())
                && self.should_keep_published_host(policy, removal.cost.total(), worst.cost.total())
            {
                additions.pop();
                chosen.push(removal);
            }
        }

        chosen.extend(additions);
        chosen
    }

    /// Puts the eligible hosts in the order in which a new name would get them, and returns how many it would get.
    pub fn reorder(&self, policy: &Policy, ranking: &mut Ranking<'_>) -> usize {
        self.order_for_name(policy, &mut ranking.eligible, None)
    }

    /// Steps 3 to 6 of [`Self::choose`]: orders the hosts, and returns how many to publish.
    fn order_for_name(&self, policy: &Policy, hosts: &mut Vec<RankedHost<'_>>, current_count: Option<usize>) -> usize {
        let Policy::Balanced { tie_tolerance } = *policy else {
            return self.count.unwrap_or(Self::BASE_COUNT).min(hosts.len());
        };

        sort_by_cost(hosts);
        set_stray_tasks(hosts, tie_tolerance);
        for server in hosts.iter_mut().filter(|ranked| ranked.cores >= SERVER_CPUS_MIN) {
            server.stray_tasks = None;
        }

        let Some(&cheapest) = hosts.first() else { return 0 };
        let count = self.count.unwrap_or_else(|| automatic_count(hosts, tie_tolerance, current_count));

        let mut others = order_ties(hosts, tie_tolerance, &mut SeededRng::new(0), |ranked, _| {
            (occupancy::after_publication(ranked), ranked.host.state == HostState::Late, ranked.host.id)
        });
        let servers = others.extract_if(.., |ranked| {
            ranked.cores >= SERVER_CPUS_MIN
                && ranked.speed_class < MUCH_FASTER_CLASSES
                && is_tied(ranked, &cheapest, tie_tolerance)
        });
        *hosts = servers.take(count / 2).collect();
        hosts.append(&mut others);
        count.min(hosts.len())
    }

    /// Whether a published host with `cost` is still good enough compared with its replacement.
    fn should_keep_published_host(&self, policy: &Policy, cost: f64, replacement_cost: f64) -> bool {
        let max_tied_cost = replacement_cost + policy.tie_tolerance();
        match policy {
            // The best of many hosts have low costs, and 15% of those is less than the load varies in a minute. Without
            // the tie tolerance, most runs would change the name (docs/performance.md).
            Policy::Balanced { .. } => cost <= max_tied_cost * (1.0 + self.hysteresis),
            // Costs that include memory are negative.
            Policy::Classic { .. } => cost <= max_tied_cost + max_tied_cost.abs() * self.hysteresis,
            Policy::Cpu { .. } | Policy::Memory { .. } => cost <= max_tied_cost,
            Policy::Random => true,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AddressScope {
    Public,
    /// RFC 1918 and RFC 4193.
    Private,
    /// 100.64.0.0/10 (RFC 6598), which VPNs such as Tailscale use.
    Shared,
}

impl AddressScope {
    fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(v4) if matches!(v4.octets(), [100, 64..=127, ..]) => Self::Shared,
            IpAddr::V4(v4) if v4.is_private() => Self::Private,
            IpAddr::V6(v6) if v6.is_unique_local() => Self::Private,
            IpAddr::V4(_) | IpAddr::V6(_) => Self::Public,
        }
    }
}

fn has_public_ipv4(host: &HostView) -> bool {
    let mut addresses = host.addresses.iter().chain([&host.address]);
    addresses.any(|address| address.is_ipv4() && AddressScope::of(*address) == AddressScope::Public)
}

/// How many of `hosts`, which are in cost order, the name gets.
///
/// It normally gets half of those that are tied for best, rounded up, but between 5 and 16. They are enough for a rush
/// of logins, and the other half waits for its turn.
fn automatic_count(hosts: &[RankedHost<'_>], tie_tolerance: f64, current_count: Option<usize>) -> usize {
    let tied_count = hosts.iter().filter(|ranked| is_tied(ranked, &hosts[0], tie_tolerance)).count();
    let mut count = tied_count.div_ceil(2).clamp(DnsSelection::BASE_COUNT, AUTOMATIC_COUNT_MAX);

    // The number of tied hosts wavers with the load, so keep the current size if it is within an eighth.
    if let Some(current_count) = current_count
        && current_count.abs_diff(count) <= count.div_ceil(8)
    {
        count = current_count.clamp(DnsSelection::BASE_COUNT, AUTOMATIC_COUNT_MAX);
    }

    // Leave half of a small lab waiting too. That half would never get its turn if no host counted its users.
    if hosts.iter().any(|ranked| UserPresence::people(ranked.host).is_some()) {
        count = count.min(hosts.len().div_ceil(2));
    }
    count.max(AUTOMATIC_COUNT_MIN)
}

/// The daemon state that determines whether its table is reliable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DaemonHealth {
    /// The daemon's own host.
    pub local_id: NodeId,
    /// Whether it has lost contact with all peers.
    pub is_isolated: bool,
    /// The daemon's uptime.
    pub uptime: Duration,
    /// The report interval T.
    pub interval: Duration,
}

/// Why a table is too unreliable to publish from: hosts that it lacks may be alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreliableTableReason {
    /// The daemon is isolated, so its metrics are becoming stale.
    #[error("the daemon has no contact with any peer")]
    Isolated,
    /// The daemon may not have discovered all hosts yet.
    #[error("the daemon started {} s ago and needs {} s to discover all hosts", .uptime.as_secs(), .required_uptime.as_secs_f64())]
    RecentlyStarted {
        /// The daemon's uptime.
        uptime: Duration,
        /// The uptime needed, 2 T.
        required_uptime: Duration,
    },
    /// No host has reported for 2 T.
    #[error("the metrics of all hosts are stale")]
    AllStale,
}

impl DaemonHealth {
    /// Why the table is too unreliable to publish `eligible`, or `None` if it is reliable.
    #[must_use]
    pub fn unreliable_table_reason(&self, eligible: &[RankedHost<'_>]) -> Option<UnreliableTableReason> {
        if self.is_isolated {
            return Some(UnreliableTableReason::Isolated);
        }

        // The table is stale if every eligible peer is late. The daemon's own host is ignored, because it is always
        // fresh.
        let mut others = eligible.iter().filter(|ranked| ranked.host.id != self.local_id).peekable();
        let are_all_peers_late = others.peek().is_some() && others.all(|ranked| ranked.host.state == HostState::Late);
        are_all_peers_late.then_some(UnreliableTableReason::AllStale)
    }

    /// Fails if the daemon is new and one of the `published` addresses may belong to a host that it has yet to hear from.
    pub fn check_knows_published(
        &self,
        hosts: &[HostView],
        published: &BTreeSet<IpAddr>,
    ) -> Result<(), UnreliableTableReason> {
        let required_uptime = self.interval * 2;
        if self.uptime >= required_uptime {
            return Ok(());
        }

        // Ignore hosts that only monitor (collectors). A host that accepts work may share their address, and still be
        // unknown.
        let known_hosts = || hosts.iter().filter(|host| !host.collector && host.load1_hundredths.is_some());
        let is_known =
            |address: &IpAddr| known_hosts().any(|host| host.address == *address || host.addresses.contains(address));
        if published.iter().all(is_known) {
            return Ok(());
        }
        Err(UnreliableTableReason::RecentlyStarted { uptime: self.uptime, required_uptime })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::scheduler::placement::{SelectionCriteria, rank};

    const POLICY: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

    fn selection(count: usize) -> DnsSelection {
        DnsSelection {
            count: Some(count),
            hysteresis: DnsSelection::DEFAULT_HYSTERESIS,
            families: AddressFamilies::Both,
            networks: NetworkList::default(),
        }
    }

    /// One core and no scarcity: the balanced cost is 1 + load.
    fn host(number: u8, load: f64) -> HostView {
        let address: IpAddr = [192, 0, 2, number].into();
        HostView {
            id: NodeId::derive(address, 1288, 0),
            name: format!("h{number}").parse().unwrap(),
            address,
            addresses: vec![address],
            port: 1288,
            state: HostState::Fresh,
            age_hundredths: 0,
            load1_hundredths: Some((load * 100.0).round() as u32),
            pending_hundredths: 0,
            cores: Some(1),
            memory_available_mib: Some(u32::MAX),
            memory_total_mib: None,
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: "2".into(),
            not_offered: false,
            further: Default::default(),
        }
    }

    fn names(chosen: &[RankedHost<'_>]) -> BTreeSet<String> {
        chosen.iter().map(|ranked| ranked.host.name.to_string()).collect()
    }

    fn addresses(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Checks that choosing `count` hosts gives `expected`. Hosts are numbered from 1 in the order of `loads`, and
    /// `published` lists the current ones.
    #[track_caller]
    fn check(policy: Policy, loads: &[f64], published: &[u8], count: usize, expected: &[u8]) {
        let hosts: Vec<HostView> = (1..).zip(loads).map(|(number, load)| host(number, *load)).collect();
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), 1);
        let published = published.iter().map(|number| IpAddr::from([192, 0, 2, *number])).collect();
        let chosen = selection(count).choose(&policy, &ranking.eligible, &published);
        let expected = expected.iter().map(|number| format!("h{number}")).collect();
        assert_eq!(names(&chosen), expected, "{loads:?} {published:?}");
    }

    #[test]
    fn forgotten_addresses_do_not_make_a_lab_private() {
        let host_at = |number, address: IpAddr| HostView { address, addresses: vec![address], ..host(number, 0.0) };
        let private = host_at(2, [10, 0, 0, 2].into());
        let forgotten = [3, 4].map(|number| host_at(number, [0, 0, 0, 0].into()));
        let is_private_allowed = |running: &[HostView]| {
            let mut selection = DnsSelection {
                networks: NetworkList::default().with_addresses([[172, 16, 0, 1].into()]),
                ..selection(1)
            };
            let ranking = rank(running, &SelectionCriteria::unfiltered(POLICY), 1);
            selection.allow_advertised_addresses(&ranking, &[running, &forgotten].concat());
            !selection.addresses(&private).is_empty()
        };

        assert!(is_private_allowed(std::slice::from_ref(&private)));
        assert!(!is_private_allowed(&[private.clone(), host(1, 0.0)]));
    }

    #[test]
    fn dns_selection_keeps_current_host_within_cost_margin() {
        let balanced = Policy::Balanced { tie_tolerance: 0.0 };
        // The costs are 2, 2.2, 2.3 and 3. A published host may cost up to 2.3 against host 1, and up to 2.53 against
        // host 2.
        check(balanced, &[1.0, 1.2, 1.3, 2.0], &[], 1, &[1]);
        check(balanced, &[1.0, 1.2, 1.3, 2.0], &[2], 1, &[2]);
        check(balanced, &[1.0, 1.2, 1.3, 2.0], &[3], 1, &[3]);
        check(balanced, &[1.0, 1.2, 1.31, 2.0], &[3], 1, &[1]);
        check(balanced, &[1.0, 1.2, 1.3, 2.0], &[4], 1, &[1]);
        // The worst new host is dropped first, and the best published host is kept first.
        check(balanced, &[1.0, 1.2, 1.3, 1.5], &[3, 4], 2, &[1, 3]);
        check(balanced, &[1.0, 1.2, 1.3, 1.5], &[1, 4], 2, &[1, 4]);
        check(balanced, &[1.0, 1.2, 1.3, 2.0], &[1, 4], 2, &[1, 2]);
        // Published hosts beyond the requested number are removed.
        check(balanced, &[1.0, 1.2, 1.3, 1.5], &[1, 2, 3, 4], 2, &[1, 2]);
    }

    #[test]
    fn dns_selection_keeps_current_host_on_tie() {
        check(Policy::Cpu { tie_tolerance: 0.5 }, &[1.0, 1.5], &[2], 1, &[2]);
        check(Policy::Cpu { tie_tolerance: 0.5 }, &[1.0, 1.51], &[2], 1, &[1]);
        check(Policy::Random, &[1.0, 1.5, 100.0], &[3], 1, &[3]);
    }

    /// The size of a name without a count, which now has the hosts from 1 to `current`. Hosts after the idle ones are busy.
    fn automatic_size(idle: u8, current: u8, dead: Option<u8>) -> usize {
        let alive = (1..=40).filter(|number| Some(*number) != dead);
        let hosts: Vec<HostView> = alive.map(|number| host(number, if number <= idle { 0.0 } else { 9.0 })).collect();
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(POLICY), 1);
        let published = (1..=current).map(|number| [192, 0, 2, number].into()).collect();
        DnsSelection { count: None, ..selection(1) }.choose(&POLICY, &ranking.eligible, &published).len()
    }

    #[test]
    fn name_keeps_its_size_while_ties_waver() {
        assert_eq!([20, 23, 24, 25, 28].map(|idle| automatic_size(idle, 12, None)), [12; 5]);
        assert_eq!([18, 30].map(|idle| automatic_size(idle, 12, None)), [9, 15]);
        assert_eq!(automatic_size(24, 12, Some(1)), 12, "a dead host is replaced");
        assert_eq!(automatic_size(40, 17, None), AUTOMATIC_COUNT_MAX);
    }

    #[test]
    fn publishes_first_usable_address_of_each_family() {
        let mixed = ["10.0.0.7", "10.0.0.1", "2001:db8::2", "2001:db8::1", "fe80::1", "169.254.0.1"];
        let unusable =
            ["127.0.0.1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "::", "::1", "ff02::1", "fe80::2", "0.1.2.3"];
        let check = |families, networks: &[&str], advertised: &[&str], expected: &[&str]| {
            let networks = networks.iter().map(|text| NetworkList::parse_line(text).unwrap()).collect();
            let advertised = addresses(advertised);
            let host = HostView { address: advertised[0], addresses: advertised, ..host(1, 0.0) };
            let dns_selection = DnsSelection { families, networks: NetworkList::new(networks), ..selection(1) };
            assert_eq!(dns_selection.addresses(&host), addresses(expected));
        };
        check(AddressFamilies::Both, &[], &mixed, &["10.0.0.7", "2001:db8::2"]);
        check(AddressFamilies::V4, &[], &mixed, &["10.0.0.7"]);
        check(AddressFamilies::V6, &[], &mixed, &["2001:db8::2"]);
        check(AddressFamilies::Both, &["10.0.0.0/29", "2001:db8::1"], &mixed, &["10.0.0.7", "2001:db8::1"]);
        check(AddressFamilies::Both, &["10.0.0.0/30"], &mixed, &["10.0.0.1"]);
        check(AddressFamilies::Both, &["192.0.2"], &mixed, &[]);
        check(AddressFamilies::Both, &[], &unusable, &[]);
        check(AddressFamilies::V6, &[], &["::ffff:10.0.0.1"], &[]);
    }

    #[test]
    fn host_without_publishable_address_is_excluded() {
        let loopback = addresses(&["127.0.0.1"]);
        let hosts = [host(1, 1.0), HostView { address: loopback[0], addresses: loopback, ..host(2, 0.0) }];
        let mut ranking = rank(&hosts, &SelectionCriteria::unfiltered(POLICY), 1);
        selection(2).exclude_unpublishable_hosts(&mut ranking);
        assert_eq!(names(&ranking.eligible), ["h1".to_owned()].into());
        assert_eq!(ranking.excluded, [(&hosts[1], ExclusionReason::NoPublishableAddress)]);
    }

    #[test]
    fn daemons_that_share_an_address_count_as_one_host() {
        let second = HostView { name: "twin".parse().unwrap(), port: 1300, ..host(1, 0.0) };
        let hosts = [host(1, 0.0), second, host(2, 1.0), host(3, 2.0)];
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.0 }), 1);
        let chosen = selection(2).choose(&POLICY, &ranking.eligible, &BTreeSet::new());
        let chosen: BTreeSet<IpAddr> = chosen.iter().map(|ranked| ranked.host.address).collect();
        assert_eq!(Vec::from_iter(chosen), addresses(&["192.0.2.1", "192.0.2.2"]));
    }

    #[test]
    fn incomplete_host_table_is_reported_as_unreliable() {
        let late = |number| HostView { state: HostState::Late, ..host(number, 0.0) };
        let health = DaemonHealth {
            local_id: host(9, 0.0).id,
            is_isolated: false,
            uptime: Duration::from_secs(40),
            interval: Duration::from_secs(20),
        };
        let check_health = |health: DaemonHealth, hosts: &[HostView]| {
            health.unreliable_table_reason(&rank(hosts, &SelectionCriteria::unfiltered(POLICY), 1).eligible)
        };
        assert_eq!(check_health(health, &[host(1, 0.0), late(2)]), None);
        assert_eq!(
            check_health(DaemonHealth { is_isolated: true, ..health }, &[host(1, 0.0)]),
            Some(UnreliableTableReason::Isolated)
        );
        let (uptime, required_uptime) = (Duration::from_secs(39), Duration::from_secs(40));
        let new = DaemonHealth { uptime, ..health };
        let published = BTreeSet::from([host(1, 0.0).address]);
        assert_eq!(check_health(new, &[host(1, 0.0)]), None);
        assert_eq!(new.check_knows_published(&[host(1, 0.0)], &published), Ok(()));
        assert_eq!(health.check_knows_published(&[host(2, 0.0)], &published), Ok(()));
        for other in [host(2, 0.0), HostView { load1_hundredths: None, ..host(1, 0.0) }] {
            assert_eq!(
                new.check_knows_published(&[other], &published),
                Err(UnreliableTableReason::RecentlyStarted { uptime, required_uptime })
            );
        }
        assert_eq!(check_health(health, &[late(1), late(2)]), Some(UnreliableTableReason::AllStale));
        // The daemon's own metrics are always fresh.
        assert_eq!(check_health(health, &[late(1), host(9, 0.0)]), Some(UnreliableTableReason::AllStale));
        assert_eq!(check_health(health, &[host(9, 0.0)]), None);
        assert_eq!(check_health(health, &[]), None);
    }

    proptest! {
        #[test]
        fn dns_host_selection_has_requested_size_and_is_stable(
            loads in proptest::collection::vec(0.0f64..4.0, 0..30),
            published in proptest::collection::btree_set(1u8..40, 0..12),
            count in proptest::option::of(1usize..8),
            delta in 0.0f64..0.5,
            hysteresis in 0.0f64..0.5,
            seed in any::<u64>(),
        ) {
            let policy = Policy::Balanced { tie_tolerance: delta };
            let dns_selection = DnsSelection { count, hysteresis, ..selection(1) };
            let hosts: Vec<HostView> = (1..).zip(&loads).map(|(number, load)| host(number, *load)).collect();
            let ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), seed);
            let published: BTreeSet<IpAddr> = published.iter().map(|number| [192, 0, 2, *number].into()).collect();
            let chosen = dns_selection.choose(&policy, &ranking.eligible, &published);
            let (fewest, most) = count.map_or((DnsSelection::BASE_COUNT, AUTOMATIC_COUNT_MAX), |count| (count, count));
            prop_assert!((fewest.min(hosts.len())..=most).contains(&chosen.len()));
            prop_assert_eq!(names(&chosen).len(), chosen.len());

            // Each added host beats each removed host by more than the hysteresis.
            let (kept, added): (Vec<&RankedHost<'_>>, Vec<&RankedHost<'_>>) =
                chosen.iter().partition(|ranked| published.contains(&ranked.host.address));
            let removed = ranking.eligible.iter().filter(|ranked| {
                published.contains(&ranked.host.address) && !kept.iter().any(|other| other.host.id == ranked.host.id)
            });
            let worst = added.iter().map(|ranked| ranked.cost.total()).fold(0.0, f64::max);
            for removed_host in removed {
                prop_assert!(added.is_empty() || removed_host.cost.total() > (worst + delta) * (1.0 + hysteresis) - 1e-9);
            }

            // Another run with the same metrics and seed changes nothing.
            let now_published = chosen.iter().map(|ranked| ranked.host.address).collect();
            prop_assert_eq!(names(&dns_selection.choose(&policy, &ranking.eligible, &now_published)), names(&chosen));
        }
    }
}
