//! The built-in health checks, which `[sense.checks]` enables and `peermon sense` runs. A check that cannot determine
//! its result does not count as failing.

use std::ffi::OsStr;
use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, thread};

use crossbeam::channel::{self, Receiver};
use nix::sys::statvfs::{Statvfs, statvfs};

use super::container::Container;
use super::machine::{LocalMachine, read};
use super::pressure;
use crate::os::fs::mountinfo::MountEntry;
use crate::os::process::tool;

/// The timeout for sshd, timedatectl and network file systems.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A file system with a smaller percentage free counts as full.
const FREE_DISK_PERCENT_MIN: u64 = 2;

/// The memory pressure (PSI `full`, in percent) at which a host counts as thrashing.
const THRASHING_STALL_PERCENT: f64 = 20.0;

/// A built-in health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BuiltInCheck {
    /// sshd accepts a connection and sends its banner.
    Sshd,
    /// `/` and `/tmp` have free space.
    Disk,
    /// `/` can be written.
    ReadOnly,
    /// The GPU driver responds. The caller gets this result from the daemon.
    Gpu,
    /// The host is not thrashing.
    Swap,
    /// The clock is synchronised.
    Clock,
    /// No reboot is pending.
    Reboot,
}

/// `Ok(None)` if the check passes, `Ok(Some(problem))` if it fails, and `Err(reason)` if it could not run.
pub type CheckOutcome = Result<Option<String>, String>;

impl BuiltInCheck {
    /// All built-in checks.
    pub const ALL: [Self; 7] =
        [Self::Sshd, Self::Disk, Self::ReadOnly, Self::Gpu, Self::Swap, Self::Clock, Self::Reboot];

    /// The name used in the settings.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sshd => "sshd",
            Self::Disk => "disk",
            Self::ReadOnly => "readonly",
            Self::Gpu => "gpu",
            Self::Swap => "swap",
            Self::Clock => "clock",
            Self::Reboot => "reboot",
        }
    }

    /// Runs the check.
    pub fn run(self, machine: &LocalMachine) -> CheckOutcome {
        match self {
            Self::Sshd => check_sshd(SocketAddr::from((Ipv4Addr::LOCALHOST, SSH_PORT)), CHECK_TIMEOUT),
            Self::Disk => match check_disk_space(Path::new("/"))? {
                None => check_disk_space(Path::new("/tmp")),
                problem => Ok(problem),
            },
            Self::ReadOnly => {
                let mountinfo = fs::read(machine.proc.join("self/mountinfo")).map_err(|_| "cannot read mountinfo")?;
                check_read_only_root(&mountinfo, machine)
            }
            Self::Gpu => Err("the GPU check needs a running daemon".to_owned()),
            Self::Swap => {
                let path = pressure::path(&machine.proc, Container::find(machine).as_ref(), "memory");
                check_thrashing(&read(&path).ok_or("the kernel does not report memory pressure")?)
            }
            Self::Clock => {
                let output =
                    tool::capture_output("timedatectl", &["show", "-p", "NTPSynchronized", "--value"], CHECK_TIMEOUT);
                match output.as_deref().map(str::trim) {
                    Some("yes") => Ok(None),
                    Some("no") => Ok(Some("not synchronised with a time server".to_owned())),
                    _ => Err("cannot get the synchronisation status from timedatectl".to_owned()),
                }
            }
            Self::Reboot => Ok(machine.run.join("reboot-required").exists().then(|| "a reboot is required".to_owned())),
        }
    }
}

pub(super) const SSH_PORT: u16 = 22;

fn check_sshd(address: SocketAddr, timeout: Duration) -> CheckOutcome {
    let problem = |description: &str| Ok(Some(format!("{description} port {}", address.port())));
    let mut stream = match TcpStream::connect_timeout(&address, timeout) {
        Ok(stream) => stream,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => return problem("refuses"),
        Err(_) => return problem("does not answer on"),
    };
    let mut banner = [0; 4];
    let read_result = stream.set_read_timeout(Some(timeout)).and_then(|()| stream.read_exact(&mut banner));
    if read_result.is_ok() && banner == *b"SSH-" { Ok(None) } else { problem("sends no SSH banner on") }
}

/// The disk check for one directory of `sense.paths`. It uses a thread, so that a hung NFS server stops no other check.
#[derive(Debug)]
pub struct DirCheck {
    path: PathBuf,
    /// The outcome of an earlier run that is still blocked.
    pending_outcome: Option<Receiver<CheckOutcome>>,
}

impl DirCheck {
    /// Creates the check for `path`.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { path, pending_outcome: None }
    }

    /// Runs the check, unless the previous run is still blocked.
    pub fn run(&mut self, machine: &LocalMachine) -> CheckOutcome {
        let (outcome, timeout) = match self.pending_outcome.take() {
            Some(outcome) => (outcome, Duration::ZERO),
            None => {
                let (sender, outcome) = channel::bounded(1);
                let path = self.path.clone();
                let machine = machine.clone();
                thread::Builder::new()
                    .spawn(move || {
                        // The check may have been dropped while this thread was blocked.
                        let _ = sender.send(check_dir(&path, &machine));
                    })
                    .map_err(|error| format!("cannot start a thread: {error}"))?;
                (outcome, CHECK_TIMEOUT)
            }
        };

        outcome.recv_timeout(timeout).unwrap_or_else(|_| {
            self.pending_outcome = Some(outcome);
            Err(format!("{} does not respond", self.path.display()))
        })
    }
}

fn check_dir(path: &Path, machine: &LocalMachine) -> CheckOutcome {
    let mountinfo = fs::read(machine.proc.join("self/mountinfo")).unwrap_or_default();
    let mount = path.canonicalize().ok().and_then(|path| MountEntry::containing(&mountinfo, &path));
    if mount.is_some_and(|mount| is_read_only_after_error(&mount, machine)) {
        return Ok(Some(format!("{} is read-only", path.display())));
    }
    check_disk_space(path)
}

/// Whether ext4 has stopped writes to `mount` because of an error. Depending on the kernel, the superblock options then
/// show `emergency_ro`, `ro` or still `rw`. The last two count only if ext4 has recorded an error.
fn is_read_only_after_error(mount: &MountEntry<'_>, machine: &LocalMachine) -> bool {
    if mount.has_super_option("emergency_ro") {
        return true;
    }

    let Ok(device) = fs::read_link(machine.sys.join("dev/block").join(OsStr::from_bytes(mount.device))) else {
        return false;
    };
    let Some(name) = device.file_name() else { return false };
    let statistics = machine.sys.join("fs/ext4").join(name);
    if mount.has_super_option("ro") {
        return read_number(&statistics.join("errors_count")).is_some_and(|count| count > 0);
    }

    // The superblock still shows `rw`. Writes have stopped if ext4 remounts on errors and has had one since boot. The
    // mount table omits default options, so read ext4's own list.
    let options = read(&machine.proc.join("fs/ext4").join(name).join("options")).unwrap_or_default();
    if !options.lines().any(|option| option == "errors=remount-ro") {
        return false;
    }

    let Some(error_time) = read_number(&statistics.join("last_error_time")) else { return false };
    boot_time(machine).is_some_and(|boot_time| error_time > boot_time)
}

fn read_number(path: &Path) -> Option<u64> {
    read(path)?.trim().parse().ok()
}

/// In Unix seconds.
fn boot_time(machine: &LocalMachine) -> Option<u64> {
    let stat = read(&machine.proc.join("stat"))?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()
}

/// The statistics of the file system that holds `path`.
pub(super) fn stat_file_system(path: &Path) -> Result<Statvfs, String> {
    // systemd hides a directory by mounting one with mode 000 over it, whose free space is meaningless.
    if fs::metadata(path).is_ok_and(|directory| directory.mode() & 0o777 == 0) {
        return Err(format!("{} is hidden from this service", path.display()));
    }
    statvfs(path).map_err(|errno| format!("cannot read the free space of {}: {errno}", path.display()))
}

/// Checks that `/` is writable, by its superblock options. The mount's own flags, and so `statvfs`, always report
/// read-only under systemd's `ProtectSystem=strict`.
fn check_read_only_root(mountinfo: &[u8], machine: &LocalMachine) -> CheckOutcome {
    let root = MountEntry::containing(mountinfo, Path::new("/")).ok_or("mountinfo does not list /")?;
    let is_read_only = root.has_super_option("ro") || is_read_only_after_error(&root, machine);
    Ok(is_read_only.then(|| "/ is read-only".to_owned()))
}

fn check_disk_space(path: &Path) -> CheckOutcome {
    let stats = stat_file_system(path)?;
    let free = stats.blocks_available();
    let total = stats.blocks();
    Ok((free * 100 < total * FREE_DISK_PERCENT_MIN).then(|| format!("{} is full", path.display())))
}

fn check_thrashing(pressure: &str) -> CheckOutcome {
    let stall_percent =
        pressure.lines().find_map(|line| line.strip_prefix("full avg10=")?.split(' ').next()?.parse::<f64>().ok());
    let stall_percent = stall_percent.ok_or("the kernel does not report memory pressure")?;
    Ok((stall_percent >= THRASHING_STALL_PERCENT)
        .then(|| format!("all tasks stalled on memory {stall_percent:.0} % of the time")))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::sensors::SystemdSlice;

    fn machine() -> LocalMachine {
        LocalMachine::new(Path::new("/nonexistent"), SystemdSlice::Host)
    }

    #[test]
    fn only_errors_make_directory_read_only() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        for dir in ["self", "raw data/sub", "sysfs/dev/block", "sysfs/fs/ext4/sdb1"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        symlink("../../devices/sdb/sdb1", root.join("sysfs/dev/block/8:17")).unwrap();
        symlink("raw data/sub", root.join("link")).unwrap();

        for (situation, mount, error_count, expected) in [
            ("healthy", "rw - ext4 /dev/sdb1 rw,errors=remount-ro", 0, false),
            ("healthy, in a service", "ro - ext4 /dev/sdb1 rw", 0, false),
            ("writable despite errors", "ro - ext4 /dev/sdb1 rw", 3, false),
            ("mounted read-only", "ro - ext4 /dev/sdb1 ro", 0, false),
            ("read-only export", "rw - nfs4 files:/data ro", 0, false),
            ("image", "rw - squashfs /dev/loop0 ro", 0, false),
            ("remounted in another namespace", "rw - ext4 /dev/sdb1 ro", 0, false),
            ("error", "rw - ext4 /dev/sdb1 ro", 1, true),
            ("error, in a service", "ro - ext4 /dev/sdb1 ro", 1, true),
            ("error, recent kernel", "ro - ext4 /dev/sdb1 rw,emergency_ro", 0, true),
        ] {
            let mounts =
                format!("1 1 8:1 / / rw - ext4 /dev/sda1 ro\n2 1 8:17 / {}/raw\\040data {mount}\n", root.display());
            fs::write(root.join("self/mountinfo"), mounts).unwrap();
            fs::write(root.join("sysfs/fs/ext4/sdb1/errors_count"), format!("{error_count}\n")).unwrap();

            let problem = check_dir(&root.join("link"), &LocalMachine::new(&root, SystemdSlice::Host)).unwrap();
            assert_eq!(problem.is_some_and(|problem| problem.ends_with("is read-only")), expected, "{situation}");
        }
    }

    #[test]
    fn error_is_noticed_despite_rw_option() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        for dir in ["self", "fs/ext4/sda1", "sysfs/dev/block", "sysfs/fs/ext4/sda1"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        symlink("../../devices/sda/sda1", root.join("sysfs/dev/block/8:1")).unwrap();
        fs::write(root.join("self/mountinfo"), "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n").unwrap();
        fs::write(root.join("stat"), "ctxt 7\nbtime 5000\n").unwrap();
        let machine = LocalMachine::new(root, SystemdSlice::Host);

        for (situation, reaction, error_time, expected) in [
            ("healthy", "remount-ro", 0, false),
            ("error in an earlier boot", "remount-ro", 4990, false),
            ("writable despite errors", "continue", 5010, false),
            ("error", "remount-ro", 5010, true),
        ] {
            fs::write(root.join("fs/ext4/sda1/options"), format!("rw\nerrors={reaction}\ncommit=5\n")).unwrap();
            fs::write(root.join("sysfs/fs/ext4/sda1/last_error_time"), format!("{error_time}\n")).unwrap();

            for outcome in [BuiltInCheck::ReadOnly.run(&machine), check_dir(root, &machine)] {
                let is_read_only = outcome.unwrap().is_some_and(|problem| problem.ends_with("is read-only"));
                assert_eq!(is_read_only, expected, "{situation}");
            }
        }
    }

    #[test]
    fn read_only_root_is_detected_from_superblock_options() {
        let check = |options: &str| {
            let other_mounts = "1 1 0:2 / / rw - rootfs rootfs rw\n30 22 7:0 / /snap/a ro - squashfs /dev/loop0 ro";
            check_read_only_root(
                format!("{other_mounts}\n22 1 8:1 / / ro,nosuid - ext4 /dev/sda1 {options}\n").as_bytes(),
                &machine(),
            )
        };
        assert_eq!(check("rw,errors=remount-ro"), Ok(None));
        assert!(check("ro,errors=remount-ro").unwrap().is_some());
        assert!(check("rw,emergency_ro").unwrap().is_some());
        assert!(check_read_only_root(b"", &machine()).is_err());
    }

    #[test]
    fn sshd_check_detects_refusal_and_missing_banner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            for reply in ["SSH-2.0-OpenSSH\r\n", "HTTP/1.1 400\r\n"] {
                listener.accept().unwrap().0.write_all(reply.as_bytes()).unwrap();
            }
        });
        assert_eq!(check_sshd(address, CHECK_TIMEOUT), Ok(None));
        assert_eq!(
            check_sshd(address, CHECK_TIMEOUT),
            Ok(Some(format!("sends no SSH banner on port {}", address.port())))
        );
        server.join().unwrap();
        assert_eq!(check_sshd(address, CHECK_TIMEOUT), Ok(Some(format!("refuses port {}", address.port()))));
    }

    #[test]
    fn sshd_timeout_is_not_a_refusal() {
        // The kernel ignores connection attempts while the listener's backlog is full.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        socket2::SockRef::from(&listener).listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let _queued = TcpStream::connect(address).unwrap();

        let outcome = check_sshd(address, Duration::from_millis(100));
        assert_eq!(outcome, Ok(Some(format!("does not answer on port {}", address.port()))));
    }

    #[test]
    fn blocked_directory_check_spawns_no_second_thread() {
        let (answer, outcome) = channel::bounded(1);
        let mut check = DirCheck { path: "/proc".into(), pending_outcome: Some(outcome) };
        assert_eq!(check.run(&machine()), Err("/proc does not respond".to_owned()));
        answer.send(Ok(Some("full".to_owned()))).unwrap();
        assert_eq!(check.run(&machine()), Ok(Some("full".to_owned())));
        assert_eq!(check.run(&machine()), Ok(None));
    }

    #[test]
    fn missing_or_inaccessible_directory_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(DirCheck::new(dir.path().join("missing")).run(&machine()).is_err());
        fs::set_permissions(&dir, std::os::unix::fs::PermissionsExt::from_mode(0o000)).unwrap();
        assert!(DirCheck::new(dir.path().to_owned()).run(&machine()).is_err());
    }

    #[test]
    fn swap_check_detects_thrashing() {
        let pressure =
            |full: &str| format!("some avg10=99.00 avg60=0 avg300=0 total=1\nfull avg10={full} avg60=0 total=1\n");
        assert_eq!(check_thrashing(&pressure("3.10")), Ok(None));
        assert_eq!(
            check_thrashing(&pressure("41.70")),
            Ok(Some("all tasks stalled on memory 42 % of the time".to_owned()))
        );
        assert!(check_thrashing("").is_err());
        assert_eq!(check_disk_space(Path::new("/proc")), Ok(None), "a file system without blocks is not full");
    }
}
