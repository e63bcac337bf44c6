//! Creates and replaces files atomically.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::os::entropy;
use crate::os::process::privileges::own_uid;

/// Creates the file at `path` with `text` and mode 0600, or 0640 if `group` is given. Fails with
/// [`io::ErrorKind::AlreadyExists`] if anything exists there. No failure, even a full disk, leaves a new file behind.
pub fn create(path: &Path, text: &str, group: Option<u32>) -> io::Result<()> {
    // Write a temporary file and hard-link it, which fails if the name exists.
    let temporary = Temporary::with_secret(path, text, group)?;
    fs::hard_link(&temporary.path, path)?;
    drop(temporary);
    sync_folder_of(path);
    Ok(())
}

/// Creates the missing parent directories of `path`, accessible only to the owner as the XDG Base Directory
/// Specification requires.
pub fn make_folder_of(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| DirBuilder::new().recursive(true).mode(0o700).create(folder))
}

/// Like [`create`], but replaces any existing file without keeping its permissions, which may be too wide.
pub fn replace_secret(path: &Path, text: &str, group: Option<u32>) -> io::Result<()> {
    let temporary = Temporary::with_secret(path, text, group)?;
    fs::rename(&temporary.path, path)?;
    sync_folder_of(path);
    Ok(())
}

/// Longest chain of symbolic links that is followed, as in the kernel.
const LINKS_MAX: usize = 40;

/// Replaces the contents of `path` atomically: a crash leaves either the old or the new contents, and any failure the
/// old. A file keeps its permissions. A symbolic link is kept and its target is replaced. A pipe, a device or an open
/// descriptor (`/dev/fd/63`) is written directly. A directory is an error.
pub fn replace(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    let text = text.as_ref();
    let target = match behind_links(path)? {
        LinkTarget::File(target) => target,
        LinkTarget::Open { path, .. } => return OpenOptions::new().append(true).open(path)?.write_all(text),
    };
    let old = match fs::metadata(&target) {
        Ok(old) if old.is_file() => Some(old),
        Ok(old) if old.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
        Ok(_) => return OpenOptions::new().write(true).open(&target)?.write_all(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let temporary = Temporary::beside(&target)?;
    if let Some(old) = &old {
        // Only root can preserve the owner. For other users the file is theirs already or becomes theirs.
        let _ = fchown(&temporary.file, Some(old.uid()), Some(old.gid()));
        temporary.file.set_permissions(Permissions::from_mode(old.mode() & 0o7777))?;
    } else {
        temporary.file.set_permissions(Permissions::from_mode(0o666 & !umask()))?;
    }
    temporary.write(text)?;
    fs::rename(&temporary.path, &target)?;
    sync_folder_of(&target);
    Ok(())
}

/// Writes `text` to `path` with mode 0600, atomically for readers but without syncing. For short-lived files.
pub fn pass(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    let temporary = Temporary::beside(path)?;
    (&temporary.file).write_all(text.as_ref())?;
    fs::rename(&temporary.path, path)
}

/// Whether `path` names this process's standard output, as `/dev/stdout` and `/proc/self/fd/1` do.
#[must_use]
pub fn is_stdout(path: &Path) -> bool {
    matches!(behind_links(path), Ok(LinkTarget::Open { descriptor: 1, .. }))
}

/// What a path resolves to.
enum LinkTarget {
    /// A file, which may not exist yet.
    File(PathBuf),
    /// An open descriptor of this process. Such links are magic: their targets are not real paths.
    Open { path: PathBuf, descriptor: u32 },
}

/// Resolves `path`.
fn behind_links(path: &Path) -> io::Result<LinkTarget> {
    let mut target = path.to_owned();
    for _ in 0..LINKS_MAX {
        if let Some(descriptor) = own_descriptor(&target) {
            return Ok(LinkTarget::Open { path: target, descriptor });
        }
        match fs::read_link(&target) {
            Ok(next) => {
                check_link(&target)?;
                target = folder_of(&target).join(next);
            }
            Err(_) => return Ok(LinkTarget::File(target)),
        }
    }
    Err(io::Error::from_raw_os_error(nix::libc::ELOOP))
}

/// The descriptor number, if the path is in this process's `/proc/PID/fd` under any name (`/dev/fd`, `/proc/self/fd`).
fn own_descriptor(path: &Path) -> Option<u32> {
    let descriptor = path.file_name()?.to_str()?.parse().ok()?;
    let folder = fs::canonicalize(folder_of(path)).ok()?;
    let own = Path::new("/proc").join(std::process::id().to_string());
    (folder.starts_with(own) && folder.ends_with("fd")).then_some(descriptor)
}

/// Applies the kernel's protected_symlinks rule (proc(5)): refuses a link in a world-writable directory such as `/tmp`
/// unless this user or the directory's owner owns it.
fn check_link(link: &Path) -> io::Result<()> {
    const STICKY_AND_OPEN_TO_ALL: u32 = 0o1002;
    let (made, folder) = (fs::symlink_metadata(link)?, fs::metadata(folder_of(link))?);
    let is_open_to_all = folder.mode() & STICKY_AND_OPEN_TO_ALL == STICKY_AND_OPEN_TO_ALL;
    if is_open_to_all && made.uid() != own_uid() && made.uid() != folder.uid() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(())
}

/// The process's umask. Reading it requires setting it, which is safe because a command is single-threaded.
fn umask() -> u32 {
    let mask = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    nix::sys::stat::umask(mask);
    mask.bits()
}

/// Syncs the directory so that the name survives a crash. Some file systems do not support this.
fn sync_folder_of(path: &Path) {
    if let Ok(folder) = File::open(folder_of(path)) {
        let _ = folder.sync_all();
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A temporary file that is removed on drop.
struct Temporary {
    path: PathBuf,
    file: File,
}

impl Temporary {
    fn beside(path: &Path) -> io::Result<Self> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
        let mut hidden = OsString::from(".");
        hidden.push(name);
        // Process ids are not unique among hosts that share a home directory.
        hidden.push(format!(".new.{:016x}", entropy::draw()));
        let path = folder_of(path).join(hidden);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { path, file })
    }

    /// Creates it with `text`, accessible only to its owner and the given group.
    fn with_secret(path: &Path, text: &str, group: Option<u32>) -> io::Result<Self> {
        let temporary = Self::beside(path)?;
        if let Some(group) = group {
            fchown(&temporary.file, None, Some(group))?;
            temporary.file.set_permissions(Permissions::from_mode(0o640))?;
        }
        temporary.write(text.as_bytes())?;
        Ok(temporary)
    }

    fn write(&self, text: &[u8]) -> io::Result<()> {
        (&self.file).write_all(text)?;
        self.file.sync_all()
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// The names in `folder`, sorted.
    fn names(folder: &Path) -> Vec<OsString> {
        let mut names: Vec<OsString> = fs::read_dir(folder).unwrap().map(|item| item.unwrap().file_name()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_new_file_is_its_owners_alone_and_leaves_nothing_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        create(&path, "secret", None).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
        let metadata = fs::metadata(&path).unwrap();
        assert_eq!((metadata.mode() & 0o7777, metadata.nlink()), (0o600, 1));
        assert_eq!(names(folder.path()), ["key"]);
    }

    #[test]
    fn a_secret_in_the_place_of_another_file_has_none_of_its_readers() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        fs::write(&path, "open to all").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        replace_secret(&path, "secret", None).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
        assert_eq!(names(folder.path()), ["key"]);
    }

    #[test]
    fn what_is_there_already_stays_whatever_it_is() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("file"), "old").unwrap();
        fs::create_dir(folder.path().join("folder")).unwrap();
        symlink("nowhere", folder.path().join("link")).unwrap();
        for name in ["file", "folder", "link"] {
            let error = create(&folder.path().join(name), "new", None).expect_err(name);
            assert_eq!(error.kind(), io::ErrorKind::AlreadyExists, "{name}");
        }
        assert_eq!(fs::read_to_string(folder.path().join("file")).unwrap(), "old");
        assert_eq!(names(folder.path()), ["file", "folder", "link"]);
    }

    #[test]
    fn where_no_file_can_be_made_none_is() {
        for path in ["/no/such/folder/key", "/", "..", ""] {
            assert!(create(Path::new(path), "secret", None).is_err(), "{path}");
        }
    }

    #[test]
    fn replacing_keeps_permissions_and_links_and_leaves_nothing_beside() {
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("hosts"), folder.path().join("link"));
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
        symlink("hosts", &link).unwrap();
        replace(&link, "new").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o640);
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        replace(&folder.path().join("fresh"), "first").unwrap();
        assert_eq!(names(folder.path()), ["fresh", "hosts", "link"]);
    }

    #[test]
    fn a_link_to_nowhere_gets_its_file_and_a_link_to_itself_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("link");
        symlink("there", &link).unwrap();
        replace(&link, "text").unwrap();
        assert_eq!(fs::read_to_string(folder.path().join("there")).unwrap(), "text");
        let circle = folder.path().join("circle");
        symlink("circle", &circle).unwrap();
        assert!(replace(&circle, "text").is_err());
    }

    #[test]
    fn a_folder_is_not_replaced_and_a_device_is_written_straight() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(replace(folder.path(), "text").unwrap_err().kind(), io::ErrorKind::IsADirectory);
        replace(Path::new("/dev/null"), "text").unwrap();
        assert!(replace(Path::new("/dev/full"), "text").is_err());
    }

    #[test]
    fn what_this_process_has_open_is_written_straight_by_whichever_name() {
        use std::io::Read;
        use std::os::fd::AsRawFd;
        for folder in ["/dev/fd", "/proc/self/fd", "/proc/thread-self/fd"] {
            let (mut reader, writer) = io::pipe().unwrap();
            replace(&Path::new(folder).join(writer.as_raw_fd().to_string()), "text").unwrap();
            drop(writer);
            let mut text = String::new();
            reader.read_to_string(&mut text).unwrap();
            assert_eq!(text, "text", "{folder}");
        }
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"before ").unwrap();
        replace(&Path::new("/dev/fd").join(file.as_raw_fd().to_string()), "text").unwrap();
        assert_eq!(file.metadata().unwrap().len(), 11, "after what is there");
        assert!(is_stdout(Path::new("/dev/stdout")) && is_stdout(Path::new("/proc/self/fd/1")));
        assert!(!is_stdout(Path::new("/dev/stderr")) && !is_stdout(Path::new("1")));
    }
}
