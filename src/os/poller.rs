//! Waits on a fixed set of descriptors with epoll. `poll` would register with each of them on every wait.

use std::io;
use std::os::fd::BorrowedFd;

use nix::poll::PollTimeout;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};

/// Watches up to 64 descriptors for input and errors. Each is identified by its position in the list.
#[derive(Debug)]
pub struct Poller {
    epoll: Epoll,
    /// Room for one event per descriptor.
    events: Vec<EpollEvent>,
}

/// The result of a wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadyDescriptors {
    /// One bit per descriptor.
    readable_mask: u64,
    /// Whether any descriptor may have an error pending.
    pub has_errors: bool,
}

impl Poller {
    /// Watches `descriptors` for as long as they stay open.
    pub fn new(descriptors: &[BorrowedFd<'_>]) -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        for (index, descriptor) in (0..).zip(descriptors) {
            epoll.add(descriptor, EpollEvent::new(EpollFlags::EPOLLIN, index))?;
        }
        Ok(Self { epoll, events: vec![EpollEvent::empty(); descriptors.len()] })
    }

    /// Blocks until a descriptor is ready or the time is up. After a signal or a temporary lack of memory, all are
    /// reported as ready.
    pub fn wait(&mut self, timeout: PollTimeout) -> ReadyDescriptors {
        let Ok(count) = self.epoll.wait(&mut self.events, timeout) else {
            return ReadyDescriptors { readable_mask: u64::MAX, has_errors: true };
        };

        let mut ready = ReadyDescriptors::default();
        for event in &self.events[..count] {
            if event.events().contains(EpollFlags::EPOLLIN) {
                ready.readable_mask |= 1 << event.data();
            }
            ready.has_errors |= event.events().contains(EpollFlags::EPOLLERR);
        }
        ready
    }
}

impl ReadyDescriptors {
    /// Whether the descriptor at `index` may have input.
    #[must_use]
    pub fn has_input(self, index: usize) -> bool {
        self.readable_mask >> index & 1 == 1
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    fn reports_input_and_errors() {
        let [idle, busy, closed] = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let descriptors = [idle.as_fd(), busy.as_fd()];
        let mut poller = Poller::new(&descriptors).unwrap();
        let timeout = PollTimeout::from(30_000u16);
        assert_eq!(poller.wait(PollTimeout::ZERO), ReadyDescriptors::default());

        closed.send_to(b"x", busy.local_addr().unwrap()).unwrap();
        let ready = poller.wait(timeout);
        assert_eq!((ready.has_input(0), ready.has_input(1), ready.has_errors), (false, true, false));
        assert_eq!(poller.wait(PollTimeout::ZERO), ready, "input is reported until it is read");
        busy.recv(&mut [0]).unwrap();

        // A connected socket refuses datagrams from any other address.
        closed.connect(busy.local_addr().unwrap()).unwrap();
        idle.connect(closed.local_addr().unwrap()).unwrap();
        idle.send(b"x").unwrap();
        assert_eq!(poller.wait(timeout), ReadyDescriptors { readable_mask: 0, has_errors: true });
    }
}
