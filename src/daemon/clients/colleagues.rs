//! Accepts connections on the shared socket of a private daemon and decides which accounts are served.
//!
//! A *private* daemon runs under one user's account. That owner can share it with *colleagues*, a list of users and
//! groups. Every local user can connect, so each connection's uid is checked against that list.
//!
//! This has its own thread, so that a name service that hangs delays only the colleagues.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::{Uid, User};
use socket2::{Domain, Socket, Type};

use super::{ACCEPT_BATCH_SIZE, ACCEPT_RETRY_DELAY};
use crate::config::sharing::UserOrGroup;
use crate::daemon::waker::{Waker, WakingSender};
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::fs::runtime::LISTEN_BACKLOG;
use crate::os::net::shared_socket;
use crate::os::process::privileges;

/// A change of a group's members takes effect after this long.
const ACCESS_CACHE_TTL: Duration = Duration::from_secs(10);

/// Bounds the memory for decisions. An account with subordinate ids can connect as thousands of users.
const ACCESS_CACHE_ENTRIES_MAX: usize = 1_024;

/// The client thread's end of the shared socket.
#[derive(Debug)]
pub(in crate::daemon) struct SharedSocketListener {
    connections: Receiver<(UnixStream, bool)>,
    waker: Arc<Waker>,
}

impl SharedSocketListener {
    /// Binds the shared socket `path` and starts the thread, which ends with the process.
    pub fn start(path: &Path, shared_accounts: Vec<UserOrGroup>) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&shared_socket::address(path)?)?;
        socket.listen(LISTEN_BACKLOG)?;

        let (sender, connections) = channel::bounded(ACCEPT_BATCH_SIZE);
        let waker = Arc::new(Waker::new()?);
        let sender = WakingSender { sender, waker: Arc::clone(&waker) };
        let access = AccessList { shared_accounts, cached_decisions: BTreeMap::new() };
        thread::Builder::new()
            .name("colleagues".to_owned())
            .spawn(move || accept_loop(&socket.into(), access, &sender))?;
        Ok(Self { connections, waker })
    }

    /// Returns a new connection and whether its user is served, or fails with `WouldBlock`.
    pub(super) fn accept(&self) -> io::Result<(UnixStream, bool)> {
        // The waker stands in for a listening socket in `poll`, so it must stay readable while connections are queued.
        self.waker.clear();
        let connection = self.connections.try_recv().map_err(|_| io::ErrorKind::WouldBlock)?;
        if !self.connections.is_empty() {
            self.waker.wake();
        }
        Ok(connection)
    }
}

impl AsFd for SharedSocketListener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.waker.as_fd()
    }
}

fn accept_loop(listener: &UnixListener, mut access: AccessList, sender: &WakingSender<(UnixStream, bool)>) {
    for stream in listener.incoming() {
        let Ok(stream) = stream else {
            thread::sleep(ACCEPT_RETRY_DELAY);
            continue;
        };
        let is_authorized = getsockopt(&stream, sockopt::PeerCredentials).is_ok_and(|peer| access.allows(peer.uid()));
        if sender.send((stream, is_authorized)).is_err() {
            return;
        }
    }
}

struct AccessList {
    shared_accounts: Vec<UserOrGroup>,
    /// When each user was last looked up, and the result.
    cached_decisions: BTreeMap<u32, (Timestamp, bool)>,
}

impl AccessList {
    fn allows(&mut self, uid: u32) -> bool {
        if [0, privileges::current_uid()].contains(&uid) {
            return true;
        }

        let previous = self.cached_decisions.get(&uid).copied();
        if let Some((decided_at, is_allowed)) = previous
            && clock::now().since(decided_at) < ACCESS_CACHE_TTL
        {
            return is_allowed;
        }

        // If the lookup fails, keep the previous decision. Otherwise running jobs could not renew their reservations
        // during an outage of the name service.
        let is_allowed = self.look_up_membership(uid).unwrap_or(previous.is_some_and(|(_, was_allowed)| was_allowed));
        if self.cached_decisions.len() >= ACCESS_CACHE_ENTRIES_MAX {
            self.cached_decisions.clear();
        }
        self.cached_decisions.insert(uid, (clock::now(), is_allowed));
        is_allowed
    }

    /// Fails if no entry includes the user and some entry could not be looked up.
    fn look_up_membership(&self, uid: u32) -> nix::Result<bool> {
        let Some(user) = User::from_uid(Uid::from_raw(uid))? else { return Ok(false) };
        let mut result = Ok(false);
        for shared_accounts in &self.shared_accounts {
            match shared_accounts.includes_user(&user) {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ClientListener, Stream};
    use super::*;

    #[test]
    fn stranger_is_not_served() {
        let mut access = AccessList { shared_accounts: Vec::new(), cached_decisions: BTreeMap::new() };
        let (sender, connections) = channel::unbounded();
        let listener = SharedSocketListener { connections, waker: Arc::new(Waker::new().unwrap()) };

        let owner = privileges::current_uid();
        for (uid, is_served) in [(owner, true), (owner + 1, false)] {
            sender.send((UnixStream::pair().unwrap().0, access.allows(uid))).unwrap();
            let stream = ClientListener::Shared(&listener).accept().unwrap();
            assert_eq!(matches!(stream, Stream::Unix(_)), is_served, "{uid}");
        }
    }
}
