//! Rule 4, with whom a newcomer speaks: its own group, and two contacts in each other one (as in Kelips, Gupta et al., IPTPS 2003).
//!
//! To greet all of whom it is told would cost a key and a lookup (ARP) for each, and more than 1,024 overflow the kernel's table. But
//! the members of a group have greeted each other, even where a whole lab starts in one moment. So one contact is asked for the cards of
//! its group and the other for their reports, and these are the two voices that make a host count.

use crate::model::{Dice, NodeId};

use crate::gossip::context::Scene;
use crate::gossip::state::groups;
use crate::gossip::state::roster::Host;

/// Contacts in each other group.
const CONTACTS: usize = 2;

/// So few hosts are one group to a newcomer: they are hardly more than its contacts and relays would be.
const ONE_GROUP_MAX: usize = 32;

/// Whether a newcomer greets `id` at once. `is_asked`: whose answer is awaited.
pub(crate) fn is_wanted(see: &Scene, id: NodeId, is_asked: impl Fn(NodeId) -> bool) -> bool {
    let mut contacts = group(see, id).filter(|(other, host)| is_contact(host) || !host.is_proven() && is_asked(*other));
    share_group(see, id, see.me) || contacts.nth(CONTACTS - 1).is_none()
}

pub(crate) fn share_group(see: &Scene, one: NodeId, other: NodeId) -> bool {
    groups::shared_bits(one, other) >= bits(see)
}

/// Any contact in the group of `id` that `fits`.
pub(crate) fn near(see: &Scene, dice: &mut Dice, id: NodeId, fits: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let contacts = group(see, id).filter(|(id, host)| is_contact(host) && see.state_of(*id, host).is_offered());
    let is_lost = |id| see.census.is_living(id) && see.census.ring.binary_search(&id).is_err();
    let contacts: Vec<NodeId> = contacts.map(|(id, _)| id).filter(|id| !is_lost(*id) && fits(*id)).collect();
    dice.pick(&contacts).copied()
}

/// The same for any place between two ids; for this host's own, where that is one of them.
pub(crate) fn between(see: &Scene, dice: &mut Dice, from: NodeId, to: NodeId) -> Option<NodeId> {
    let any = NodeId::from_u64(from.as_u64() + dice.number() % (to.as_u64().saturating_sub(from.as_u64()) + 1));
    near(see, dice, if (from..=to).contains(&see.me) { see.me } else { any }, |_| true)
}

fn is_contact(host: &Host) -> bool {
    host.is_proven() && host.heard.is_some()
}

/// By all that are held: those that count are still few.
fn bits(see: &Scene) -> u8 {
    if see.roster.len() > ONE_GROUP_MAX { groups::group_bits(see.roster.len()) } else { 0 }
}

fn group<'a>(see: &Scene<'a>, id: NodeId) -> impl Iterator<Item = (NodeId, &'a Host)> {
    let (first, last) = groups::bounds(id, bits(see));
    see.roster.range(first, last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::Stage;

    /// None of them was heard.
    fn strangers(hosts: u8) -> Stage {
        let mut stage = Stage::new(hosts);
        for id in stage.census.living.clone() {
            stage.roster.get_mut(id).unwrap().heard = None;
        }
        stage
    }

    /// Greets whom a newcomer would, and each answers.
    fn greet(stage: &mut Stage) -> Vec<NodeId> {
        let mut greeted = Vec::new();
        for host in 1..stage.roster.len() {
            if is_wanted(&stage.see(), stage.id(host), |_| false) {
                stage.hears(host);
                greeted.push(stage.id(host));
            }
        }
        greeted
    }

    #[test]
    fn a_newcomer_greets_all_of_few_and_of_many_its_own_group_and_two_of_each_other() {
        assert_eq!(greet(&mut strangers(32)).len(), 31);
        let mut stage = strangers(160);
        let own = groups::members(&stage.census.living, stage.id(0), 4).len() - 1;
        assert_eq!(greet(&mut stage).len(), own + 2 * 15);
    }

    #[test]
    fn a_question_goes_to_a_contact_in_the_group_that_it_is_about_and_to_none_that_is_suspect() {
        let (mut stage, mut dice) = (strangers(160), Dice::new(1));
        let (from, to) = groups::bounds(stage.id(100), 4);
        assert_eq!(between(&stage.see(), &mut dice, from, to), None);
        let there: Vec<NodeId> = greet(&mut stage).into_iter().filter(|id| (from..=to).contains(id)).collect();
        stage.accuse(there[0], stage.id(1));
        stage.pass(1_000);
        assert!((0..20).all(|_| between(&stage.see(), &mut dice, from, to) == Some(there[1])));
    }
}
