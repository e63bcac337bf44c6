//! Reads the same file repeatedly with as few system calls as its file system allows.
//!
//! A kernel file stays open between samples, as far as `OpenFileLimit` allows. Other files are opened for each read.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::libc;
use nix::sys::statfs::{self, fstatfs};

use super::machine::{FILE_SIZE_MAX, to_ascii};
use super::mounts::MountTable;
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::fs::fuse;

/// How long an optional file is assumed to stay missing.
const MISSING_FILE_RETRY_DELAY: Duration = Duration::from_secs(30);

/// The kernel fills a page with whole records for each read. Records are short, so a read that returns less than half
/// of this has reached the end, and no second read is needed to confirm it.
const CHUNK_SIZE: usize = 4096;

/// The age from which a file's ctime identifies its version. Timestamps are coarse, so a younger file could change
/// again and keep the same one.
const CTIME_AGE_SECONDS_MIN: u64 = 2;

/// Limits the number of files that stay open between samples. The default allows none.
#[derive(Debug, Default)]
pub struct OpenFileLimit {
    max: usize,
    /// Each open file holds one clone.
    permits: Arc<()>,
}

impl OpenFileLimit {
    /// Allows `max` open files.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { max, permits: Arc::default() }
    }

    pub(super) fn permit(&self) -> Option<Arc<()>> {
        Some(Arc::clone(&self.permits)).filter(|permit| Arc::strong_count(permit) - 1 <= self.max)
    }
}

/// The circumstances of one read.
#[derive(Clone, Copy, Debug)]
pub struct ReadContext<'a> {
    /// When the read begins.
    pub now: Timestamp,
    /// The latest mount table.
    pub mounts: &'a MountTable,
    /// How many files may stay open.
    pub open_file_limit: &'a OpenFileLimit,
    /// If false, only files that are already open are read.
    pub may_block: bool,
}

/// What provides a file's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileBackingKind {
    /// procfs, sysfs or cgroupfs, where an open descriptor always yields current data.
    Kernel,
    /// A FUSE server such as lxcfs, which may hang.
    Fuse,
    /// An ordinary file, which may be replaced at any time.
    Regular,
}

/// One file. Its owner must discard it when the mount table changes.
#[derive(Debug)]
pub(super) struct CachedFile {
    path: PathBuf,
    is_optional: bool,
    backing_kind: Option<FileBackingKind>,
    open_file: Option<(File, Arc<()>)>,
    missing_since: Option<Timestamp>,
}

impl CachedFile {
    /// A file that every host should have. If it is missing, every read tries again.
    pub fn required(path: PathBuf) -> Self {
        Self { path, is_optional: false, backing_kind: None, open_file: None, missing_since: None }
    }

    /// A file that many hosts lack. If it is missing, it is tried again after [`MISSING_FILE_RETRY_DELAY`].
    pub fn optional(path: PathBuf) -> Self {
        Self { is_optional: true, ..Self::required(path) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `None` unless the last access succeeded.
    pub fn backing_kind(&self) -> Option<FileBackingKind> {
        self.backing_kind
    }

    /// The descriptor, if it is kept open.
    pub fn open_file(&self) -> Option<&File> {
        self.open_file.as_ref().map(|(file, _)| file)
    }

    /// Whether this is an optional file that the host lacks.
    pub fn is_missing(&self) -> bool {
        self.missing_since.is_some()
    }

    /// Whether a read can skip `open`, which may hang: the file is already open, or known to be missing.
    pub fn is_nonblocking(&self) -> bool {
        self.open_file.is_some() || self.is_missing()
    }

    /// The current content of a small file.
    pub fn read_text(&mut self, cx: &ReadContext<'_>) -> Option<String> {
        self.read_with(cx, |file| {
            let mut bytes = Vec::new();
            let mut chunk = [0; CHUNK_SIZE];
            loop {
                let len = file.read_at(&mut chunk, bytes.len() as u64)?;
                bytes.extend_from_slice(&chunk[..len]);
                if len < CHUNK_SIZE / 2 || bytes.len() as u64 >= FILE_SIZE_MAX {
                    return Ok(to_ascii(bytes));
                }
            }
        })
    }

    /// The current content as a number.
    pub fn read_number(&mut self, cx: &ReadContext<'_>) -> Option<u64> {
        self.read_text(cx)?.trim().parse().ok()
    }

    /// Folds the lines of a large file, with their line ends, without holding the file in memory.
    pub fn fold_lines<T: Default>(&mut self, cx: &ReadContext<'_>, add: impl Fn(&mut T, &[u8])) -> Option<T> {
        self.read_with(cx, |mut file| {
            file.rewind()?;
            let mut reader = BufReader::with_capacity(CHUNK_SIZE, file.take(FILE_SIZE_MAX));
            let mut folded = T::default();
            let mut line = Vec::new();
            while reader.read_until(b'\n', &mut line)? > 0 {
                add(&mut folded, &line);
                line.clear();
            }
            Ok(folded)
        })
    }

    fn read_with<T>(&mut self, cx: &ReadContext<'_>, read: impl Fn(&File) -> io::Result<T>) -> Option<T> {
        match self.open_file().map(&read) {
            Some(Ok(value)) => return Some(value),
            // After an error, open the file again: its cgroup may have been removed and created again.
            Some(Err(_)) | None => self.open_file = None,
        }
        if !cx.may_block || self.missing_since.is_some_and(|since| cx.now.since(since) < MISSING_FILE_RETRY_DELAY) {
            return None;
        }

        let result = self.open_and_read(cx, read);
        let is_permanent_error = |error: &io::Error| {
            !matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::EINTR))
        };
        self.missing_since = (self.is_optional && result.as_ref().is_err_and(is_permanent_error)).then_some(cx.now);
        result.ok()
    }

    fn open_and_read<T>(&mut self, cx: &ReadContext<'_>, read: impl Fn(&File) -> io::Result<T>) -> io::Result<T> {
        let known_backing_kind =
            self.backing_kind.take().or_else(|| cx.mounts.is_fuse(&self.path).then_some(FileBackingKind::Fuse));
        // A child process reads first, because a thread that waits for a hung FUSE server cannot be killed.
        if known_backing_kind == Some(FileBackingKind::Fuse) {
            fuse::read_in_child_process(&self.path);
        }

        let file = File::open(&self.path)?;
        let value = read(&file)?;
        self.backing_kind = known_backing_kind.or_else(|| detect_backing_kind(&file));
        if self.backing_kind == Some(FileBackingKind::Kernel) {
            // A file behind a symbolic link is not kept open, because the link can be replaced.
            self.open_file = match cx.open_file_limit.permit() {
                Some(permit) if !self.path.is_symlink() => Some((file, permit)),
                Some(_) | None => None,
            };
        }
        Ok(value)
    }
}

fn detect_backing_kind(file: &File) -> Option<FileBackingKind> {
    Some(match fstatfs(file).ok()?.filesystem_type() {
        statfs::PROC_SUPER_MAGIC | statfs::SYSFS_MAGIC | statfs::CGROUP_SUPER_MAGIC | statfs::CGROUP2_SUPER_MAGIC => {
            FileBackingKind::Kernel
        }
        statfs::FUSE_SUPER_MAGIC => FileBackingKind::Fuse,
        _ => FileBackingKind::Regular,
    })
}

/// Identifies one version of a stored file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileVersion {
    inode: (u64, u64),
    ctime: (i64, i64),
}

impl FileVersion {
    /// `Ok(None)` if the file changed too recently for its timestamp to identify the version.
    pub fn read(path: &Path) -> io::Result<Option<Self>> {
        let file = fs::metadata(path)?;
        let age = clock::wall_seconds().abs_diff(u64::try_from(file.ctime()).unwrap_or(0));
        let version = Self { inode: (file.dev(), file.ino()), ctime: (file.ctime(), file.ctime_nsec()) };
        Ok((age >= CTIME_AGE_SECONDS_MIN).then_some(version))
    }
}

/// An expensive result that stays valid as long as a cheap key is unchanged.
#[derive(Debug)]
pub(super) struct SingleEntryCache<K, V>(Option<(K, V)>);

impl<K, V> Default for SingleEntryCache<K, V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<K: PartialEq, V: Clone> SingleEntryCache<K, V> {
    /// Calls `compute` unless it last succeeded with the same key. Without a key, nothing is cached.
    pub fn get_or_compute(&mut self, key: Option<K>, compute: impl FnOnce() -> Option<V>) -> Option<V> {
        let cached = self.0.take().filter(|(cached_key, _)| key.as_ref() == Some(cached_key));
        let value = cached.map(|(_, value)| value).or_else(compute);
        self.0 = key.zip(value.clone());
        value
    }
}
