//! The system's entropy.

use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use rand::{CryptoRng, TryRng};

/// getrandom(2) exists since Linux 3.17.
const GETRANDOM_REQUIRED_MESSAGE: &str = "peermon requires getrandom(2)";

/// 64 bits of system entropy. Blocks only just after boot.
#[must_use]
pub fn random_u64() -> u64 {
    SysRng.try_next_u64().expect(GETRANDOM_REQUIRED_MESSAGE)
}

/// Random bytes for a key.
#[must_use]
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SysRng.try_fill_bytes(&mut bytes).expect(GETRANDOM_REQUIRED_MESSAGE);
    bytes
}

/// The system's random number generator.
#[must_use]
pub fn system_rng() -> impl CryptoRng {
    UnwrapErr(SysRng)
}
