//! Rule 5, the third host: a watcher that hears nothing of a host asks others to ping it. So one that lost only its own way
//! to a host convicts nobody (the indirect probe of SWIM).

use std::time::Duration;

use crate::model::{Age, Destination, Inquiry, Message, NodeId, Timestamp, Verdict};

use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::state::roster::Host;

/// A third host pings this often before it says no, soon enough for the watcher's last ping.
const HELPER_PINGS: u8 = 5;
const HELPER_PAUSE: Duration = Duration::from_millis(100);

/// Inquiries that are worked on at once; more come only from a forger.
const HELPING_MAX: usize = 64;

/// How long a helper's finding is remembered, for inquiries that are repeated.
const FINDING_AGE_MAX: Duration = Duration::from_secs(2);

/// What this host was asked about others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inquiries {
    helping: Vec<Helping>,
    due: Option<Timestamp>,
}

/// A third host's pings.
#[derive(Clone, Debug)]
struct Helping {
    asker: Destination,
    inquiry: Inquiry,
    started: Timestamp,
    sent: u8,
    next: Timestamp,
    finding: Option<Verdict>,
    /// The asker was sent something that the suspect said since.
    is_shown: bool,
}

impl Inquiries {
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// This host was stopped for a while, or its clock jumped: what it heard meanwhile says nothing.
    pub fn forget(&mut self) {
        *self = Self::default();
    }

    /// A watcher asks.
    pub fn take(&mut self, see: &Scene, asker: Destination, inquiry: Inquiry, out: &mut Effects) {
        if see.roster.get(inquiry.suspect).is_none_or(|host| host.card.is_none()) {
            return;
        }
        let heard = see.heard(inquiry.suspect);
        let lives = heard.is_some_and(|heard| see.now.since(heard) < inquiry.silence.as_duration());
        let known =
            self.helping.iter_mut().find(|helping| helping.asker == asker && helping.inquiry.token == inquiry.token);
        if let Some(known) = known {
            known.finding = if lives { Some(Verdict::Alive) } else { known.finding };
            known.is_shown = false;
            if let Some(verdict) = known.finding {
                answer(asker, inquiry, verdict, out);
            }
        } else if self.helping.len() < HELPING_MAX {
            let next = if lives { see.now.after(FINDING_AGE_MAX) } else { see.now };
            let finding = lives.then_some(Verdict::Alive);
            finding.into_iter().for_each(|verdict| answer(asker, inquiry, verdict, out));
            let helping = Helping { asker, inquiry, started: see.now, sent: 0, next, finding, is_shown: false };
            self.helping.push(helping);
            self.tick(see, out);
        } else if lives {
            answer(asker, inquiry, Verdict::Alive, out);
        }
    }

    /// Something new of `id` came. Who was told that it lives is shown it: a word of mine is no proof, a report of its own is.
    pub fn news_came(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let newest = see.roster.get(id).and_then(Host::newest);
        for helping in self.helping.iter_mut().filter(|helping| helping.inquiry.suspect == id) {
            let is_asked_for = helping.finding == Some(Verdict::Alive) && newest >= Some(helping.started);
            if is_asked_for && !std::mem::replace(&mut helping.is_shown, true) {
                out.push(Effect::Send(helping.asker, Message::Bundle { records: see.roster.news_about(see.now, id) }));
            }
        }
    }

    /// Something of `id` opened: who waits for that need not wait on.
    pub fn heard(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        if self.helping.iter().any(|helping| helping.inquiry.suspect == id && helping.finding.is_none()) {
            self.tick(see, out);
        }
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        self.helping.retain(|helping| see.now.since(helping.started) < FINDING_AGE_MAX);
        for helping in &mut self.helping {
            let heard = see.heard(helping.inquiry.suspect);
            if helping.finding.is_none() && heard.is_some_and(|heard| heard > helping.started) {
                helping.finding = Some(Verdict::Alive);
            } else if helping.next > see.now {
                continue;
            } else if helping.finding.is_none() && helping.sent < HELPER_PINGS {
                helping.sent += 1;
                helping.next = see.now.after(HELPER_PAUSE);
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

/// Where the suspect lives, it is told who does not hear it, so that it finds others that do.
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
    use crate::gossip::context::stage::{Stage, sent_to};

    /// Host 1 asks about host 2, of which it has heard nothing for a while.
    fn ask(stage: &Stage, inquiries: &mut Inquiries, token: u32) -> Effects {
        let inquiry = Inquiry { token, suspect: stage.id(2), silence: Age::from_hundredths(12) };
        let mut out = Effects::new();
        inquiries.take(&stage.see(), Destination::Member(stage.id(1)), inquiry, &mut out);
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
        let mut stage = Stage::new(4);
        stage.pass(119);
        let out = ask(&stage, &mut Inquiries::default(), 1);
        assert_eq!(answers(&out), [Verdict::Alive]);
        let deaf = Inquiry { token: 1, suspect: stage.id(1), silence: Age::default() };
        assert_eq!(sent_to(&out, |message| *message == Message::Inquire(deaf)), [stage.id(2)]);
    }

    #[test]
    fn who_did_not_pings_five_times_within_half_a_second_and_then_says_no() {
        let mut stage = Stage::new(4);
        stage.pass(5_000);
        let (start, mut inquiries) = (stage.now, Inquiries::default());
        let mut out = ask(&stage, &mut inquiries, 1);
        while answers(&out).is_empty() {
            stage.now = inquiries.due().expect("there is more to do");
            inquiries.tick(&stage.see(), &mut out);
        }
        assert_eq!(answers(&out), [Verdict::Silent]);
        assert_eq!(sent_to(&out, |message| matches!(message, Message::Ping { .. })), [stage.id(2); 5]);
        assert_eq!(stage.now.since(start), Duration::from_millis(500));
        // Who asks again has the answer at once, without pings.
        assert_eq!(ask(&stage, &mut inquiries, 1).len(), 1);
    }

    #[test]
    fn an_answer_of_the_suspect_is_a_yes() {
        let mut stage = Stage::new(4);
        stage.pass(5_000);
        let mut inquiries = Inquiries::default();
        let mut out = ask(&stage, &mut inquiries, 1);
        stage.pass(1);
        stage.hears(2);
        inquiries.heard(&stage.see(), stage.id(2), &mut out);
        assert_eq!(answers(&out), [Verdict::Alive]);
    }

    #[test]
    fn who_was_told_that_the_suspect_lives_is_shown_what_that_says_next_once() {
        let mut stage = Stage::new(4);
        stage.pass(119);
        let mut inquiries = Inquiries::default();
        ask(&stage, &mut inquiries, 1);
        let mut shown = |stage: &Stage| {
            let mut out = Effects::new();
            inquiries.news_came(&stage.see(), stage.id(2), &mut out);
            sent_to(&out, |message| matches!(message, Message::Bundle { .. }))
        };
        assert_eq!(shown(&stage), [], "what it said before it was asked proves nothing");
        stage.pass(1);
        stage.publishes(2);
        assert_eq!(shown(&stage), [stage.id(1)]);
        assert_eq!(shown(&stage), []);
    }

    #[test]
    fn no_more_than_64_questions_are_worked_on_at_once() {
        let mut stage = Stage::new(4);
        stage.pass(5_000);
        let mut inquiries = Inquiries::default();
        let pings = (0..100).filter(|token| !ask(&stage, &mut inquiries, *token).is_empty()).count();
        assert_eq!(pings, HELPING_MAX);
    }
}
