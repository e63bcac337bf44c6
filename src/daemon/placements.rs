//! Recent job placements by local clients, advertised so that peers count them as pending load.

use std::collections::VecDeque;
use std::time::Duration;

use crate::facts::{HostFacts, SENT_MAX, SentJobs};
use crate::model::{NodeId, Timestamp};

/// After this long, the target's own load average shows the job.
const TOLD_FOR: Duration = Duration::from_secs(60);

/// Token bucket for the extra reports that placements trigger. Each report goes to all peers.
const BURST: u32 = 8;
const PAUSE: Duration = Duration::from_secs(2);

/// The most recent placements.
#[derive(Debug, Default)]
pub(super) struct RecentPlacements {
    sent: VecDeque<(Timestamp, NodeId, u8)>,
    /// Tokens in use; `since` is the time of the last refill.
    made: u32,
    since: Timestamp,
}

impl RecentPlacements {
    /// Records a placement. Returns whether to send a report immediately.
    pub fn note(&mut self, now: Timestamp, to: NodeId, jobs: u8) -> bool {
        self.sent.retain(|(at, ..)| now.since(*at) < TOLD_FOR);
        match self.sent.iter_mut().find(|(at, id, _)| *id == to && now.since(*at) < PAUSE) {
            Some((_, _, sent)) => *sent = sent.saturating_add(jobs),
            None => self.sent.push_back((now, to, jobs)),
        }
        if self.sent.len() > SENT_MAX {
            self.sent.pop_front();
        }
        let earned = u32::try_from(now.since(self.since).as_micros() / PAUSE.as_micros()).unwrap_or(u32::MAX);
        if earned > 0 {
            (self.made, self.since) = (self.made.saturating_sub(earned), now);
        }
        let may = self.made < BURST;
        self.made += u32::from(may);
        may
    }

    /// Adds the recent placements to this host's facts.
    pub fn add_to(&self, now: Timestamp, facts: &mut HostFacts) {
        let lately = self.sent.iter().filter(|(at, ..)| now.since(*at) < TOLD_FOR);
        let sent = lately.map(|(at, to, jobs)| SentJobs {
            to: *to,
            jobs: *jobs,
            seconds: u8::try_from(now.since(*at).as_secs()).unwrap_or(u8::MAX),
        });
        SentJobs::tell(&sent.collect::<Vec<_>>(), facts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_hear_of_a_crowd_no_more_often_than_eight_times_at_once_and_once_in_two_seconds() {
        let mut way = RecentPlacements::default();
        let at = |millis: u64| Timestamp::from_micros(1).after(Duration::from_millis(millis));
        let host = |number: u64| NodeId::from_bytes([number as u8 % 5; 6]);
        let told = (0..1_000).filter(|number| way.note(at(number * 20), host(*number), 1)).count();
        assert!((16..=19).contains(&told), "{told}");
        let mut facts = HostFacts::default();
        way.add_to(at(20_000), &mut facts);
        let heard = SentJobs::heard(&facts.quick());
        assert!(heard.iter().map(|sent| u32::from(sent.jobs)).sum::<u32>() == 16 && heard.len() <= SENT_MAX);
        let mut later = HostFacts::default();
        way.add_to(at(90_000), &mut later);
        assert_eq!(later, HostFacts::default());
    }
}
