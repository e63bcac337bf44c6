//! Seeded randomness. The sequence is stable across library versions, so a run can be replayed from its seed.

use std::time::Duration;

use rand::Rng;
use rand_pcg::Pcg64Mcg;

/// A seeded generator and the few operations that gossip and ranking need.
#[derive(Clone, Debug)]
pub struct SeededRng(Pcg64Mcg);

impl SeededRng {
    pub fn new(seed: u64) -> Self {
        // The generator needs an odd state with many bits set; SplitMix64's constant spreads small seeds.
        let scramble_seed =
            |seed: u64| u128::from(seed.wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9));
        let mut rng = Self(Pcg64Mcg::new(scramble_seed(seed) << 64 | scramble_seed(!seed)));
        rng.next_u64();
        rng.next_u64();
        rng
    }

    /// Returns a random number.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0. The bias of multiply-and-shift is below 2^-48 here.
    pub fn number_below(&mut self, bound: usize) -> usize {
        let product = u128::from(self.next_u64()) * bound as u128;
        usize::try_from(product >> 64).unwrap_or(0)
    }

    /// Chooses one of `items` at random.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.number_below(items.len()))
    }

    /// Shuffles `items` (Fisher-Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.number_below(last + 1));
        }
    }

    /// Returns `duration` with a random jitter of up to `percent` in either direction.
    pub fn jitter(&mut self, duration: Duration, percent: u32) -> Duration {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX / 200);
        let max_jitter = micros / 100 * u64::from(percent);
        let offset = self.number_below(usize::try_from(max_jitter * 2 + 1).unwrap_or(usize::MAX)) as u64;
        Duration::from_micros(micros - max_jitter + offset)
    }

    /// Returns a random duration shorter than `duration`.
    pub fn duration_below(&mut self, duration: Duration) -> Duration {
        Duration::from_micros(self.number_below(usize::try_from(duration.as_micros()).unwrap_or(usize::MAX)) as u64)
    }
}
