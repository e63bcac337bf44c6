//! Waits on a fixed set of descriptors. Unlike `poll`, epoll does not register with each of them on every wait.

use std::io;
use std::os::fd::BorrowedFd;

use nix::poll::PollTimeout;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};

/// Descriptors are identified by their position in the list given to [`Poller::new`].
#[derive(Debug)]
pub struct Poller {
    epoll: Epoll,
    events: Vec<EpollEvent>,
}

/// The result of a wait.
#[derive(Clone, Copy, Debug)]
pub struct Ready<'a>(Option<&'a [EpollEvent]>);

impl Poller {
    /// Watches `descriptors` for input and errors, until they are closed.
    pub fn new<'a>(descriptors: impl Iterator<Item = BorrowedFd<'a>>) -> io::Result<Self> {
        let (epoll, mut events) = (Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?, Vec::new());
        for (index, descriptor) in (0..).zip(descriptors) {
            epoll.add(descriptor, EpollEvent::new(EpollFlags::EPOLLIN, index))?;
            events.push(EpollEvent::empty());
        }
        Ok(Self { epoll, events })
    }

    /// Blocks until a descriptor is ready or the time is up. After a signal, all are reported as ready.
    pub fn wait(&mut self, timeout: PollTimeout) -> Ready<'_> {
        Ready(self.epoll.wait(&mut self.events, timeout).ok().map(|count| &self.events[..count]))
    }
}

impl Ready<'_> {
    /// Whether the descriptor at `index` may have input.
    #[must_use]
    pub fn has_input(self, index: usize) -> bool {
        self.any(|event| event.data() == index as u64 && event.events().contains(EpollFlags::EPOLLIN))
    }

    /// Whether any descriptor may have an error pending.
    #[must_use]
    pub fn has_errors(self) -> bool {
        self.any(|event| event.events().contains(EpollFlags::EPOLLERR))
    }

    fn any(self, test: impl Fn(&EpollEvent) -> bool) -> bool {
        self.0.is_none_or(|events| events.iter().any(test))
    }
}
