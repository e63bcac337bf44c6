//! Contact selection for a joining host: its own group and two members of each other group (Kelips; Gupta et al., IPTPS
//! 2003).
//!
//! A handshake with every host would cost a key agreement and an ARP lookup each, and overflow the kernel's 1,024-entry
//! neighbour table. Group members have already validated each other, even in a cold start. One contact therefore
//! supplies its group's cards and the other their reports, which corroborates every host.

use crate::model::{Dice, NodeId};

use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// Contacts in each other group.
const CONTACTS: usize = 2;

/// Up to this many hosts are treated as one group, since contacts and relays would cover most of them anyway.
const ONE_GROUP_MAX: usize = 32;

/// Whether to handshake with `id` immediately. `is_asked` identifies handshakes in progress.
pub(crate) fn is_wanted(cx: &Context, id: NodeId, is_asked: impl Fn(NodeId) -> bool) -> bool {
    let mut contacts = group(cx, id).filter(|(other, host)| is_contact(host) || !host.is_proven() && is_asked(*other));
    share_group(cx, id, cx.me) || contacts.nth(CONTACTS - 1).is_none()
}

pub(crate) fn share_group(cx: &Context, one: NodeId, other: NodeId) -> bool {
    groups::shared_bits(one, other) >= bits(cx)
}

/// A random contact in the group of `id` that matches `fits`.
pub(crate) fn near(cx: &Context, dice: &mut Dice, id: NodeId, fits: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let contacts = group(cx, id).filter(|(id, host)| is_contact(host) && cx.state_of(*id, host).is_offered());
    let is_lost = |id| cx.live_set.is_living(id) && cx.live_set.ring.binary_search(&id).is_err();
    let contacts: Vec<NodeId> = contacts.map(|(id, _)| id).filter(|id| !is_lost(*id) && fits(*id)).collect();
    dice.pick(&contacts).copied()
}

/// A contact for a random point in an id range, or for our own id if the range contains it.
pub(crate) fn between(cx: &Context, dice: &mut Dice, from: NodeId, to: NodeId) -> Option<NodeId> {
    let any = NodeId::from_u64(from.as_u64() + dice.number() % (to.as_u64().saturating_sub(from.as_u64()) + 1));
    near(cx, dice, if (from..=to).contains(&cx.me) { cx.me } else { any }, |_| true)
}

fn is_contact(host: &Host) -> bool {
    host.is_proven() && host.heard.is_some()
}

/// Group prefix length, counting unverified hosts because few are verified during a join.
fn bits(cx: &Context) -> u8 {
    if cx.roster.len() > ONE_GROUP_MAX { groups::group_bits(cx.roster.len()) } else { 0 }
}

fn group<'a>(cx: &Context<'a>, id: NodeId) -> impl Iterator<Item = (NodeId, &'a Host)> {
    let (first, last) = groups::bounds(id, bits(cx));
    cx.roster.range(first, last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    /// A cluster in which no host has been heard directly.
    fn strangers(hosts: u8) -> Fixture {
        let mut fixture = Fixture::new(hosts);
        for id in fixture.live_set.living.clone() {
            fixture.roster.get_mut(id).unwrap().heard = None;
        }
        fixture
    }

    /// Completes the handshakes that a joining host would start.
    fn greet(fixture: &mut Fixture) -> Vec<NodeId> {
        let mut greeted = Vec::new();
        for host in 1..fixture.roster.len() {
            if is_wanted(&fixture.context(), fixture.id(host), |_| false) {
                fixture.hears(host);
                greeted.push(fixture.id(host));
            }
        }
        greeted
    }

    #[test]
    fn a_newcomer_greets_all_of_few_and_of_many_its_own_group_and_two_of_each_other() {
        assert_eq!(greet(&mut strangers(32)).len(), 31);
        let mut fixture = strangers(160);
        let own = groups::members(&fixture.live_set.living, fixture.id(0), 4).len() - 1;
        assert_eq!(greet(&mut fixture).len(), own + 2 * 15);
    }

    #[test]
    fn a_question_goes_to_a_contact_in_the_group_that_it_is_about_and_to_none_that_is_suspect() {
        let (mut fixture, mut dice) = (strangers(160), Dice::new(1));
        let (from, to) = groups::bounds(fixture.id(100), 4);
        assert_eq!(between(&fixture.context(), &mut dice, from, to), None);
        let there: Vec<NodeId> = greet(&mut fixture).into_iter().filter(|id| (from..=to).contains(id)).collect();
        fixture.accuse(there[0], fixture.id(1));
        fixture.pass(1_000);
        assert!((0..20).all(|_| between(&fixture.context(), &mut dice, from, to) == Some(there[1])));
    }
}
