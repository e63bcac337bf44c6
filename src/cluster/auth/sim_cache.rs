//! A cache of signature checks and shared secrets for the simulator, whose hosts would otherwise spend half of a run
//! repeating the same computations.
//!
//! Daemons never enable it: they have no one to share results with, and must keep their secrets private.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::model::{PublicKey, Signature};

use super::keys::hash;

/// Maximum cached results of each kind: enough for 2,000 hosts, about 300 MB. When it is full, results are computed
/// again.
const RESULTS_MAX: usize = 1 << 21;

#[derive(Default)]
struct Results {
    signatures: BTreeMap<[u8; 32], bool>,
    /// Keyed by both public keys, the smaller first.
    secrets: BTreeMap<[PublicKey; 2], [u8; 32]>,
}

thread_local! {
    static RESULTS: RefCell<Option<Results>> = const { RefCell::new(None) };
}

/// Enables the cache on this thread, which simulates all hosts of a fleet.
pub fn enable_cache() {
    RESULTS.with_borrow_mut(|results| *results = Some(Results::default()));
}

/// Whether the signature is valid. Calls `check` unless the result is cached.
pub(super) fn signature(key: &PublicKey, message: &[u8], signature: &Signature, check: impl FnOnce() -> bool) -> bool {
    RESULTS.with_borrow_mut(|results| {
        let Some(Results { signatures, .. }) = results else { return check() };
        if signatures.len() >= RESULTS_MAX {
            signatures.clear();
        }
        *signatures.entry(hash(&[key, signature, message])).or_insert_with(check)
    })
}

/// The shared secret of two keys. Calls `agree` unless either side has already computed it.
pub(super) fn cached_secret(local_key: &PublicKey, peer_key: &PublicKey, agree: impl FnOnce() -> [u8; 32]) -> [u8; 32] {
    RESULTS.with_borrow_mut(|results| {
        let Some(Results { secrets, .. }) = results else { return agree() };
        if secrets.len() >= RESULTS_MAX {
            secrets.clear();
        }
        *secrets.entry([*local_key.min(peer_key), *local_key.max(peer_key)]).or_insert_with(agree)
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn cache_reuses_results_only_for_identical_inputs() {
        let computed = Cell::new(0);
        let check = |key: u8, message: &[u8], is_valid| {
            signature(&[key; 32], message, &[0; 64], || {
                computed.set(computed.get() + 1);
                is_valid
            })
        };
        assert_eq!([check(1, b"a", true), check(1, b"a", false)], [true, false], "a daemon checks each time");
        enable_cache();
        assert_eq!(
            [check(1, b"a", true), check(1, b"a", false), check(2, b"a", false), check(1, b"b", false)],
            [true, true, false, false]
        );
        assert_eq!(computed.get(), 5);

        let shared_secret = |local_key: u8, peer_key: u8, agreed: u8| {
            cached_secret(&[local_key; 32], &[peer_key; 32], || [agreed; 32])[0]
        };
        assert_eq!([shared_secret(1, 2, 3), shared_secret(2, 1, 4), shared_secret(1, 3, 5)], [3, 3, 5]);
    }
}
