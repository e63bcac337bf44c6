//! Describes what ssh could log in with, so that a refused login is repeated only after that has changed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use super::unattended::{AGENT_VAR, SshAgentState};
use crate::os::fs::nfs;
use crate::os::kerberos::{CACHE_VAR, KerberosTicket};

/// `SSH_AGENTC_REQUEST_IDENTITIES`, after its length.
const LIST_KEYS_REQUEST: [u8; 5] = [0, 0, 0, 1, 11];

/// A forwarded agent does not answer while its laptop sleeps.
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);

/// A snapshot of the user's means of logging in. It contains no secret.
#[derive(Hash)]
pub(crate) struct Credentials {
    agent_keys: Option<Vec<u8>>,
    /// The files in `~/.ssh`, with the times of their last change.
    files: BTreeSet<(PathBuf, i64, i64)>,
    /// What all copies and renewals of a valid Kerberos ticket have in common, or else the name of the cache.
    ticket: Option<OsString>,
}

impl Credentials {
    pub fn current(uses_forwarded_agent: bool) -> Self {
        let uses_agent = uses_forwarded_agent || SshAgentState::detect() == SshAgentState::Local;
        let entries = dirs::home_dir().and_then(|home| nfs::read_dir(&home.join(".ssh")).ok());
        let describe = |entry: fs::DirEntry| {
            let metadata = nfs::metadata(&entry.path()).ok().filter(fs::Metadata::is_file)?;
            Some((entry.path(), metadata.ctime(), metadata.ctime_nsec()))
        };
        let ticket = KerberosTicket::current().filter(KerberosTicket::is_valid);

        Self {
            agent_keys: if uses_agent { list_agent_keys() } else { None },
            files: entries.into_iter().flatten().flatten().filter_map(describe).collect(),
            ticket: ticket
                .map(|ticket| format!("{} {}", ticket.principal, ticket.renewable_until).into())
                .or_else(|| env::var_os(CACHE_VAR)),
        }
    }
}

/// The agent's public keys, as it encodes them.
fn list_agent_keys() -> Option<Vec<u8>> {
    let mut agent = UnixStream::connect(env::var_os(AGENT_VAR)?).ok()?;
    agent.set_read_timeout(Some(AGENT_TIMEOUT)).ok()?;
    agent.write_all(&LIST_KEYS_REQUEST).ok()?;
    let mut length = [0; 4];
    agent.read_exact(&mut length).ok()?;
    let mut reply = Vec::new();
    agent.take(u32::from_be_bytes(length).into()).read_to_end(&mut reply).ok()?;
    Some(reply)
}
