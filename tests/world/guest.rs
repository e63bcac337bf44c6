//! Another Linux distribution, run in a chroot on a test machine. Changes to it are discarded.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{Flock, FlockArg};

use crate::command::Outcome;
use crate::machine::Machine;
use crate::skip;

/// The guest's root directory on the machine.
const GUEST_ROOT: &str = "/mnt/guest";

/// The directory for files that are created once and reused by later runs.
pub fn cache_dir() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
}

/// A Linux distribution in a chroot.
pub struct Guest {
    pub machine: Machine,
}

impl Guest {
    /// Debian 11, with glibc 2.31. Returns `None` if the test is skipped.
    pub fn debian_11() -> Option<Self> {
        if skip::unless_root("can chroot") || skip::unless_installed(&["/usr/sbin/debootstrap"]) {
            return None;
        }
        let Some(root_dir) = bootstrap_debian("bullseye") else {
            skip::because("debootstrap failed");
            return None;
        };
        // Copied from outside, because the machine's own /tmp, /run or /mnt may hide the target directory.
        let machine = Machine::new("ada")?;
        assert!(Command::new("cp").arg("-a").arg(root_dir).arg(machine.path(GUEST_ROOT)).status().unwrap().success());
        Some(Self::new(machine, ""))
    }

    /// A system with only busybox and no C library.
    pub fn busybox() -> Option<Self> {
        if skip::unless_root("can chroot") || skip::unless_installed(&["/usr/bin/busybox"]) {
            return None;
        }
        let setup_script = format!(
            "mkdir -p {GUEST_ROOT}/bin {GUEST_ROOT}/usr/bin {GUEST_ROOT}/etc {GUEST_ROOT}/root {GUEST_ROOT}/proc {GUEST_ROOT}/sys {GUEST_ROOT}/dev {GUEST_ROOT}/tmp {GUEST_ROOT}/run
             cp /usr/bin/busybox {GUEST_ROOT}/bin/ && chroot {GUEST_ROOT} /bin/busybox --install -s /bin
             echo 'root:x:0:0::/root:/bin/sh' >{GUEST_ROOT}/etc/passwd; echo 'root:x:0:' >{GUEST_ROOT}/etc/group"
        );
        Some(Self::new(Machine::new("ada")?, &setup_script))
    }

    fn new(machine: Machine, setup_script: &str) -> Self {
        machine.stdout_of(&format!(
            "set -e\n{setup_script}
             mount --rbind /dev {GUEST_ROOT}/dev && mount --bind /proc {GUEST_ROOT}/proc
             mount -t tmpfs tmpfs {GUEST_ROOT}/tmp && mount -t tmpfs tmpfs {GUEST_ROOT}/run"
        ));
        Self { machine }
    }

    /// Copies `file` into the guest.
    #[track_caller]
    pub fn copy_in(&self, file: &Path, destination: &str) {
        fs::copy(file, self.machine.path(GUEST_ROOT).join(destination.trim_start_matches('/'))).unwrap();
    }

    /// Runs `line` in the guest as root.
    pub fn shell(&self, line: &str) -> Outcome {
        let environment = ["env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "TERM=dumb"];
        self.machine
            .command("chroot")
            .arg(GUEST_ROOT)
            .args(environment)
            .args(["sh", "-c", line])
            .output()
            .unwrap()
            .into()
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        let outcome = self.shell(line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }
}

/// Returns the root directory of a Debian release, running debootstrap on first use.
fn bootstrap_debian(suite: &str) -> Option<PathBuf> {
    let _lock =
        Flock::lock(fs::File::create(cache_dir().join("debootstrap.lock")).unwrap(), FlockArg::LockExclusive).unwrap();
    let (root_dir, staging_dir) =
        (cache_dir().join(suite), cache_dir().join(format!("{suite}.{}", std::process::id())));
    // Old releases eventually move to the archive mirror.
    for mirror in ["http://deb.debian.org/debian", "http://archive.debian.org/debian"] {
        if root_dir.exists() {
            break;
        }
        let mut debootstrap = Command::new("/usr/sbin/debootstrap");
        let output = debootstrap.args(["--variant=minbase", suite]).arg(&staging_dir).arg(mirror).output().unwrap();
        if output.status.success() {
            fs::rename(&staging_dir, &root_dir).unwrap();
        } else {
            let _ = fs::remove_dir_all(&staging_dir);
        }
    }
    root_dir.exists().then_some(root_dir)
}
