//! The system's entropy.

use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use rand::{CryptoRng, TryRng};

/// getrandom(2) exists since Linux 3.17.
const KERNEL: &str = "peermon requires getrandom(2)";

/// 64 bits of system entropy. Blocks only just after boot.
#[must_use]
pub fn draw() -> u64 {
    SysRng.try_next_u64().expect(KERNEL)
}

/// Random bytes for a key.
#[must_use]
pub fn draw_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SysRng.try_fill_bytes(&mut bytes).expect(KERNEL);
    bytes
}

/// The system's random number generator.
#[must_use]
pub fn source() -> impl CryptoRng {
    UnwrapErr(SysRng)
}
