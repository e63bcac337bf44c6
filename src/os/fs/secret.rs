//! Reads a key file, provided that no other user can read or replace it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use zeroize::Zeroizing;

use crate::os::shell;

/// Largest key file: four keys and their comments.
const SECRET_FILE_MAX: u64 = 64 << 10;

/// The trusted owners of key files, besides root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trusted {
    /// The user of the key.
    pub uid: u32,
    /// The group that may read the key (group `peermon`), if it exists.
    pub gid: Option<u32>,
}

/// Why a key file is rejected.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The file is missing or unreadable.
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
        /// The user who needs to read it.
        user: u32,
        /// The file's owner, if that is the cause and is visible.
        owner: Option<u32>,
    },
    /// It is a directory, device or pipe.
    #[error("{} is not a regular file", .0.display())]
    NotAFile(PathBuf),
    /// It is a symbolic link, so anyone who can change the link chooses the key.
    #[error("{} is a symbolic link", .0.display())]
    Link(PathBuf),
    /// Its owner can replace the key.
    #[error("{} belongs to user {owner}, not to root or user {user}", .path.display())]
    Owner {
        /// The file.
        path: PathBuf,
        /// Its owner.
        owner: u32,
        /// The expected owner.
        user: u32,
        /// Whether it contains a key.
        is_key: bool,
    },
    /// Others can read or change it.
    #[error("{} is accessible to other users (mode {mode:04o})", .path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
        /// The correct permissions, which keep read access for a trusted group.
        wanted: u32,
        /// The user who must then own it in order to read it.
        give_to: Option<u32>,
        /// Whether it contains a key.
        is_key: bool,
    },
    /// It is too large to be a key file.
    #[error("{} is larger than {SECRET_FILE_MAX} bytes", .0.display())]
    TooLarge(PathBuf),
    /// It is not text.
    #[error("{} is not a text file", .0.display())]
    NotText(PathBuf),
}

impl SecretError {
    /// The fix, if there is one. Never suggests restricting a file that holds no key, such as /etc/passwd.
    #[must_use]
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Open { is_key: false, .. } | Self::Owner { is_key: false, .. } => None,
            Self::Open { path, wanted, give_to: None, .. } => Some(format!("chmod {wanted:o} {}", shell::path(path))),
            Self::Open { path, wanted, give_to: Some(user), .. } => {
                Some(format!("chmod {wanted:o} {0} && chown {user} {0}", shell::path(path)))
            }
            Self::Owner { path, user, is_key: true, .. } => Some(format!("chown {user} {}", shell::path(path))),
            Self::Link(path) => Some(format!("specify the link's target instead of {}", shell::path(path))),
            Self::NotAFile(_) | Self::TooLarge(_) | Self::NotText(_) => {
                Some("create a key file with peermon keygen FILE".to_owned())
            }
            Self::Unreadable { path, user, owner: Some(owner), .. } if owner == user => {
                Some(format!("chmod 600 {}", shell::path(path)))
            }
            Self::Unreadable { path, user, owner: Some(_), .. } => {
                Some(format!("make it readable by the daemon's user: chown {user} {}", shell::path(path)))
            }
            Self::Unreadable { .. } => None,
        }
    }
}

/// Reads the key file at `path`, or returns `None` if it does not exist. The text is wiped on drop. `is_key` checks
/// whether a text is a valid key.
pub fn read(path: &Path, trusted: Trusted, is_key: fn(&str) -> bool) -> Result<Option<Zeroizing<String>>, SecretError> {
    let unreadable = |error: io::Error| {
        let denied = error.kind() == io::ErrorKind::PermissionDenied;
        let file = fs::symlink_metadata(path).ok().filter(|metadata| denied && metadata.is_file());
        let owner = file.map(|metadata| metadata.uid());
        SecretError::Unreadable { path: path.into(), error, user: trusted.uid, owner }
    };
    // Opening a device can have side effects. Only root could put one there after this check.
    if fs::symlink_metadata(path).is_ok_and(|there| !there.is_file() && !there.is_symlink()) {
        return Err(SecretError::NotAFile(path.into()));
    }
    // Open without blocking, in case the path is a pipe.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let file = match OpenOptions::new().read(true).custom_flags(flags.bits()).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.raw_os_error() == Some(nix::libc::ELOOP) => return Err(SecretError::Link(path.into())),
        Err(error) => return Err(unreadable(error)),
    };
    let metadata = file.metadata().map_err(unreadable)?;
    if !metadata.is_file() {
        return Err(SecretError::NotAFile(path.into()));
    }
    let holds_key = || content(path, &file).is_ok_and(|text| is_key(&text));
    if metadata.uid() != 0 && metadata.uid() != trusted.uid {
        let (owner, user, is_key) = (metadata.uid(), trusted.uid, holds_key());
        return Err(SecretError::Owner { path: path.into(), owner, user, is_key });
    }
    let mode = metadata.mode() & 0o7777;
    let group_may_read = if trusted.gid == Some(metadata.gid()) { 0o040 } else { 0 };
    if mode & 0o077 & !group_may_read != 0 {
        let wanted = 0o600 | mode & group_may_read;
        // Once restricted, a file owned by root is unreadable for an unprivileged daemon.
        let give_to = (metadata.uid() != trusted.uid && wanted & 0o040 == 0).then_some(trusted.uid);
        return Err(SecretError::Open { path: path.into(), mode, wanted, give_to, is_key: holds_key() });
    }
    match content(path, &file) {
        Ok(text) => Ok(Some(text)),
        Err(ContentError::Read(error)) => Err(unreadable(error)),
        Err(ContentError::Secret(error)) => Err(error),
    }
}

/// Why a file's text cannot be read.
enum ContentError {
    Read(io::Error),
    Secret(SecretError),
}

/// Reads the open file at `path`.
fn content(path: &Path, file: &File) -> Result<Zeroizing<String>, ContentError> {
    // Allocate enough at once, because reallocation would leave a copy of the key behind.
    let room = file.metadata().map_or(0, |metadata| metadata.len().min(SECRET_FILE_MAX)) + 64;
    let mut bytes = Zeroizing::new(Vec::with_capacity(room as usize));
    file.take(SECRET_FILE_MAX + 1).read_to_end(&mut bytes).map_err(ContentError::Read)?;
    if bytes.len() as u64 > SECRET_FILE_MAX {
        return Err(ContentError::Secret(SecretError::TooLarge(path.into())));
    }
    let text = Zeroizing::new(crate::model::parse::text::decode(&bytes));
    let is_binary = |(_, line): (usize, &str)| line.chars().any(|char| !char.is_whitespace() && char.is_control());
    if crate::model::parse::text::content_lines(&text).any(is_binary) {
        return Err(ContentError::Secret(SecretError::NotText(path.into())));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    use nix::unistd::getuid;

    use super::*;

    fn is_key(text: &str) -> bool {
        text == "secret"
    }

    fn read_with(mode: u32, trusted: Trusted) -> Result<Option<String>, SecretError> {
        read_text_with("secret", mode, trusted)
    }

    fn read_text_with(text: &str, mode: u32, trusted: Trusted) -> Result<Option<String>, SecretError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("gossip.key");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        Ok(read(&path, trusted, is_key)?.map(|text| text.to_string()))
    }

    fn me() -> Trusted {
        Trusted { uid: getuid().as_raw(), gid: None }
    }

    #[test]
    fn a_key_file_that_only_its_owner_reads_is_read() {
        assert_eq!(read_with(0o600, me()).unwrap(), Some("secret".to_owned()));
        assert_eq!(read_with(0o400, me()).unwrap(), Some("secret".to_owned()));
    }

    #[test]
    fn a_key_file_that_others_can_read_or_change_is_refused_with_the_chmod_that_fixes_it() {
        for mode in [0o644, 0o604, 0o602, 0o660, 0o640, 0o610] {
            let error = read_with(mode, me()).expect_err("too open");
            assert!(matches!(error, SecretError::Open { .. }), "{mode:o}: {error}");
            assert!(error.hint().unwrap().starts_with("chmod 600 "));
        }
        let peermon = Trusted { gid: Some(nix::unistd::getgid().as_raw()), ..me() };
        assert_eq!(read_with(0o640, peermon).unwrap(), Some("secret".to_owned()));
        for mode in [0o660, 0o644] {
            let error = read_with(mode, peermon).expect_err("too open");
            assert!(error.hint().unwrap().starts_with("chmod 640 "), "{mode:o}: {error}");
        }
        if getuid().is_root() {
            let error = read_with(0o644, Trusted { uid: 950, gid: None }).expect_err("too open");
            assert!(error.hint().unwrap().contains(" && chown 950 "), "{error}");
        }
    }

    #[test]
    fn a_file_that_holds_no_key_is_refused_without_a_chmod_that_would_spoil_it() {
        let error = read_text_with("root:x:0:0:root:/root:/bin/bash", 0o644, me()).expect_err("too open");
        assert!(matches!(error, SecretError::Open { is_key: false, .. }), "{error}");
        assert_eq!(error.hint(), None);
        let passwd = read(Path::new("/etc/passwd"), me(), is_key).expect_err("no key");
        assert_eq!(passwd.hint(), None, "{passwd}");
    }

    #[test]
    fn a_link_a_folder_a_pipe_or_a_huge_file_is_no_key_file() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("link");
        symlink("/etc/hostname", &link).unwrap();
        assert!(matches!(read(&link, me(), is_key), Err(SecretError::Link(_))));
        assert!(matches!(read(folder.path(), me(), is_key), Err(SecretError::NotAFile(_))));
        let pipe = folder.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRUSR).unwrap();
        assert!(matches!(read(&pipe, me(), is_key), Err(SecretError::NotAFile(_))));
        let huge = folder.path().join("huge");
        fs::write(&huge, vec![b'x'; 70_000]).unwrap();
        fs::set_permissions(&huge, Permissions::from_mode(0o600)).unwrap();
        assert!(matches!(read(&huge, me(), is_key), Err(SecretError::TooLarge(_))));
        assert!(read(&folder.path().join("none"), me(), is_key).unwrap().is_none());
    }

    #[test]
    fn somebody_elses_key_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("gossip.key");
        fs::write(&path, "secret").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        let owner = if getuid().is_root() { 12345 } else { getuid().as_raw() };
        chown(&path, Some(owner), None).unwrap();
        let error = read(&path, Trusted { uid: owner + 1, gid: None }, is_key).expect_err("somebody else's");
        assert!(matches!(error, SecretError::Owner { .. }), "{error}");
        assert!(read(&path, Trusted { uid: owner, gid: None }, is_key).is_ok());
    }
}
