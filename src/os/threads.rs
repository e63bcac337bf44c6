//! Starts threads. Tasks are boxed, because the standard library compiles its thread code again for each closure type.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam::channel::{self, RecvTimeoutError};

/// Like [`thread::spawn`], panics if the system refuses another thread.
pub(crate) fn spawn<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let task: Box<dyn FnOnce() -> T + Send> = Box::new(task);
    thread::spawn(task)
}

pub(crate) fn spawn_named(name: &str, task: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let task: Box<dyn FnOnce() + Send> = Box::new(task);
    thread::Builder::new().name(name.to_owned()).spawn(task)
}

/// Runs `task` on a thread. Returns `None` if no thread can start, or on timeout, which abandons the thread.
pub(crate) fn run_with_timeout<T: Send + 'static>(
    timeout: Duration,
    task: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (guard, finished) = channel::bounded::<()>(0);
    let guarded_task = move || {
        let _guard = guard;
        task()
    };
    let thread = thread::Builder::new().spawn(guarded_task).ok()?;

    if finished.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
        return None;
    }
    thread.join().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finished_task_returns_its_result() {
        assert_eq!(run_with_timeout(Duration::from_secs(600), || 7), Some(7));
    }

    #[test]
    fn blocked_task_is_abandoned() {
        let (_sender, receiver) = channel::bounded::<()>(0);
        assert_eq!(run_with_timeout(Duration::from_millis(1), move || receiver.recv()), None);
    }
}
