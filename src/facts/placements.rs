//! Recent placements by a host's clients, sent in its reports. All peers count them as pending load until the target's
//! own metrics show the jobs, so that users of different daemons do not all choose the same host.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use crate::model::{Body, NodeId};

const NUMBER: u32 = 27;

/// Maximum number of target hosts reported. The most recent are kept.
pub const SENT_MAX: usize = 6;

/// Maximum jobs accepted from one host across all targets, about the logins of a busy quarter of an hour. This limits
/// the effect of false reports.
pub const SENT_JOBS_MAX: u32 = 16;

/// An entry holds an id, a job count and an age in seconds.
const LEN: usize = 8;

pub(super) const FACT: Fact =
    Fact::further(NUMBER, Kind::Quick, &[], |bytes| bytes.len().is_multiple_of(LEN), |_, _| false);

/// Jobs that were sent to one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentJobs {
    /// The target host.
    pub to: NodeId,
    /// The number of jobs.
    pub jobs: u8,
    /// The age of the placement when the report was made.
    pub seconds: u8,
}

impl SentJobs {
    /// Adds the placements to this host's facts.
    pub fn tell(sent: &[Self], facts: &mut HostFacts) {
        let bytes = |sent: &Self| [&sent.to.as_bytes()[..], &[sent.jobs, sent.seconds]].concat();
        let bytes: Vec<u8> = sent.iter().rev().take(SENT_MAX).flat_map(bytes).collect();
        if !bytes.is_empty() {
            facts.more_quick.put(NUMBER, &bytes);
        }
    }

    /// The placements in a report, within the limits.
    #[must_use]
    pub fn heard(report: &Body) -> Vec<Self> {
        let (facts, _) = HostFacts::heard(Some(report), &Body::default());
        let (sent, _) = facts.more_quick.get(NUMBER).unwrap_or_default().as_chunks::<LEN>();
        let mut left = SENT_JOBS_MAX;
        let read = |[a, b, c, d, e, f, jobs, seconds]: &[u8; LEN]| {
            let believed = u32::from(*jobs).min(left);
            left -= believed;
            Self { to: NodeId::from_bytes([*a, *b, *c, *d, *e, *f]), jobs: believed as u8, seconds: *seconds }
        };
        sent.iter().take(SENT_MAX).map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ones_are_told_and_no_host_is_believed_more_than_16_jobs() {
        let sent = |host: u8| SentJobs { to: NodeId::from_bytes([host; 6]), jobs: 5, seconds: host };
        let mut facts = HostFacts::default();
        SentJobs::tell(&[], &mut facts);
        assert_eq!(facts, HostFacts::default());
        SentJobs::tell(&(0..9).map(sent).collect::<Vec<_>>(), &mut facts);
        assert_eq!(facts.more_quick.get(NUMBER).map(<[u8]>::len), Some(48));
        let heard = SentJobs::heard(&facts.quick());
        assert_eq!(heard[0], sent(8));
        assert_eq!(heard.iter().map(|sent| sent.jobs).collect::<Vec<_>>(), [5, 5, 5, 1, 0, 0]);
    }
}
