//! Speeds up short jobs by caching the output of `ssh -G`, which prints ssh's settings for a host. That command would
//! take a quarter of the time of a job on a reused connection.
//!
//! The cache's key is a hash of ssh's arguments and configuration files, so an edit applies at once. A configuration
//! that depends on anything else, as with `Match exec`, is never cached.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use nix::unistd::gethostname;

use super::command::SshCommand;
use super::effective::EffectiveConfig;
use super::options::SshOptions;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;

/// Bounds the effect of inputs that are not known here, such as the system file of an ssh that is installed elsewhere.
const ENTRY_LIFETIME: Duration = Duration::from_secs(10);

const SYSTEM_DIRECTORY: &str = "/etc/ssh";

/// ssh's own limit.
const INCLUDE_DEPTH_MAX: usize = 16;

/// With these, the result depends on a program, the network, a name server or a variable.
const DYNAMIC_WORDS: [&str; 4] = ["exec", "localnetwork", "canonicalize", "$"];

/// A file that ssh reads by itself.
pub(crate) struct ConfigFile {
    path: PathBuf,
    /// What a relative `Include` refers to.
    include_directory: Option<PathBuf>,
}

impl ConfigFile {
    /// The files in the order in which ssh reads them.
    pub fn list(options: &SshOptions) -> Vec<Self> {
        // ssh ignores HOME.
        let user_directory = privileges::current_user().map(|user| user.dir.join(".ssh"));
        if let Some(path) = &options.config {
            return vec![Self { path: path.into(), include_directory: user_directory }];
        }
        let in_directory =
            |directory: PathBuf, name| Self { path: directory.join(name), include_directory: Some(directory) };
        let user_file = user_directory.map(|directory| in_directory(directory, "config"));
        user_file.into_iter().chain([in_directory(SYSTEM_DIRECTORY.into(), "ssh_config")]).collect()
    }

    /// A missing file is empty.
    pub fn read(&self) -> Vec<u8> {
        if self.path.is_file() { fs::read(&self.path).unwrap_or_default() } else { Vec::new() }
    }

    /// Whether a file uses any of the lower-case `keywords`. Also true if the files alone do not determine the
    /// configuration.
    pub fn may_set_any(options: &SshOptions, keywords: &[&str]) -> bool {
        let Some(texts) = Self::read_all(options) else { return true };
        let mut lines = texts.iter().flat_map(|text| text.lines());
        lines.any(|line| keywords.contains(&split_keyword(line.trim()).0.as_str()))
    }

    /// The texts of all files. `None` if they do not determine the configuration.
    fn read_all(options: &SshOptions) -> Option<Vec<String>> {
        Self::read_with_includes(options).filter(|texts| are_static(texts))
    }

    /// The texts of all files, including those that they include. `None` if an `Include` cannot be followed.
    pub(super) fn read_with_includes(options: &SshOptions) -> Option<Vec<String>> {
        let mut texts = Vec::new();
        Self::list(options).iter().try_for_each(|file| file.read_tree(&mut texts, 0))?;
        Some(texts)
    }

    fn read_tree(&self, texts: &mut Vec<String>, depth: usize) -> Option<()> {
        let text = String::from_utf8(self.read()).ok()?;
        if depth > INCLUDE_DEPTH_MAX {
            return None;
        }
        texts.push(text.clone());

        for line in content_lines(&text) {
            let (keyword, value) = split_keyword(line);
            if keyword != "include" {
                continue;
            }

            for pattern in shlex::split(value.trim_start_matches([' ', '\t', '=']))? {
                // Versions of ssh expand these differently.
                if pattern.contains(['~', '%', '$']) {
                    return None;
                }
                let directory = self.include_directory.as_ref()?;
                for path in glob::glob(directory.join(pattern).to_str()?).ok()? {
                    Self { path: path.ok()?, include_directory: Some(directory.clone()) }
                        .read_tree(texts, depth + 1)?;
                }
            }
        }
        Some(())
    }
}

pub(super) fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The line's keyword in lower case, and the rest.
pub(super) fn split_keyword(line: &str) -> (String, &str) {
    let (keyword, value) = line.split_once([' ', '\t', '=']).unwrap_or_default();
    (keyword.trim_matches('"').to_ascii_lowercase(), value)
}

fn are_static(texts: &[String]) -> bool {
    !texts.iter().flat_map(|text| content_lines(text)).any(is_dynamic)
}

fn is_dynamic(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    DYNAMIC_WORDS.iter().any(|word| text.contains(word))
}

/// A directory that only this user can enter.
#[derive(Clone, Debug)]
pub(crate) struct ConfigCache(pub PathBuf);

impl ConfigCache {
    /// Like [`SshCommand::effective_config`], for a command that was built from `options`.
    pub(super) fn effective_config(&self, ssh: &SshCommand, options: &SshOptions) -> EffectiveConfig {
        let Some(path) = entry_name(ssh, options).map(|name| self.0.join(name)) else { return ssh.effective_config() };
        if is_fresh(&path)
            && let Ok(text) = fs::read_to_string(&path)
        {
            return EffectiveConfig::parse(&text);
        }

        let config = ssh.effective_config();
        if config.hostname.is_some() {
            self.store(&path, &config.text)
                .unwrap_or_else(|error| tracing::debug!("cannot cache ssh's settings: {error}"));
        }
        config
    }

    fn store(&self, path: &Path, text: &str) -> io::Result<()> {
        atomic_file::create_parent_dirs(path)?;
        for entry in fs::read_dir(&self.0)?.flatten().filter(|entry| !is_fresh(&entry.path())) {
            let _ = fs::remove_file(entry.path());
        }
        atomic_file::write_unsynced(path, text)
    }
}

/// `None` if the result must not be cached. A wrapper of ssh may read anything.
fn entry_name(ssh: &SshCommand, options: &SshOptions) -> Option<String> {
    if ssh.args()[0] != "ssh" || ssh.args().iter().any(|argument| is_dynamic(&argument.to_string_lossy())) {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    (ssh.args(), env::var_os("PATH"), gethostname().ok()).hash(&mut hasher);
    ConfigFile::read_all(options)?.hash(&mut hasher);
    Some(format!("{:016x}", hasher.finish()))
}

fn is_fresh(path: &Path) -> bool {
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < ENTRY_LIFETIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(directory: &Path, text: &str) -> Option<Vec<String>> {
        let file = ConfigFile { path: directory.join("config"), include_directory: Some(directory.to_owned()) };
        fs::write(&file.path, text).unwrap();
        let mut texts = Vec::new();
        file.read_tree(&mut texts, 0).map(|()| texts).filter(|texts| are_static(texts))
    }

    #[test]
    fn included_files_change_the_digest() {
        let directory = tempfile::tempdir().unwrap();
        let absolute = format!("Include missing \"{}/a b.*\"", directory.path().display());
        let texts = ["Include a*", "\tinclude=a*\r\n", "Host x\nINCLUDE = 'a b.conf' # note", &absolute];
        for (port, text) in texts.into_iter().enumerate() {
            let before = digest(directory.path(), text).unwrap();
            assert_eq!(digest(directory.path(), text), Some(before.clone()));
            fs::write(directory.path().join("a b.conf"), format!("Port {port}")).unwrap();
            assert_ne!(digest(directory.path(), text).unwrap(), before, "{text}");
        }
    }

    #[test]
    fn dynamic_configuration_has_no_digest() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("nested"), "Match !Exec true").unwrap();
        for text in [
            "Include nested",
            "Include config",
            "Include ~/other",
            "Include %h.conf",
            "Include 'unclosed",
            "Match localnetwork 192.0.2.0/24",
            "CanonicalizeHostname yes",
            "IdentityAgent ${AGENT}",
        ] {
            assert_eq!(digest(directory.path(), text), None, "{text}");
        }
        assert!(digest(directory.path(), "# Match exec true\nMatch final all").is_some());
    }
}
