//! Remembers recent datagrams to validate ICMP port-unreachable errors. ICMP can be spoofed, so an error counts only if
//! it quotes a datagram that was just sent to that address.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Timestamp;
use crate::wire::limits::SEAL_OVERHEAD;

/// An ICMP error arrives within one round trip.
const REMEMBERED: Duration = Duration::from_secs(1);

/// One second of datagrams during a mass start. Beyond this, a closed port is detected by timeout.
const SENT_MAX: usize = 1_024;

/// Bytes compared. Every datagram has at least this many, and they are unpredictable. Linux quotes about 500.
const QUOTE: usize = SEAL_OVERHEAD;

/// Prefixes and destinations of recent datagrams.
#[derive(Debug, Default)]
pub(crate) struct SentDatagrams(VecDeque<(Timestamp, SocketAddr, [u8; QUOTE])>);

impl SentDatagrams {
    /// Records a sent datagram.
    pub fn note(&mut self, now: Timestamp, to: SocketAddr, datagram: &[u8]) {
        let Some(beginning) = datagram.first_chunk() else { return };
        while self.0.len() >= SENT_MAX || self.0.front().is_some_and(|(sent, ..)| now.since(*sent) > REMEMBERED) {
            self.0.pop_front();
        }
        self.0.push_back((now, to, *beginning));
    }

    /// Whether `quoted` matches a datagram recently sent to `to`.
    pub fn has(&self, now: Timestamp, to: SocketAddr, quoted: &[u8]) -> bool {
        let Some(quoted) = quoted.first_chunk::<QUOTE>() else { return false };
        let recent = self.0.iter().rev().take_while(|(sent, ..)| now.since(*sent) <= REMEMBERED);
        recent.into_iter().any(|(_, address, beginning)| *address == to && beginning == quoted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_counts_for_a_second_and_only_where_it_quotes_what_went_there() {
        let at = |millis| Timestamp::ZERO.after(Duration::from_millis(millis));
        let [there, elsewhere] = [1, 2].map(|last| SocketAddr::from(([10, 0, 0, last], 1288)));
        let mut sent = SentDatagrams::default();
        let datagram: Vec<u8> = (0..100).collect();
        sent.note(at(0), there, &datagram);
        assert!(sent.has(at(1_000), there, &datagram) && sent.has(at(5), there, &datagram[..QUOTE]));
        assert!(!sent.has(at(1_001), there, &datagram), "too late");
        assert!(!sent.has(at(5), elsewhere, &datagram));
        for quoted in [&[][..], &datagram[..QUOTE - 1], &datagram[1..], &[0; 100]] {
            assert!(!sent.has(at(5), there, quoted), "{quoted:?}");
        }
    }

    #[test]
    fn however_much_is_sent_little_is_remembered() {
        let mut sent = SentDatagrams::default();
        let to = SocketAddr::from(([10, 0, 0, 1], 1288));
        for number in 0..10_000u32 {
            sent.note(Timestamp::ZERO, to, &number.to_be_bytes().repeat(10));
        }
        assert_eq!(sent.0.len(), SENT_MAX);
        assert!(sent.has(Timestamp::ZERO, to, &9_999u32.to_be_bytes().repeat(8)));
        sent.note(Timestamp::ZERO.after(REMEMBERED * 2), to, &[1; QUOTE]);
        assert_eq!(sent.0.len(), 1);
    }
}
