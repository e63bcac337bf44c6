//! The built-in health checks. A check that cannot determine its result does not count as failing.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::{Statvfs, statvfs};
use procfs::process::MountInfo;

use super::machine::{ThisMachine, read};
use crate::os::process::tool;

/// The timeout for sshd and timedatectl.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// A file system with a smaller percentage free counts as full.
const FREE_PERCENT_MIN: u64 = 2;

/// The memory pressure (PSI `full`, in percent) at which a host counts as thrashing.
const THRASHES_AT: f64 = 20.0;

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

/// The problem found, if any, or the reason why the check could not run.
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
    pub fn run(self, machine: &ThisMachine) -> CheckOutcome {
        match self {
            Self::Sshd => greets(SocketAddr::from((Ipv4Addr::LOCALHOST, SSH_PORT))),
            Self::Disk => full(&["/", "/tmp"]),
            Self::ReadOnly => {
                read_only_root(&read(&machine.proc.join("self/mountinfo")).ok_or("cannot read mountinfo")?)
            }
            Self::Gpu => Err("the GPU check needs a running daemon".to_owned()),
            Self::Swap => thrashes(
                &read(&machine.proc.join("pressure/memory")).ok_or("the kernel does not report memory pressure")?,
            ),
            Self::Clock => {
                let said = tool::ask("timedatectl", &["show", "-p", "NTPSynchronized", "--value"], ANSWER_MAX);
                match said.as_deref().map(str::trim) {
                    Some("yes") => Ok(None),
                    Some("no") => Ok(Some("not synchronised with a time server".to_owned())),
                    _ => Err("cannot get the synchronisation status from timedatectl".to_owned()),
                }
            }
            Self::Reboot => Ok(machine.run.join("reboot-required").exists().then(|| "a reboot is required".to_owned())),
        }
    }
}

const SSH_PORT: u16 = 22;

fn greets(at: SocketAddr) -> CheckOutcome {
    let wrong = |what: &str| Ok(Some(format!("{what} port {}", at.port())));
    let Ok(mut stream) = TcpStream::connect_timeout(&at, ANSWER_MAX) else { return wrong("refuses") };
    let mut greeting = [0; 4];
    let read = stream.set_read_timeout(Some(ANSWER_MAX)).and_then(|()| stream.read_exact(&mut greeting));
    if read.is_ok() && greeting == *b"SSH-" { Ok(None) } else { wrong("sends no SSH banner on") }
}

fn volume(path: &str) -> Result<Statvfs, String> {
    statvfs(Path::new(path)).map_err(|errno| format!("cannot read the free space of {path}: {errno}"))
}

/// Reads the superblock options. The mount's own flags, and so `statvfs`, always report read-only under systemd's
/// `ProtectSystem=strict`. After an error, ext4 in recent kernels shows `emergency_ro` instead of `ro`.
fn read_only_root(mountinfo: &str) -> CheckOutcome {
    let mut mounts = mountinfo.lines().rev().filter(|line| line.split(' ').nth(4) == Some("/"));
    let root = mounts.find_map(|line| MountInfo::from_line(line).ok()).ok_or("mountinfo does not list /")?;
    let is_read_only = ["ro", "emergency_ro"].iter().any(|option| root.super_options.contains_key(*option));
    Ok(is_read_only.then(|| "/ is read-only".to_owned()))
}

fn full(paths: &[&str]) -> CheckOutcome {
    for path in paths {
        let volume = volume(path)?;
        let (free, all) = (volume.blocks_available(), volume.blocks());
        if all > 0 && free * 100 < all * FREE_PERCENT_MIN {
            return Ok(Some(format!("{path} is full")));
        }
    }
    Ok(None)
}

fn thrashes(pressure: &str) -> CheckOutcome {
    let full =
        pressure.lines().find_map(|line| line.strip_prefix("full avg10=")?.split(' ').next()?.parse::<f64>().ok());
    let full = full.ok_or("the kernel does not report memory pressure")?;
    Ok((full >= THRASHES_AT).then(|| format!("all tasks stalled on memory {full:.0} % of the time")))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn readonly_follows_the_superblock() {
        let check = |options: &str| {
            let others = "1 1 0:2 / / rw - rootfs rootfs rw\n30 22 7:0 / /snap/a ro - squashfs /dev/loop0 ro";
            read_only_root(&format!("{others}\n22 1 8:1 / / ro,nosuid - ext4 /dev/sda1 {options}\n"))
        };
        assert_eq!(check("rw,errors=remount-ro"), Ok(None));
        assert!(check("ro,errors=remount-ro").unwrap().is_some());
        assert!(check("rw,emergency_ro").unwrap().is_some());
        assert!(read_only_root("").is_err());
    }

    #[test]
    fn an_sshd_that_refuses_or_does_not_greet_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let greeted = thread::spawn(move || {
            for words in ["SSH-2.0-OpenSSH\r\n", "HTTP/1.1 400\r\n"] {
                listener.accept().unwrap().0.write_all(words.as_bytes()).unwrap();
            }
        });
        assert_eq!(greets(at), Ok(None));
        assert_eq!(greets(at), Ok(Some(format!("sends no SSH banner on port {}", at.port()))));
        greeted.join().unwrap();
        assert_eq!(greets(at), Ok(Some(format!("refuses port {}", at.port()))));
    }

    #[test]
    fn a_machine_that_only_swaps_is_found_and_silence_is_no_failure() {
        let pressure =
            |full: &str| format!("some avg10=99.00 avg60=0 avg300=0 total=1\nfull avg10={full} avg60=0 total=1\n");
        assert_eq!(thrashes(&pressure("3.10")), Ok(None));
        assert_eq!(thrashes(&pressure("41.70")), Ok(Some("all tasks stalled on memory 42 % of the time".to_owned())));
        assert!(thrashes("").is_err());
        assert_eq!(full(&["/proc"]), Ok(None), "a file system without blocks is not full");
    }
}
