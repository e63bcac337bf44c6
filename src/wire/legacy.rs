//! The host table in PeerMon 1.1's client format, for `--legacy-clients`.
//!
//! It is a length in bytes followed by seven words per host: IPv4 address, port, TTL, in-degree, cores, memory in KiB
//! and load in thousandths. All values have 32 bits and native byte order, except that the address is in network order.

use std::net::IpAddr;

use crate::model::{HostState, HostView};

/// The number of words per host.
const U32_FIELDS_PER_HOST: usize = 7;

/// The TTL of fresh data. Each interval of age subtracts one.
const TTL_MAX: u64 = 10;

/// The cores and KiB reported for a collector, chosen so that no client selects it.
const COLLECTOR_PLACEHOLDER_RESOURCES: (u32, u32) = (0, 1);

/// Encodes the eligible hosts and the collectors. A host is omitted if its data is too old, its load or core count is
/// unknown, or it has no IPv4 address.
#[must_use]
pub fn encode(hosts: &[HostView], interval_hundredths: u32) -> Vec<u8> {
    let rows: Vec<[u8; U32_FIELDS_PER_HOST * 4]> =
        hosts.iter().filter_map(|host| row(host, interval_hundredths)).collect();
    // At most 16,384 hosts.
    let length = (rows.len() * U32_FIELDS_PER_HOST * 4) as u32;
    let mut bytes = length.to_ne_bytes().to_vec();
    bytes.extend(rows.as_flattened());
    bytes
}

fn row(host: &HostView, interval_hundredths: u32) -> Option<[u8; U32_FIELDS_PER_HOST * 4]> {
    if !matches!(host.state, HostState::Fresh | HostState::Late) || host.not_offered {
        return None;
    }
    let IpAddr::V4(address) = *host.addresses.iter().find(|address| address.is_ipv4())? else { return None };

    let intervals = host.age_hundredths / u64::from(interval_hundredths.max(1));
    let ttl = TTL_MAX.saturating_sub(intervals).max(1) as u32;
    let (cores, memory) = if host.collector {
        COLLECTOR_PLACEHOLDER_RESOURCES
    } else {
        (host.cores?, host.memory_available_mib.unwrap_or(0).saturating_mul(1024))
    };
    let load = host.load1_hundredths.map(|load| load.saturating_mul(10));
    let load = if host.collector { load.unwrap_or(0) } else { load? };

    let words = [host.port.into(), ttl, 0, cores, memory, load];
    let mut row = [0; U32_FIELDS_PER_HOST * 4];
    row[..4].copy_from_slice(&address.octets());
    for (chunk, word) in row[4..].as_chunks_mut::<4>().0.iter_mut().zip(words) {
        chunk.copy_from_slice(&u32::to_ne_bytes(word));
    }
    Some(row)
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;

    fn host() -> HostView {
        HostView {
            addresses: vec!["2001:db8::7".parse().unwrap(), "192.0.2.7".parse().unwrap()],
            port: 1288,
            state: HostState::Fresh,
            age_hundredths: 4_500,
            load1_hundredths: Some(152),
            cores: Some(16),
            memory_available_mib: Some(3),
            collector: false,
            ..samples::host_view()
        }
    }

    #[track_caller]
    fn assert_encoded_words(host: HostView, words: Option<[u32; 6]>) {
        let bytes = encode(&[host], 2_000);
        let read = |index: usize| u32::from_ne_bytes(bytes[index * 4..][..4].try_into().unwrap());
        match words {
            Some(words) => {
                assert_eq!((read(0), bytes.len()), (28, 32));
                assert_eq!(bytes[4..8], [192, 0, 2, 7]);
                assert_eq!([2, 3, 4, 5, 6, 7].map(read), words);
            }
            None => assert_eq!(bytes, [0; 4]),
        }
    }

    #[test]
    fn host_encodes_as_seven_32_bit_words() {
        assert_encoded_words(host(), Some([1288, 8, 0, 16, 3_072, 1_520]));
        assert_encoded_words(HostView { age_hundredths: u64::MAX, ..host() }, Some([1288, 1, 0, 16, 3_072, 1_520]));
        assert_encoded_words(HostView { memory_available_mib: None, ..host() }, Some([1288, 8, 0, 16, 0, 1_520]));
        let large = HostView { memory_available_mib: Some(u32::MAX), load1_hundredths: Some(u32::MAX), ..host() };
        assert_encoded_words(large, Some([1288, 8, 0, 16, u32::MAX, u32::MAX]));
    }

    #[test]
    fn monitor_only_host_is_encoded_with_zero_cores() {
        assert_encoded_words(HostView { collector: true, ..host() }, Some([1288, 8, 0, 0, 1, 1_520]));
        assert_encoded_words(
            HostView { collector: true, cores: None, load1_hundredths: None, ..host() },
            Some([1288, 8, 0, 0, 1, 0]),
        );
    }

    #[test]
    fn ineligible_or_unencodable_hosts_are_omitted() {
        for state in [HostState::Suspect, HostState::Left, HostState::Dead] {
            assert_encoded_words(HostView { state, ..host() }, None);
        }
        assert_encoded_words(HostView { not_offered: true, ..host() }, None);
        assert_encoded_words(HostView { cores: None, ..host() }, None);
        assert_encoded_words(HostView { load1_hundredths: None, ..host() }, None);
        assert_encoded_words(HostView { addresses: vec!["2001:db8::7".parse().unwrap()], ..host() }, None);
    }
}
