//! The paths of peermon's files in `~/.ssh`.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::not_changed;
use crate::cli::exit::{Exit, Failure};
use crate::model::HostName;

/// The extension of drop-in files.
const DROP_IN: &str = "conf";

/// The subdirectory for picks that ssh has read.
pub(super) const READ: &str = "read";

/// The user's `~/.ssh`.
#[derive(Clone, Debug)]
pub(super) struct SshDirectory(PathBuf);

impl SshDirectory {
    /// The current user's directory.
    pub fn of_user() -> Result<Self, Failure> {
        let home = dirs::home_dir().filter(|home| home.is_absolute());
        home.map(|home| Self(home.join(".ssh"))).ok_or_else(|| {
            Failure::new(Exit::Failed, "cannot find your home directory", "set HOME to an absolute path")
        })
    }

    /// The directory recorded by `install`. ssh ignores HOME, and its caller may have changed it.
    pub fn at(directory: PathBuf) -> Self {
        Self(directory)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn config(&self) -> PathBuf {
        self.0.join("config")
    }

    /// The copy of the configuration made by `install`.
    pub fn backup(&self) -> PathBuf {
        self.0.join("config.before-peermon")
    }

    fn own(&self) -> PathBuf {
        self.0.join("peermon")
    }

    pub fn picks(&self) -> PathBuf {
        self.own().join("picks")
    }

    /// Used picks move here, so that other ssh processes need not evaluate them.
    pub fn read_picks(&self) -> PathBuf {
        self.picks().join(READ)
    }

    /// The drop-in file of an alias.
    pub fn drop_in(&self, name: &HostName) -> PathBuf {
        self.own().join(format!("{name}.{DROP_IN}"))
    }

    /// The line added to the user's configuration.
    pub fn include_line(&self) -> Result<String, Failure> {
        Ok(format!("Include \"{}/*.{DROP_IN}\"", for_ssh(&self.own())?))
    }

    pub fn drop_ins(&self) -> Vec<PathBuf> {
        files_in(&self.own()).filter(|path| path.extension().is_some_and(|extension| extension == DROP_IN)).collect()
    }

    pub fn all_picks(&self) -> Vec<PathBuf> {
        files_in(&self.picks()).chain(files_in(&self.read_picks())).filter(|path| !path.is_dir()).collect()
    }

    /// Creates missing directories with mode 0700.
    pub fn make(&self) -> Result<(), Failure> {
        self.make_each(&[&self.0, &self.own(), &self.picks()])
    }

    /// Also creates the directory for used picks.
    pub fn make_for_picks(&self) -> Result<(), Failure> {
        self.make_each(&[&self.0, &self.own(), &self.picks(), &self.read_picks()])
    }

    fn make_each(&self, folders: &[&PathBuf]) -> Result<(), Failure> {
        for directory in folders {
            match DirBuilder::new().mode(0o700).create(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(not_changed(directory, &error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Removes peermon's subdirectories.
    pub fn remove_empty(&self) {
        for directory in [self.read_picks(), self.picks(), self.own()] {
            // A directory that contains other files stays.
            let _ = fs::remove_dir(directory);
        }
    }
}

fn files_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()))
}

/// Returns `path` if neither ssh nor any shell would interpret it between quotes.
pub(crate) fn for_ssh(path: &Path) -> Result<&str, Failure> {
    let text = path
        .to_str()
        .filter(|text| !text.contains(|letter: char| letter.is_control() || "\"'\\%$*?[]{}`!".contains(letter)));
    text.ok_or_else(|| {
        let what = format!("'{}' cannot be used in an ssh_config file", path.display());
        Failure::new(Exit::Usage, what, "avoid control characters, quotes and \\ % $ * ? [ ] { } ` !")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_special_characters() {
        for text in ["/home/ada/.local/bin/peermon", "/mnt/home of ada/peermon", "--exclude=node1,node2", "ä"] {
            assert_eq!(for_ssh(Path::new(text)).unwrap(), text);
        }
        for text in ["it's", "a\"b", "a\\b", "100%", "$HOME", "a*", "[a]", "a\nb", "`id`", "~{a,b}"] {
            assert!(for_ssh(Path::new(text)).is_err(), "{text}");
        }
    }
}
