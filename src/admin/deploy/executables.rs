//! Selects the executable for a host: this one if it is compatible, or else a portable build (`packaging/build
//! portable`).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::{env, fs};

use super::VERSION;
use super::error::HostError;
use super::host_profile::HostProfile;
use crate::cli::exit::{Exit, Failure};
use crate::os::process::privileges;

/// Portable builds require glibc 2.17.
const OLDEST_GLIBC: u32 = 17;

/// Architectures that have portable builds.
const PORTABLE: [&str; 2] = ["x86_64", "aarch64"];

/// The executables available for deployment.
pub(crate) struct Programs {
    own: Arc<Vec<u8>>,
    /// `uname -sm` of this machine.
    system: String,
    /// The glibc minor version that this executable requires, if any.
    glibc: Option<u32>,
    /// The portable builds that are both needed and available, by file name suffix.
    portable: BTreeMap<String, Arc<Vec<u8>>>,
}

impl Programs {
    /// Loads the executables that `hosts` need.
    pub fn for_hosts<'a>(hosts: impl Iterator<Item = &'a HostProfile>) -> Result<Self, Failure> {
        let own = own_program()?;
        let glibc = needed_glibc(&own);
        let mut programs = Self { own: Arc::new(own), system: own_system()?, glibc, portable: BTreeMap::new() };
        let folders = portable_folders();
        for kind in hosts.filter(|host| !programs.runs_on(host)).filter_map(portable_kind).collect::<Vec<_>>() {
            // The static build is a fallback for the glibc build.
            for kind in [kind.clone(), kind.replace("-gnu", "-musl")] {
                let name = format!("peermon-{VERSION}-{kind}");
                if let Some(program) = folders.iter().find_map(|folder| read_trusted(&folder.join(&name))) {
                    programs.portable.entry(kind).or_insert_with(|| Arc::new(program));
                }
            }
        }
        Ok(programs)
    }

    /// The executable that runs on `host`.
    pub fn fitting(&self, host: &HostProfile) -> Result<Arc<Vec<u8>>, HostError> {
        if self.runs_on(host) {
            return Ok(Arc::clone(&self.own));
        }
        let kind = portable_kind(host);
        let portable =
            |kind: &String| self.portable.get(kind).or_else(|| self.portable.get(&kind.replace("-gnu", "-musl")));
        if let Some(program) = kind.as_ref().and_then(portable) {
            return Ok(Arc::clone(program));
        }
        let (there, here) = match self.glibc {
            Some(needed) if host.system == self.system => {
                let library = host.glibc.map_or("no glibc".to_owned(), |minor| format!("glibc 2.{minor}"));
                (format!("{} with {library}", host.system), format!("glibc 2.{needed} or newer"))
            }
            Some(_) | None => (host.system.clone(), self.system.clone()),
        };
        Err(HostError::System { there, here, build: kind.map(|kind| kind.replacen('-', "-unknown-", 1)) })
    }

    fn runs_on(&self, host: &HostProfile) -> bool {
        host.system == self.system && self.glibc.is_none_or(|needed| host.glibc.is_some_and(|there| there >= needed))
    }
}

/// The file name suffix of the portable build for `host`.
fn portable_kind(host: &HostProfile) -> Option<String> {
    let machine = host.system.strip_prefix("Linux ").filter(|machine| PORTABLE.contains(machine))?;
    let library = if host.glibc.is_some_and(|there| there >= OLDEST_GLIBC) { "gnu" } else { "musl" };
    Some(format!("{machine}-linux-{library}"))
}

/// Search path for portable builds: the package location, then this executable's directory.
fn portable_folders() -> Vec<PathBuf> {
    let program = env::current_exe().unwrap_or_default();
    let beside = program.parent().unwrap_or(Path::new("/")).to_owned();
    vec![beside.join("../lib/peermon/portable"), beside]
}

/// Reads an executable that only root or this user can modify, because it will run as this user on every host.
fn read_trusted(path: &Path) -> Option<Vec<u8>> {
    // Opening a FIFO would block.
    let mut file = path.is_file().then(|| File::open(path).ok())??;
    let about = file.metadata().ok()?;
    let is_trusted = about.is_file() && [0, privileges::own_uid()].contains(&about.uid()) && about.mode() & 0o022 == 0;
    let mut program = Vec::new();
    file.read_to_end(&mut program).ok().filter(|_| is_trusted)?;
    Some(program)
}

/// The highest glibc minor version among the NUL-terminated symbol versions in `program`.
fn needed_glibc(program: &[u8]) -> Option<u32> {
    const BEFORE: &[u8] = b"GLIBC_";
    /// Longest text after "2.", as in 2.17.1.
    const LONGEST: usize = 5;
    let places = program.windows(BEFORE.len()).enumerate().filter(|(_, bytes)| *bytes == BEFORE);
    let versions = places.filter_map(|(place, _)| {
        let version = program[place + BEFORE.len()..].strip_prefix(b"2.")?;
        let end = version.iter().position(|byte| *byte == 0).filter(|end| *end <= LONGEST)?;
        let digits = version[..end].iter().take_while(|byte| byte.is_ascii_digit());
        digits.map(|digit| u32::from(digit - b'0')).reduce(|number, digit| number * 10 + digit)
    });
    versions.max()
}

fn own_system() -> Result<String, Failure> {
    let output = Command::new("uname").arg("-sm").output().map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot run uname ({error})"), "check that /bin is in your PATH")
    })?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Reads the running executable, even if its file has been replaced.
fn own_program() -> Result<Vec<u8>, Failure> {
    fs::read("/proc/self/exe").map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot read /proc/self/exe ({error})"), "check that /proc is mounted")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::deploy::remote::RemoteReply;

    /// A host with the given platform.
    fn host(system: &str, libc: &str) -> HostProfile {
        let said =
            format!("peermon-net system {system}\npeermon-net uid 1\npeermon-net folder /f\npeermon-net libc {libc}\n");
        HostProfile::read(RemoteReply::read(said.as_bytes())).unwrap()
    }

    /// Checks the selection, given an executable that needs glibc 2.34 and portable builds for x86_64.
    #[track_caller]
    fn check(system: &str, libc: &str, expected: Result<&str, (&str, &str)>) {
        let portable = ["x86_64-linux-gnu", "x86_64-linux-musl"];
        let portable = portable.map(|kind| (kind.to_owned(), Arc::new(kind.as_bytes().to_vec()))).into();
        let own = Arc::new(b"own".to_vec());
        let programs = Programs { own, system: "Linux x86_64".into(), glibc: Some(34), portable };
        match (programs.fitting(&host(system, libc)), expected) {
            (Ok(program), Ok(expected)) => assert_eq!(String::from_utf8_lossy(&program), expected),
            (Err(error), Err((what, hint))) => {
                assert_eq!(error.what(), what);
                let said = error.hint(&"node1".parse().unwrap());
                assert!(said.contains(hint), "{said}");
            }
            (found, _) => panic!("{system} {libc}: {found:?}"),
        }
    }

    #[test]
    fn a_host_gets_the_program_that_runs_there_or_it_is_said_which_one_to_build() {
        check("Linux x86_64", "glibc 2.34", Ok("own"));
        check("Linux x86_64", "ldd (Debian GLIBC 2.36-9+deb12u10) 2.36", Ok("own"));
        check("Linux x86_64", "glibc 2.31", Ok("x86_64-linux-gnu"));
        check("Linux x86_64", "glibc 2.12", Ok("x86_64-linux-musl"));
        check("Linux x86_64", "musl libc (x86_64)", Ok("x86_64-linux-musl"));
        check("Linux x86_64", "sh: ldd: not found", Ok("x86_64-linux-musl"));
        let arm = "the host runs Linux aarch64, but this executable requires Linux x86_64";
        check("Linux aarch64", "glibc 2.36", Err((arm, "packaging/build portable aarch64-unknown-linux-gnu")));
        check("Linux aarch64", "", Err((arm, "packaging/build portable aarch64-unknown-linux-musl")));
        let other = "the host runs FreeBSD amd64, but this executable requires Linux x86_64";
        check("FreeBSD amd64", "", Err((other, "build peermon on that platform")));
    }

    #[test]
    fn the_oldest_glibc_is_read_off_the_program() {
        assert_eq!(
            needed_glibc(b"..GLIBC_2.2.5\0GLIBC_2.17\0GLIBC_2.9\0GLIBC_2.99 GLIBC_2.x GLIBC_PRIVATE\0"),
            Some(17)
        );
        assert_eq!(needed_glibc(b"GLIBC_"), None);
    }
}
