//! Remembers recent datagrams to validate ICMP port-unreachable errors. ICMP can be spoofed, so an error counts only if
//! it quotes a datagram that was just sent to that address.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Timestamp;
use crate::wire::limits::ENCRYPTION_OVERHEAD;

/// An ICMP error arrives within one round trip.
const SENT_DATAGRAM_RETENTION: Duration = Duration::from_secs(1);

/// One second of datagrams during a mass start. Beyond this, a closed port is detected by timeout.
const ENTRIES_MAX: usize = 1_024;

/// Bytes compared. Every datagram has at least this many, and they are unpredictable. Linux quotes about 500.
const COMPARED_PREFIX_BYTES: usize = ENCRYPTION_OVERHEAD;

/// Prefixes and destinations of recent datagrams.
#[derive(Debug, Default)]
pub(crate) struct SentDatagrams(VecDeque<(Timestamp, SocketAddr, [u8; COMPARED_PREFIX_BYTES])>);

impl SentDatagrams {
    /// Records a sent datagram.
    pub fn record(&mut self, now: Timestamp, destination: SocketAddr, datagram: &[u8]) {
        let Some(prefix) = datagram.first_chunk() else { return };
        while self.0.len() >= ENTRIES_MAX
            || self.0.front().is_some_and(|(sent_at, ..)| now.since(*sent_at) > SENT_DATAGRAM_RETENTION)
        {
            self.0.pop_front();
        }
        self.0.push_back((now, destination, *prefix));
    }

    /// Whether `icmp_quoted_bytes` match a datagram recently sent to `destination`.
    pub fn contains(&self, now: Timestamp, destination: SocketAddr, icmp_quoted_bytes: &[u8]) -> bool {
        let Some(icmp_quoted_bytes) = icmp_quoted_bytes.first_chunk::<COMPARED_PREFIX_BYTES>() else { return false };
        let recent = self.0.iter().rev().take_while(|(sent_at, ..)| now.since(*sent_at) <= SENT_DATAGRAM_RETENTION);
        recent.into_iter().any(|(_, address, prefix)| *address == destination && prefix == icmp_quoted_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn icmp_error_must_match_recently_sent_datagram() {
        let at = |millis| Timestamp::ZERO.after(Duration::from_millis(millis));
        let [destination, other_destination] =
            [1, 2].map(|last_octet| SocketAddr::from(([10, 0, 0, last_octet], 1288)));
        let mut sent = SentDatagrams::default();
        let datagram: Vec<u8> = (0..100).collect();
        sent.record(at(0), destination, &datagram);
        assert!(
            sent.contains(at(1_000), destination, &datagram)
                && sent.contains(at(5), destination, &datagram[..COMPARED_PREFIX_BYTES])
        );
        assert!(!sent.contains(at(1_001), destination, &datagram), "too late");
        assert!(!sent.contains(at(5), other_destination, &datagram));
        for icmp_quoted_bytes in [&[][..], &datagram[..COMPARED_PREFIX_BYTES - 1], &datagram[1..], &[0; 100]] {
            assert!(!sent.contains(at(5), destination, icmp_quoted_bytes), "{icmp_quoted_bytes:?}");
        }
    }

    #[test]
    fn number_of_remembered_datagrams_is_bounded() {
        let mut sent = SentDatagrams::default();
        let destination = SocketAddr::from(([10, 0, 0, 1], 1288));
        for number in 0..10_000u32 {
            sent.record(Timestamp::ZERO, destination, &number.to_be_bytes().repeat(10));
        }
        assert_eq!(sent.0.len(), ENTRIES_MAX);
        assert!(sent.contains(Timestamp::ZERO, destination, &9_999u32.to_be_bytes().repeat(8)));
        sent.record(Timestamp::ZERO.after(SENT_DATAGRAM_RETENTION * 2), destination, &[1; COMPARED_PREFIX_BYTES]);
        assert_eq!(sent.0.len(), 1);
    }
}
