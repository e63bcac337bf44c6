//! A sliding anti-replay window for one sender, based on RFC 6479.

/// How far a datagram's counter may lag. A sender has one counter for all receivers, so this covers several seconds of
/// its traffic even in a large network. It takes 128 bytes per sender.
pub(super) const REPLAY_WINDOW_SIZE: u64 = 1_024;

const BITS_PER_WORD: u64 = u64::BITS as u64;
const BITMAP_WORD_COUNT: usize = (REPLAY_WINDOW_SIZE / BITS_PER_WORD) as usize;

/// The counters seen in one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReplayWindow {
    /// The highest counter seen plus one, or 0 if there was none.
    next_counter: u64,
    /// Counter c of the last [`REPLAY_WINDOW_SIZE`] is stored at bit c modulo [`REPLAY_WINDOW_SIZE`]. It is allocated on first use, because
    /// most members of a large network never send to this host.
    seen_counters: Option<Box<[u64; BITMAP_WORD_COUNT]>>,
}

impl ReplayWindow {
    /// The window of a sender that has not been heard.
    pub const EMPTY: Self = Self { next_counter: 0, seen_counters: None };

    /// The window of a sender for which only the highest counter is known.
    pub fn from_highest_counter(highest_counter: u32) -> Self {
        Self {
            next_counter: u64::from(highest_counter) + 1,
            seen_counters: Some(Box::new([u64::MAX; BITMAP_WORD_COUNT])),
        }
    }

    /// The highest counter seen.
    pub fn highest_counter(&self) -> Option<u32> {
        self.next_counter.checked_sub(1).and_then(|highest_counter| u32::try_from(highest_counter).ok())
    }

    /// Whether `counter` was already seen or is too old to check.
    pub fn has_seen(&self, counter: u32) -> bool {
        let counter = u64::from(counter);
        if counter >= self.next_counter {
            return false;
        }
        self.next_counter - counter > REPLAY_WINDOW_SIZE || self.bitmap_word(counter) & bit_mask(counter) != 0
    }

    /// Records `counter`. One that is older than the window has no effect.
    pub fn mark_seen(&mut self, counter: u32) {
        let counter = u64::from(counter);
        if counter >= self.next_counter + REPLAY_WINDOW_SIZE {
            self.seen_counters = None;
        } else {
            // The skipped counters were not seen. Clear their bits, which belonged to counters that leave the window.
            let mut skipped_counter = self.next_counter;
            while skipped_counter < counter {
                let can_clear_whole_word =
                    skipped_counter.is_multiple_of(BITS_PER_WORD) && counter - skipped_counter >= BITS_PER_WORD;
                if can_clear_whole_word {
                    *self.bitmap_word_mut(skipped_counter) = 0;
                    skipped_counter += BITS_PER_WORD;
                } else {
                    *self.bitmap_word_mut(skipped_counter) &= !bit_mask(skipped_counter);
                    skipped_counter += 1;
                }
            }
        }

        if counter + REPLAY_WINDOW_SIZE >= self.next_counter {
            *self.bitmap_word_mut(counter) |= bit_mask(counter);
        }
        self.next_counter = self.next_counter.max(counter + 1);
    }

    fn bitmap_word(&self, counter: u64) -> u64 {
        self.seen_counters.as_ref().map_or(0, |seen_counters| seen_counters[word_index(counter)])
    }

    fn bitmap_word_mut(&mut self, counter: u64) -> &mut u64 {
        &mut self.seen_counters.get_or_insert_default()[word_index(counter)]
    }
}

fn word_index(counter: u64) -> usize {
    (counter % REPLAY_WINDOW_SIZE / BITS_PER_WORD) as usize
}

fn bit_mask(counter: u64) -> u64 {
    1 << (counter % BITS_PER_WORD)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Jumps of all sizes, and the end of the counter range.
    fn counters() -> impl Strategy<Value = Vec<u32>> {
        let near = 0u32..3_000;
        let anywhere = any::<u32>();
        let last = (u32::MAX - 2_000)..=u32::MAX;
        proptest::collection::vec(prop_oneof![6 => near, 1 => anywhere, 3 => last], 1..200)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "full-tests") { 1_000 } else { 50 }))]

        #[test]
        fn replay_window_behaves_like_a_set_of_counters(counters in counters()) {
            let mut window = ReplayWindow::EMPTY;
            let mut seen_counters = BTreeSet::new();
            for counter in counters {
                let too_old = seen_counters.last().is_some_and(|last: &u32| u64::from(*last - counter.min(*last)) >= REPLAY_WINDOW_SIZE);
                prop_assert_eq!(window.has_seen(counter), too_old || seen_counters.contains(&counter), "{}", counter);
                window.mark_seen(counter);
                prop_assert!(window.has_seen(counter));
                seen_counters.insert(counter);
                prop_assert_eq!(window.highest_counter(), seen_counters.last().copied());
            }
        }
    }

    #[test]
    fn replay_window_accepts_counters_up_to_1023_behind() {
        let mut window = ReplayWindow::EMPTY;
        window.mark_seen(5_000);
        assert!(!window.has_seen(5_000 - 1_023));
        assert!(window.has_seen(5_000 - 1_024));
    }

    #[test]
    fn restored_replay_window_accepts_only_higher_counters() {
        let mut window = ReplayWindow::from_highest_counter(7);
        assert!((0..=7).all(|counter| window.has_seen(counter)));
        assert!(!window.has_seen(8));
        window.mark_seen(9);
        assert!(!window.has_seen(8) && window.has_seen(7));
        assert!(ReplayWindow::from_highest_counter(u32::MAX).has_seen(u32::MAX));
    }
}
