//! Blocking reads and writes on a stream that may be non-blocking.
//!
//! All processes that inherit a stream share its mode, and ssh makes its standard streams non-blocking. Changing the mode
//! back would break that ssh.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Waits until the stream is ready, instead of failing with `WouldBlock`.
pub(crate) struct Blocking<S>(pub S);

impl<S: AsFd> Blocking<S> {
    fn retry<T>(&mut self, event: PollFlags, mut operation: impl FnMut(&mut S) -> io::Result<T>) -> io::Result<T> {
        loop {
            match operation(&mut self.0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.wait_for(event)?,
                result => return result,
            }
        }
    }

    fn wait_for(&self, event: PollFlags) -> io::Result<()> {
        match poll(&mut [PollFd::new(self.0.as_fd(), event)], PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }
}

impl<S: AsFd + Read> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(PollFlags::POLLIN, |stream| stream.read(buffer))
    }
}

impl<S: AsFd + Write> Write for Blocking<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(PollFlags::POLLOUT, |stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.retry(PollFlags::POLLOUT, Write::flush)
    }
}
