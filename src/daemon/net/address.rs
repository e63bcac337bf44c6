//! Where this host is: the address that others are told, and whether it changed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tracing::warn;

use crate::config::{DaemonSettings, FileSource};
use crate::facts::HostFacts;
use crate::gossip::Identity;
use crate::model::{Age, Body, Card, Endpoint, Family, HostName, Label, NetworkList, SessionId, Timestamp, Version};
use crate::os::addresses::{self, AddressNeeds, AdvertiseError, Advertised, Wish};
use crate::os::sockets::Listen;
use crate::wire::datagram::{CardError, check_card};

/// Where to listen: a loopback address that was asked for is the only one that is bound.
pub(crate) fn listen(settings: &DaemonSettings) -> Listen {
    bound(settings).map_or(Listen::Everywhere, Listen::At)
}

/// The only address that is bound, where it is not all of them.
pub(crate) fn bound(settings: &DaemonSettings) -> Option<IpAddr> {
    settings.advertise.filter(IpAddr::is_loopback).map(|address| address.to_canonical())
}

/// Why others cannot be told who this host is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlaceError {
    /// The address.
    #[error(transparent)]
    Advertise(#[from] AdvertiseError),
    /// The card.
    #[error(transparent)]
    Card(#[from] CardError),
}

/// Between two looks while there is no address or the one that is told leads nowhere, and for so long after it was told as
/// answers may take.
const LOOK_PAUSE: Duration = Duration::from_millis(250);
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// A name that is looked up for the first time leads somewhere within this, or it is waited for: meanwhile this host's own
/// users see it at its only address, where it has just one.
const NAMES_PATIENCE: Duration = Duration::from_secs(1);

/// A family of addresses in which nobody answers gives way to one in which somebody does after this; later, when it has worked
/// before, after 3 T, 5 s at least.
const SILENCE_AT_FIRST: Duration = Duration::from_secs(3);
const SILENCE_LATER_MIN: Duration = Duration::from_secs(5);
const SILENCE_LATER_INTERVALS: u32 = 3;

/// Machines that are known beside the lines of the file, which show the way where those do not.
pub(crate) const OTHERS_MAX: usize = 64;

/// Where this host is, and what is needed to look again.
#[derive(Debug)]
pub(crate) struct Location {
    wish: Wish,
    interval: Duration,
    valid: NetworkList,
    seeds: ResolvedSeeds,
    identity: Identity,
    told: Told,
    silent: Option<Family>,
    /// The address that is told leads to none of the machines that are known: it is gone, or they are elsewhere.
    is_lost: bool,
    /// Seen once and not yet believed: an interface that is just being set up shows addresses one by one.
    seen: Option<Identity>,
}

/// The machines to start from, as far as their names lead somewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvedSeeds {
    pub addresses: Vec<SocketAddr>,
    /// Some of them are names that lead nowhere yet.
    pub is_unresolved: bool,
}

/// Whether others are told where this host is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Told {
    /// They are not, and this is why.
    Nothing(AdvertiseError),
    /// Since then.
    Since(Timestamp),
}

/// What the daemon has heard, as far as it bears on the address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heard {
    /// Machines that this host knows beside those of the file.
    pub others: Vec<SocketAddr>,
    /// When a datagram last opened that somebody sent to this host alone, over IPv4 and over IPv6.
    pub v4: Option<Timestamp>,
    /// The same.
    pub v6: Option<Timestamp>,
}

impl Heard {
    fn over(&self, family: Family) -> Option<Timestamp> {
        match family {
            Family::V4 => self.v4,
            Family::V6 => self.v6,
        }
    }
}

impl Location {
    /// Looks for the first time. Without an address that could be right there is none yet ([`Location::waits`]).
    pub fn find(
        now: Timestamp,
        settings: &DaemonSettings,
        seeds: ResolvedSeeds,
        valid: NetworkList,
        name: HostName,
        key_ids: Vec<u8>,
    ) -> Result<Self, PlaceError> {
        let wish = wish(settings);
        let port = settings.port.get();
        let identity = Identity {
            name,
            endpoint: Endpoint { address: NOWHERE, port, salt: 0 },
            more_addresses: Vec::new(),
            slow: slow(settings.labels.clone()),
            key_ids,
        };
        let told = Told::Nothing(AdvertiseError::NoNetwork);
        let interval = settings.interval.get();
        let mut place = Self { wish, interval, valid, seeds, identity, told, silent: None, is_lost: false, seen: None };
        match place.choose(&[]) {
            Ok(advertised) => {
                place.identity = place.at(advertised)?;
                place.told = Told::Since(now);
            }
            Err(why) if why.may_pass() || !settings.address_is_typed => {
                // Whether the card fits does not wait for the network.
                place.at(Advertised { address: Ipv6Addr::LOCALHOST.into(), more: Vec::new() })?;
                place.told = Told::Nothing(why);
                place.identity.endpoint.address = place.for_own_users(Duration::ZERO);
            }
            Err(why) => return Err(why.into()),
        }
        Ok(place)
    }

    /// Who this host is; without an address that others are told its address is none.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// What it waits for before it tells others anything.
    pub fn waits(&self) -> Option<&AdvertiseError> {
        match &self.told {
            Told::Nothing(why) => Some(why),
            Told::Since(_) => None,
        }
    }

    /// Whoever said where the address comes from is told where that brings none.
    pub fn warn_of_no_address(&self) {
        if let Some(why) = self.waits().filter(|_| self.wish != Wish::Any) {
            warn!("waiting for an address before joining the network: {why}");
        }
    }

    /// Whether the address that is told leads to none of the machines that are known.
    pub fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// The family that brings no answer, and that gave way to the other one.
    pub fn silent(&self) -> Option<Family> {
        self.silent
    }

    /// Says so where the others would refuse this host, if their file is this one.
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

    /// The machines to start from, which show the way to the network.
    pub fn set_seeds(&mut self, seeds: ResolvedSeeds) {
        self.seeds = seeds;
    }

    /// The machines to start from.
    pub fn seeds(&self) -> &ResolvedSeeds {
        &self.seeds
    }

    /// What was read again, if it fits the card.
    pub fn set_labels(&mut self, labels: Vec<Label>, key_ids: Vec<u8>) -> Result<(), PlaceError> {
        let mut identity = Identity { slow: slow(labels), key_ids, ..self.identity.clone() };
        fit(&mut identity, self.interval)?;
        self.identity = identity;
        Ok(())
    }

    /// Bytes on the card that nothing takes which the settings say.
    pub fn room_on_card(&self) -> usize {
        let mut identity = self.identity.clone();
        if identity.endpoint.address == NOWHERE {
            // Any takes as many bytes at most.
            identity.endpoint.address = Ipv6Addr::LOCALHOST.into();
        }
        check_card(&card_of(&identity, self.interval)).unwrap_or(0)
    }

    /// Another name, where it is another one and fits the card.
    pub fn renamed(&mut self, name: HostName) -> Option<Identity> {
        if name == self.identity.name {
            return None;
        }
        let mut identity = Identity { name, ..self.identity.clone() };
        fit(&mut identity, self.interval).ok()?;
        self.identity = identity.clone();
        Some(identity)
    }

    /// Whether valid_ips means the networks that this host is in.
    pub fn follows_interfaces(&self) -> bool {
        self.valid.follows_interfaces()
    }

    /// valid_ips was read again.
    pub fn set_valid(&mut self, valid: NetworkList) {
        self.valid = valid;
    }

    /// How long until the next look, where `usual` is the pause of a host that is settled.
    pub fn pause(&self, now: Timestamp, usual: Duration) -> Duration {
        let is_settled = match self.told {
            Told::Nothing(_) => false,
            Told::Since(since) => self.seen.is_none() && !self.is_lost && now.since(since) > SETTLED_AFTER,
        };
        if is_settled { usual } else { LOOK_PAUSE.min(usual) }
    }

    /// Looks again. Who this host is now, where that changed and the last look saw the same.
    pub fn look(&mut self, now: Timestamp, up: Duration, heard: &Heard) -> Option<Identity> {
        if matches!((&self.wish, &self.told), (Wish::Address(_), Told::Since(_))) {
            return None;
        }
        let gives_way = self.gives_way(now, heard);
        let advertised = match self.choose(&heard.others) {
            Ok(advertised) => advertised,
            Err(why) => return self.look_in_vain(up, why),
        };
        self.is_lost = false;
        let identity = self.at(advertised).ok()?;
        let is_same = identity == self.identity;
        let is_sure = match self.told {
            // The network was up before; it was a name that had to lead somewhere.
            Told::Nothing(AdvertiseError::Unresolved) => true,
            Told::Nothing(_) => false,
            Told::Since(_) => gives_way,
        };
        if is_same && self.waits().is_none() {
            self.seen = None;
            return None;
        }
        if !is_same && !is_sure && self.seen.as_ref().map(|seen| seen.endpoint) != Some(identity.endpoint) {
            self.seen = Some(identity);
            return None;
        }
        self.seen = None;
        if self.waits().is_some() || identity.endpoint != self.identity.endpoint {
            self.told = Told::Since(now);
        }
        self.identity = identity.clone();
        Some(identity)
    }

    /// An address that is gone for a moment (a cable, a lease) is still the best that is known.
    fn look_in_vain(&mut self, up: Duration, why: AdvertiseError) -> Option<Identity> {
        self.seen = None;
        match &mut self.told {
            Told::Nothing(before) => *before = why,
            Told::Since(_) => {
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

    /// Where this host's own users see it, while nobody else hears of it.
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

    /// This host there.
    fn at(&self, Advertised { address, more }: Advertised) -> Result<Identity, PlaceError> {
        let endpoint = Endpoint { address, ..self.identity.endpoint };
        let mut identity = Identity { endpoint, more_addresses: more, ..self.identity.clone() };
        fit(&mut identity, self.interval)?;
        Ok(identity)
    }

    /// Whether the family of the told address brings no answer while the other one does: from now on it counts as silent.
    fn gives_way(&mut self, now: Timestamp, heard: &Heard) -> bool {
        let Told::Since(since) = self.told else { return false };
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

/// The address of who has none yet.
const NOWHERE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// What the settings say of the address.
pub fn wish(settings: &DaemonSettings) -> Wish {
    match (settings.advertise, &settings.interface) {
        (Some(address), _) => Wish::Address(address.to_canonical()),
        (None, Some(interface)) => Wish::Interface(interface.clone()),
        (None, None) => Wish::Any,
    }
}

/// Leaves out as many of the other addresses as do not fit a card beside the name and the labels.
fn fit(identity: &mut Identity, interval: Duration) -> Result<(), CardError> {
    loop {
        match check_card(&card_of(identity, interval)) {
            Err(CardError::TooLong(_)) if identity.more_addresses.pop().is_some() => {}
            checked => return checked.map(drop),
        }
    }
}

/// The card that others will be sent, as far as the shell knows it.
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

/// What the settings say on the card.
fn slow(labels: Vec<Label>) -> Body {
    HostFacts { labels, software: env!("CARGO_PKG_VERSION").into(), ..HostFacts::default() }.slow()
}
