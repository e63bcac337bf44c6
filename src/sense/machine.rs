//! Where a machine shows itself.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use super::people::People;

/// Most that is read of one file: `cpuinfo` of a thousand processors.
const FILE_MAX: u64 = 4 << 20;

/// Whose limits count beside the container's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slice {
    /// The limits that all logins share (`user.slice`).
    Host,
    /// The user's, in which a private daemon and its clients live.
    User,
}

/// The folders in which its kernel and its services say what is to be known.
#[derive(Clone, Debug)]
pub struct ThisMachine {
    /// `/proc`
    pub(super) proc: PathBuf,
    /// `/etc`
    pub(super) etc: PathBuf,
    /// `/run`
    pub(super) run: PathBuf,
    /// `/sys`
    pub(super) sys: PathBuf,
    /// `/usr/share`
    pub(super) share: PathBuf,
    pub(super) slice: Slice,
    /// This process runs there.
    pub(super) is_real: bool,
    /// Who was there when the folder of sessions changed last: a login host has hundreds of files in it.
    pub(super) people: Arc<Mutex<Option<(SystemTime, People)>>>,
}

impl ThisMachine {
    /// The one whose `/proc` is at `proc`. An invented or a recorded machine has the other folders in that one, as `etc`, `run`, `sysfs`
    /// and `share`.
    #[must_use]
    pub fn at(proc: &Path, slice: Slice) -> Self {
        let is_real = proc == Path::new("/proc");
        let folder = |real: &str, name: &str| if is_real { real.into() } else { proc.join(name) };
        Self {
            proc: proc.into(),
            etc: folder("/etc", "etc"),
            run: folder("/run", "run"),
            sys: folder("/sys", "sysfs"),
            share: folder("/usr/share", "share"),
            slice,
            is_real,
            people: Arc::default(),
        }
    }
}

/// The text of a file in `/proc`, `/sys` or a control group. Bytes beyond ASCII become `?`: the kernel writes none where
/// numbers stand, and `procfs` would cut such text within a character.
pub(super) fn read(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(FILE_MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes.into_iter().map(|byte| if byte.is_ascii() { char::from(byte) } else { '?' }).collect())
}
