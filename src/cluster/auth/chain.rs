//! The one-way hash chain that authenticates a host's reports. Its anchor is in the host's signed metadata.

use super::keys::{SessionKeys, hash};
use crate::model::{HashLink, Report, SessionId, Signed};

/// The number of links after the anchor in the card. When they run out, the host publishes a new card with a new chain.
/// A longer chain means fewer cards, but a new peer needs half this many hashes on average to verify it.
pub const CHAIN_LINKS: u32 = 1_024;

/// A host's own chain.
#[derive(Clone, Debug)]
pub struct HashChain {
    /// The report sequence number of the first link.
    base: u32,
    links: Vec<HashLink>,
}

impl HashChain {
    /// Creates the chain for reports above `base` in this incarnation. No link is shared between incarnations.
    #[must_use]
    pub fn new(keys: &SessionKeys, incarnation: u64, base: u32) -> Self {
        let of = [&incarnation.to_be_bytes()[..], &base.to_be_bytes()].concat();
        let mut link = short(&keys.derive(b"peermon chain 1", &of));
        let mut links = vec![link];
        for place in (0..u64::from(CHAIN_LINKS)).rev() {
            link = before(keys.session(), u64::from(base) + place + 1, &link);
            links.push(link);
        }
        links.reverse();
        Self { base, links }
    }

    /// The anchor published in the card: its sequence number and link.
    #[must_use]
    pub fn anchor(&self) -> (u32, HashLink) {
        (self.base, self.links[0])
    }

    /// The link that report `sequence` discloses, and the next link. `None` if the chain is exhausted.
    #[must_use]
    pub fn at(&self, sequence: u32) -> Option<(HashLink, HashLink)> {
        let place = sequence.checked_sub(self.base).filter(|place| *place > 0)? as usize;
        // The last link is reserved for the departure.
        let next = self.links.get(place + 1).filter(|_| place + 2 < self.links.len())?;
        Some((self.links[place], *next))
    }

    /// The last link.
    #[must_use]
    pub fn end(&self) -> HashLink {
        self.links[CHAIN_LINKS as usize]
    }
}

/// The latest link that a host has disclosed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShownLink {
    /// The sequence number of the report that disclosed it.
    pub sequence: u32,
    /// The link.
    pub link: HashLink,
}

impl ShownLink {
    /// The anchor in a card.
    #[must_use]
    pub fn of(signed: &Signed) -> Self {
        Self { sequence: signed.base, link: signed.anchor }
    }

    /// The number of hashes needed to verify `sequence` from here, or `None` if it is out of range.
    #[must_use]
    pub fn distance(&self, sequence: u64) -> Option<u32> {
        let distance = sequence.checked_sub(self.sequence.into())?;
        u32::try_from(distance).ok().filter(|distance| *distance <= CHAIN_LINKS)
    }

    /// Verifies that `link` belongs to `sequence` in the chain of `session`. If so, returns the link that follows this
    /// one.
    #[must_use]
    pub fn follow(&self, session: SessionId, sequence: u64, link: &HashLink) -> Option<HashLink> {
        self.distance(sequence)?;
        let (mut at, mut next) = (*link, *link);
        for sequence in (u64::from(self.sequence) + 1..=sequence).rev() {
            next = at;
            at = before(session, sequence, &at);
        }
        (at == self.link).then_some(next)
    }
}

/// A report's MAC, keyed with the next link, which only the owner knows so far.
#[must_use]
pub fn report_code(next: &HashLink, report: &Report) -> [u8; 2] {
    let head = [report.card.to_be_bytes(), report.version.sequence.to_be_bytes()].concat();
    let flags = [u8::from(report.not_offered)];
    let code = hash(&[b"peermon report 1", next, report.id.as_bytes(), &head, &flags, &report.quick.0]);
    [code[0], code[1]]
}

/// The link before that of `sequence`. Hashing in the session and sequence prevents multi-target attacks.
fn before(session: SessionId, sequence: u64, link: &HashLink) -> HashLink {
    short(&hash(&[b"peermon link 1", &session.get().to_be_bytes(), &sequence.to_be_bytes(), link]))
}

fn short(hash: &[u8; 32]) -> HashLink {
    let mut link = HashLink::default();
    link.copy_from_slice(&hash[..size_of::<HashLink>()]);
    link
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_report_shows_a_link_that_leads_to_all_before_it_and_to_none_behind() {
        let keys = SessionKeys::draw([7; 32], true);
        let chain = HashChain::new(&keys, 5, 100);
        let (sequence, link) = chain.anchor();
        let mut shown = ShownLink { sequence, link };
        assert_eq!(chain.at(100), None);
        for sequence in [101, 102, 140, 1_000, 1_122] {
            let (link, _) = chain.at(sequence).unwrap();
            let next = chain.at(shown.sequence + 1).unwrap().0;
            assert_eq!(shown.follow(keys.session(), sequence.into(), &link), Some(next));
            assert_eq!(shown.follow(keys.session(), u64::from(sequence) + 1, &link), None, "of another report");
            assert_eq!(shown.follow(SessionId::from_entropy(1), sequence.into(), &link), None, "of another session");
            shown = ShownLink { sequence, link };
        }
        assert_eq!(chain.at(1_123), None, "used up");
        let end = u64::from(sequence + CHAIN_LINKS);
        assert!(shown.follow(keys.session(), end, &chain.end()).is_some());
        assert!(shown.follow(keys.session(), end, &HashLink::default()).is_none());
        assert_ne!(HashChain::new(&keys, 6, 100).anchor(), chain.anchor());
    }
}
