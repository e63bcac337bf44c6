//! Chooses the address that this host advertises and detects when it changes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tracing::warn;

use super::scan_gate::ScanGate;
use crate::cluster::gossip::Identity;
use crate::config::{DaemonSettings, FileSource};
use crate::facts::HostFacts;
use crate::model::{Age, Body, Card, Endpoint, Family, HostName, Label, NetworkList, SessionId, Timestamp, Version};
use crate::os::net::addresses::{self, AddressNeeds, AdvertiseError, Advertised, Wish};
use crate::os::net::sockets::Listen;
use crate::wire::datagram::{CardError, check_card};

/// The addresses to listen on. A configured loopback address is bound exclusively.
pub(crate) fn listen(settings: &DaemonSettings) -> Listen {
    bound(settings).map_or(Listen::Everywhere, Listen::At)
}

/// The single address to bind, or `None` for all.
pub(crate) fn bound(settings: &DaemonSettings) -> Option<IpAddr> {
    settings.advertise.filter(IpAddr::is_loopback).map(|address| address.to_canonical())
}

/// Why this host cannot be advertised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// There is no usable address.
    #[error(transparent)]
    Advertise(#[from] AdvertiseError),
    /// The host metadata is invalid or too large.
    #[error(transparent)]
    Card(#[from] CardError),
}

/// Scan interval while the address is missing or unroutable, and for [`SETTLED_AFTER`] after a change.
const LOOK_PAUSE: Duration = Duration::from_millis(250);
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// If the seed names take longer to resolve, local clients see this host at its only address, provided it has just one.
const NAMES_PATIENCE: Duration = Duration::from_secs(1);

/// Time without replies before switching to the other address family, if that one works. A family that has worked
/// before gets three gossip intervals, and at least 5 s.
const SILENCE_AT_FIRST: Duration = Duration::from_secs(3);
const SILENCE_LATER_MIN: Duration = Duration::from_secs(5);
const SILENCE_LATER_INTERVALS: u32 = 3;

/// Maximum number of known peers that supplement the seeds when choosing a route.
pub(crate) const OTHERS_MAX: usize = 64;

/// This host's advertised identity and the inputs needed to re-evaluate it.
#[derive(Debug)]
pub(crate) struct AddressTracker {
    wish: Wish,
    interval: Duration,
    valid: NetworkList,
    seeds: ResolvedSeeds,
    identity: Identity,
    told: Advertising,
    silent: Option<Family>,
    /// No local address has a route to any known peer.
    is_lost: bool,
    /// A candidate that awaits a second scan, because an interface gains its addresses one by one.
    seen: Option<Identity>,
    gate: ScanGate,
    /// The last result of [`Self::room_on_card`], which every sample needs, and the identity that it is for.
    room: Option<(Identity, usize)>,
}

/// The seed addresses resolved so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvedSeeds {
    pub addresses: Vec<SocketAddr>,
    /// Whether some names do not resolve yet.
    pub is_unresolved: bool,
}

/// Whether an address is being advertised.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Advertising {
    /// Not yet, for this reason.
    Waiting(AdvertiseError),
    /// Advertised since this time.
    Since(Timestamp),
}

/// Observations of peers that affect the choice of address.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerActivity {
    /// Known peers, in addition to the seeds.
    pub others: Vec<SocketAddr>,
    /// When a valid datagram addressed to this host last arrived over IPv4.
    pub v4: Option<Timestamp>,
    /// The same for IPv6.
    pub v6: Option<Timestamp>,
}

impl PeerActivity {
    fn over(&self, family: Family) -> Option<Timestamp> {
        match family {
            Family::V4 => self.v4,
            Family::V6 => self.v6,
        }
    }
}

impl AddressTracker {
    /// Performs the first scan. If no address is usable yet, [`Self::waits`] gives the reason.
    pub fn find(
        now: Timestamp,
        settings: &DaemonSettings,
        seeds: ResolvedSeeds,
        valid: NetworkList,
        name: HostName,
        key_ids: Vec<u8>,
    ) -> Result<Self, IdentityError> {
        let wish = wish(settings);
        let port = settings.port.get();
        let identity = Identity {
            name,
            endpoint: Endpoint { address: NOWHERE, port, salt: 0 },
            more_addresses: Vec::new(),
            slow: slow(settings.labels.clone()),
            key_ids,
        };
        let told = Advertising::Waiting(AdvertiseError::NoNetwork);
        let interval = settings.interval.get();
        let mut place = Self {
            wish,
            interval,
            valid,
            seeds,
            identity,
            told,
            silent: None,
            is_lost: false,
            seen: None,
            gate: ScanGate::default(),
            room: None,
        };
        match place.choose(&[]) {
            Ok(advertised) => {
                place.identity = place.at(advertised)?;
                place.told = Advertising::Since(now);
            }
            Err(why) if why.may_pass() || !settings.address_is_typed => {
                // Check the metadata size now, even though the network is down.
                place.at(Advertised { address: Ipv6Addr::LOCALHOST.into(), more: Vec::new() })?;
                place.told = Advertising::Waiting(why);
                place.identity.endpoint.address = place.for_own_users(Duration::ZERO);
            }
            Err(why) => return Err(why.into()),
        }
        Ok(place)
    }

    /// From now on, scans only after changes. `files` is the limit on open files.
    pub fn watch_changes(&mut self, files: u64) {
        // A configured address is never scanned again once it is advertised.
        if !matches!(self.wish, Wish::Address(_)) {
            self.gate = ScanGate::subscribe(files);
        }
    }

    /// This host's identity. Its address is a placeholder until one is advertised.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Why no address is advertised yet.
    pub fn waits(&self) -> Option<&AdvertiseError> {
        match &self.told {
            Advertising::Waiting(why) => Some(why),
            Advertising::Since(_) => None,
        }
    }

    /// Warns if the configured address or interface is unavailable.
    pub fn warn_of_no_address(&self) {
        if let Some(why) = self.waits().filter(|_| self.wish != Wish::Any) {
            warn!("waiting for an address before joining the network: {why}");
        }
    }

    /// Whether this host has lost its routes to all known peers.
    pub fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// The address family that was abandoned for lack of replies.
    pub fn silent(&self) -> Option<Family> {
        self.silent
    }

    /// Warns if peers with the same valid_ips file would reject this host.
    pub fn warn_of_refusal(&self, valid_ips: &FileSource) {
        let address = self.identity.endpoint.address;
        if self.waits().is_none() && !self.valid.accepts(address) {
            let file = valid_ips.path().display();
            warn!(
                "this host's own address {address} is not in {file}, so peers with the same file will reject it. \
                 hint: add the line {address}, or give another address with --advertise or --interface"
            );
        }
    }

    /// Updates the seeds, whose routes determine the address.
    pub fn set_seeds(&mut self, seeds: ResolvedSeeds) {
        self.seeds = seeds;
        self.gate.invalidate();
    }

    /// The current seeds.
    pub fn seeds(&self) -> &ResolvedSeeds {
        &self.seeds
    }

    /// Applies reloaded labels and keys if they fit in the host metadata.
    pub fn set_labels(&mut self, labels: Vec<Label>, key_ids: Vec<u8>) -> Result<(), IdentityError> {
        let mut identity = Identity { slow: slow(labels), key_ids, ..self.identity.clone() };
        fit(&mut identity, self.interval)?;
        self.identity = identity;
        // More secondary addresses may fit now.
        self.gate.invalidate();
        Ok(())
    }

    /// Bytes of host metadata that remain for facts.
    pub fn room_on_card(&mut self) -> usize {
        if let Some((_, room)) = self.room.as_ref().filter(|(identity, _)| *identity == self.identity) {
            return *room;
        }
        let mut identity = self.identity.clone();
        if identity.endpoint.address == NOWHERE {
            // Assume the longest kind of address.
            identity.endpoint.address = Ipv6Addr::LOCALHOST.into();
        }
        let room = check_card(&card_of(&identity, self.interval)).unwrap_or(0);
        self.room = Some((self.identity.clone(), room));
        room
    }

    /// Adopts `name` and returns the new identity, unless the name is unchanged or does not fit.
    pub fn renamed(&mut self, name: HostName) -> Option<Identity> {
        if name == self.identity.name {
            return None;
        }
        let mut identity = Identity { name, ..self.identity.clone() };
        fit(&mut identity, self.interval).ok()?;
        self.gate.invalidate();
        self.identity = identity.clone();
        Some(identity)
    }

    /// Whether valid_ips contains `interfaces`.
    pub fn follows_interfaces(&self) -> bool {
        self.valid.follows_interfaces()
    }

    /// Applies a reloaded valid_ips.
    pub fn set_valid(&mut self, valid: NetworkList) {
        self.valid = valid;
        self.gate.invalidate();
    }

    /// Time until the next scan. `usual` applies once the address is stable.
    pub fn pause(&self, now: Timestamp, usual: Duration) -> Duration {
        let is_settled = match self.told {
            Advertising::Waiting(_) => false,
            Advertising::Since(since) => self.seen.is_none() && !self.is_lost && now.since(since) > SETTLED_AFTER,
        };
        if is_settled { usual } else { LOOK_PAUSE.min(usual) }
    }

    /// Rescans the addresses if they may have changed. Returns the new identity when a change is confirmed.
    pub fn look(&mut self, now: Timestamp, up: Duration, heard: &PeerActivity) -> Option<Identity> {
        if matches!((&self.wish, &self.told), (Wish::Address(_), Advertising::Since(_))) {
            return None;
        }
        let gives_way = self.gives_way(now, heard);
        if gives_way {
            self.gate.invalidate();
        }
        if !self.gate.needs_scan(now, &heard.others) {
            return None;
        }
        let advertised = match self.choose(&heard.others) {
            Ok(advertised) => advertised,
            Err(why) => return self.handle_no_address(up, why),
        };
        self.is_lost = false;
        let identity = self.at(advertised).ok()?;
        let is_same = identity == self.identity;
        let is_sure = match self.told {
            // The network was already up; only name resolution was missing.
            Advertising::Waiting(AdvertiseError::Unresolved) => true,
            Advertising::Waiting(_) => false,
            Advertising::Since(_) => gives_way,
        };
        if is_same && self.waits().is_none() {
            self.gate.confirm(now);
            self.seen = None;
            return None;
        }
        if !is_same && !is_sure && self.seen.as_ref().map(|seen| seen.endpoint) != Some(identity.endpoint) {
            self.seen = Some(identity);
            return None;
        }
        self.seen = None;
        if self.waits().is_some() || identity.endpoint != self.identity.endpoint {
            self.told = Advertising::Since(now);
        }
        self.identity = identity.clone();
        Some(identity)
    }

    /// Handles a scan that found no address. The old one is kept, because a cable or lease often comes back.
    fn handle_no_address(&mut self, up: Duration, why: AdvertiseError) -> Option<Identity> {
        self.seen = None;
        match &mut self.told {
            Advertising::Waiting(before) => *before = why,
            Advertising::Since(_) => {
                self.is_lost = true;
                return None;
            }
        }
        let address = self.for_own_users(up);
        if address == self.identity.endpoint.address {
            return None;
        }
        self.identity.endpoint.address = address;
        Some(self.identity.clone())
    }

    /// The address shown to local clients while none is advertised.
    fn for_own_users(&self, up: Duration) -> IpAddr {
        if addresses::is_without_network() {
            return Ipv4Addr::LOCALHOST.into();
        }
        let only = addresses::only_one().filter(|_| self.seeds.is_unresolved && up >= NAMES_PATIENCE);
        only.unwrap_or(NOWHERE)
    }

    fn choose(&self, others: &[SocketAddr]) -> Result<Advertised, AdvertiseError> {
        let told = self.waits().is_none().then_some(self.identity.endpoint.address);
        let peers = [&self.seeds.addresses, others].concat();
        let purpose = AddressNeeds {
            peers: &peers,
            is_unresolved: self.seeds.is_unresolved,
            valid: self.valid.clone(),
            told,
            silent: self.silent,
        };
        addresses::choose(&self.wish, &purpose, self.identity.endpoint.port)
    }

    /// This host's identity with the given addresses.
    fn at(&self, Advertised { address, more }: Advertised) -> Result<Identity, IdentityError> {
        let endpoint = Endpoint { address, ..self.identity.endpoint };
        let mut identity = Identity { endpoint, more_addresses: more, ..self.identity.clone() };
        fit(&mut identity, self.interval)?;
        Ok(identity)
    }

    /// Marks the advertised family as silent if only the other family gets replies. Returns whether it did.
    fn gives_way(&mut self, now: Timestamp, heard: &PeerActivity) -> bool {
        let Advertising::Since(since) = self.told else { return false };
        let family = Family::of(self.identity.endpoint.address);
        let other = match family {
            Family::V4 => Family::V6,
            Family::V6 => Family::V4,
        };
        let later = (self.interval * SILENCE_LATER_INTERVALS).max(SILENCE_LATER_MIN);
        let (last, patience) = match heard.over(family) {
            Some(last) if last >= since => (last, later),
            Some(_) | None => (since, SILENCE_AT_FIRST),
        };
        let answers = heard.over(other).is_some_and(|answer| answer > last && now.since(answer) <= patience);
        let is_silent = answers && now.since(last) >= patience;
        if is_silent {
            self.silent = Some(family);
        }
        is_silent
    }
}

/// Placeholder for a host without an address.
const NOWHERE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The configured choice of address.
pub fn wish(settings: &DaemonSettings) -> Wish {
    match (settings.advertise, &settings.interface) {
        (Some(address), _) => Wish::Address(address.to_canonical()),
        (None, Some(interface)) => Wish::Interface(interface.clone()),
        (None, None) => Wish::Any,
    }
}

/// Drops secondary addresses until the host metadata fits.
fn fit(identity: &mut Identity, interval: Duration) -> Result<(), CardError> {
    loop {
        match check_card(&card_of(identity, interval)) {
            Err(CardError::TooLong(_)) if identity.more_addresses.pop().is_some() => {}
            checked => return checked.map(drop),
        }
    }
}

/// A provisional metadata record, for size checks.
fn card_of(identity: &Identity, interval: Duration) -> Card {
    Card {
        id: identity.endpoint.id(),
        version: Version::default(),
        name: identity.name.clone(),
        endpoint: identity.endpoint,
        more_addresses: identity.more_addresses.clone(),
        session: SessionId::from_entropy(0),
        key_ids: identity.key_ids.clone(),
        interval: Age::from_duration(interval),
        collector: false,
        signed: None,
        slow: identity.slow.clone(),
    }
}

/// The configured part of the host metadata.
fn slow(labels: Vec<Label>) -> Body {
    HostFacts { labels, software: env!("CARGO_PKG_VERSION").into(), ..HostFacts::default() }.slow()
}
