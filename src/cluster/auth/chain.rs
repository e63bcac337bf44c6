//! The one-way hash chain that authenticates a host's reports. Its anchor is in the host's signed metadata.
//!
//! The host derives a secret last link and hashes it repeatedly to get the earlier ones, down to the *anchor*. Each
//! report discloses the next link. Anyone can check it by hashing back to a known link, but only the host can produce
//! it.

use super::keys::{SessionKeys, hash};
use crate::model::{HashLink, OriginProof, Report, SessionId};

/// The number of links after the anchor. When they run out, the host publishes new metadata with a new chain. A longer
/// chain means fewer metadata updates, but a new peer needs half this many hashes on average to verify it.
pub const HASH_CHAIN_LENGTH: u32 = 1_024;

/// A host's own chain.
#[derive(Clone, Debug)]
pub struct HashChain {
    /// The sequence number of the anchor.
    first_sequence: u32,
    /// `hashes[i]` is the link of report `first_sequence + i`, so `hashes[0]` is the anchor.
    hashes: Vec<HashLink>,
}

impl HashChain {
    /// Creates the chain for the reports after `first_sequence` in this incarnation. No link is shared between
    /// incarnations.
    #[must_use]
    pub fn new(keys: &SessionKeys, incarnation: u64, first_sequence: u32) -> Self {
        let context = [&incarnation.to_be_bytes()[..], &first_sequence.to_be_bytes()].concat();
        let mut link = truncate_hash(&keys.derive_key(b"peermon chain 1", &context));
        let mut hashes = vec![link];
        for index in (0..u64::from(HASH_CHAIN_LENGTH)).rev() {
            link = previous_chain_hash(keys.session(), u64::from(first_sequence) + index + 1, &link);
            hashes.push(link);
        }
        hashes.reverse();
        Self { first_sequence, hashes }
    }

    /// The anchor published in the metadata: its sequence number and link.
    #[must_use]
    pub fn anchor_sequence_and_hash(&self) -> (u32, HashLink) {
        (self.first_sequence, self.hashes[0])
    }

    /// The link that report `sequence` discloses, and the next link. `None` if the chain is exhausted.
    #[must_use]
    pub fn hashes_for_sequence(&self, sequence: u32) -> Option<(HashLink, HashLink)> {
        let index = sequence.checked_sub(self.first_sequence).filter(|index| *index > 0)? as usize;
        let next_hash = self.hashes.get(index + 1)?;

        // No report may use the last link, even as its MAC's key. That link is reserved for the *departure*, the record
        // with which the host announces that it is shutting down.
        if index + 2 >= self.hashes.len() {
            return None;
        }
        Some((self.hashes[index], *next_hash))
    }

    /// The last link, which authenticates the host's departure. Disclosing it ends the chain, because all other links
    /// follow from it.
    #[must_use]
    pub fn last_hash(&self) -> HashLink {
        self.hashes[HASH_CHAIN_LENGTH as usize]
    }
}

/// The latest link that a host has disclosed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisclosedChainHash {
    /// The sequence number of the report that disclosed it.
    pub sequence: u32,
    /// The link.
    pub link: HashLink,
}

impl DisclosedChainHash {
    /// The anchor in a host's metadata.
    #[must_use]
    pub fn from_signed_metadata(signed: &OriginProof) -> Self {
        Self { sequence: signed.base, link: signed.anchor }
    }

    /// The number of hashes needed to verify `sequence` from here, or `None` if it is out of range.
    #[must_use]
    pub fn hash_distance(&self, sequence: u64) -> Option<u32> {
        let hash_distance = sequence.checked_sub(self.sequence.into())?;
        u32::try_from(hash_distance).ok().filter(|hash_distance| *hash_distance <= HASH_CHAIN_LENGTH)
    }

    /// Verifies that `link` belongs to `sequence` in the chain of `session`.
    ///
    /// For example, if `self` holds link 5, then hashing link 8 three times must give link 5. The result is link 6,
    /// which keys the MAC of report 5.
    #[must_use]
    pub fn verify(&self, session: SessionId, sequence: u64, link: &HashLink) -> Option<HashLink> {
        self.hash_distance(sequence)?;

        let mut current = *link;
        let mut next_hash = *link;
        for sequence in (u64::from(self.sequence) + 1..=sequence).rev() {
            next_hash = current;
            current = previous_chain_hash(session, sequence, &current);
        }
        (current == self.link).then_some(next_hash)
    }
}

/// A report's MAC, keyed with the next link, which only the owner knows so far. When the next report discloses that
/// link, the MAC shows whether a forwarding host altered this one.
///
/// It has only two bytes, to keep reports small. A forger who lacks the key cannot test a guess in advance, and so
/// succeeds once in 65,536 tries.
#[must_use]
pub fn report_mac(next_hash: &HashLink, report: &Report) -> [u8; 2] {
    let header = [report.card.to_be_bytes(), report.version.sequence.to_be_bytes()].concat();
    let flags = [u8::from(report.not_offered)];
    let mac = hash(&[b"peermon report 1", next_hash, report.id.as_bytes(), &header, &flags, &report.quick.0]);
    [mac[0], mac[1]]
}

/// The link before that of `sequence`. Hashing in the session and sequence prevents multi-target attacks.
fn previous_chain_hash(session: SessionId, sequence: u64, link: &HashLink) -> HashLink {
    truncate_hash(&hash(&[b"peermon link 1", &session.get().to_be_bytes(), &sequence.to_be_bytes(), link]))
}

fn truncate_hash(hash: &[u8; 32]) -> HashLink {
    let mut link = HashLink::default();
    link.copy_from_slice(&hash[..size_of::<HashLink>()]);
    link
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_hash_is_bound_to_sequence_and_session() {
        let keys = SessionKeys::generate([7; 32], true);
        let chain = HashChain::new(&keys, 5, 100);
        let (sequence, link) = chain.anchor_sequence_and_hash();
        let mut published_hash = DisclosedChainHash { sequence, link };
        assert_eq!(chain.hashes_for_sequence(100), None);
        for sequence in [101, 102, 140, 1_000, 1_122] {
            let (link, _) = chain.hashes_for_sequence(sequence).unwrap();
            let next = chain.hashes_for_sequence(published_hash.sequence + 1).unwrap().0;
            assert_eq!(published_hash.verify(keys.session(), sequence.into(), &link), Some(next));
            assert_eq!(published_hash.verify(keys.session(), u64::from(sequence) + 1, &link), None, "wrong sequence");
            assert_eq!(
                published_hash.verify(SessionId::from_entropy(1), sequence.into(), &link),
                None,
                "wrong session"
            );
            published_hash = DisclosedChainHash { sequence, link };
        }
        assert_eq!(chain.hashes_for_sequence(1_123), None, "the chain is exhausted");
        let end = u64::from(sequence + HASH_CHAIN_LENGTH);
        assert!(published_hash.verify(keys.session(), end, &chain.last_hash()).is_some());
        assert!(published_hash.verify(keys.session(), end, &HashLink::default()).is_none());
        assert_ne!(HashChain::new(&keys, 6, 100).anchor_sequence_and_hash(), chain.anchor_sequence_and_hash());
    }

    #[test]
    fn verification_hashes_at_most_one_chain() {
        let anchor = DisclosedChainHash { sequence: 100, link: HashLink::default() };
        assert_eq!([1_124, 1_125].map(|sequence| anchor.hash_distance(sequence)), [Some(HASH_CHAIN_LENGTH), None]);
    }
}
