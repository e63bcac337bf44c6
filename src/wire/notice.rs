//! The session layer's replay notice, which tells a peer the highest datagram counter seen in its session. The peer can
//! then detect that another host uses that session. Notices never reach the gossip state machine.

use crate::model::cbor::{CborError, Reader, Writer};

/// The type code, which `datagram` reserves among those of gossip messages.
const COUNTER_NOTICE_MESSAGE_KIND: u64 = 16;

/// Encodes a notice that `counter` is the highest that this host has accepted in the receiver's session.
#[must_use]
pub fn encode(counter: u32) -> Vec<u8> {
    let mut out = Writer::default();
    out.array_header(2);
    out.uint(COUNTER_NOTICE_MESSAGE_KIND);
    out.uint(counter);
    out.into_bytes()
}

/// The counter, if `bytes` is such a notice.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<u32> {
    let read = |reader: &mut Reader<'_>| -> Result<u32, CborError> {
        reader.expect_array(2)?;
        if reader.uint::<u64>()? == COUNTER_NOTICE_MESSAGE_KIND { reader.uint() } else { Err(CborError::Malformed) }
    };
    let counter = read(&mut Reader::new(bytes)).ok()?;
    // Only the canonical encoding is accepted.
    (encode(counter) == bytes).then_some(counter)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::datagram::{self, DecodeError};

    #[test]
    fn session_counter_message_round_trips_and_is_not_gossip() {
        for counter in [0, 23, 24, 65_536, u32::MAX] {
            let bytes = encode(counter);
            assert_eq!(decode(&bytes), Some(counter));
            assert_eq!(datagram::decode(&bytes), Err(DecodeError::UnknownKind));
            assert_eq!(decode(&[bytes.as_slice(), &[0]].concat()), None);
        }
        assert_eq!(decode(&[0x82, 0x10, 0x18, 0x05]), None, "not the shortest integer");
        assert_eq!(decode(&datagram::encode(&crate::model::Message::Heartbeat, 400)[0]), None);
        assert_eq!(encode(u32::MAX).len(), 7);
    }
}
