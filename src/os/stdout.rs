//! Standard output without the standard library's line buffer, which would split binary data into several writes.

use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::LazyLock;

pub(crate) struct UnbufferedStdout;

impl AsFd for UnbufferedStdout {
    fn as_fd(&self) -> BorrowedFd<'_> {
        static STDOUT: LazyLock<io::Stdout> = LazyLock::new(io::stdout);
        STDOUT.as_fd()
    }
}

impl Write for UnbufferedStdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(nix::unistd::write(io::stdout(), bytes)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
