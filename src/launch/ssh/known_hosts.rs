//! Reads known-hosts files and appends to them. One `ssh-keygen -F` for each name would be too slow for a host file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use domain::utils::base64;
use ring::hmac;

use super::effective::{EffectiveConfig, SSH_PORT};
use crate::cli::exit::{Exit, Failure};
use crate::os::entropy;
use crate::os::fs::atomic_file;

/// Precedes the salt and the hash of a hashed name.
const HASH_MARKER: &str = "|1|";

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

/// The hosts to which a line applies.
enum HostNames {
    Hashed { salt: Box<hmac::Key>, hash: Vec<u8> },
    Patterns(String),
}

impl HostNames {
    fn parse(text: &str) -> Option<Self> {
        let Some(hashed) = text.strip_prefix(HASH_MARKER) else {
            return Some(Self::Patterns(text.to_ascii_lowercase()));
        };
        let (salt, hash) = hashed.split_once('|')?;
        let salt: Vec<u8> = base64::decode(salt).ok()?;
        Some(Self::Hashed { salt: Box::new(hash_key(&salt)), hash: base64::decode(hash).ok()? })
    }

    fn contains(&self, name: &str) -> bool {
        match self {
            Self::Hashed { salt, hash } => hmac::verify(salt, name.as_bytes(), hash).is_ok(),
            Self::Patterns(list) => matches_patterns(list.split(','), name),
        }
    }

    /// Like [`Self::contains`], but wildcards do not count.
    fn spells_out(&self, name: &str) -> bool {
        match self {
            Self::Hashed { .. } => self.contains(name),
            Self::Patterns(list) => list.split(',').any(|pattern| pattern == name),
        }
    }
}

/// The files that have been read so far.
#[derive(Default)]
pub(super) struct KnownHosts(BTreeMap<PathBuf, Vec<(HostNames, KnownHostsEntry)>>);

impl KnownHosts {
    /// The entries that apply to `names`, up to the first name that has a key of its own.
    pub fn find(&mut self, names: &[String], config: &EffectiveConfig) -> Result<BTreeSet<KnownHostsEntry>, Failure> {
        let mut entries = BTreeSet::new();
        for name in names.iter().map(|name| name.to_ascii_lowercase()) {
            for file in &config.known_hosts_files {
                let matching = self.lines(file)?.iter().filter(|(names, _)| names.contains(&name));
                entries.extend(matching.map(|(_, entry)| entry.clone()));
            }
            if entries.iter().any(|entry| entry.role == KeyRole::Host) {
                break;
            }
        }
        Ok(entries)
    }

    /// Whether a host key is recorded for exactly this name. Like ssh, it ignores a file that it cannot read.
    pub fn has_own_key(&mut self, name: &str, config: &EffectiveConfig) -> bool {
        let name = name.to_ascii_lowercase();
        config.known_hosts_files.iter().any(|file| {
            let lines = self.lines(file).unwrap_or_default();
            lines.iter().any(|(names, entry)| entry.role == KeyRole::Host && names.spells_out(&name))
        })
    }

    /// Whether a key or an authority applies to `name`.
    ///
    /// The next search starts after the matching line. Every hashed line costs one hash per name, so a lab is searched
    /// fastest in the order in which `ssh-config prepare` records it: by name.
    pub fn has_key(&mut self, name: &str, config: &EffectiveConfig) -> bool {
        let name = name.to_ascii_lowercase();
        for file in &config.known_hosts_files {
            let lines = self.lines(file).unwrap_or_default();
            let found = lines.iter().position(|(names, entry)| entry.role != KeyRole::Revoked && names.contains(&name));
            if let Some(index) = found {
                lines.rotate_left(index + 1);
                return true;
            }
        }
        false
    }

    /// The keys that `file` revokes for any name.
    pub fn revoked_keys(&mut self, file: &Path) -> Result<Vec<String>, Failure> {
        let revoked = self.lines(file)?.iter().filter(|(_, entry)| entry.role == KeyRole::Revoked);
        Ok(revoked.map(|(_, entry)| entry.key.clone()).collect())
    }

    fn lines(&mut self, file: &Path) -> Result<&mut [(HostNames, KnownHostsEntry)], Failure> {
        if !self.0.contains_key(file) {
            let bytes = if file.exists() { fs::read(file) } else { Ok(Vec::new()) };
            let bytes = bytes.map_err(|error| {
                Failure::new(Exit::Failed, format_args!("cannot read {} ({error})", file.display()), "")
            })?;
            self.0.insert(file.to_owned(), String::from_utf8_lossy(&bytes).lines().filter_map(parse_line).collect());
        }
        Ok(self.0.get_mut(file).expect("the file has been read"))
    }
}

fn parse_line(line: &str) -> Option<(HostNames, KnownHostsEntry)> {
    let (role, names, kind, key) = match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["@cert-authority", names, kind, key, ..] => (KeyRole::Authority, names, kind, key),
        ["@revoked", names, kind, key, ..] => (KeyRole::Revoked, names, kind, key),
        [names, kind, key, ..] if !names.starts_with(['#', '@']) => (KeyRole::Host, names, kind, key),
        _ => return None,
    };
    Some((HostNames::parse(names)?, KnownHostsEntry { role, key: format!("{kind} {key}") }))
}

/// Whether `name` matches one of ssh's `patterns`, and none of those that start with `!`.
pub(super) fn matches_patterns<'a>(patterns: impl IntoIterator<Item = &'a str>, name: &str) -> bool {
    let mut is_match = false;
    for pattern in patterns {
        match pattern.strip_prefix('!') {
            Some(negated) if matches_pattern(negated, name) => return false,
            Some(_) => {}
            None => is_match |= matches_pattern(pattern, name),
        }
    }
    is_match
}

fn matches_pattern(pattern: &str, name: &str) -> bool {
    if !pattern.contains(['*', '?']) {
        return pattern == name;
    }
    // In ssh, a bracket is literal and repeated stars mean the same as one.
    let mut chars: Vec<char> = pattern.replace('[', "[[]").chars().collect();
    chars.dedup_by(|a, b| *a == '*' && *b == '*');
    glob::Pattern::new(&String::from_iter(chars)).is_ok_and(|pattern| pattern.matches(name))
}

/// The names under which ssh looks for the key of `hostname`. It records a new key under the first.
pub(super) fn lookup_names(hostname: &str, config: &EffectiveConfig) -> Vec<String> {
    match &config.host_key_alias {
        Some(alias) => vec![alias.clone()],
        None if config.port == SSH_PORT => vec![hostname.to_owned()],
        None => vec![format!("[{hostname}]:{}", config.port), hostname.to_owned()],
    }
}

/// The line with which ssh would record `key` for `name`.
pub(super) fn format_line(name: &str, key: &str, config: &EffectiveConfig) -> String {
    let name = name.to_ascii_lowercase();
    if config.values("hashknownhosts").next() != Some("yes") {
        return format!("{name} {key}\n");
    }

    let salt: [u8; 20] = entropy::random_bytes();
    let hash = hmac::sign(&hash_key(&salt), name.as_bytes());
    format!("{HASH_MARKER}{}|{} {key}\n", base64::encode_string(&salt), base64::encode_string(&hash))
}

fn hash_key(salt: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, salt)
}

pub(super) fn append(path: &Path, lines: &str) -> io::Result<()> {
    atomic_file::create_parent_dirs(path)?;
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let separator = if fs::read(path)?.last().is_none_or(|last| *last == b'\n') { "" } else { "\n" };
    file.write_all(format!("{separator}{lines}").as_bytes())
}
