//! Creates and replaces files atomically.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::os::entropy;
use crate::os::process::privileges::current_uid;

/// Who may read a secret file that root writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretReader {
    /// This user, who becomes its owner.
    User(u32),
    /// This group, through mode 0640.
    Group(u32),
}

impl SecretReader {
    /// Gives access to `file`, which has mode 0600.
    pub fn grant_access(self, file: &File) -> io::Result<()> {
        match self {
            Self::User(uid) => fchown(file, Some(uid), None),
            Self::Group(gid) => {
                fchown(file, None, Some(gid))?;
                file.set_permissions(Permissions::from_mode(0o640))
            }
        }
    }
}

/// Creates the file at `path` with `text` and mode 0600, and gives `reader` access. Fails with
/// [`io::ErrorKind::AlreadyExists`] if anything exists there. No failure, even a full disk, leaves a new file behind.
pub fn create_secret_file(path: &Path, text: &str, reader: Option<SecretReader>) -> io::Result<()> {
    // Write a temporary file and hard-link it, which fails if the name exists.
    let temp_file = TempFile::create_with_secret(path, text, reader)?;
    fs::hard_link(&temp_file.path, path)?;
    drop(temp_file);
    sync_parent_dir(path);
    Ok(())
}

/// Creates the missing parent directories of `path`, accessible only to the owner as the XDG Base Directory
/// Specification requires.
pub fn create_parent_dirs(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| DirBuilder::new().recursive(true).mode(0o700).create(dir))
}

/// Like [`create_secret_file`], but replaces any existing file without keeping its permissions, which may be too wide.
pub fn replace_secret_file(path: &Path, text: &str, reader: Option<SecretReader>) -> io::Result<()> {
    let temp_file = TempFile::create_with_secret(path, text, reader)?;
    fs::rename(&temp_file.path, path)?;
    sync_parent_dir(path);
    Ok(())
}

/// Longest chain of symbolic links that is followed, as in the kernel.
const SYMLINK_DEPTH_MAX: usize = 40;

/// Replaces the contents of `path` atomically: a crash leaves either the old or the new contents, and any failure the
/// old. A file keeps its permissions. A symbolic link is kept and its target is replaced. A pipe, a device or an open
/// descriptor (`/dev/fd/63`) is written directly. A directory is an error.
pub fn replace(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    let text = text.as_ref();
    let target = match resolve_links(path)? {
        LinkTarget::File(target) => target,
        LinkTarget::Descriptor { path, .. } => return OpenOptions::new().append(true).open(path)?.write_all(text),
    };
    let old_metadata = match fs::metadata(&target) {
        Ok(old_metadata) if old_metadata.is_file() => Some(old_metadata),
        Ok(old_metadata) if old_metadata.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
        Ok(_) => return OpenOptions::new().write(true).open(&target)?.write_all(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };

    let temp_file = TempFile::create_next_to(&target)?;
    if let Some(old_metadata) = &old_metadata {
        // Only root can preserve the owner. For other users the file is theirs already or becomes theirs.
        let _ = fchown(&temp_file.file, Some(old_metadata.uid()), Some(old_metadata.gid()));
        temp_file.file.set_permissions(Permissions::from_mode(old_metadata.mode() & 0o7777))?;
    } else {
        temp_file.file.set_permissions(Permissions::from_mode(0o666 & !umask()))?;
    }

    temp_file.write(text)?;
    fs::rename(&temp_file.path, &target)?;
    sync_parent_dir(&target);
    Ok(())
}

/// Writes `text` to `path` with mode 0600, atomically for readers but without syncing. For short-lived files.
pub fn write_unsynced(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    write_unsynced_with(path, |mut file| file.write_all(text.as_ref()))
}

/// Like [`write_unsynced`], but `write` produces the contents.
pub fn write_unsynced_with(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let temp_file = TempFile::create_next_to(path)?;
    write(&temp_file.file)?;
    // NFS sends the data, and reports an exceeded quota, only when a descriptor is closed.
    nix::unistd::close(temp_file.file.try_clone()?)?;
    fs::rename(&temp_file.path, path)
}

/// Whether `path` names this process's standard output, as `/dev/stdout` and `/proc/self/fd/1` do.
#[must_use]
pub fn is_stdout(path: &Path) -> bool {
    matches!(resolve_links(path), Ok(LinkTarget::Descriptor { descriptor: 1, .. }))
}

/// What a path resolves to.
enum LinkTarget {
    /// A file, which may not exist yet.
    File(PathBuf),
    /// An open descriptor of this process. Such links are magic: their targets are not real paths.
    Descriptor { path: PathBuf, descriptor: u32 },
}

/// Resolves `path`.
fn resolve_links(path: &Path) -> io::Result<LinkTarget> {
    let mut target = path.to_owned();
    for _ in 0..SYMLINK_DEPTH_MAX {
        if let Some(descriptor) = descriptor_number(&target) {
            return Ok(LinkTarget::Descriptor { path: target, descriptor });
        }
        match fs::read_link(&target) {
            Ok(next) => {
                check_symlink_is_trusted(&target)?;
                target = parent_dir(&target).join(next);
            }
            Err(_) => return Ok(LinkTarget::File(target)),
        }
    }
    Err(io::Error::from_raw_os_error(nix::libc::ELOOP))
}

/// The descriptor number, if the path is in this process's `/proc/PID/fd` under any name (`/dev/fd`, `/proc/self/fd`).
fn descriptor_number(path: &Path) -> Option<u32> {
    let descriptor = path.file_name()?.to_str()?.parse().ok()?;
    let dir = fs::canonicalize(parent_dir(path)).ok()?;
    let proc_dir = Path::new("/proc").join(std::process::id().to_string());
    (dir.starts_with(proc_dir) && dir.ends_with("fd")).then_some(descriptor)
}

/// Applies the kernel's protected_symlinks rule (proc(5)): refuses a link in a world-writable directory such as `/tmp`
/// unless this user or the directory's owner owns it.
fn check_symlink_is_trusted(link: &Path) -> io::Result<()> {
    const STICKY_WORLD_WRITABLE: u32 = 0o1002;
    let link_metadata = fs::symlink_metadata(link)?;
    let dir = fs::metadata(parent_dir(link))?;
    let is_sticky_world_writable = dir.mode() & STICKY_WORLD_WRITABLE == STICKY_WORLD_WRITABLE;
    if is_sticky_world_writable && link_metadata.uid() != current_uid() && link_metadata.uid() != dir.uid() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(())
}

/// The process's umask. Reading it requires setting it for a moment. A file that another thread creates in that moment
/// is accessible only to its owner.
fn umask() -> u32 {
    let mask = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    nix::sys::stat::umask(mask);
    mask.bits()
}

/// Syncs the directory so that the name survives a crash. Some file systems do not support this.
pub(crate) fn sync_parent_dir(path: &Path) {
    if let Ok(dir) = File::open(parent_dir(path)) {
        let _ = dir.sync_all();
    }
}

fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."))
}

/// A temporary file that is removed on drop.
struct TempFile {
    path: PathBuf,
    file: File,
}

impl TempFile {
    fn create_next_to(path: &Path) -> io::Result<Self> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
        let mut temp_name = OsString::from(".");
        temp_name.push(name);
        // Process ids are not unique among hosts that share a home directory.
        temp_name.push(format!(".new.{:016x}", entropy::random_u64()));
        let path = parent_dir(path).join(temp_name);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { path, file })
    }

    /// Creates it with `text`, accessible only to its owner and the given group.
    fn create_with_secret(path: &Path, text: &str, reader: Option<SecretReader>) -> io::Result<Self> {
        let temp_file = Self::create_next_to(path)?;
        if let Some(reader) = reader {
            reader.grant_access(&temp_file.file)?;
        }
        temp_file.write(text.as_bytes())?;
        Ok(temp_file)
    }

    fn write(&self, text: &[u8]) -> io::Result<()> {
        (&self.file).write_all(text)?;
        self.file.sync_all()
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// The names in `dir`, sorted.
    fn file_names(dir: &Path) -> Vec<OsString> {
        let mut names: Vec<OsString> = fs::read_dir(dir).unwrap().map(|item| item.unwrap().file_name()).collect();
        names.sort();
        names
    }

    #[test]
    fn creates_private_file_and_leaves_no_temp_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        create_secret_file(&path, "secret", None).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
        let metadata = fs::metadata(&path).unwrap();
        assert_eq!((metadata.mode() & 0o7777, metadata.nlink()), (0o600, 1));
        assert_eq!(file_names(dir.path()), ["key"]);
    }

    #[test]
    fn replacing_a_secret_file_resets_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        fs::write(&path, "open to all").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        replace_secret_file(&path, "secret", None).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "secret");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
        assert_eq!(file_names(dir.path()), ["key"]);
    }

    #[test]
    fn creating_a_file_never_overwrites_an_existing_path() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "old").unwrap();
        fs::create_dir(dir.path().join("folder")).unwrap();
        symlink("nowhere", dir.path().join("link")).unwrap();
        for name in ["file", "folder", "link"] {
            let error = create_secret_file(&dir.path().join(name), "new", None).expect_err(name);
            assert_eq!(error.kind(), io::ErrorKind::AlreadyExists, "{name}");
        }
        assert_eq!(fs::read_to_string(dir.path().join("file")).unwrap(), "old");
        assert_eq!(file_names(dir.path()), ["file", "folder", "link"]);
    }

    #[test]
    fn creating_a_file_fails_for_invalid_paths() {
        for path in ["/no/such/folder/key", "/", "..", ""] {
            assert!(create_secret_file(Path::new(path), "secret", None).is_err(), "{path}");
        }
    }

    #[test]
    fn replacing_a_file_keeps_permissions_and_symlinks() {
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("hosts"), dir.path().join("link"));
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
        symlink("hosts", &link).unwrap();
        replace(&link, "new").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o640);
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        replace(&dir.path().join("fresh"), "first").unwrap();
        assert_eq!(file_names(dir.path()), ["fresh", "hosts", "link"]);
    }

    #[test]
    fn replace_follows_dangling_symlink_but_rejects_symlink_loop() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        symlink("there", &link).unwrap();
        replace(&link, "text").unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("there")).unwrap(), "text");
        let link_loop = dir.path().join("circle");
        symlink("circle", &link_loop).unwrap();
        assert!(replace(&link_loop, "text").is_err());
    }

    #[test]
    fn replace_rejects_directories_but_writes_to_devices() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(replace(dir.path(), "text").unwrap_err().kind(), io::ErrorKind::IsADirectory);
        replace(Path::new("/dev/null"), "text").unwrap();
        assert!(replace(Path::new("/dev/full"), "text").is_err());
    }

    #[test]
    fn dev_fd_paths_are_written_in_place() {
        use std::io::Read;
        use std::os::fd::AsRawFd;
        for dir in ["/dev/fd", "/proc/self/fd", "/proc/thread-self/fd"] {
            let (mut reader, writer) = io::pipe().unwrap();
            replace(&Path::new(dir).join(writer.as_raw_fd().to_string()), "text").unwrap();
            drop(writer);
            let mut text = String::new();
            reader.read_to_string(&mut text).unwrap();
            assert_eq!(text, "text", "{dir}");
        }
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"before ").unwrap();
        replace(&Path::new("/dev/fd").join(file.as_raw_fd().to_string()), "text").unwrap();
        assert_eq!(file.metadata().unwrap().len(), 11, "the text is appended");
        assert!(is_stdout(Path::new("/dev/stdout")) && is_stdout(Path::new("/proc/self/fd/1")));
        assert!(!is_stdout(Path::new("/dev/stderr")) && !is_stdout(Path::new("1")));
    }
}
