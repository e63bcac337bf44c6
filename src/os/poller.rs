//! Waits on a fixed set of descriptors. epoll is preferred, because `poll` registers with each of them on every wait.

use std::os::fd::BorrowedFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};

/// Watches up to 64 descriptors for input and errors. Each is identified by its position in the list.
#[derive(Debug)]
pub enum Poller<'a> {
    /// The instance, and room for one event per descriptor.
    Epoll(Epoll, Vec<EpollEvent>),
    /// Needs no descriptor of its own.
    Poll(Vec<PollFd<'a>>),
}

/// The result of a wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadyDescriptors {
    /// One bit per descriptor.
    readable_mask: u64,
    /// Whether any descriptor may have an error pending.
    pub has_errors: bool,
}

impl<'a> Poller<'a> {
    /// Waits with epoll.
    pub fn epoll(descriptors: &[BorrowedFd<'a>]) -> nix::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        for (index, descriptor) in (0..).zip(descriptors) {
            epoll.add(descriptor, EpollEvent::new(EpollFlags::EPOLLIN, index))?;
        }
        Ok(Self::Epoll(epoll, vec![EpollEvent::empty(); descriptors.len()]))
    }

    /// Waits with `poll`.
    #[must_use]
    pub fn poll(descriptors: &[BorrowedFd<'a>]) -> Self {
        Self::Poll(descriptors.iter().map(|descriptor| PollFd::new(*descriptor, PollFlags::POLLIN)).collect())
    }

    /// Blocks until a descriptor is ready or the time is up. After a signal or a temporary lack of memory, all are
    /// reported as ready.
    pub fn wait(&mut self, timeout: PollTimeout) -> ReadyDescriptors {
        let mut ready = ReadyDescriptors::default();
        let mut record_event = |index: u64, has_input: bool, has_error: bool| {
            ready.readable_mask |= u64::from(has_input) << index;
            ready.has_errors |= has_error;
        };

        let result = match self {
            Self::Epoll(epoll, events) => epoll.wait(events, timeout).map(|count| {
                for event in &events[..count] {
                    let has_flag = |flag| event.events().contains(flag);
                    record_event(event.data(), has_flag(EpollFlags::EPOLLIN), has_flag(EpollFlags::EPOLLERR));
                }
            }),
            Self::Poll(descriptors) => poll(descriptors, timeout).map(|_| {
                for (index, descriptor) in (0..).zip(descriptors.iter()) {
                    let has_flag = |flag| descriptor.revents().is_none_or(|events| events.contains(flag));
                    record_event(index, has_flag(PollFlags::POLLIN), has_flag(PollFlags::POLLERR));
                }
            }),
        };
        result.map_or(ReadyDescriptors { readable_mask: u64::MAX, has_errors: true }, |()| ready)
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
    fn epoll_and_poll_report_input_and_errors() {
        for uses_epoll in [true, false] {
            let [idle, busy, closed] = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
            let descriptors = [idle.as_fd(), busy.as_fd()];
            let mut poller = if uses_epoll { Poller::epoll(&descriptors).unwrap() } else { Poller::poll(&descriptors) };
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
}
