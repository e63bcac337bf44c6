//! The directories from which a machine's metrics are read.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The most bytes read from one file: enough for the `cpuinfo` of a thousand CPUs.
pub(super) const FILE_SIZE_MAX: u64 = 4 << 20;

/// Most files fit in one read of this size.
const INITIAL_READ_BUFFER_BYTES: usize = 2048;

/// The systemd slice whose limits apply in addition to the container's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemdSlice {
    /// The limits that all logins share (`user.slice`).
    Host,
    /// The slice of the user who runs a private daemon.
    User,
}

/// The directories in which the kernel and system services publish their state.
#[derive(Clone, Debug)]
pub struct LocalMachine {
    /// `/proc`
    pub(super) proc: PathBuf,
    /// `/etc`
    pub(super) etc: PathBuf,
    /// `/run`
    pub(super) run: PathBuf,
    /// `/sys`
    pub(super) sys: PathBuf,
    /// `/usr/share`
    pub(super) usr_share: PathBuf,
    /// `/dev`
    pub(super) dev: PathBuf,
    /// `/usr/lib/wsl/lib`, where WSL 2 mounts the libraries of the Windows GPU driver.
    pub(super) wsl_lib: PathBuf,
    pub(super) slice: SystemdSlice,
    /// Whether these are the real directories rather than mocks.
    pub(super) uses_real_proc: bool,
}

impl LocalMachine {
    /// The machine whose `/proc` is at `proc`. Any path other than `/proc` is a mock, which also holds the other
    /// directories, as `etc`, `run`, `sysfs`, `share`, `dev` and `wsl`.
    #[must_use]
    pub fn new(proc: &Path, slice: SystemdSlice) -> Self {
        let uses_real_proc = proc == Path::new("/proc");
        let dir = |real: &str, name: &str| if uses_real_proc { real.into() } else { proc.join(name) };
        Self {
            proc: proc.into(),
            etc: dir("/etc", "etc"),
            run: dir("/run", "run"),
            sys: dir("/sys", "sysfs"),
            usr_share: dir("/usr/share", "share"),
            dev: dir("/dev", "dev"),
            wsl_lib: dir("/usr/lib/wsl/lib", "wsl"),
            slice,
            uses_real_proc,
        }
    }
}

/// The text of a file in `/proc`, `/sys` or a cgroup.
pub(super) fn read(path: &Path) -> Option<String> {
    try_read(path).ok()
}

/// Like [`read`], but returns the error.
pub(super) fn try_read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::with_capacity(INITIAL_READ_BUFFER_BYTES);
    File::open(path)?.take(FILE_SIZE_MAX).read_to_end(&mut bytes)?;
    bytes.shrink_to_fit();
    Ok(to_ascii(bytes))
}

/// Replaces non-ASCII bytes with `?`. Numbers contain none, and the `procfs` crate would slice within a character.
pub(super) fn to_ascii(mut bytes: Vec<u8>) -> String {
    if !bytes.is_ascii() {
        bytes.iter_mut().filter(|byte| !byte.is_ascii()).for_each(|byte| *byte = b'?');
    }
    String::from_utf8(bytes).expect("ASCII is valid UTF-8")
}
