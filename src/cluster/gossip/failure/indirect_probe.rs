//! The helper's side of a SWIM indirect probe. A *watcher* that cannot hear a host, the *suspect*, asks this host to
//! ping it too, which distinguishes one broken link from a crash. The verdict is `Alive` if the suspect was heard here
//! during the silence that the watcher reports, or is heard within five pings. Otherwise it is `Silent`.

use std::time::Duration;

use crate::model::{Age, Destination, Inquiry, Message, NodeId, Timestamp, Verdict};

use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::roster::Host;

/// Pings before a negative verdict, timed to finish before the watcher's probe does.
const PINGS_PER_INDIRECT_PROBE: u8 = 5;
const INDIRECT_PING_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum concurrent probes. Only a malicious peer causes more.
const CONCURRENT_PROBES_MAX: usize = 64;

/// How long a verdict is cached for retransmitted requests.
const PROBE_RESULT_CACHE_TTL: Duration = Duration::from_secs(2);

/// Probes run on behalf of other hosts.
#[derive(Clone, Debug, Default)]
pub(crate) struct IndirectProbes {
    probes: Vec<IndirectProbe>,
    deadline: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct IndirectProbe {
    requester: Destination,
    probe_request: Inquiry,
    started_at: Timestamp,
    pings_sent: u8,
    /// When the next ping or the `Silent` verdict is due. Once there is a verdict, when the probe expires.
    next_step_at: Timestamp,
    cached_result: Option<Verdict>,
    /// Whether the requester has been sent a newer report of the suspect.
    is_report_forwarded: bool,
}

impl IndirectProbes {
    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Discards all probes after a process stall or clock jump.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Handles a watcher's request, unless the suspect's metadata is unknown here.
    ///
    /// If the suspect was heard during the reported silence, the answer is `Alive` at once. Otherwise a retransmitted
    /// request gets the cached verdict, if there is one, and a new request starts a probe, if there is room.
    pub fn handle_probe_request(
        &mut self,
        cx: &GossipContext,
        requester: Destination,
        probe_request: Inquiry,
        out: &mut Effects,
    ) {
        if cx.roster.get(probe_request.suspect).is_none_or(|host| host.metadata.is_none()) {
            return;
        }

        let last_heard = cx.last_heard(probe_request.suspect);
        let is_alive =
            last_heard.is_some_and(|last_heard| cx.now.since(last_heard) < probe_request.silence.as_duration());

        let existing_probe = self
            .probes
            .iter_mut()
            .find(|probe| probe.requester == requester && probe.probe_request.token == probe_request.token);
        if let Some(existing_probe) = existing_probe {
            if is_alive {
                existing_probe.cached_result = Some(Verdict::Alive);
            }
            // The watcher asks again, so the forwarded report may have been lost. Allow it to be sent again.
            existing_probe.is_report_forwarded = false;
            if let Some(probe_result) = existing_probe.cached_result {
                send_probe_result(requester, probe_request, probe_result, out);
            }
        } else if self.probes.len() < CONCURRENT_PROBES_MAX {
            let next_step_at = if is_alive { cx.now.after(PROBE_RESULT_CACHE_TTL) } else { cx.now };
            let cached_result = is_alive.then_some(Verdict::Alive);
            if is_alive {
                send_probe_result(requester, probe_request, Verdict::Alive, out);
            }

            let probe = IndirectProbe {
                requester,
                probe_request,
                started_at: cx.now,
                pings_sent: 0,
                next_step_at,
                cached_result,
                is_report_forwarded: false,
            };
            self.probes.push(probe);
            self.tick(cx, out);
        } else if is_alive {
            send_probe_result(requester, probe_request, Verdict::Alive, out);
        }
    }

    /// Pings a host that tests whether pings reach it. This is a probe of that host, for which no earlier contact counts.
    pub fn ping_requester(&mut self, cx: &GossipContext, requester: NodeId, token: u32, out: &mut Effects) {
        let probe_request = Inquiry { token, suspect: requester, silence: Age::default() };
        self.handle_probe_request(cx, Destination::Member(requester), probe_request, out);
    }

    /// Forwards a new report of `id` to the requesters as evidence for our positive verdict.
    pub fn forward_report_to_requesters(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let newest_record_at = cx.roster.get(id).and_then(Host::newest_record_at);
        for probe in self.probes.iter_mut().filter(|probe| probe.probe_request.suspect == id) {
            // A record from before the probe began could precede a crash, and so proves nothing.
            let proves_suspect_alive =
                probe.cached_result == Some(Verdict::Alive) && newest_record_at >= Some(probe.started_at);
            if proves_suspect_alive && !probe.is_report_forwarded {
                probe.is_report_forwarded = true;
                out.push(Effect::Send(
                    probe.requester,
                    Message::Bundle { records: cx.roster.latest_records(cx.now, id) },
                ));
            }
        }
    }

    /// Completes pending probes of `id` when a datagram arrives from it.
    pub fn handle_datagram(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        if self.probes.iter().any(|probe| probe.probe_request.suspect == id && probe.cached_result.is_none()) {
            self.tick(cx, out);
        }
    }

    /// Sends the pings that are due, and each verdict that has just been reached. Finished probes remain as a cache.
    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        self.probes.retain(|probe| cx.now.since(probe.started_at) < PROBE_RESULT_CACHE_TTL);

        for probe in &mut self.probes {
            probe.advance(cx, out);
        }

        self.deadline = self.probes.iter().map(|probe| probe.next_step_at).min();
    }
}

impl IndirectProbe {
    /// Sends the next ping if it is due, or the verdict if it has just been reached.
    fn advance(&mut self, cx: &GossipContext, out: &mut Effects) {
        let expires_at = self.started_at.after(PROBE_RESULT_CACHE_TTL);
        let is_due = self.next_step_at <= cx.now;
        if self.cached_result.is_some() {
            // The verdict was sent earlier, so the probe only waits to expire.
            if is_due {
                self.next_step_at = expires_at;
            }
            return;
        }

        let Inquiry { token, suspect, .. } = self.probe_request;
        let verdict = if cx.last_heard(suspect) > Some(self.started_at) {
            Verdict::Alive
        } else if !is_due {
            return;
        } else if self.pings_sent < PINGS_PER_INDIRECT_PROBE {
            self.pings_sent += 1;
            self.next_step_at = cx.now.after(INDIRECT_PING_INTERVAL);
            out.push(Effect::Send(Destination::Member(suspect), Message::Ping { token }));
            return;
        } else {
            Verdict::Silent
        };

        self.cached_result = Some(verdict);
        self.next_step_at = expires_at;
        send_probe_result(self.requester, self.probe_request, verdict, out);
    }
}

/// Sends the verdict. A live suspect also learns which watcher cannot hear it, so that it can choose another.
fn send_probe_result(requester: Destination, probe_request: Inquiry, probe_result: Verdict, out: &mut Effects) {
    out.push(Effect::Send(requester, Message::Answer { token: probe_request.token, verdict: probe_result }));

    if let (Verdict::Alive, Destination::Member(watcher)) = (probe_result, requester)
        && watcher != probe_request.suspect
    {
        let request = Message::RequestPing { token: probe_request.token, target: watcher };
        out.push(Effect::Send(Destination::Member(probe_request.suspect), request));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, recipients};

    /// Host 1 requests a probe of host 2.
    fn request_probe(fixture: &Fixture, indirect_probes: &mut IndirectProbes, token: u32) -> Effects {
        let probe_request = Inquiry { token, suspect: fixture.id(2), silence: Age::from_hundredths(12) };
        let mut out = Effects::new();
        indirect_probes.handle_probe_request(
            &fixture.context(),
            Destination::Member(fixture.id(1)),
            probe_request,
            &mut out,
        );
        out
    }

    fn sent_probe_results(effects: &[Effect]) -> Vec<Verdict> {
        let probe_result = |effect: &Effect| match effect {
            Effect::Send(_, Message::Answer { verdict: probe_result, .. }) => Some(*probe_result),
            _ => None,
        };
        effects.iter().filter_map(probe_result).collect()
    }

    #[test]
    fn indirect_probe_reports_recently_seen_host_as_alive() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(119);
        let out = request_probe(&fixture, &mut IndirectProbes::default(), 1);
        assert_eq!(sent_probe_results(&out), [Verdict::Alive]);
        let request = Message::RequestPing { token: 1, target: fixture.id(1) };
        assert_eq!(recipients(&out, |message| *message == request), [fixture.id(2)]);
    }

    #[test]
    fn indirect_probe_fails_after_five_unanswered_pings() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(5_000);
        let (start, mut indirect_probes) = (fixture.now, IndirectProbes::default());
        let mut out = request_probe(&fixture, &mut indirect_probes, 1);
        while sent_probe_results(&out).is_empty() {
            fixture.now = indirect_probes.deadline().expect("the probe is still running");
            indirect_probes.tick(&fixture.context(), &mut out);
        }
        assert_eq!(sent_probe_results(&out), [Verdict::Silent]);
        assert_eq!(recipients(&out, |message| matches!(message, Message::Ping { .. })), [fixture.id(2); 5]);
        assert_eq!(fixture.now.since(start), Duration::from_millis(500));
        // A repeated request gets the cached verdict.
        assert_eq!(request_probe(&fixture, &mut indirect_probes, 1).len(), 1);
    }

    #[test]
    fn suspect_that_replies_is_reported_alive() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(5_000);
        let mut indirect_probes = IndirectProbes::default();
        let mut out = request_probe(&fixture, &mut indirect_probes, 1);
        fixture.advance_millis(1);
        fixture.simulate_datagram_from_host(2);
        indirect_probes.handle_datagram(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(sent_probe_results(&out), [Verdict::Alive]);
    }

    #[test]
    fn indirect_probe_forwards_new_report_to_requester_once() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(119);
        let mut indirect_probes = IndirectProbes::default();
        request_probe(&fixture, &mut indirect_probes, 1);
        let mut forwarded_to = |fixture: &Fixture| {
            let mut out = Effects::new();
            indirect_probes.forward_report_to_requesters(&fixture.context(), fixture.id(2), &mut out);
            recipients(&out, |message| matches!(message, Message::Bundle { .. }))
        };
        assert_eq!(forwarded_to(&fixture), [], "a report older than the probe is no evidence");
        fixture.advance_millis(1);
        fixture.publish_report(2);
        assert_eq!(forwarded_to(&fixture), [fixture.id(1)]);
        assert_eq!(forwarded_to(&fixture), []);
    }

    #[test]
    fn concurrent_probes_are_limited_to_64() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(5_000);
        let mut indirect_probes = IndirectProbes::default();
        let pings = (0..100).filter(|token| !request_probe(&fixture, &mut indirect_probes, *token).is_empty()).count();
        assert_eq!(pings, CONCURRENT_PROBES_MAX);
    }
}
