//! Reads a key file, provided that no other user can read or replace it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use zeroize::Zeroizing;

use super::key_access::TrustedOwners;
use super::nfs;
use crate::os::process::privileges;
use crate::os::shell;

/// Largest key file: four keys and their comments.
const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;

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
        /// The fix, if the file's owner or mode is the cause.
        fix: Option<String>,
    },
    /// It is a directory, device or pipe.
    #[error("{} is not a regular file", .0.display())]
    NotAFile(PathBuf),
    /// It is a symbolic link, so anyone who can change the link chooses the key.
    #[error("{} is a symbolic link", .0.display())]
    Symlink(PathBuf),
    /// Its owner can replace the key.
    #[error("{} belongs to user {owner}, not to root or user {user}", .path.display())]
    WrongOwner {
        /// The file.
        path: PathBuf,
        /// Its owner.
        owner: u32,
        /// The expected owner.
        user: u32,
        /// The command that repairs it, if it contains a key.
        fix: Option<String>,
    },
    /// Others can read or change it.
    #[error("{} is accessible to other users (mode {mode:04o})", .path.display())]
    TooPermissive {
        /// The file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
        /// The command that repairs it, if it contains a key.
        fix: Option<String>,
    },
    /// It is too large to be a key file.
    #[error("{} is larger than {SECRET_FILE_BYTES_MAX} bytes", .0.display())]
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
            Self::TooPermissive { fix, .. } | Self::WrongOwner { fix, .. } | Self::Unreadable { fix, .. } => {
                fix.clone()
            }
            Self::Symlink(path) => Some(format!("specify the link's target instead of {}", shell::quote_path(path))),
            Self::NotText(_) => Some("save it as UTF-8, or create a key file with peermon keygen FILE".to_owned()),
            Self::NotAFile(_) | Self::TooLarge(_) => Some("create a key file with peermon keygen FILE".to_owned()),
        }
    }
}

/// Reads the key file at `path`, or returns `None` if it does not exist. The text is wiped on drop. `contains_key` checks
/// whether a text is a valid key.
pub fn read(
    path: &Path,
    trusted: TrustedOwners,
    contains_key: fn(&str) -> bool,
) -> Result<Option<Zeroizing<String>>, SecretError> {
    read_with_advice(path, trusted, contains_key, None)
}

/// Like [`read`], but an error gives `advice` instead of a command that changes the file's owner or mode.
pub fn read_with_advice(
    path: &Path,
    trusted: TrustedOwners,
    contains_key: fn(&str) -> bool,
    advice: Option<&str>,
) -> Result<Option<Zeroizing<String>>, SecretError> {
    let repair = |owner| advice.map_or_else(|| trusted.repair_command(path, owner), str::to_owned);
    let to_unreadable_error = |error: io::Error| {
        let is_permission_denied = error.kind() == io::ErrorKind::PermissionDenied;
        let file = fs::symlink_metadata(path).ok().filter(|metadata| is_permission_denied && metadata.is_file());
        let fix = file.map(|metadata| {
            if privileges::current_uid() == trusted.uid {
                repair(metadata.uid())
            } else {
                "this key belongs to a service; run the command with sudo".to_owned()
            }
        });
        SecretError::Unreadable { path: path.into(), error, fix }
    };

    // Check the type before opening, because opening a device can have side effects. The race with the open is
    // harmless, since only root can create devices.
    if nfs::confirm_missing(path, fs::symlink_metadata).is_ok_and(|entry| !entry.is_file() && !entry.is_symlink()) {
        return Err(SecretError::NotAFile(path.into()));
    }

    // Open without blocking, in case the path is a pipe.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let file = match OpenOptions::new().read(true).custom_flags(flags.bits()).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.raw_os_error() == Some(nix::libc::ELOOP) => return Err(SecretError::Symlink(path.into())),
        Err(error) => return Err(to_unreadable_error(error)),
    };
    let metadata = file.metadata().map_err(to_unreadable_error)?;
    if !metadata.is_file() {
        return Err(SecretError::NotAFile(path.into()));
    }

    let owner = metadata.uid();
    let fix = || {
        let text = read_content(path, &file).ok()?;
        contains_key(&text).then(|| repair(owner))
    };
    if owner != 0 && owner != trusted.uid {
        return Err(SecretError::WrongOwner { path: path.into(), owner, user: trusted.uid, fix: fix() });
    }

    let mode = metadata.mode() & 0o7777;
    // Only the owner may have any permission, except that the trusted group may read.
    let allowed_group_read_bit = if trusted.gid == Some(metadata.gid()) { 0o040 } else { 0 };
    if mode & 0o077 & !allowed_group_read_bit != 0 {
        return Err(SecretError::TooPermissive { path: path.into(), mode, fix: fix() });
    }

    match read_content(path, &file) {
        Ok(text) => Ok(Some(text)),
        Err(ContentError::Read(error)) => Err(to_unreadable_error(error)),
        Err(ContentError::Secret(error)) => Err(error),
    }
}

/// Why a file's text cannot be read.
enum ContentError {
    Read(io::Error),
    Secret(SecretError),
}

/// Reads the open file at `path`.
fn read_content(path: &Path, file: &File) -> Result<Zeroizing<String>, ContentError> {
    // Allocate enough at once, because reallocation would leave a copy of the key behind.
    let capacity = file.metadata().map_or(0, |metadata| metadata.len().min(SECRET_FILE_BYTES_MAX)) + 64;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity as usize));
    file.take(SECRET_FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(ContentError::Read)?;
    if bytes.len() as u64 > SECRET_FILE_BYTES_MAX {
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
    use crate::os::fs::key_access::KeyKind;

    fn contains_key(text: &str) -> bool {
        text == "secret"
    }

    fn read_with_mode(mode: u32, trusted: TrustedOwners) -> Result<Option<String>, SecretError> {
        read_text_with_mode("secret", mode, trusted)
    }

    fn read_text_with_mode(text: &str, mode: u32, trusted: TrustedOwners) -> Result<Option<String>, SecretError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("gossip.key");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        Ok(read(&path, trusted, contains_key)?.map(|text| text.to_string()))
    }

    fn current_user() -> TrustedOwners {
        TrustedOwners::private(getuid().as_raw())
    }

    #[test]
    fn reads_owner_only_key_file() {
        assert_eq!(read_with_mode(0o600, current_user()).unwrap(), Some("secret".to_owned()));
        assert_eq!(read_with_mode(0o400, current_user()).unwrap(), Some("secret".to_owned()));
    }

    #[test]
    fn permissive_key_file_is_rejected_with_chmod_hint() {
        for mode in [0o644, 0o604, 0o602, 0o660, 0o640, 0o610] {
            let error = read_with_mode(mode, current_user()).expect_err("too open");
            assert!(matches!(error, SecretError::TooPermissive { .. }), "{mode:o}: {error}");
            assert!(error.hint().unwrap().contains("chmod 600 "));
        }
        let with_group =
            TrustedOwners { kind: KeyKind::System, gid: Some(nix::unistd::getgid().as_raw()), ..current_user() };
        assert_eq!(read_with_mode(0o640, with_group).unwrap(), Some("secret".to_owned()));
        for mode in [0o660, 0o644] {
            let error = read_with_mode(mode, with_group).expect_err("too open");
            assert!(error.hint().unwrap().contains("chmod 640 "), "{mode:o}: {error}");
        }
        if getuid().is_root() {
            let error = read_with_mode(0o644, TrustedOwners::private(950)).expect_err("too open");
            assert!(error.hint().unwrap().contains("chown 950 "), "{error}");
        }
    }

    #[test]
    fn chmod_hint_is_omitted_if_file_contains_no_key() {
        let error =
            read_text_with_mode("root:x:0:0:root:/root:/bin/bash", 0o644, current_user()).expect_err("too open");
        assert!(matches!(error, SecretError::TooPermissive { fix: None, .. }), "{error}");
        assert_eq!(error.hint(), None);
        let passwd = read(Path::new("/etc/passwd"), current_user(), contains_key).expect_err("no key");
        assert_eq!(passwd.hint(), None, "{passwd}");
    }

    #[test]
    fn rejects_non_regular_or_oversized_key_file() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        symlink("/etc/hostname", &link).unwrap();
        assert!(matches!(read(&link, current_user(), contains_key), Err(SecretError::Symlink(_))));
        assert!(matches!(read(dir.path(), current_user(), contains_key), Err(SecretError::NotAFile(_))));
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRUSR).unwrap();
        assert!(matches!(read(&pipe, current_user(), contains_key), Err(SecretError::NotAFile(_))));
        let huge = dir.path().join("huge");
        fs::write(&huge, vec![b'x'; 70_000]).unwrap();
        fs::set_permissions(&huge, Permissions::from_mode(0o600)).unwrap();
        assert!(matches!(read(&huge, current_user(), contains_key), Err(SecretError::TooLarge(_))));
        assert!(read(&dir.path().join("none"), current_user(), contains_key).unwrap().is_none());
    }

    #[test]
    fn rejects_key_file_of_another_user() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("gossip.key");
        fs::write(&path, "secret").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        let owner = if getuid().is_root() { 12345 } else { getuid().as_raw() };
        chown(&path, Some(owner), None).unwrap();
        let error =
            read(&path, TrustedOwners::private(owner + 1), contains_key).expect_err("the file has another owner");
        assert!(matches!(error, SecretError::WrongOwner { .. }), "{error}");
        assert!(read(&path, TrustedOwners::private(owner), contains_key).is_ok());
    }
}
