//! A compact summary of the jobs that this host's clients have just placed on other hosts. Peers count those jobs as
//! pending load. The summary is sent only if the jobs exceed the limits of the exact list in [`super::placements`].
//!
//! A report has no room for the ids of a large job's hosts, so hosts with the same number of jobs form a *group* and
//! share a Bloom filter. A filter never misses one of its hosts. Another host can appear to have pending work too:
//! about one in a hundred if the job has a hundred hosts, and practically none if it has forty.

use std::collections::BTreeMap;

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use crate::model::cbor::{Reader, Writer};
use crate::model::{Body, NodeId};

const FACT_NUMBER: u32 = 53;

/// Beyond this many distinct job counts, they are rounded up.
const GROUPS_MAX: usize = 8;

/// Upper bound on the bytes of a group besides its share of the filters: jobs, hash count, length and rounding.
const GROUP_OVERHEAD_BYTES: usize = 7;

/// With fewer bits a filter matches too many hosts, and more bring no gain.
const BITS_PER_HOST_MIN: usize = 3;
const BITS_PER_HOST_MAX: usize = 32;

const HASHES_MAX: usize = 16;

pub(super) const PLACEMENT_SUMMARY_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, &[], |bytes| read(bytes).is_some(), |_, _| false);

/// The jobs that were pending on each host when the report was made.
#[derive(Clone, Debug)]
pub struct PlacementSummary(Vec<Group>);

#[derive(Clone, Debug)]
struct Group {
    jobs: u16,
    hash_count: u8,
    filter: Vec<u8>,
}

impl PlacementSummary {
    /// Adds `jobs_by_host` to this host's facts. If the report is too full, the hosts with the fewest jobs are omitted.
    pub fn add_to_facts(jobs_by_host: &BTreeMap<NodeId, u16>, facts: &mut HostFacts) {
        let groups = group_hosts(jobs_by_host);
        let bits = 8 * facts.spare_report_bytes().saturating_sub(groups.len() * GROUP_OVERHEAD_BYTES);
        let bits_per_host = (bits / jobs_by_host.len().max(1)).clamp(BITS_PER_HOST_MIN, BITS_PER_HOST_MAX);
        // The best number of hashes is ln 2 for each bit.
        let hash_count = (bits_per_host * 7 / 10).min(HASHES_MAX) as u8;

        let mut out = Writer::default();
        let mut room_in_hosts = bits / bits_per_host;
        for (jobs, mut hosts) in groups.into_iter().rev() {
            hosts.truncate(room_in_hosts);
            room_in_hosts -= hosts.len();
            if hosts.is_empty() {
                break;
            }

            let len = (hosts.len() * bits_per_host).div_ceil(8);
            let mut filter = vec![0; len];
            for (byte, mask) in hosts.into_iter().flat_map(|host| filter_bits(host, hash_count, len)) {
                filter[byte] |= mask;
            }
            out.uint(jobs);
            out.uint(hash_count);
            out.bytes(&filter);
        }
        if !out.as_bytes().is_empty() {
            facts.report_facts.put(FACT_NUMBER, out.as_bytes());
        }
    }

    /// The summary in a report, if it has one.
    #[must_use]
    pub fn from_report(report: &Body) -> Option<Self> {
        read(HostFacts::decode(Some(report), &Body::default()).0.report_facts.get(FACT_NUMBER)?)
    }

    /// The jobs that were pending on `host`.
    #[must_use]
    pub fn jobs_on(&self, host: NodeId) -> Option<u16> {
        let group = self.0.iter().find(|Group { hash_count, filter, .. }| {
            filter_bits(host, *hash_count, filter.len()).all(|(byte, mask)| filter[byte] & mask != 0)
        });
        Some(group?.jobs)
    }
}

/// Groups the hosts by their number of jobs, rounded up to a multiple of 1, 2, 4 and so on until few enough groups
/// remain.
fn group_hosts(jobs_by_host: &BTreeMap<NodeId, u16>) -> BTreeMap<u16, Vec<NodeId>> {
    let mut step = 1;
    loop {
        let mut groups: BTreeMap<u16, Vec<NodeId>> = BTreeMap::new();
        for (host, jobs) in jobs_by_host {
            groups.entry(jobs.div_ceil(step).saturating_mul(step)).or_default().push(*host);
        }
        if groups.len() <= GROUPS_MAX {
            return groups;
        }
        step *= 2;
    }
}

/// The index and mask of each bit of `host` in a filter of `len` bytes.
fn filter_bits(host: NodeId, hash_count: u8, len: usize) -> impl Iterator<Item = (usize, u8)> {
    let mut state = host.as_u64();
    (0..hash_count).map(move |_| {
        // An id is a hash already, so Knuth's linear congruential generator is enough to derive more.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let bit = (state >> 32) as usize % (len * 8);
        (bit / 8, 1 << (bit % 8))
    })
}

fn read(bytes: &[u8]) -> Option<PlacementSummary> {
    let mut reader = Reader::new(bytes);
    let mut groups = Vec::new();
    while !reader.is_empty() {
        let group =
            Group { jobs: reader.uint().ok()?, hash_count: reader.uint().ok()?, filter: reader.bytes().ok()?.to_vec() };
        if group.filter.is_empty() || !(1..=HASHES_MAX).contains(&group.hash_count.into()) || groups.len() == GROUPS_MAX
        {
            return None;
        }
        groups.push(group);
    }
    Some(PlacementSummary(groups))
}
