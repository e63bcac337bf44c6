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
const CACHED_RESULTS_MAX: usize = 1 << 21;

#[derive(Default)]
struct CryptoResultCache {
    signature_validity: BTreeMap<[u8; 32], bool>,
    /// Keyed by both public keys, the smaller first.
    shared_secrets: BTreeMap<[PublicKey; 2], [u8; 32]>,
}

thread_local! {
    static CRYPTO_RESULT_CACHE: RefCell<Option<CryptoResultCache>> = const { RefCell::new(None) };
}

/// Enables the cache on this thread, which simulates all hosts of a fleet.
pub fn enable_cache() {
    CRYPTO_RESULT_CACHE.with_borrow_mut(|results| *results = Some(CryptoResultCache::default()));
}

/// Whether the signature is valid. Calls `check` unless the result is cached.
pub(super) fn signature(key: &PublicKey, message: &[u8], signature: &Signature, check: impl FnOnce() -> bool) -> bool {
    CRYPTO_RESULT_CACHE.with_borrow_mut(|results| {
        let Some(CryptoResultCache { signature_validity, .. }) = results else { return check() };
        if signature_validity.len() >= CACHED_RESULTS_MAX {
            signature_validity.clear();
        }
        *signature_validity.entry(hash(&[key, signature, message])).or_insert_with(check)
    })
}

/// The shared secret of two keys. Calls `compute_secret` unless either side has already computed it.
pub(super) fn cached_secret(
    local_key: &PublicKey,
    peer_key: &PublicKey,
    compute_secret: impl FnOnce() -> [u8; 32],
) -> [u8; 32] {
    CRYPTO_RESULT_CACHE.with_borrow_mut(|results| {
        let Some(CryptoResultCache { shared_secrets, .. }) = results else { return compute_secret() };
        if shared_secrets.len() >= CACHED_RESULTS_MAX {
            shared_secrets.clear();
        }
        *shared_secrets.entry([*local_key.min(peer_key), *local_key.max(peer_key)]).or_insert_with(compute_secret)
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn cache_reuses_results_only_for_identical_inputs() {
        let computation_count = Cell::new(0);
        let check = |key: u8, message: &[u8], is_valid| {
            signature(&[key; 32], message, &[0; 64], || {
                computation_count.set(computation_count.get() + 1);
                is_valid
            })
        };
        assert_eq!([check(1, b"a", true), check(1, b"a", false)], [true, false], "a daemon checks each time");
        enable_cache();
        assert_eq!(
            [check(1, b"a", true), check(1, b"a", false), check(2, b"a", false), check(1, b"b", false)],
            [true, true, false, false]
        );
        assert_eq!(computation_count.get(), 5);

        let shared_secret = |local_key: u8, peer_key: u8, computed_secret: u8| {
            cached_secret(&[local_key; 32], &[peer_key; 32], || [computed_secret; 32])[0]
        };
        assert_eq!([shared_secret(1, 2, 3), shared_secret(2, 1, 4), shared_secret(1, 3, 5)], [3, 3, 5]);
    }
}
