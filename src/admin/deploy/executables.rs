//! Selects the executable that `peermon net` copies to a host: this one if it is compatible, or else a *portable build*
//! for that host's architecture and C library. `packaging/build portable` makes those.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::{env, fs};

use sha2::{Digest, Sha256};

use super::VERSION;
use super::error::HostError;
use super::host_profile::{HostProfile, is_older_version};
use crate::cli::exit::{Exit, Failure};
use crate::os::process::{privileges, tool};

/// Portable builds require glibc 2.17.
const GLIBC_MINOR_MIN: u32 = 17;

/// Architectures that have portable builds.
const PORTABLE_ARCHITECTURES: [&str; 2] = ["x86_64", "aarch64"];

/// The executables available for deployment.
pub(crate) struct Executables {
    local_executable: Arc<Vec<u8>>,
    /// `uname -sm` of this machine.
    os_and_arch: String,
    /// The glibc minor version that this executable requires, if any.
    required_glibc_minor: Option<u32>,
    /// The portable builds that are both needed and available, by file name suffix.
    portable_executables: BTreeMap<String, Arc<Vec<u8>>>,
    /// The [`build_id`] of each of these executables.
    build_ids: BTreeSet<String>,
}

impl Executables {
    /// Loads the executables that `hosts` need.
    pub fn for_hosts<'a>(hosts: impl Iterator<Item = &'a HostProfile>) -> Result<Self, Failure> {
        let local_executable = read_current_exe()?;
        let required_glibc_minor = find_required_glibc_minor(&local_executable);
        let os_and_arch = local_platform()?;
        let build_ids = BTreeSet::from([build_id(&local_executable)]);
        let mut executables = Self {
            local_executable: Arc::new(local_executable),
            os_and_arch,
            required_glibc_minor,
            portable_executables: BTreeMap::new(),
            build_ids,
        };

        let dirs = portable_build_dirs();
        let suffixes: Vec<_> = hosts
            .filter(|host| !executables.local_executable_runs_on(host))
            .filter_map(portable_build_suffix)
            .collect();
        for suffix in suffixes {
            // The static build is a fallback for the glibc build.
            for suffix in [suffix.clone(), suffix.replace("-gnu", "-musl")] {
                let name = format!("peermon-{VERSION}-{suffix}");
                if let Some(executable) = dirs.iter().find_map(|dir| read_file_if_trusted(&dir.join(&name))) {
                    executables.portable_executables.entry(suffix).or_insert_with(|| Arc::new(executable));
                }
            }
        }

        executables.build_ids.extend(executables.portable_executables.values().map(|executable| build_id(executable)));
        Ok(executables)
    }

    /// Whether the executable on `host` is missing, older, or another build of this version that can be replaced.
    ///
    /// Any available build counts as current, because hosts that share a home directory may prefer different ones.
    pub fn should_replace_executable_on(&self, host: &HostProfile) -> bool {
        match host.version.as_deref() {
            Some(VERSION) => {
                !host.build_id.as_ref().is_some_and(|build| self.build_ids.contains(build))
                    && self.select_for_host(host).is_ok()
            }
            Some(version) => is_older_version(version, VERSION),
            None => true,
        }
    }

    /// The executable that runs on `host`.
    pub fn select_for_host(&self, host: &HostProfile) -> Result<Arc<Vec<u8>>, HostError> {
        if self.local_executable_runs_on(host) {
            return Ok(Arc::clone(&self.local_executable));
        }

        let suffix = portable_build_suffix(host);
        let find_portable_executable = |suffix: &String| {
            self.portable_executables
                .get(suffix)
                .or_else(|| self.portable_executables.get(&suffix.replace("-gnu", "-musl")))
        };
        if let Some(executable) = suffix.as_ref().and_then(find_portable_executable) {
            return Ok(Arc::clone(executable));
        }

        let (remote, required) = match self.required_glibc_minor {
            Some(required_minor) if host.os_and_architecture == self.os_and_arch => {
                let libc_description =
                    host.glibc_minor.map_or("no glibc".to_owned(), |minor| format!("glibc 2.{minor}"));
                (
                    format!("{} with {libc_description}", host.os_and_architecture),
                    format!("glibc 2.{required_minor} or newer"),
                )
            }
            Some(_) | None => (host.os_and_architecture.clone(), self.os_and_arch.clone()),
        };
        Err(HostError::IncompatiblePlatform {
            remote,
            required,
            target_triple: suffix.map(|suffix| suffix.replacen('-', "-unknown-", 1)),
        })
    }

    fn local_executable_runs_on(&self, host: &HostProfile) -> bool {
        host.os_and_architecture == self.os_and_arch
            && self
                .required_glibc_minor
                .is_none_or(|required_minor| host.glibc_minor.is_some_and(|host_minor| host_minor >= required_minor))
    }
}

/// Identifies an executable by its contents, because different builds can have the same version.
pub(crate) fn build_id(executable: &[u8]) -> String {
    hex::encode(Sha256::digest(executable))
}

/// The file name suffix of the portable build for `host`.
fn portable_build_suffix(host: &HostProfile) -> Option<String> {
    let arch = host.os_and_architecture.strip_prefix("Linux ").filter(|arch| PORTABLE_ARCHITECTURES.contains(arch))?;
    let target_env =
        if host.glibc_minor.is_some_and(|host_minor| host_minor >= GLIBC_MINOR_MIN) { "gnu" } else { "musl" };
    Some(format!("{arch}-linux-{target_env}"))
}

/// Search path for portable builds: the package location, then this executable's directory.
fn portable_build_dirs() -> Vec<PathBuf> {
    let executable = env::current_exe().unwrap_or_default();
    let executable_dir = executable.parent().unwrap_or(Path::new("/")).to_owned();
    vec![executable_dir.join("../lib/peermon/portable"), executable_dir]
}

/// Reads an executable that only root or this user can modify, because it will run as this user on every host.
fn read_file_if_trusted(path: &Path) -> Option<Vec<u8>> {
    // Opening a FIFO would block.
    if !path.is_file() {
        return None;
    }

    let mut file = File::open(path).ok()?;
    let metadata = file.metadata().ok()?;
    let is_trusted =
        metadata.is_file() && [0, privileges::current_uid()].contains(&metadata.uid()) && metadata.mode() & 0o022 == 0;

    let mut executable = Vec::new();
    file.read_to_end(&mut executable).ok()?;
    if is_trusted { Some(executable) } else { None }
}

/// The highest glibc minor version among the NUL-terminated symbol versions in `executable`.
fn find_required_glibc_minor(executable: &[u8]) -> Option<u32> {
    const GLIBC_SYMBOL_PREFIX: &[u8] = b"GLIBC_";
    /// Longest text after "2.", as in 2.17.1.
    const VERSION_LEN_MAX: usize = 5;

    let matches =
        executable.windows(GLIBC_SYMBOL_PREFIX.len()).enumerate().filter(|(_, bytes)| *bytes == GLIBC_SYMBOL_PREFIX);
    let versions = matches.filter_map(|(offset, _)| {
        let version = executable[offset + GLIBC_SYMBOL_PREFIX.len()..].strip_prefix(b"2.")?;
        let end = version.iter().position(|byte| *byte == 0).filter(|end| *end <= VERSION_LEN_MAX)?;
        let digits = version[..end].iter().take_while(|byte| byte.is_ascii_digit());
        digits.map(|digit| u32::from(digit - b'0')).reduce(|number, digit| number * 10 + digit)
    });
    versions.max()
}

fn local_platform() -> Result<String, Failure> {
    let output = tool::run(Command::new("uname").arg("-sm"), tool::DEFAULT_TIMEOUT).map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot run uname ({error})"), "check that /bin is in your PATH")
    })?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Reads the running executable, even if its file has been replaced.
fn read_current_exe() -> Result<Vec<u8>, Failure> {
    fs::read("/proc/self/exe").map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot read /proc/self/exe ({error})"), "check that /proc is mounted")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::deploy::remote::RemoteReply;

    /// A host with the given platform.
    fn host(os_and_arch: &str, libc: &str) -> HostProfile {
        let reply = format!(
            "peermon-net system {os_and_arch}\npeermon-net uid 1\npeermon-net folder /f\npeermon-net libc {libc}\n"
        );
        HostProfile::from_reply(RemoteReply::parse(reply.as_bytes())).unwrap()
    }

    /// An executable that needs glibc 2.34, and portable builds for x86_64. Each one's contents are its name.
    fn executables() -> Executables {
        let suffixes = ["x86_64-linux-gnu", "x86_64-linux-musl"];
        Executables {
            local_executable: Arc::new(b"own".to_vec()),
            os_and_arch: "Linux x86_64".into(),
            required_glibc_minor: Some(34),
            portable_executables: suffixes
                .map(|suffix| (suffix.to_owned(), Arc::new(suffix.as_bytes().to_vec())))
                .into(),
            build_ids: suffixes.iter().chain(&["own"]).map(|name| build_id(name.as_bytes())).collect(),
        }
    }

    #[test]
    fn older_or_differently_built_executable_is_replaced() {
        for (os_and_arch, version, contents, expected) in [
            ("Linux x86_64", None, None, true),
            ("Linux x86_64", Some("1.9.0"), None, true),
            ("Linux x86_64", Some(VERSION), None, true),
            ("Linux x86_64", Some(VERSION), Some("other"), true),
            ("Linux x86_64", Some(VERSION), Some("own"), false),
            ("Linux x86_64", Some(VERSION), Some("x86_64-linux-musl"), false),
            ("Linux x86_64", Some("99.0.0"), Some("other"), false),
            // Only a build that the user made on that platform runs there.
            ("Linux riscv64", Some(VERSION), Some("other"), false),
        ] {
            let (version, build) = (version.map(str::to_owned), contents.map(|text: &str| build_id(text.as_bytes())));
            let host = HostProfile { version, build_id: build, ..host(os_and_arch, "glibc 2.36") };
            assert_eq!(executables().should_replace_executable_on(&host), expected, "{host:?}");
        }
    }

    #[track_caller]
    fn assert_selection(os_and_arch: &str, libc: &str, expected: Result<&str, (&str, &str)>) {
        match (executables().select_for_host(&host(os_and_arch, libc)), expected) {
            (Ok(executable), Ok(expected)) => assert_eq!(String::from_utf8_lossy(&executable), expected),
            (Err(error), Err((message, hint))) => {
                assert_eq!(error.message(), message);
                let actual_hint = error.hint(&"node1".parse().unwrap());
                assert!(actual_hint.contains(hint), "{actual_hint}");
            }
            (result, _) => panic!("{os_and_arch} {libc}: {result:?}"),
        }
    }

    #[test]
    fn executable_is_selected_by_host_architecture_and_libc() {
        assert_selection("Linux x86_64", "glibc 2.34", Ok("own"));
        assert_selection("Linux x86_64", "ldd (Debian GLIBC 2.36-9+deb12u10) 2.36", Ok("own"));
        assert_selection("Linux x86_64", "glibc 2.31", Ok("x86_64-linux-gnu"));
        assert_selection("Linux x86_64", "glibc 2.12", Ok("x86_64-linux-musl"));
        assert_selection("Linux x86_64", "musl libc (x86_64)", Ok("x86_64-linux-musl"));
        assert_selection("Linux x86_64", "sh: ldd: not found", Ok("x86_64-linux-musl"));
        let arm_mismatch_message = "the host runs Linux aarch64, but this executable requires Linux x86_64";
        assert_selection(
            "Linux aarch64",
            "glibc 2.36",
            Err((arm_mismatch_message, "packaging/build portable aarch64-unknown-linux-gnu")),
        );
        assert_selection(
            "Linux aarch64",
            "",
            Err((arm_mismatch_message, "packaging/build portable aarch64-unknown-linux-musl")),
        );
        let freebsd_mismatch_message = "the host runs FreeBSD amd64, but this executable requires Linux x86_64";
        assert_selection("FreeBSD amd64", "", Err((freebsd_mismatch_message, "build peermon on that platform")));
    }

    #[test]
    fn required_glibc_is_read_from_symbol_versions() {
        assert_eq!(
            find_required_glibc_minor(b"..GLIBC_2.2.5\0GLIBC_2.17\0GLIBC_2.9\0GLIBC_2.99 GLIBC_2.x GLIBC_PRIVATE\0"),
            Some(17)
        );
        assert_eq!(find_required_glibc_minor(b"GLIBC_"), None);
    }
}
