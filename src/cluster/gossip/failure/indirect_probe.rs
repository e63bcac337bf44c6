//! The helper's side of a SWIM indirect probe. Pinging on a watcher's behalf distinguishes one broken link from a
//! crash.

use std::time::Duration;

use crate::model::{Age, Destination, Inquiry, Message, NodeId, Timestamp, Verdict};

use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::state::roster::Host;

/// Pings before a negative verdict, timed to finish before the watcher's probe does.
const HELPER_PINGS: u8 = 5;
const HELPER_PAUSE: Duration = Duration::from_millis(100);

/// Maximum concurrent probes. Only a malicious peer causes more.
const HELPING_MAX: usize = 64;

/// How long a verdict is cached for retransmitted requests.
const FINDING_AGE_MAX: Duration = Duration::from_secs(2);

/// Probes run on behalf of other hosts.
#[derive(Clone, Debug, Default)]
pub(crate) struct IndirectProbes {
    helping: Vec<IndirectProbe>,
    due: Option<Timestamp>,
}

/// One requested probe.
#[derive(Clone, Debug)]
struct IndirectProbe {
    asker: Destination,
    inquiry: Inquiry,
    started: Timestamp,
    sent: u8,
    next: Timestamp,
    finding: Option<Verdict>,
    /// Whether the requester has been sent a newer report of the suspect.
    is_shown: bool,
}

impl IndirectProbes {
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Discards all probes after a process stall or clock jump.
    pub fn forget(&mut self) {
        *self = Self::default();
    }

    /// Handles a probe request.
    pub fn take(&mut self, cx: &Context, asker: Destination, inquiry: Inquiry, out: &mut Effects) {
        if cx.roster.get(inquiry.suspect).is_none_or(|host| host.card.is_none()) {
            return;
        }
        let heard = cx.heard(inquiry.suspect);
        let lives = heard.is_some_and(|heard| cx.now.since(heard) < inquiry.silence.as_duration());
        let known =
            self.helping.iter_mut().find(|helping| helping.asker == asker && helping.inquiry.token == inquiry.token);
        if let Some(known) = known {
            known.finding = if lives { Some(Verdict::Alive) } else { known.finding };
            known.is_shown = false;
            if let Some(verdict) = known.finding {
                answer(asker, inquiry, verdict, out);
            }
        } else if self.helping.len() < HELPING_MAX {
            let next = if lives { cx.now.after(FINDING_AGE_MAX) } else { cx.now };
            let finding = lives.then_some(Verdict::Alive);
            finding.into_iter().for_each(|verdict| answer(asker, inquiry, verdict, out));
            let helping = IndirectProbe { asker, inquiry, started: cx.now, sent: 0, next, finding, is_shown: false };
            self.helping.push(helping);
            self.tick(cx, out);
        } else if lives {
            answer(asker, inquiry, Verdict::Alive, out);
        }
    }

    /// Forwards a new report of `id` to the requesters as evidence for our positive verdict.
    pub fn news_came(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let newest = cx.roster.get(id).and_then(Host::newest);
        for helping in self.helping.iter_mut().filter(|helping| helping.inquiry.suspect == id) {
            let is_asked_for = helping.finding == Some(Verdict::Alive) && newest >= Some(helping.started);
            if is_asked_for && !std::mem::replace(&mut helping.is_shown, true) {
                out.push(Effect::Send(helping.asker, Message::Bundle { records: cx.roster.news_about(cx.now, id) }));
            }
        }
    }

    /// Completes pending probes of `id` when a datagram arrives from it.
    pub fn heard(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        if self.helping.iter().any(|helping| helping.inquiry.suspect == id && helping.finding.is_none()) {
            self.tick(cx, out);
        }
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        self.helping.retain(|helping| cx.now.since(helping.started) < FINDING_AGE_MAX);
        for helping in &mut self.helping {
            let heard = cx.heard(helping.inquiry.suspect);
            if helping.finding.is_none() && heard.is_some_and(|heard| heard > helping.started) {
                helping.finding = Some(Verdict::Alive);
            } else if helping.next > cx.now {
                continue;
            } else if helping.finding.is_none() && helping.sent < HELPER_PINGS {
                helping.sent += 1;
                helping.next = cx.now.after(HELPER_PAUSE);
                let ping = Message::Ping { token: helping.inquiry.token };
                out.push(Effect::Send(Destination::Member(helping.inquiry.suspect), ping));
                continue;
            } else if helping.finding.is_none() {
                helping.finding = Some(Verdict::Silent);
            } else {
                helping.next = helping.started.after(FINDING_AGE_MAX);
                continue;
            }
            helping.next = helping.started.after(FINDING_AGE_MAX);
            if let Some(verdict) = helping.finding {
                answer(helping.asker, helping.inquiry, verdict, out);
            }
        }
        self.due = self.helping.iter().map(|helping| helping.next).min();
    }
}

/// Sends the verdict. A live suspect also learns which watcher cannot hear it, so that it can choose another.
fn answer(asker: Destination, inquiry: Inquiry, verdict: Verdict, out: &mut Effects) {
    out.push(Effect::Send(asker, Message::Answer { token: inquiry.token, verdict }));
    if let (Verdict::Alive, Destination::Member(deaf)) = (verdict, asker)
        && deaf != inquiry.suspect
    {
        let told = Inquiry { token: inquiry.token, suspect: deaf, silence: Age::default() };
        out.push(Effect::Send(Destination::Member(inquiry.suspect), Message::Inquire(told)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

    /// Host 1 requests a probe of host 2.
    fn ask(fixture: &Fixture, indirect_probes: &mut IndirectProbes, token: u32) -> Effects {
        let inquiry = Inquiry { token, suspect: fixture.id(2), silence: Age::from_hundredths(12) };
        let mut out = Effects::new();
        indirect_probes.take(&fixture.context(), Destination::Member(fixture.id(1)), inquiry, &mut out);
        out
    }

    fn answers(effects: &[Effect]) -> Vec<Verdict> {
        let verdict = |effect: &Effect| match effect {
            Effect::Send(_, Message::Answer { verdict, .. }) => Some(*verdict),
            _ => None,
        };
        effects.iter().filter_map(verdict).collect()
    }

    #[test]
    fn who_heard_the_suspect_says_yes_at_once_and_tells_it_who_does_not_hear_it() {
        let mut fixture = Fixture::new(4);
        fixture.pass(119);
        let out = ask(&fixture, &mut IndirectProbes::default(), 1);
        assert_eq!(answers(&out), [Verdict::Alive]);
        let deaf = Inquiry { token: 1, suspect: fixture.id(1), silence: Age::default() };
        assert_eq!(sent_to(&out, |message| *message == Message::Inquire(deaf)), [fixture.id(2)]);
    }

    #[test]
    fn who_did_not_pings_five_times_within_half_a_second_and_then_says_no() {
        let mut fixture = Fixture::new(4);
        fixture.pass(5_000);
        let (start, mut indirect_probes) = (fixture.now, IndirectProbes::default());
        let mut out = ask(&fixture, &mut indirect_probes, 1);
        while answers(&out).is_empty() {
            fixture.now = indirect_probes.due().expect("there is more to do");
            indirect_probes.tick(&fixture.context(), &mut out);
        }
        assert_eq!(answers(&out), [Verdict::Silent]);
        assert_eq!(sent_to(&out, |message| matches!(message, Message::Ping { .. })), [fixture.id(2); 5]);
        assert_eq!(fixture.now.since(start), Duration::from_millis(500));
        // A repeated request gets the cached verdict.
        assert_eq!(ask(&fixture, &mut indirect_probes, 1).len(), 1);
    }

    #[test]
    fn an_answer_of_the_suspect_is_a_yes() {
        let mut fixture = Fixture::new(4);
        fixture.pass(5_000);
        let mut indirect_probes = IndirectProbes::default();
        let mut out = ask(&fixture, &mut indirect_probes, 1);
        fixture.pass(1);
        fixture.hears(2);
        indirect_probes.heard(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(answers(&out), [Verdict::Alive]);
    }

    #[test]
    fn who_was_told_that_the_suspect_lives_is_shown_what_that_says_next_once() {
        let mut fixture = Fixture::new(4);
        fixture.pass(119);
        let mut indirect_probes = IndirectProbes::default();
        ask(&fixture, &mut indirect_probes, 1);
        let mut shown = |fixture: &Fixture| {
            let mut out = Effects::new();
            indirect_probes.news_came(&fixture.context(), fixture.id(2), &mut out);
            sent_to(&out, |message| matches!(message, Message::Bundle { .. }))
        };
        assert_eq!(shown(&fixture), [], "what it said before it was asked proves nothing");
        fixture.pass(1);
        fixture.publishes(2);
        assert_eq!(shown(&fixture), [fixture.id(1)]);
        assert_eq!(shown(&fixture), []);
    }

    #[test]
    fn no_more_than_64_questions_are_worked_on_at_once() {
        let mut fixture = Fixture::new(4);
        fixture.pass(5_000);
        let mut indirect_probes = IndirectProbes::default();
        let pings = (0..100).filter(|token| !ask(&fixture, &mut indirect_probes, *token).is_empty()).count();
        assert_eq!(pings, HELPING_MAX);
    }
}
