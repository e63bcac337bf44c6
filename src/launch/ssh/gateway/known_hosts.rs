//! Reads known-hosts files. `ssh-keygen -F` matches the names, so hashes, wildcards and negations work as in ssh.

use std::path::Path;
use std::process::Command;
use std::{fmt, fs, io};

use crate::cli::exit::{Exit, Failure};
use crate::os::process::tool;

/// What a line says about its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyRole {
    Host,
    Authority,
    Revoked,
}

/// A line without its host names and comment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KnownHostsEntry {
    pub role: KeyRole,
    /// `TYPE BASE64`
    pub key: String,
}

impl KnownHostsEntry {
    fn parse(line: &str) -> Option<Self> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["@cert-authority", _, kind, key, ..] => Some((KeyRole::Authority, kind, key)),
            ["@revoked", _, kind, key, ..] => Some((KeyRole::Revoked, kind, key)),
            [names, kind, key, ..] if !names.starts_with(['#', '@']) => Some((KeyRole::Host, kind, key)),
            _ => None,
        }
        .map(|(role, kind, key)| Self { role, key: format!("{kind} {key}") })
    }
}

/// The entries of `file` that apply to `name`.
pub(super) fn find_entries_for_host(file: &Path, name: &str) -> Result<Vec<KnownHostsEntry>, Failure> {
    let output = tool::run(Command::new("ssh-keygen").args(["-F", name, "-f"]).arg(file), tool::DEFAULT_TIMEOUT);
    let output = output.map_err(|error| {
        if error.kind() == io::ErrorKind::TimedOut {
            return read_failure(file, error);
        }
        Failure::new(Exit::Failed, format_args!("cannot run ssh-keygen ({error})"), "install openssh-client")
    })?;

    // Status 1 means that nothing matched.
    if !matches!(output.status.code(), Some(0 | 1)) {
        return Err(read_failure(file, String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(KnownHostsEntry::parse).collect())
}

/// The keys that `file` revokes for any name.
pub(super) fn revoked_keys(file: &Path) -> Result<Vec<String>, Failure> {
    let bytes = fs::read(file).map_err(|error| read_failure(file, error))?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text
        .lines()
        .filter_map(KnownHostsEntry::parse)
        .filter(|entry| entry.role == KeyRole::Revoked)
        .map(|entry| entry.key)
        .collect())
}

fn read_failure(file: &Path, error: impl fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format_args!("cannot read {} ({error})", file.display()), "")
}
