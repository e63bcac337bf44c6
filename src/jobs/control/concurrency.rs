//! Asks many hosts at once, with few logins in progress at any time.

use std::sync::LazyLock;
use std::thread;

use crossbeam::channel::{Receiver, Sender, bounded};

/// Below the default `MaxStartups` of a jump host, which counts a connection only until it is authenticated.
const CONCURRENT_LOGINS_MAX: usize = 8;

/// Each takes an ssh process and a few file descriptors.
const CONCURRENT_REQUESTS_MAX: usize = 64;

/// Holds one message for each login in progress.
static LOGINS: LazyLock<(Sender<()>, Receiver<()>)> = LazyLock::new(|| bounded(CONCURRENT_LOGINS_MAX));

/// The right to log in. Drop it once the login has completed, because the reply may take a job's whole grace period.
pub(super) struct LoginPermit(());

impl LoginPermit {
    pub fn acquire() -> Self {
        LOGINS.0.send(()).expect("the receiver is static");
        Self(())
    }
}

impl Drop for LoginPermit {
    fn drop(&mut self) {
        LOGINS.1.recv().expect("the sender is static");
    }
}

/// Calls `ask` for all hosts concurrently, and returns the results in their order.
pub(crate) fn ask_all<H: Sync, R: Send>(hosts: &[H], ask: impl Fn(&H) -> R + Sync) -> Vec<R> {
    let ask = &ask;
    let mut results = Vec::new();
    for batch in hosts.chunks(CONCURRENT_REQUESTS_MAX) {
        thread::scope(|scope| {
            let threads: Vec<_> = batch.iter().map(|host| scope.spawn(move || ask(host))).collect();
            results.extend(threads.into_iter().map(|thread| thread.join().expect("a panic ends the process")));
        });
    }
    results
}
