//! Another Linux than this machine's: its files in a machine of a test's own. What is written there is gone afterwards.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{Flock, FlockArg};

use crate::command::Outcome;
use crate::machine::Machine;
use crate::skip;

/// Where its files are on the machine.
const ROOT: &str = "/mnt/guest";

/// Whatever is made once and then kept, for the next run too.
pub fn kept() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
}

/// A Linux that is run beside this machine's.
pub struct Guest {
    pub machine: Machine,
}

impl Guest {
    /// Debian 11: glibc 2.31. `None`: the test is skipped.
    pub fn debian_11() -> Option<Self> {
        if skip::without_root("enters another Linux") || skip::without(&["/usr/sbin/debootstrap"]) {
            return None;
        }
        let Some(files) = debian("bullseye") else {
            skip::because("debootstrap brings no Debian here");
            return None;
        };
        // Copied from outside, because the machine's own /tmp, /run or /mnt may hide the target directory.
        let machine = Machine::new("ada")?;
        assert!(Command::new("cp").arg("-a").arg(files).arg(machine.path(ROOT)).status().unwrap().success());
        Some(Self::with(machine, ""))
    }

    /// No C library at all, and busybox for whatever there has to be.
    pub fn busybox() -> Option<Self> {
        if skip::without_root("enters another Linux") || skip::without(&["/usr/bin/busybox"]) {
            return None;
        }
        let lines = format!(
            "mkdir -p {ROOT}/bin {ROOT}/usr/bin {ROOT}/etc {ROOT}/root {ROOT}/proc {ROOT}/sys {ROOT}/dev {ROOT}/tmp {ROOT}/run
             cp /usr/bin/busybox {ROOT}/bin/ && chroot {ROOT} /bin/busybox --install -s /bin
             echo 'root:x:0:0::/root:/bin/sh' >{ROOT}/etc/passwd; echo 'root:x:0:' >{ROOT}/etc/group"
        );
        Some(Self::with(Machine::new("ada")?, &lines))
    }

    fn with(machine: Machine, files: &str) -> Self {
        machine.said(&format!(
            "set -e\n{files}
             mount --rbind /dev {ROOT}/dev && mount --bind /proc {ROOT}/proc
             mount -t tmpfs tmpfs {ROOT}/tmp && mount -t tmpfs tmpfs {ROOT}/run"
        ));
        Self { machine }
    }

    /// Puts a program there, by this name.
    #[track_caller]
    pub fn bring(&self, file: &Path, to: &str) {
        fs::copy(file, self.machine.path(ROOT).join(to.trim_start_matches('/'))).unwrap();
    }

    /// Types `line` there, as root.
    pub fn shell(&self, line: &str) -> Outcome {
        let environment = ["env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "TERM=dumb"];
        self.machine.command("chroot").arg(ROOT).args(environment).args(["sh", "-c", line]).output().unwrap().into()
    }

    #[track_caller]
    pub fn said(&self, line: &str) -> String {
        let outcome = self.shell(line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }
}

/// The files of a Debian, made once.
fn debian(suite: &str) -> Option<PathBuf> {
    let _lock =
        Flock::lock(fs::File::create(kept().join("debootstrap.lock")).unwrap(), FlockArg::LockExclusive).unwrap();
    let (files, new) = (kept().join(suite), kept().join(format!("{suite}.{}", std::process::id())));
    // Older ones move to the second, sooner or later.
    for mirror in ["http://deb.debian.org/debian", "http://archive.debian.org/debian"] {
        if files.exists() {
            break;
        }
        let mut debootstrap = Command::new("/usr/sbin/debootstrap");
        let made = debootstrap.args(["--variant=minbase", suite]).arg(&new).arg(mirror).output().unwrap();
        if made.status.success() {
            fs::rename(&new, &files).unwrap();
        } else {
            let _ = fs::remove_dir_all(&new);
        }
    }
    files.exists().then_some(files)
}
