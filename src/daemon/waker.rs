//! An eventfd that wakes a thread blocked in `poll`, and a channel built on it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam::channel::{SendError, Sender};
use nix::sys::eventfd::{EfdFlags, EventFd};

/// Readable from the first wake-up until it is cleared.
#[derive(Debug)]
pub(super) struct Waker {
    event: EventFd,
    /// Avoids redundant writes.
    is_wakeup_pending: AtomicBool,
}

impl Waker {
    pub fn new() -> io::Result<Self> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        Ok(Self { event, is_wakeup_pending: AtomicBool::new(false) })
    }

    /// Wakes the thread. Queue its work first.
    pub fn wake(&self) {
        if !self.is_wakeup_pending.swap(true, Ordering::AcqRel) {
            // Fails only if the 64-bit counter overflows.
            let _ = self.event.write(1);
        }
    }

    /// Resets the waker. Call this before checking for work.
    pub fn clear(&self) {
        let _ = self.event.read();
        self.is_wakeup_pending.swap(false, Ordering::AcqRel);
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}

/// A sender that wakes a receiver blocked in `poll`.
#[derive(Debug)]
pub(super) struct WakingSender<T> {
    pub sender: Sender<T>,
    pub waker: Arc<Waker>,
}

impl<T> Clone for WakingSender<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), waker: Arc::clone(&self.waker) }
    }
}

impl<T> WakingSender<T> {
    /// Fails if the receiving thread has exited.
    pub fn send(&self, message: T) -> Result<(), SendError<T>> {
        self.sender.send(message)?;
        self.waker.wake();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use crossbeam::channel;
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    use super::*;

    #[test]
    fn concurrent_senders_lose_no_wakeups() {
        const MESSAGES_PER_THREAD: usize = 2_000;
        let (sender, receiver) = channel::unbounded();
        let waking_sender = WakingSender { sender, waker: Arc::new(Waker::new().unwrap()) };
        thread::scope(|scope| {
            for _ in 0..4 {
                let waking_sender = waking_sender.clone();
                scope.spawn(move || (0..MESSAGES_PER_THREAD).for_each(|number| waking_sender.send(number).unwrap()));
            }
            let mut received = 0;
            while received < 4 * MESSAGES_PER_THREAD {
                let mut poll_fds = [PollFd::new(waking_sender.waker.as_fd(), PollFlags::POLLIN)];
                assert_eq!(
                    poll(&mut poll_fds, PollTimeout::from(30_000u16)).unwrap(),
                    1,
                    "{received} received, then a wake-up was lost"
                );
                waking_sender.waker.clear();
                received += receiver.try_iter().count();
            }
        });
    }
}
