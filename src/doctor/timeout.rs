//! Reads that may hang: whoever looks for what is wrong must not wait for it.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// A file that answers does so in milliseconds.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// What `read` brings; `None`: it hangs. Its thread ends with this command.
pub(crate) fn unless_it_hangs<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, is_done) = mpsc::channel();
    thread::Builder::new().spawn(move || done.send(read())).ok()?;
    is_done.recv_timeout(PATIENCE).ok()
}
