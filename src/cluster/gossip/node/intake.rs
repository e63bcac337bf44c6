//! Decides which received records enter the table of hosts, and which of them this host may relay to others.
//!
//! A record's *origin* is the host that created it. For a *suspicion*, the claim that a host has crashed, the origin is
//! the *accuser*. A new host stays *unverified* until it answers a handshake or two *confirming peers* pass on its
//! records.
//!
//! `digest_sync` compares tables with peers. While it remembers a host as *rejected*, it does not request that host,
//! and the host's reports fail admission.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::model::{Age, Aged, HostMetadata, Member, Message, NodeId, Record, Sender, SessionId, Timestamp, Version};

use super::Node;
use crate::cluster::gossip::NodeOutput;
use crate::cluster::gossip::broadcast::relay::RecordRef;
use crate::cluster::gossip::repair::reports::METADATA_REQUEST_IDS_MAX;
use crate::cluster::gossip::state::roster::MergeResult;
use crate::cluster::gossip::validate::address::{AddressValidator, ValidatedMetadata, echo_metadata_if_neighbour};
use crate::cluster::gossip::validate::admission::{AdmissionDecision, check_admission};
use crate::cluster::gossip::validate::signatures::{Authenticity, RecordSource};

/// The result of processing one datagram's records.
#[derive(Clone, Debug, Default)]
pub(super) struct MergeOutcome {
    /// Current records that the sender originated, which may be relayed.
    pub records_to_relay: Vec<RecordRef>,
    pub new_metadata_count: usize,
}

impl Node {
    /// Merges the `records` of a datagram that waited in the socket for `queue_delay`. Each record about another host
    /// takes these steps:
    ///
    /// 1. It is dropped unless it passes admission (age and limits) and authentication.
    /// 2. Metadata that conflicts with a known host is held while its address is checked.
    /// 3. The record is merged, and may help to verify its host.
    /// 4. It is listed for relaying if it qualifies, and failure detection learns of it.
    pub(super) fn merge_records(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        queue_delay: Duration,
        mut records: Vec<Aged<Record>>,
    ) -> MergeOutcome {
        let mut outcome = MergeOutcome::default();
        let mut missing_metadata: Vec<NodeId> = Vec::new();
        // `sender.member` is the host that owns the sender's session, if that is known.
        let sender_id = sender.member.or_else(|| find_session_owner(&records, sender.session));
        // This is the sender's address if the sender is verified, and so may vouch for the hosts that it reports.
        let confirming_peer = self.confirming_peer_address(sender);

        // A live host can have an old metadata record, so its youngest record decides admission.
        let mut min_age_by_host: BTreeMap<NodeId, Age> = BTreeMap::new();
        for record in &records {
            let min_age = min_age_by_host.entry(record.value.id()).or_insert(record.age);
            *min_age = (*min_age).min(record.age);
        }

        // Metadata records are merged first so that reports can be verified against them.
        records.sort_by_key(|record| !matches!(record.value, Record::Card(_)));

        for Aged { age, mut value } in records {
            let id = value.id();
            let created_at = now.before(queue_delay).before(age.as_duration());
            if id == self.components.local_host.id() {
                self.with_components(now, |components, cx, out| {
                    components.local_host.handle_record_about_self(cx, &mut components.rng, created_at, &value, out)
                });
                continue;
            }

            let min_record_age = min_age_by_host.get(&id).copied().unwrap_or(age);
            let last_alive_at = now.before(queue_delay).before(min_record_age.as_duration());
            match check_admission(
                &self.context(now),
                last_alive_at,
                sender,
                &value,
                self.components.digest_sync.is_rejected(id, now),
            ) {
                AdmissionDecision::Granted => {}
                AdmissionDecision::Denied => continue,
                AdmissionDecision::RejectedUntil(until) => {
                    self.components.digest_sync.reject_host_until(id, until);
                    continue;
                }
            }

            let source = RecordSource { sender, confirming_peer };
            if !self.authenticate_record(now, source, created_at, &mut value, &mut missing_metadata) {
                continue;
            }

            let record_ref = RecordRef::from_record(&value);
            let is_from_origin = match &value {
                Record::Suspicion(suspicion) => sender_id == Some(suspicion.by),
                Record::Report(_) | Record::Card(_) | Record::Departure(_) | Record::Unknown(_) => {
                    sender_id == Some(id)
                }
            };
            let previous_metadata = self.stored_metadata(id).cloned();
            let has_metadata = previous_metadata.is_some();
            let session = self.roster.session_of(id);

            if let Record::Card(metadata) = &value {
                let is_deferred = self.with_components(now, |components, cx, out| {
                    components.address_validator.defer_if_metadata_conflicts(
                        cx,
                        created_at,
                        metadata,
                        confirming_peer,
                        out,
                    )
                });
                if is_deferred {
                    // List the held record for relaying anyway. Relaying waits for the address check.
                    if is_from_origin {
                        outcome.records_to_relay.push(record_ref);
                    }
                    continue;
                }

                if !has_metadata && !self.make_room_for_host(now, metadata) {
                    self.components
                        .digest_sync
                        .reject_host_until(id, now.after(self.context(now).expiry_thresholds_of(id).dead_age()));
                    continue;
                }
            }

            let is_report = matches!(value, Record::Report(_));
            let is_suspicion = record_ref.is_suspicion();
            if is_suspicion {
                // Only one suspicion per host is stored. One that another host raised without being the suspect's
                // neighbour in id order gives way to the received one.
                self.drop_non_neighbour_suspicion(now, id);
            }

            let previous_accuser = self.roster.suspected_by(id);
            let incarnation = value.version().incarnation;
            let advertised_session = if let Record::Card(metadata) = &value { Some(metadata.session) } else { None };
            let merge_result = self.roster.merge(now, created_at, value);

            if !self.roster.is_verified(id) && !is_suspicion {
                let is_new_session = self.roster.session_of(id) != session;
                // A metadata record with another session does not corroborate the stored one.
                let confirming_peer = match advertised_session {
                    Some(advertised) if self.roster.session_of(id) != Some(advertised) => None,
                    _ => confirming_peer,
                };
                self.handle_unverified_record(
                    now,
                    id,
                    incarnation,
                    is_new_session,
                    sender_id == Some(id),
                    confirming_peer,
                );
            }

            match merge_result {
                MergeResult::New => {
                    if self.needs_fast_sync(&record_ref, previous_metadata.as_deref()) {
                        self.components.digest_sync.start_fast_sync(now);
                    }
                    self.handle_new_record(now, &record_ref, previous_accuser, &mut outcome);
                    // A changed session usually means a restart. Suspicions that the host signed with its old key can
                    // no longer be checked, so they may need our signature.
                    if self.roster.session_of(id) != session {
                        self.handle_session_change(now, id);
                        if session.is_some() {
                            self.renew_suspicions_by(now, id);
                        }
                    }
                    // A third party may have forged this update. The host's neighbours in id order send it to the host,
                    // which supersedes it if so.
                    if record_ref.is_metadata() && has_metadata && !is_from_origin {
                        self.with_components(now, |_, cx, out| echo_metadata_if_neighbour(cx, id, out));
                    }
                }
                MergeResult::AlreadyKnown => {}
                // Tell the origin to supersede the stored version, including an equal one from a duplicate host.
                MergeResult::Outdated(stored_version) if is_from_origin => {
                    self.notify_origin_of_stale_record(now, sender, &record_ref, stored_version)
                }
                MergeResult::Conflicting(stored_version) if is_from_origin => {
                    self.notify_origin_of_stale_record(
                        now,
                        sender,
                        &record_ref,
                        stored_version.next().unwrap_or(Version::MAX),
                    );
                }
                MergeResult::Outdated(_) | MergeResult::Conflicting(_) => {}
            }

            // Only records that come straight from their origin may be relayed, with one exception: an accuser retracts
            // its suspicion by broadcasting the suspect's report.
            let is_retraction = is_report
                && sender_id.is_some()
                && previous_accuser == sender_id
                && self.roster.active_suspicion(id).is_none();
            if (is_from_origin || is_retraction) && !matches!(merge_result, MergeResult::Outdated(_)) {
                outcome.records_to_relay.push(record_ref);
            }

            if is_suspicion {
                self.handle_received_suspicion(now, id);
            } else if merge_result == MergeResult::New {
                // A new record is a sign of life, unless another host had suspected `id`. The record may then be the
                // last report before a crash, which a peer delayed. Counting it could mark a crashed host as merely
                // unreachable.
                if previous_accuser.is_none_or(|accuser| accuser == self.components.local_host.id()) {
                    self.record_host_alive(now, id, created_at);
                }
                if is_report && sender.member != Some(id) {
                    self.record_relayed_report(now, id);
                }
                // Forward a refutation, or possibly raise again a suspicion that has fallen too many reports behind.
                self.reassess_suspicion(now, id);
            }

            if is_report
                && merge_result == MergeResult::New
                && missing_metadata.len() < METADATA_REQUEST_IDS_MAX
                && self.with_components(now, |components, cx, _| components.report_repair.try_request_metadata(cx, id))
            {
                missing_metadata.push(id);
            }
        }

        if !missing_metadata.is_empty() {
            self.send(now, self.context(now).reply_destination(sender), Message::WantCards { ids: missing_metadata });
        }
        outcome
    }

    /// Checks who wrote `record`, and returns whether it may be merged. The check may fill in a report's
    /// incarnation. If it needs newer metadata, this may add the host to `missing_metadata`.
    fn authenticate_record(
        &mut self,
        now: Timestamp,
        source: RecordSource,
        created_at: Timestamp,
        record: &mut Record,
        missing_metadata: &mut Vec<NodeId>,
    ) -> bool {
        let id = record.id();
        let authenticity = self.with_components(now, |components, cx, _| {
            components.record_verifier.verify_record(cx, source, created_at, record)
        });

        // A suspicion is doubtful if its accuser is not known to follow the suspect closely in id order, or is more
        // than four reports behind. If we monitor the suspect as a neighbour in that order, we drop such a suspicion
        // and probe the suspect ourselves.
        if matches!(authenticity, Authenticity::FromNonNeighbour | Authenticity::Stale) {
            let is_probing = self.probe_if_watched_neighbour(now, id);
            if is_probing {
                return false;
            }
        }

        match authenticity {
            Authenticity::Genuine { forger } => {
                self.out.extend(forger.map(NodeOutput::ReportForgery));
                true
            }
            Authenticity::ReplacesForgery { forger } => {
                self.out.push(NodeOutput::ReportForgery(forger));
                // The stored report is an altered copy of this one. Remove it, or the merge would see a conflict.
                if let Some(host) = self.roster.get_mut(id) {
                    host.report = None;
                }
                true
            }
            // Drop the suspicion, which may be a replay. In case the crash is real, send the suspect's latest report to
            // a host that monitors it. That host can then raise a current suspicion.
            Authenticity::Stale => {
                self.with_components(now, |components, cx, out| {
                    components.suspicions.send_report_to_watcher(cx, id, out)
                });
                false
            }
            // Accept a non-neighbour's suspicion only if the host is not suspected yet, and we can check it ourselves:
            // we heard the host recently, and the rate limit allows a probe.
            Authenticity::FromNonNeighbour => {
                self.roster.suspected_by(id).is_none() && self.can_verify_suspicion(now, id)
            }
            Authenticity::Dropped => false,
            Authenticity::Forged => {
                self.out.push(NodeOutput::ReportForgery(source.address()));
                false
            }
            Authenticity::MetadataMismatch => {
                // The report may belong to a metadata record that is awaiting address validation.
                if !self.components.address_validator.defer_report(id, created_at, record)
                    && missing_metadata.len() < METADATA_REQUEST_IDS_MAX
                    && self.components.report_repair.try_request_newer_metadata(now, id)
                {
                    missing_metadata.push(id);
                }
                false
            }
        }
    }

    fn notify_origin_of_stale_record(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        record_ref: &RecordRef,
        stored_version: Version,
    ) {
        self.with_components(now, |components, cx, out| {
            components.stale_record_notifier.notify_record_owner(cx, sender, record_ref, stored_version, out)
        });
    }

    /// Merges a metadata record released by address validation as if its owner had sent it.
    pub(super) fn merge_validated_metadata(&mut self, now: Timestamp, validated_metadata: ValidatedMetadata) {
        let ValidatedMetadata { address, metadata, report, confirming_peers: peer_addresses } = validated_metadata;
        let id = metadata.record.id;
        let session = metadata.record.session;

        let mut records = vec![Aged::new(now, metadata.created_at, Record::Card(metadata.record))];
        records.extend(report.map(|report| Aged::new(now, report.created_at, Record::Report(report.record))));
        self.merge_records(now, &Sender { address, session, member: None }, Duration::ZERO, records);

        if self.roster.session_of(id) == Some(session) {
            for confirming_peer in peer_addresses {
                self.record_peer_confirmation(now, id, confirming_peer);
            }
        }
    }

    /// Handles a record of an unverified host in `incarnation`. `is_from_record_owner` means that the host itself sent it.
    fn handle_unverified_record(
        &mut self,
        now: Timestamp,
        id: NodeId,
        incarnation: u64,
        is_new_session: bool,
        is_from_record_owner: bool,
        confirming_peer: Option<IpAddr>,
    ) {
        let Some((address, session)) = self.roster.socket_of(id).zip(self.roster.session_of(id)) else { return };
        if self.components.address_validator.has_responded_in_session(address, session) {
            return self.verify_by_handshake(id);
        }

        if is_new_session {
            self.with_components(now, |components, cx, out| {
                components.host_verifier.start_verification(
                    cx,
                    &mut components.address_validator,
                    id,
                    is_from_record_owner,
                    out,
                )
            });
        } else if is_from_record_owner {
            self.with_components(now, |components, cx, out| {
                components.host_verifier.handle_direct_datagram(cx, &mut components.address_validator, id, out)
            });
        }

        // A relayed record counts as a peer's confirmation only if it has the incarnation of the stored metadata.
        let is_same_incarnation =
            self.roster.get(id).is_some_and(|host| host.metadata_version().incarnation == incarnation);
        if is_same_incarnation && !is_from_record_owner {
            self.record_peer_confirmation(now, id, confirming_peer);
        }
    }

    /// Makes room for a new host. Evicts others at the same socket, and an unverified host if the address or the table
    /// is full.
    fn make_room_for_host(&mut self, now: Timestamp, metadata: &HostMetadata) -> bool {
        let address = metadata.endpoint.socket();
        let hosts_at_same_socket: Vec<NodeId> = self.context(now).other_hosts_at(address, metadata.id).collect();
        for other in hosts_at_same_socket {
            self.evict_host(now, other);
        }

        let is_known = self.roster.get(metadata.id).is_some();
        let is_address_full = self.roster.is_address_at_host_limit(address.ip());
        if is_address_full || !is_known && self.roster.len() >= self.settings.hosts_max {
            let oldest_unverified =
                if is_address_full { None } else { self.components.host_verifier.eviction_candidate() };
            let host_to_evict =
                oldest_unverified.or_else(|| AddressValidator::eviction_candidate(&self.context(now), address.ip()));
            let Some(host_to_evict) = host_to_evict else { return false };
            self.evict_host(now, host_to_evict);
        }

        is_known || self.roster.len() < self.settings.hosts_max
    }

    fn evict_host(&mut self, now: Timestamp, id: NodeId) {
        self.remove_host_and_session(id);
        // Stop watching and contacting the evicted host.
        self.refresh_live_set(now);
    }

    fn stored_metadata(&self, id: NodeId) -> Option<&Arc<HostMetadata>> {
        Some(&self.roster.get(id)?.metadata.as_ref()?.record)
    }

    /// Whether a newly merged record is worth comparing tables more often for a while, in case a peer has missed it.
    /// Reports and minor updates of metadata are too frequent for that.
    fn needs_fast_sync(&self, record_ref: &RecordRef, previous_metadata: Option<&HostMetadata>) -> bool {
        if !record_ref.is_metadata() {
            return !record_ref.is_report();
        }
        let Some((old, new)) = previous_metadata.zip(self.stored_metadata(record_ref.id)) else { return true };
        old.session != new.session || !(self.is_minor_update)(&old.slow, &new.slow)
    }

    fn handle_new_record(
        &mut self,
        now: Timestamp,
        record_ref: &RecordRef,
        suspected_by: Option<NodeId>,
        outcome: &mut MergeOutcome,
    ) {
        if record_ref.is_metadata() {
            outcome.new_metadata_count += 1;
            self.register_member_session(record_ref.id);
            self.components.initial_sync.record_discovered_host(record_ref.id);
            self.live_set.invalidate();
        } else if record_ref.is_departure() || record_ref.is_suspicion() || !self.live_set.is_live(record_ref.id) {
            self.live_set.invalidate();
        }

        if let Some(accuser) = suspected_by
            && self.roster.suspected_by(record_ref.id).is_none()
        {
            self.live_set.invalidate();
            if accuser == self.components.local_host.id() {
                self.handle_refutation(now, record_ref.id);
            }
        }
    }

    /// Passes a member's address, session and keys to the session layer.
    pub(super) fn register_member_session(&mut self, id: NodeId) {
        let Some(stored) = self.roster.get(id).and_then(|host| host.metadata.as_ref()) else { return };
        let metadata = &stored.record;
        self.out.push(NodeOutput::AddMember(Member {
            id,
            address: metadata.endpoint.socket(),
            session: metadata.session,
            key_ids: metadata.key_ids.clone(),
            key: metadata.signed.as_ref().map(|signed| signed.key),
        }));
    }
}

/// Identifies the sender by the metadata in `records` that has its session.
fn find_session_owner(records: &[Aged<Record>], session: SessionId) -> Option<NodeId> {
    records.iter().find_map(|record| match &record.value {
        Record::Card(metadata) if metadata.session == session => Some(metadata.id),
        Record::Card(_) | Record::Report(_) | Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => None,
    })
}
