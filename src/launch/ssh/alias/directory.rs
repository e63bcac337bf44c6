//! The files in `~/.ssh` that make an alias such as `ssh lab` connect to the best host.
//!
//! Each alias has a *drop-in* file, which `~/.ssh/config` includes. The drop-in runs peermon, which writes the chosen
//! host to a *pick*, or host choice file. The drop-in then includes all picks of its alias.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::failure_from_write_error;
use crate::cli::exit::{Exit, Failure};
use crate::model::HostName;

const DROP_IN_EXTENSION: &str = "conf";

pub(super) const USED_HOST_CHOICES_DIR: &str = "read";

/// The user's `~/.ssh`.
#[derive(Clone, Debug)]
pub(super) struct SshDirectory(PathBuf);

impl SshDirectory {
    pub fn for_current_user() -> Result<Self, Failure> {
        let home = dirs::home_dir().filter(|home| home.is_absolute());
        home.map(|home| Self(home.join(".ssh"))).ok_or_else(|| {
            Failure::new(Exit::Failed, "cannot find your home directory", "set HOME to an absolute path")
        })
    }

    /// The directory recorded by `install`. ssh ignores HOME, and its caller may have changed it.
    pub fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn config_path(&self) -> PathBuf {
        self.0.join("config")
    }

    /// The copy of the configuration made by `install`.
    pub fn backup_path(&self) -> PathBuf {
        self.0.join("config.before-peermon")
    }

    fn peermon_dir(&self) -> PathBuf {
        self.0.join("peermon")
    }

    pub fn host_choices_dir(&self) -> PathBuf {
        self.peermon_dir().join("picks")
    }

    /// A pick moves here once ssh has read it, because each included pick slows other logins.
    pub fn used_choices_dir(&self) -> PathBuf {
        self.host_choices_dir().join(USED_HOST_CHOICES_DIR)
    }

    pub fn drop_in_path(&self, name: &HostName) -> PathBuf {
        self.peermon_dir().join(format!("{name}.{DROP_IN_EXTENSION}"))
    }

    /// The line added to the user's configuration.
    pub fn include_line(&self) -> Result<String, Failure> {
        Ok(format!("Include \"{}/*.{DROP_IN_EXTENSION}\"", ssh_safe_path(&self.peermon_dir())?))
    }

    pub fn drop_in_paths(&self) -> Vec<PathBuf> {
        list_directory(&self.peermon_dir())
            .filter(|path| path.extension().is_some_and(|extension| extension == DROP_IN_EXTENSION))
            .collect()
    }

    pub fn all_host_choice_files(&self) -> Vec<PathBuf> {
        list_directory(&self.host_choices_dir())
            .chain(list_directory(&self.used_choices_dir()))
            .filter(|path| !path.is_dir())
            .collect()
    }

    pub fn create(&self) -> Result<(), Failure> {
        self.create_private_dirs(&[&self.0, &self.peermon_dir(), &self.host_choices_dir()])
    }

    /// Also creates the directory for used picks.
    pub fn create_host_choice_dirs(&self) -> Result<(), Failure> {
        self.create_private_dirs(&[&self.0, &self.peermon_dir(), &self.host_choices_dir(), &self.used_choices_dir()])
    }

    fn create_private_dirs(&self, dirs: &[&PathBuf]) -> Result<(), Failure> {
        for directory in dirs {
            match DirBuilder::new().mode(0o700).create(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(failure_from_write_error(directory, &error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Removes peermon's subdirectories.
    pub fn remove_empty_dirs(&self) {
        for directory in [self.used_choices_dir(), self.host_choices_dir(), self.peermon_dir()] {
            // A directory that contains other files stays.
            let _ = fs::remove_dir(directory);
        }
    }
}

fn list_directory(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()))
}

/// Returns `path` if neither ssh nor any shell would interpret it between quotes.
pub(crate) fn ssh_safe_path(path: &Path) -> Result<&str, Failure> {
    let text = path.to_str().filter(|text| {
        !text.contains(|character: char| character.is_control() || "\"'\\%$*?[]{}`!".contains(character))
    });
    text.ok_or_else(|| {
        let message = format!("'{}' cannot be used in an ssh_config file", path.display());
        Failure::new(Exit::Usage, message, "avoid control characters, quotes and \\ % $ * ? [ ] { } ` !")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_with_ssh_special_characters_are_rejected() {
        for text in ["/home/ada/.local/bin/peermon", "/mnt/home of ada/peermon", "--exclude=node1,node2", "ä"] {
            assert_eq!(ssh_safe_path(Path::new(text)).unwrap(), text);
        }
        for text in ["it's", "a\"b", "a\\b", "100%", "$HOME", "a*", "[a]", "a\nb", "`id`", "~{a,b}"] {
            assert!(ssh_safe_path(Path::new(text)).is_err(), "{text}");
        }
    }
}
