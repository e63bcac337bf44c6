//! Checks who wrote a record, so that members cannot forge each other's. The node calls this before it merges a record.
//! A record's *owner* is the host that it describes.
//!
//! - Metadata is signed by its owner, and includes the public key. Other modules check that the key is that host's.
//! - A report of metrics reveals the next *link* of a hash chain that starts in the metadata. Only the owner can
//!   produce that link, but every host can check it. A departure reveals the last link.
//! - A *suspicion*, the claim that a host has crashed, is signed by its *accuser*. That is normally a *watcher*: one of
//!   the next three hosts in id order (the suspect's *ring successors*).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::cluster::auth::{DisclosedChainHash, HASH_CHAIN_LENGTH, report_mac, verify_metadata, verify_suspicion};
use crate::model::{
    Departure, HashLink, HostMetadata, IdMap, NodeId, Record, Report, Sender, Suspicion, Timestamp, Version,
};

use crate::cluster::gossip::context::GossipContext;
use crate::cluster::rate_limit::TokenBucket;

/// Ring successors whose suspicions are accepted. This is twice the number of watchers, because views of the ring
/// differ.
const ELIGIBLE_ACCUSERS_MAX: usize = 6;

/// Maximum reports that an accuser may be behind, which prevents replay of old suspicions.
const SUSPICION_SEQUENCE_LAG_MAX: u32 = 4;

/// Per-member limit on hash operations: a burst of about a sixth of a CPU second, needed to join a large cluster, then
/// a sixtieth of a core. Unverified senders share one limit.
const HASH_BUDGET_MAX: u32 = 1 << 20;
const HASH_BUDGET_REFILL_INTERVAL: Duration = Duration::from_micros(10);

/// The cost of a signature check, in hashes.
const TOKENS_PER_SIGNATURE_CHECK: u32 = 300;

const RATE_LIMITED_MEMBERS_MAX: usize = 16_384;

/// The most by which rounding can make a copy of a suspicion look younger.
const AGE_ROUNDING_ERROR_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default)]
pub(crate) struct RecordVerifier {
    hash_chains: IdMap<HashChainState>,
    /// Rate limits by verified sender address.
    hash_budgets_by_sender: BTreeMap<Option<IpAddr>, TokenBucket>,
}

#[derive(Clone, Copy, Debug)]
struct HashChainState {
    /// The first link, which identifies the chain.
    anchor: HashLink,
    revealed_hash: DisclosedChainHash,
    /// Address of the peer that delivered the latest link.
    delivered_by: IpAddr,
    /// Whether that peer was the owner.
    is_from_record_owner: bool,
}

/// The peer that delivered a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordSource<'a> {
    pub sender: &'a Sender,
    /// Its verified address, if any.
    pub confirming_peer: Option<IpAddr>,
}

impl RecordSource<'_> {
    /// The verified address, or else the source address.
    pub fn address(&self) -> IpAddr {
        self.confirming_peer.unwrap_or(self.sender.address.ip())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authenticity {
    /// Accepted, in some cases without a check. `forger` delivered the previous report, if this one shows that
    /// it was altered.
    Genuine { forger: Option<IpAddr> },
    /// The owner's own copy, which replaces one that `forger` altered.
    ReplacesForgery { forger: IpAddr },
    /// A suspicion whose accuser is not a close ring successor. Only hosts that can probe the suspect use it.
    FromNonNeighbour,
    /// A suspicion that is too many reports behind and may be a replay.
    Stale,
    /// The record does not match the stored metadata, or none is stored.
    MetadataMismatch,
    /// Unverifiable or redundant.
    Dropped,
    /// Not created by its claimed author.
    Forged,
}

const GENUINE: Authenticity = Authenticity::Genuine { forger: None };

impl RecordVerifier {
    pub fn remove_host(&mut self, id: NodeId) {
        self.hash_chains.remove(id);
    }

    /// Authenticates a record created at `created_at`, and fills in a report's incarnation.
    pub fn verify_record(
        &mut self,
        cx: &GossipContext,
        source: RecordSource<'_>,
        created_at: Timestamp,
        record: &mut Record,
    ) -> Authenticity {
        let metadata = cx.roster.get(record.id()).and_then(|host| host.metadata.as_ref()).map(|stored| &*stored.record);
        match record {
            Record::Card(received) => self.verify_metadata(cx, source, metadata, received),
            Record::Report(report) => self.verify_report(cx, source, created_at, metadata, report),
            Record::Departure(departure) => self.verify_departure(cx, source, metadata, departure),
            Record::Suspicion(suspicion) => self.verify_suspicion(cx, source, created_at, suspicion),
            // Unknown kinds cannot be verified by this version.
            Record::Unknown(_) => GENUINE,
        }
    }

    /// The decoder has already checked that the session matches the key.
    fn verify_metadata(
        &mut self,
        cx: &GossipContext,
        source: RecordSource<'_>,
        stored: Option<&HostMetadata>,
        metadata: &HostMetadata,
    ) -> Authenticity {
        let is_new = stored.is_none_or(|stored| stored.version <= metadata.version && stored != metadata);
        match &metadata.signed {
            Some(_) if is_new && !self.try_consume_hash_budget(cx.now, source, TOKENS_PER_SIGNATURE_CHECK) => {
                Authenticity::Dropped
            }
            Some(signed) if is_new && !verify_metadata(metadata, signed) => Authenticity::Forged,
            Some(_) | None => GENUINE,
        }
    }

    /// Checks that a report's link belongs to its host's chain. If link 7 is known, the link of report 10 must give
    /// link 7 when it is hashed three times.
    ///
    /// The content is checked one report later, because the MAC of report 7 is keyed by link 8. A relay that already
    /// has link 8 can forge that MAC, and is caught only if the owner's own copy arrives.
    fn verify_report(
        &mut self,
        cx: &GossipContext,
        source: RecordSource<'_>,
        created_at: Timestamp,
        metadata: Option<&HostMetadata>,
        report: &mut Report,
    ) -> Authenticity {
        let host = cx.roster.get(report.id);
        // A report that claims an impossible age could make a live host look dead.
        let has_inflated_age = |report: &Report| {
            host.is_some_and(|host| {
                host.is_report_implausibly_old(created_at, report, cx.live_set.expiry_thresholds(host))
            })
        };

        let signed = metadata.and_then(|metadata| Some((metadata, metadata.signed.as_ref()?)));
        let ((metadata, signed), chain_link) = match (signed, &report.link) {
            (Some(signed), Some(chain_link)) => (signed, *chain_link),
            (None, None) => return if has_inflated_age(report) { Authenticity::Dropped } else { GENUINE },
            (Some(_), None) | (None, Some(_)) => return Authenticity::MetadataMismatch,
        };

        let revealed_hash = DisclosedChainHash { sequence: report.version.sequence, link: chain_link.link };
        let known_chain = self.hash_chains.get(report.id).copied().filter(|chain| chain.anchor == signed.anchor);
        let last_revealed_hash =
            known_chain.map_or(DisclosedChainHash::from_signed_metadata(signed), |chain| chain.revealed_hash);
        let (older, newer) = if revealed_hash.sequence > last_revealed_hash.sequence {
            (last_revealed_hash, revealed_hash)
        } else {
            (revealed_hash, last_revealed_hash)
        };

        let Some(hash_distance) = older.hash_distance(newer.sequence.into()) else {
            return Authenticity::MetadataMismatch;
        };
        if !self.try_consume_hash_budget(cx.now, source, hash_distance) {
            return Authenticity::Dropped;
        }
        // `next_link` directly follows `older`: link 8 in the example.
        let Some(next_link) = older.verify(metadata.session, newer.sequence.into(), &newer.link) else {
            return Authenticity::MetadataMismatch;
        };

        // On the wire, the link replaces the incarnation (the leading part of the version). A valid link shows that the
        // report has the metadata's incarnation.
        report.version.incarnation = metadata.version.incarnation;
        // Reject before advancing the chain, because the next copy may be valid.
        if has_inflated_age(report) {
            return Authenticity::Dropped;
        }

        let stored = host.and_then(|host| host.report.as_ref()).map(|stored| &stored.record);
        let is_from_record_owner = source.sender.session == metadata.session;
        let chain = HashChainState {
            anchor: signed.anchor,
            revealed_hash,
            delivered_by: source.address(),
            is_from_record_owner,
        };

        if revealed_hash.sequence > last_revealed_hash.sequence {
            let previous_report =
                stored.filter(|stored| known_chain.is_some() && stored.version.sequence == last_revealed_hash.sequence);
            let has_wrong_mac = |stored: &&Report| {
                stored.link.is_some_and(|revealed_hash| revealed_hash.mac != report_mac(&next_link, stored))
            };
            let forger = previous_report.filter(has_wrong_mac).and(known_chain).map(|chain| chain.delivered_by);
            self.hash_chains.insert(report.id, chain);
            return Authenticity::Genuine { forger };
        }

        if stored.is_some_and(|stored| stored == report || stored.version > report.version) {
            return GENUINE;
        }

        // The report has no new link, but differs from the stored one, so one of them may have been altered. The
        // owner's own copy wins. Otherwise the first copy stays.
        if !is_from_record_owner {
            return Authenticity::Dropped;
        }
        match known_chain {
            None => Authenticity::Dropped,
            Some(previous_chain) if !previous_chain.is_from_record_owner => {
                self.hash_chains.insert(report.id, chain);
                Authenticity::ReplacesForgery { forger: previous_chain.delivered_by }
            }
            // Both copies came from the owner's session, as with a cloned machine. The merge reports the conflict.
            Some(_) => GENUINE,
        }
    }

    /// A departure must reveal the last link, which only the owner knows.
    fn verify_departure(
        &mut self,
        cx: &GossipContext,
        source: RecordSource<'_>,
        metadata: Option<&HostMetadata>,
        departure: &Departure,
    ) -> Authenticity {
        let Some((metadata, signed)) = metadata.and_then(|metadata| Some((metadata, metadata.signed.as_ref()?))) else {
            return GENUINE;
        };

        let stored = cx.roster.get(departure.id).and_then(|host| host.departure.as_ref());
        if stored.is_some_and(|stored| stored.record == *departure) {
            return GENUINE;
        }

        // It must supersede every report of the chain, since the last link lets any peer forge them.
        let sequence = u64::from(signed.base) + u64::from(HASH_CHAIN_LENGTH);
        let Version { incarnation, sequence: claimed_sequence } = departure.version;
        let matches_chain_end = incarnation == metadata.version.incarnation && u64::from(claimed_sequence) == sequence;
        if !matches_chain_end {
            return Authenticity::Forged;
        }
        let Some(end) = departure.end else { return Authenticity::Forged };

        let last_revealed_hash = self.hash_chains.get(departure.id).filter(|chain| chain.anchor == signed.anchor);
        let last_revealed_hash =
            last_revealed_hash.map_or(DisclosedChainHash::from_signed_metadata(signed), |chain| chain.revealed_hash);
        if !last_revealed_hash
            .hash_distance(sequence)
            .is_some_and(|hash_distance| self.try_consume_hash_budget(cx.now, source, hash_distance))
        {
            return Authenticity::Dropped;
        }

        if last_revealed_hash.verify(metadata.session, sequence, &end).is_some() {
            GENUINE
        } else {
            Authenticity::Forged
        }
    }

    fn verify_suspicion(
        &mut self,
        cx: &GossipContext,
        source: RecordSource<'_>,
        created_at: Timestamp,
        suspicion: &Suspicion,
    ) -> Authenticity {
        let signing_info = |id: NodeId| cx.roster.get(id)?.metadata.as_ref()?.record.signed.as_ref();
        // A host that does not sign its own records is not protected against forged suspicions either.
        if signing_info(suspicion.id).is_none() {
            return GENUINE;
        }

        // Only the accuser may renew a suspicion, so drop another peer's copy that claims to be younger than the stored
        // one. Also drop our own suspicions, and those of an earlier incarnation.
        let is_from_suspecting_host = source.sender.member == Some(suspicion.by);
        let stored = cx.roster.get(suspicion.id).and_then(|host| host.suspicion.as_ref());
        let stored_copy = stored.filter(|stored| stored.record == *suspicion && !is_from_suspecting_host);
        let incarnation = cx.roster.get(suspicion.id).map(|host| host.version().incarnation);
        if suspicion.by == cx.local_id
            || incarnation > Some(suspicion.version.incarnation)
            || stored_copy.is_some_and(|stored| created_at > stored.created_at.after(AGE_ROUNDING_ERROR_MAX))
        {
            return Authenticity::Dropped;
        }
        if stored_copy.is_some() && !is_suspicion_stale(cx, suspicion) {
            return GENUINE;
        }

        match signing_info(suspicion.by) {
            Some(_) if !self.try_consume_hash_budget(cx.now, source, TOKENS_PER_SIGNATURE_CHECK) => {
                Authenticity::Dropped
            }
            Some(suspecting_host) if !verify_suspicion(suspicion, &suspecting_host.key) => Authenticity::Forged,
            Some(_) | None if is_suspicion_stale(cx, suspicion) => Authenticity::Stale,
            // In a partial partition a non-neighbour can be a legitimate watcher.
            Some(_) if is_close_ring_successor(cx, suspicion.id, suspicion.by) => GENUINE,
            Some(_) | None => Authenticity::FromNonNeighbour,
        }
    }

    /// Uses up the full budget of `source`, which would otherwise take a million hashes.
    #[cfg(test)]
    pub fn exhaust_hash_budget(&mut self, now: Timestamp, source: RecordSource<'_>) {
        assert!(self.try_consume_hash_budget(now, source, HASH_BUDGET_MAX));
    }

    fn try_consume_hash_budget(&mut self, now: Timestamp, source: RecordSource<'_>, hashes: u32) -> bool {
        if self.hash_budgets_by_sender.len() >= RATE_LIMITED_MEMBERS_MAX
            && !self.hash_budgets_by_sender.contains_key(&source.confirming_peer)
        {
            self.hash_budgets_by_sender.retain(|_, rate_limit| !rate_limit.is_full(now));
            if self.hash_budgets_by_sender.len() >= RATE_LIMITED_MEMBERS_MAX {
                return false;
            }
        }

        let new_bucket = || TokenBucket::new(now, HASH_BUDGET_MAX, HASH_BUDGET_REFILL_INTERVAL);
        self.hash_budgets_by_sender
            .entry(source.confirming_peer)
            .or_insert_with(new_bucket)
            .try_take_many(now, hashes + 1)
    }
}

/// Whether all hosts accept a suspicion of `id` raised by `suspecting_host`.
pub(crate) fn is_eligible_accuser(cx: &GossipContext, id: NodeId, suspecting_host: NodeId) -> bool {
    !host_signs_records(cx, id) || is_close_ring_successor(cx, id, suspecting_host)
}

/// Whether all hosts check and accept `accuser`'s signature on a suspicion of `id`.
pub(crate) fn is_signing_successor(cx: &GossipContext, id: NodeId, accuser: NodeId) -> bool {
    host_signs_records(cx, id) && host_signs_records(cx, accuser) && is_close_ring_successor(cx, id, accuser)
}

/// Whether to raise an active suspicion again ourselves, because reports that arrived late have made it too stale for
/// other hosts. Both we and its accuser must be close ring successors, so that a distant host's suspicion is never
/// promoted.
pub(crate) fn should_reissue_suspicion(cx: &GossipContext, id: NodeId) -> bool {
    let Some(stored) = cx.roster.active_suspicion(id) else { return false };
    is_suspicion_stale(cx, stored)
        && is_signing_successor(cx, id, stored.by)
        && is_signing_successor(cx, id, cx.local_id)
}

fn host_signs_records(cx: &GossipContext, id: NodeId) -> bool {
    cx.roster.get(id).and_then(|host| host.metadata.as_ref()).is_some_and(|stored| stored.record.signed.is_some())
}

/// Whether `suspecting_host` is among the first [`ELIGIBLE_ACCUSERS_MAX`] unsuspected successors of `id`.
fn is_close_ring_successor(cx: &GossipContext, id: NodeId, suspecting_host: NodeId) -> bool {
    let live_ids = &cx.live_set.live_ids;
    let index = live_ids.partition_point(|other| *other <= id);
    let successors = live_ids[index..].iter().chain(&live_ids[..index]).copied().filter(|other| *other != id);
    let is_eligible_successor =
        |other: &NodeId| *other == suspecting_host || cx.roster.get(*other).is_some_and(|host| !host.is_suspected());
    successors.filter(is_eligible_successor).take(ELIGIBLE_ACCUSERS_MAX).any(|other| other == suspecting_host)
}

fn is_suspicion_stale(cx: &GossipContext, suspicion: &Suspicion) -> bool {
    let Some(stored) = cx.roster.get(suspicion.id).map(|host| host.version()) else { return false };
    let sequence_lag = stored.sequence.saturating_sub(suspicion.version.sequence);
    stored.incarnation > suspicion.version.incarnation
        || stored.incarnation == suspicion.version.incarnation && sequence_lag > SUSPICION_SEQUENCE_LAG_MAX
}
