//! Finds the MPI settings that the user or the site has made, so that peermon only fills the gaps.
//!
//! Nothing is parsed: the environment, the command, its script and the parameter files are searched for keywords.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{env, fs};

use ipnet::IpNet;

use super::command_line::CommandLine;

/// The default binding of Open MPI 4 and 5. Each version ignores the other's variable. MPICH binds nothing by default.
const OPEN_MPI_4_BINDING_VAR: &str = "OMPI_MCA_hwloc_base_binding_policy";
const OPEN_MPI_5_BINDING_VAR: &str = "PRTE_MCA_hwloc_default_binding_policy";

/// Signs that the user has chosen a binding, which those variables would override. `--bind-to` is absent, because it
/// wins anyway.
///
/// They are spelled as in `MpiSettings`: `--cpus-per-proc` contains `cpus_per_proc`, and `--map-by slot:PE=4` contains
/// `:pe=`. A leading space matches the start of a word, and `binding_policy=` matches an environment variable.
const BINDING_KEYWORDS: &[&str] = &[
    "binding_policy=",
    " hwloc_base_binding_policy",
    " hwloc_default_binding_policy",
    "bind_to_core",
    "bind_to_socket",
    "rankfile",
    ":pe=",
    ",pe=",
    " pe_list=",
    "cpus_per_proc",
    "cpus_per_rank",
];

/// Signs of `bindto`, the newer name of Open MPI 5's parameter, which Open MPI 4 ignores. `bindto=` counts only with a
/// policy, because scripts also use that name for an address.
const BINDTO_KEYWORDS: &[&str] =
    &["mca_bindto", " bindto ", " bindto=core", " bindto=hwthread", " bindto=numa", " bindto=package"];

/// These name more parameter files, which could set anything. `__tune` is the normalised form of `--tune`.
const PARAMETER_FILE_KEYWORDS: &[&str] = &["mca_base_param_file", "mca_base_envar_file", "__tune "];

/// A larger file is data, not a script or a parameter file.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// All text that can configure MPI for a command, in lower case, with `_` for `-` and a space before each word.
pub(crate) struct MpiSettings(String);

impl MpiSettings {
    /// Reads this process's environment with `overrides`, the parameter files, `command` and its script.
    pub fn read(overrides: &[(OsString, OsString)], command: &[OsString]) -> Self {
        let variables: BTreeMap<OsString, OsString> = env::vars_os().chain(overrides.iter().cloned()).collect();
        let path_in = |name: &str| variables.get(OsStr::new(name)).map(PathBuf::from);
        let find_program = |name: &OsStr| {
            env::split_paths(&path_in("PATH")?).map(|directory| directory.join(name)).find(|path| path.is_file())
        };
        let words: Vec<String> = command.iter().map(|word| word.display().to_string()).collect();
        let script = CommandLine::parse(command).and_then(|line| line.target_index()).map(|index| &command[index]);
        let program = script.and_then(|name| find_program(name));

        // The site's parameter files are in `PREFIX/etc` for an installation whose launcher is `PREFIX/bin/mpirun`. The
        // command's own program is tried too, because it may be the launcher of another installation.
        let launchers = find_program("mpirun".as_ref()).into_iter().chain(program.clone()).flat_map(fs::canonicalize);
        let prefixes = launchers.filter_map(|path| Some(path.parent()?.parent()?.to_owned()));
        let site_directories = prefixes
            .chain(path_in("OPAL_PREFIX"))
            .map(|prefix| prefix.join("etc"))
            .chain(path_in("MPI_SYSCONFIG"))
            .chain(["/etc/openmpi", "/etc/prte"].map(PathBuf::from));

        // The second word may be the script of an unknown interpreter.
        let mut files: BTreeSet<PathBuf> =
            command.iter().take(2).chain(script).map(PathBuf::from).chain(program).collect();
        for directory in site_directories {
            files.extend(["openmpi-mca-params.conf", "prte-mca-params.conf"].map(|name| directory.join(name)));
        }
        if let Some(home) = path_in("HOME") {
            files.extend([".openmpi", ".prte"].map(|name| home.join(name).join("mca-params.conf")));
        }

        let mut parts: Vec<String> = files.iter().filter_map(|path| read_without_comments(path)).collect();
        parts.extend(words);
        parts.extend(variables.iter().map(|(name, value)| format!("{}={}", name.display(), value.display())));
        let text = format!(" {}", parts.join(" "));
        Self(text.to_ascii_lowercase().replace('-', "_").replace(char::is_whitespace, " "))
    }

    /// Whether a setting contains one of `keywords`, or might.
    pub fn mentions(&self, keywords: &[&str]) -> bool {
        keywords.iter().chain(PARAMETER_FILE_KEYWORDS).any(|keyword| self.0.contains(keyword))
    }

    /// The variables that adapt Open MPI to a shared host. By default it binds every job from core 0, and a waiting rank
    /// spins on the CPU that another rank needs.
    pub fn shared_host_variables(&self) -> Vec<(&'static str, &'static str)> {
        let mut variables = Vec::new();
        if !self.mentions(BINDING_KEYWORDS) {
            variables.push((OPEN_MPI_4_BINDING_VAR, "none"));
            if !self.mentions(BINDTO_KEYWORDS) {
                variables.push((OPEN_MPI_5_BINDING_VAR, "none"));
            }
        }
        if !self.mentions(&["mpi_yield_when_idle"]) {
            variables.push(("OMPI_MCA_mpi_yield_when_idle", "1"));
        }
        variables
    }
}

/// Covers the addresses with as few subnets as possible, and then makes those as small as possible. All have one size, from
/// /16 to /24. For example, 10.0.0.5 and 10.0.1.5 give 10.0.0.0/23. Open MPI does not need the real netmasks.
///
/// A subnet is larger than /24 only if it contains none of the `avoided` addresses.
pub(crate) fn covering_subnets(addresses: &[IpAddr], avoided: &[IpAddr]) -> String {
    let subnets = |length| -> BTreeSet<IpNet> {
        addresses.iter().flat_map(|address| IpNet::new(*address, length)).map(|subnet| subnet.trunc()).collect()
    };
    let is_clear =
        |subnet: &IpNet| subnet.prefix_len() == 24 || !avoided.iter().any(|address| subnet.contains(address));
    let covers = (16..=24).rev().map(subnets).filter(|cover| cover.iter().all(is_clear));
    let fewest = covers.min_by_key(BTreeSet::len).unwrap_or_default();
    fewest.iter().map(IpNet::to_string).collect::<Vec<_>>().join(",")
}

/// Reads a small regular file. Pipes, devices and files in /proc, whose size is zero, are skipped, because reading them
/// could block or take the job's input.
fn read_without_comments(path: &Path) -> Option<String> {
    fs::metadata(path).ok().filter(|file| file.is_file() && (1..=FILE_BYTES_MAX).contains(&file.len()))?;
    let text = fs::read_to_string(path).ok()?;
    Some(text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#')).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_leave_a_bridge_out() {
        let hosts = [[192, 168, 1, 5], [192, 168, 100, 5]].map(IpAddr::from);
        assert_eq!(covering_subnets(&hosts, &[[172, 17, 0, 1].into()]), "192.168.0.0/17");
        assert_eq!(covering_subnets(&hosts, &[[192, 168, 122, 1].into()]), "192.168.1.0/24,192.168.100.0/24");
    }
}
