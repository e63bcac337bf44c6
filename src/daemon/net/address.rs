//! Chooses the address that this host advertises and detects when it changes.
//!
//! A periodic *scan* chooses among the local addresses by their routes to the seed hosts and known peers. The tracker
//! keeps the old address while there is no new one, and switches between IPv4 and IPv6 if only the other family gets
//! replies.
//!
//! The result is this host's *identity*: its name, addresses, labels and key ids. Peers receive it in the host
//! metadata, whose size is limited.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tracing::warn;

use super::scan_gate::InterfaceScanThrottle;
use crate::cluster::gossip::Identity;
use crate::config::{DaemonSettings, DefaultOrExplicitPath};
use crate::daemon::command::ResolvedSeeds;
use crate::facts::HostFacts;
use crate::model::{
    Age, Body, Endpoint, Family, HostMetadata, HostName, Label, NetworkList, SessionId, Timestamp, Version,
};
use crate::os::net::addresses::{self, AddressPreference, AddressRequirements, AdvertiseError, AdvertisedAddresses};
use crate::os::net::sockets::ListenAddress;
use crate::os::net::udp;
use crate::wire::datagram::{MetadataError, check_metadata};

/// The addresses to listen on. A configured loopback address is bound exclusively.
pub(crate) fn listen_address(settings: &DaemonSettings) -> ListenAddress {
    bound_address(settings).map_or(ListenAddress::All, ListenAddress::Only)
}

/// The single address to bind, or `None` for all.
pub(crate) fn bound_address(settings: &DaemonSettings) -> Option<IpAddr> {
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
    Metadata(#[from] MetadataError),
}

/// Scan interval while the address is missing or unroutable, and for [`FAST_SCAN_DURATION`] after a change.
const FAST_SCAN_INTERVAL: Duration = Duration::from_millis(250);
const FAST_SCAN_DURATION: Duration = Duration::from_secs(10);

/// If the seed names take longer to resolve and this host has only one usable address, local clients are shown that
/// address before it is advertised.
const SEED_RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Time without replies before switching to the other address family, if that one works. A family that has worked
/// before gets three gossip intervals, and at least 5 s.
const FIRST_REPLY_TIMEOUT: Duration = Duration::from_secs(3);
const NO_REPLY_TIMEOUT_MIN: Duration = Duration::from_secs(5);
const NO_REPLY_TIMEOUT_IN_INTERVALS: u32 = 3;

/// Maximum number of known peers that supplement the seeds when choosing a route.
pub(crate) const KNOWN_PEERS_MAX: usize = 64;

/// This host's advertised identity and the inputs needed to re-evaluate it.
#[derive(Debug)]
pub(crate) struct AddressTracker {
    preference: AddressPreference,
    interval: Duration,
    allowed_networks: NetworkList,
    seeds: ResolvedSeeds,
    /// Whether to advertise a network address even if all peers are on loopback.
    may_leave_loopback: bool,
    /// Whether the history knows no other host.
    has_never_had_peers: bool,
    identity: Identity,
    state: AdvertisingState,
    /// The address family that was abandoned for lack of replies.
    unresponsive_ip_family: Option<Family>,
    /// No local address has a route to any known peer.
    is_address_lost: bool,
    /// A candidate that awaits a second scan.
    unconfirmed_identity: Option<Identity>,
    scan_throttle: InterfaceScanThrottle,
    /// The last result of [`Self::metadata_bytes_available`], which every sample needs, and the identity that it is for.
    cached_metadata_capacity: Option<(Identity, usize)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum AdvertisingState {
    /// Not yet, for this reason.
    WaitingForAddress(AdvertiseError),
    /// Advertised since this time.
    AdvertisedSince(Timestamp),
}

/// Observations of peers that affect the choice of address.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerActivity {
    /// Known peers, in addition to the seeds.
    pub known_peers: Vec<SocketAddr>,
    /// When a valid datagram addressed to this host last arrived over IPv4.
    pub last_received_v4: Option<Timestamp>,
    /// The same for IPv6.
    pub last_received_v6: Option<Timestamp>,
}

impl PeerActivity {
    fn last_received(&self, family: Family) -> Option<Timestamp> {
        match family {
            Family::V4 => self.last_received_v4,
            Family::V6 => self.last_received_v6,
        }
    }
}

impl AddressTracker {
    /// Performs the first scan. If no address is usable yet, [`Self::no_address_reason`] gives the reason.
    pub fn new(
        now: Timestamp,
        settings: &DaemonSettings,
        seeds: ResolvedSeeds,
        allowed_networks: NetworkList,
        name: HostName,
        key_ids: Vec<u8>,
        may_leave_loopback: bool,
    ) -> Result<Self, IdentityError> {
        let preference = address_preference(settings);
        let port = settings.port.get();
        let identity = Identity {
            name,
            endpoint: Endpoint { address: UNSPECIFIED_ADDRESS, port, salt: 0 },
            extra_addresses: Vec::new(),
            encoded_metadata: encode_configured_metadata(settings.labels.clone()),
            key_ids,
        };
        let state = AdvertisingState::WaitingForAddress(AdvertiseError::NoNetwork);
        let interval = settings.interval.get();

        let mut tracker = Self {
            preference,
            interval,
            allowed_networks,
            seeds,
            may_leave_loopback,
            has_never_had_peers: false,
            identity,
            state,
            unresponsive_ip_family: None,
            is_address_lost: false,
            unconfirmed_identity: None,
            scan_throttle: InterfaceScanThrottle::default(),
            cached_metadata_capacity: None,
        };

        tracker.follow_seed_to_loopback();
        match tracker.choose_addresses(&[]) {
            Ok(chosen_addresses) => {
                tracker.identity = tracker.identity_with_addresses(chosen_addresses)?;
                tracker.state = AdvertisingState::AdvertisedSince(now);
            }
            // Start without an address and wait for one. The exception is an address or interface from the command line
            // that is missing although the network is up.
            Err(error) if error.is_transient() || !settings.is_address_from_flags => {
                // Check the metadata size now, even though the network is down.
                tracker.identity_with_addresses(AdvertisedAddresses {
                    address: Ipv6Addr::LOCALHOST.into(),
                    secondary: Vec::new(),
                })?;
                tracker.state = AdvertisingState::WaitingForAddress(error);
                tracker.identity.endpoint.address = tracker.placeholder_address(Duration::ZERO);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(tracker)
    }

    /// From now on, scans only after changes. `file_limit` is the limit on open files.
    pub fn watch_interface_changes(&mut self, file_limit: u64) {
        // A configured address is never scanned again once it is advertised.
        if !matches!(self.preference, AddressPreference::Address(_)) || self.no_address_reason().is_some() {
            self.scan_throttle = InterfaceScanThrottle::with_change_monitor(file_limit);
        }
    }

    /// Lets a daemon without seeds serve its own host on loopback while it waits for an address. One that has had peers
    /// must not, or jobs that resume at boot would all start here.
    pub fn serve_alone_while_waiting(&mut self) {
        self.has_never_had_peers = true;
        self.identity.endpoint.address = self.placeholder_address(Duration::ZERO);
    }

    /// This host's identity. Its address is a placeholder until one is advertised.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Why no address is advertised yet.
    pub fn no_address_reason(&self) -> Option<&AdvertiseError> {
        match &self.state {
            AdvertisingState::WaitingForAddress(error) => Some(error),
            AdvertisingState::AdvertisedSince(_) => None,
        }
    }

    /// Warns if the configured address or interface is unavailable.
    pub fn warn_if_no_address(&self) {
        if self.preference != AddressPreference::Any
            && let Some(error) = self.no_address_reason()
        {
            warn!("waiting for an address before joining the network: {error}");
        }
    }

    pub fn is_address_lost(&self) -> bool {
        self.is_address_lost
    }

    pub fn unresponsive_ip_family(&self) -> Option<Family> {
        self.unresponsive_ip_family
    }

    /// Warns if peers with the same valid_ips file would reject this host.
    pub fn warn_if_not_in_valid_ips(&self, valid_ips: &DefaultOrExplicitPath) {
        let address = self.identity.endpoint.address;
        if self.no_address_reason().is_none() && !self.allowed_networks.accepts(address) {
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
        self.scan_throttle.invalidate();
    }

    pub fn seeds(&self) -> &ResolvedSeeds {
        &self.seeds
    }

    /// Applies reloaded labels and keys if they fit in the host metadata.
    pub fn set_labels(&mut self, labels: Vec<Label>, key_ids: Vec<u8>) -> Result<(), IdentityError> {
        let mut identity =
            Identity { encoded_metadata: encode_configured_metadata(labels), key_ids, ..self.identity.clone() };
        drop_addresses_to_fit_metadata(&mut identity, self.interval)?;
        self.identity = identity;
        // More secondary addresses may fit now.
        self.scan_throttle.invalidate();
        Ok(())
    }

    /// Bytes of host metadata that remain for facts.
    pub fn metadata_bytes_available(&mut self) -> usize {
        if let Some((identity, capacity)) = &self.cached_metadata_capacity
            && *identity == self.identity
        {
            return *capacity;
        }

        let mut identity = self.identity.clone();
        if identity.endpoint.address == UNSPECIFIED_ADDRESS {
            // Assume the longest kind of address.
            identity.endpoint.address = Ipv6Addr::LOCALHOST.into();
        }
        let capacity = check_metadata(&metadata_for_size_check(&identity, self.interval)).unwrap_or(0);
        self.cached_metadata_capacity = Some((self.identity.clone(), capacity));
        capacity
    }

    /// Adopts `name` and returns the new identity, unless the name is unchanged or does not fit.
    pub fn set_name(&mut self, name: HostName) -> Option<Identity> {
        if name == self.identity.name {
            return None;
        }
        let mut identity = Identity { name, ..self.identity.clone() };
        drop_addresses_to_fit_metadata(&mut identity, self.interval).ok()?;
        self.scan_throttle.invalidate();
        self.identity = identity.clone();
        Some(identity)
    }

    /// Whether valid_ips contains `interfaces`.
    pub fn allowlist_uses_interfaces(&self) -> bool {
        self.allowed_networks.follows_interfaces()
    }

    pub fn set_allowed_networks(&mut self, allowed_networks: NetworkList) {
        self.allowed_networks = allowed_networks;
        self.scan_throttle.invalidate();
    }

    /// Time until the next scan. `normal_interval` applies once the address is stable.
    pub fn scan_interval(&self, now: Timestamp, normal_interval: Duration) -> Duration {
        let is_address_stable = match self.state {
            AdvertisingState::WaitingForAddress(_) => false,
            AdvertisingState::AdvertisedSince(since) => {
                self.unconfirmed_identity.is_none() && !self.is_address_lost && now.since(since) > FAST_SCAN_DURATION
            }
        };
        if is_address_stable { normal_interval } else { FAST_SCAN_INTERVAL.min(normal_interval) }
    }

    /// Rescans the addresses if they may have changed, and returns the new identity once it is adopted.
    ///
    /// A new address normally needs two scans in a row that find it, because an interface gains its addresses one by
    /// one. The first scan only stores it in `unconfirmed_identity`.
    pub fn rescan_addresses(&mut self, now: Timestamp, uptime: Duration, activity: &PeerActivity) -> Option<Identity> {
        if matches!(
            (&self.preference, &self.state),
            (AddressPreference::Address(_), AdvertisingState::AdvertisedSince(_))
        ) {
            return None;
        }

        let has_switched_family = self.abandon_unresponsive_family(now, activity);
        if has_switched_family {
            self.scan_throttle.invalidate();
        }
        if !self.scan_throttle.needs_scan(now, &activity.known_peers) {
            return None;
        }

        let chosen_addresses = match self.choose_addresses(&activity.known_peers) {
            Ok(chosen_addresses) => chosen_addresses,
            Err(error) => return self.handle_missing_address(now, uptime, error),
        };
        self.is_address_lost = false;
        let identity = self.identity_with_addresses(chosen_addresses).ok()?;

        let is_identity_unchanged = identity == self.identity;
        // One scan is enough if only name resolution was missing, if the address family was just switched, or if this
        // host must stay on loopback.
        let is_change_confirmed = match self.state {
            AdvertisingState::WaitingForAddress(AdvertiseError::Unresolved) => true,
            AdvertisingState::WaitingForAddress(_) => false,
            AdvertisingState::AdvertisedSince(_) => {
                has_switched_family || (!self.may_leave_loopback && identity.endpoint.address.is_loopback())
            }
        };
        if is_identity_unchanged && self.no_address_reason().is_none() {
            self.scan_throttle.record_unchanged_scan(now);
            self.unconfirmed_identity = None;
            return None;
        }
        if !is_identity_unchanged
            && !is_change_confirmed
            && self.unconfirmed_identity.as_ref().map(|unconfirmed_identity| unconfirmed_identity.endpoint)
                != Some(identity.endpoint)
        {
            self.unconfirmed_identity = Some(identity);
            return None;
        }

        self.unconfirmed_identity = None;
        if self.no_address_reason().is_some() || identity.endpoint != self.identity.endpoint {
            self.state = AdvertisingState::AdvertisedSince(now);
        }
        self.identity = identity.clone();
        Some(identity)
    }

    /// Confines this host to loopback for good if all seeds are loopback addresses, and one of them listens only there
    /// rather than on all interfaces. Daemons on loopback and on the network reject each other's addresses. Returns
    /// whether this call made the change.
    pub fn follow_seed_to_loopback(&mut self) -> bool {
        let seeds = &self.seeds.addresses;
        if !self.may_leave_loopback || seeds.is_empty() || !seeds.iter().all(|seed| seed.ip().is_loopback()) {
            return false;
        }

        if udp::list_sockets().iter().any(|socket| seeds.contains(&SocketAddr::new(socket.address, socket.port))) {
            self.may_leave_loopback = false;
            self.scan_throttle.invalidate();
        }
        !self.may_leave_loopback
    }

    /// Handles a scan that found no address. The old one is kept, because a cable or lease often comes back.
    fn handle_missing_address(&mut self, now: Timestamp, uptime: Duration, error: AdvertiseError) -> Option<Identity> {
        self.unconfirmed_identity = None;
        // Until then, the placeholder can change without an event.
        if uptime >= SEED_RESOLVE_TIMEOUT {
            self.scan_throttle.record_unchanged_scan(now);
        }

        match &mut self.state {
            AdvertisingState::WaitingForAddress(previous_error) => *previous_error = error,
            AdvertisingState::AdvertisedSince(_) => {
                self.is_address_lost = true;
                return None;
            }
        }

        let address = self.placeholder_address(uptime);
        if address == self.identity.endpoint.address {
            return None;
        }
        self.identity.endpoint.address = address;
        Some(self.identity.clone())
    }

    /// The address shown to local clients while none is advertised.
    fn placeholder_address(&self, uptime: Duration) -> IpAddr {
        let has_seeds = self.seeds.has_unresolved_names || !self.seeds.addresses.is_empty();
        if (self.has_never_had_peers && !has_seeds) || addresses::has_only_loopback() {
            return Ipv4Addr::LOCALHOST.into();
        }
        match addresses::sole_usable_address() {
            Some(address) if self.seeds.has_unresolved_names && uptime >= SEED_RESOLVE_TIMEOUT => address,
            Some(_) | None => UNSPECIFIED_ADDRESS,
        }
    }

    fn choose_addresses(&self, known_peers: &[SocketAddr]) -> Result<AdvertisedAddresses, AdvertiseError> {
        let advertised_address = self.no_address_reason().is_none().then_some(self.identity.endpoint.address);
        let peers = [&self.seeds.addresses, known_peers].concat();
        let requirements = AddressRequirements {
            peers: &peers,
            has_unresolved_seeds: self.seeds.has_unresolved_names,
            allowlist: self.allowed_networks.clone(),
            current_address: advertised_address,
            unresponsive_family: self.unresponsive_ip_family,
            may_leave_loopback: self.may_leave_loopback,
        };
        addresses::choose_advertised_addresses(&self.preference, &requirements, self.identity.endpoint.port)
    }

    fn identity_with_addresses(
        &self,
        AdvertisedAddresses { address, secondary: more_addresses }: AdvertisedAddresses,
    ) -> Result<Identity, IdentityError> {
        let endpoint = Endpoint { address, ..self.identity.endpoint };
        let mut identity = Identity { endpoint, extra_addresses: more_addresses, ..self.identity.clone() };
        drop_addresses_to_fit_metadata(&mut identity, self.interval)?;
        Ok(identity)
    }

    /// Marks the advertised address family as unresponsive if nothing has arrived over it for the timeout, while
    /// something has arrived over the other family within that time. Returns whether it did.
    fn abandon_unresponsive_family(&mut self, now: Timestamp, activity: &PeerActivity) -> bool {
        let AdvertisingState::AdvertisedSince(since) = self.state else { return false };
        let family = Family::from_address(self.identity.endpoint.address);
        let other_family = match family {
            Family::V4 => Family::V6,
            Family::V6 => Family::V4,
        };

        // Count the silence from the last reply, or from when the address was advertised if none has come since.
        let timeout_after_first_reply = (self.interval * NO_REPLY_TIMEOUT_IN_INTERVALS).max(NO_REPLY_TIMEOUT_MIN);
        let (last_reply, timeout) = match activity.last_received(family) {
            Some(last_reply) if last_reply >= since => (last_reply, timeout_after_first_reply),
            Some(_) | None => (since, FIRST_REPLY_TIMEOUT),
        };

        let is_other_family_responsive = activity
            .last_received(other_family)
            .is_some_and(|reply_time| reply_time > last_reply && now.since(reply_time) <= timeout);
        let is_unresponsive = is_other_family_responsive && now.since(last_reply) >= timeout;
        if is_unresponsive {
            self.unresponsive_ip_family = Some(family);
        }
        is_unresponsive
    }
}

/// Placeholder for a host without an address.
const UNSPECIFIED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The configured choice of address.
pub fn address_preference(settings: &DaemonSettings) -> AddressPreference {
    match (settings.advertise, &settings.interface) {
        (Some(address), _) => AddressPreference::Address(address.to_canonical()),
        (None, Some(interface)) => AddressPreference::Interface(interface.clone()),
        (None, None) => AddressPreference::Any,
    }
}

/// Drops secondary addresses until the host metadata fits.
fn drop_addresses_to_fit_metadata(identity: &mut Identity, interval: Duration) -> Result<(), MetadataError> {
    loop {
        match check_metadata(&metadata_for_size_check(identity, interval)) {
            Err(MetadataError::TooLong(_)) if identity.extra_addresses.pop().is_some() => {}
            result => return result.map(drop),
        }
    }
}

/// A provisional metadata record, for size checks.
fn metadata_for_size_check(identity: &Identity, interval: Duration) -> HostMetadata {
    HostMetadata {
        id: identity.endpoint.id(),
        version: Version::default(),
        name: identity.name.clone(),
        endpoint: identity.endpoint,
        more_addresses: identity.extra_addresses.clone(),
        session: SessionId::from_entropy(0),
        key_ids: identity.key_ids.clone(),
        interval: Age::from_duration(interval),
        collector: false,
        signed: None,
        slow: identity.encoded_metadata.clone(),
    }
}

/// The configured part of the host metadata.
fn encode_configured_metadata(labels: Vec<Label>) -> Body {
    HostFacts { labels, software: env!("CARGO_PKG_VERSION").into(), ..HostFacts::default() }.encode_metadata()
}
