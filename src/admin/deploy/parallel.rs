//! A bounded parallel map with a progress line.

use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use crate::cli::console::Console;

/// Maps `map_item` over `items`, `jobs` at a time, preserving order. `label` names the progress line.
pub(crate) fn map<T: Sync, R: Send>(
    items: &[T],
    jobs: usize,
    (console, label): (&Console, &str),
    map_item: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let next_index = AtomicUsize::new(0);
    let results: Mutex<Vec<(usize, R)>> = Mutex::new(Vec::with_capacity(items.len()));
    let progress = ProgressLine { console, label, total: items.len() };

    progress.show(0);
    thread::scope(|scope| {
        for _ in 0..jobs.clamp(1, items.len().max(1)) {
            scope.spawn(|| {
                loop {
                    let index = next_index.fetch_add(1, Ordering::Relaxed);
                    let Some(item) = items.get(index) else { return };
                    let result = map_item(item);
                    let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
                    results.push((index, result));
                    progress.show(results.len());
                }
            });
        }
    });
    progress.clear();

    let mut results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// A progress line on stderr, shown only on a terminal.
#[derive(Clone, Copy)]
struct ProgressLine<'a> {
    console: &'a Console,
    label: &'a str,
    total: usize,
}

impl ProgressLine<'_> {
    fn show(self, done: usize) {
        if self.console.is_stderr_terminal() {
            self.console.print_stderr(&format!("\r\x1b[K{}: {done} of {}", self.label, self.total));
        }
    }

    fn clear(self) {
        if self.console.is_stderr_terminal() {
            self.console.print_stderr("\r\x1b[K");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn parallel_map_limits_concurrency_and_keeps_order() {
        let (active, peak) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let items: Vec<usize> = (0..20).collect();
        let start = Instant::now();
        let results = map(&items, 4, (&Console::new("test"), "working"), |item| {
            peak.fetch_max(active.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            // Wait until all workers are busy.
            while peak.load(Ordering::SeqCst) < 4 && start.elapsed() < Duration::from_secs(30) {
                thread::yield_now();
            }
            thread::sleep(Duration::from_millis(2));
            active.fetch_sub(1, Ordering::SeqCst);
            item * 2
        });
        assert_eq!(results, items.iter().map(|item| item * 2).collect::<Vec<_>>());
        assert_eq!(peak.load(Ordering::SeqCst), 4);
        assert!(map(&Vec::<usize>::new(), 4, (&Console::new("test"), ""), |item| *item).is_empty());
    }
}
