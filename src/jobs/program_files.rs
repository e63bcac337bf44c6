//! Notices that a command would run other code on the job's host than on the submitting host.
//!
//! For example, `python` may be another version there. The submitting process describes the files that the command line
//! names. The job's host looks up the same names. It rejects the job if a [`Requirement`] is not met, and warns of
//! other programs that differ, which may be intended.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{NFS_SUPER_MAGIC, statfs};
use serde::{Deserialize, Serialize};

use super::frames::{JobEnd, JobSpec};
use super::named_files::{Lookup, NamedFiles, is_path};
use super::{checksum, paths};
use crate::launch::command_line::is_interpreter;
use crate::os::fs::nfs;
use crate::os::process::privileges;

/// The programs in these directories are expected to differ between hosts.
const SYSTEM_DIRECTORIES: [&str; 10] = [
    "/bin",
    "/sbin",
    "/usr/bin",
    "/usr/sbin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/snap/bin",
];

/// How a command refers to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reference {
    /// Searched for in `PATH`.
    Program(OsString),
    /// Relative to the job's directory.
    Script(OsString),
}

/// What must hold for a file on the job's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Requirement {
    /// For a script.
    SameContents,
    /// For the user's own interpreter, whose packages the system's lacks.
    NoSystemProgram,
}

/// What a [`Reference`] resolves to on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProgramFile {
    reference: Reference,
    path: OsString,
    /// The path without symbolic links.
    target: OsString,
    /// The size and CRC-32 of a readable file that a user has installed.
    contents: Option<(u64, u32)>,
    /// Without one, a difference causes only a warning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    requirement: Option<Requirement>,
    /// The checksums of a script as it was submitted and as it is now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    versions: Vec<String>,
}

/// The name and checksum of each of the user's own scripts that a command names, at one time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ScriptVersions(Vec<(OsString, String)>);

impl ScriptVersions {
    pub(super) fn read(spec: &JobSpec) -> Self {
        let names = NamedFiles::find(spec).scripts.into_iter();
        let read = |name: OsString| Some((name.clone(), ProgramFile::find(spec, Reference::Script(name))?.checksum()?));
        Self(names.filter_map(read).collect())
    }

    /// The scripts of which other hosts may have their own copies. Those on NFS are taken to be shared.
    pub(super) fn unshared(&self, spec: &JobSpec) -> Vec<&(OsString, String)> {
        let is_on_nfs = |name: &OsStr| {
            statfs(&Path::new(&spec.directory).join(name)).is_ok_and(|disk| disk.filesystem_type() == NFS_SUPER_MAGIC)
        };
        self.0.iter().filter(|(name, _)| !is_on_nfs(name)).collect()
    }

    fn checksum_of(&self, name: &OsStr) -> Option<&String> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, checksum)| checksum)
    }
}

impl ProgramFile {
    fn find(spec: &JobSpec, reference: Reference) -> Option<Self> {
        // An editor on another host may just have replaced the file.
        let (Reference::Program(name) | Reference::Script(name)) = &reference;
        if matches!(reference, Reference::Script(_)) || is_path(name) {
            nfs::revalidate_parent(&Path::new(&spec.directory).join(name));
        }

        let path = match &reference {
            Reference::Program(name) if paths::is_shell_function(spec, name) => return None,
            Reference::Program(name) => paths::find_executable(spec, name).ok()??,
            Reference::Script(name) => Path::new(&spec.directory).join(name),
        };
        let metadata = nfs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        let target = fs::canonicalize(&path).ok()?;

        // Compare the contents only of files that a user has installed.
        let is_users =
            !is_administered(&metadata) && !is_in_system_directory(&path) && !is_in_system_directory(&target);
        let contents = if is_users { checksum::of_start(&path).ok() } else { None };
        let path: PathBuf = path.components().collect();
        Some(Self {
            reference,
            path: path.into(),
            target: target.into(),
            contents,
            requirement: None,
            versions: Vec::new(),
        })
    }

    fn of_program(spec: &JobSpec, name: OsString, lookup: Lookup) -> Option<Self> {
        let is_checked = lookup == Lookup::Certain && is_interpreter(&name);
        let file = Self::find(spec, Reference::Program(name))?;
        let is_required = is_checked && !is_in_system_directory(file.path.as_ref());
        Some(Self { requirement: is_required.then_some(Requirement::NoSystemProgram), ..file })
    }

    /// Returns `None` unless this host has the script as the user's own, or had it at the submission.
    fn of_script(spec: &JobSpec, name: OsString, submitted: &ScriptVersions) -> Option<Self> {
        let current = Self::find(spec, Reference::Script(name.clone()));
        let mut versions: Vec<String> = current.iter().filter_map(Self::checksum).collect();
        versions.extend(submitted.checksum_of(&name).cloned());
        if versions.is_empty() {
            return None;
        }

        let file = current.unwrap_or_else(|| Self {
            path: name.clone(),
            target: name.clone(),
            reference: Reference::Script(name),
            contents: None,
            requirement: None,
            versions: Vec::new(),
        });
        Some(Self { requirement: Some(Requirement::SameContents), versions, ..file })
    }

    fn checksum(&self) -> Option<String> {
        self.contents?;
        checksum::of_file(self.path.as_ref()).ok()
    }

    /// Why this host's file does not meet the requirement of the `submitted` one, if it does not.
    fn violation_of(&self, submitted: &Self) -> Option<String> {
        match submitted.requirement? {
            Requirement::NoSystemProgram if is_in_system_directory(self.path.as_ref()) => {
                self.difference_from(submitted)
            }
            Requirement::NoSystemProgram => None,
            Requirement::SameContents => {
                (!submitted.versions.contains(&self.checksum()?)).then(|| self.describe_other_contents())
            }
        }
    }

    fn describe_other_contents(&self) -> String {
        format!("{} differs from the file on the submitting host", self.path.display())
    }

    fn difference_from(&self, submitted: &Self) -> Option<String> {
        let (Reference::Program(name) | Reference::Script(name)) = &self.reference;
        let contrast = |verb: &str, here: &OsStr, there: &OsStr| {
            format!(
                "{} {verb} {} on this host, but {} on the submitting host",
                name.display(),
                here.display(),
                there.display()
            )
        };

        if is_in_system_directory(self.path.as_ref()) && is_in_system_directory(submitted.path.as_ref()) {
            return None;
        }
        if self.path != submitted.path {
            return Some(contrast("is", &self.path, &submitted.path));
        }
        // A virtual environment has packages only for the version of Python that created it.
        if Path::new(&self.target).file_name() != Path::new(&submitted.target).file_name() {
            return Some(contrast("resolves to", &self.target, &submitted.target));
        }
        if self.contents? != submitted.contents? {
            return Some(self.describe_other_contents());
        }
        None
    }
}

/// Describes the programs and scripts that the command names.
pub(super) fn describe(spec: &JobSpec, submitted: &ScriptVersions) -> Vec<ProgramFile> {
    let NamedFiles { programs, scripts, .. } = NamedFiles::find(spec);
    let programs = programs.into_iter().filter_map(|(name, lookup)| ProgramFile::of_program(spec, name, lookup));
    let scripts = scripts.into_iter().filter_map(|name| ProgramFile::of_script(spec, name, submitted));
    programs.chain(scripts).collect()
}

/// Fails if a file on this host violates its requirement. A missing file is left for the command to report.
pub(super) fn check(spec: &JobSpec) -> Result<(), JobEnd> {
    for submitted in spec.program_files.iter().filter(|file| file.requirement.is_some()) {
        if let Some(file) = ProgramFile::find(spec, submitted.reference.clone())
            && let Some(difference) = file.violation_of(submitted)
        {
            return Err(JobEnd::OtherProgram(difference));
        }
    }
    Ok(())
}

/// One warning about the programs that differ from the caller's, but that [`check`] accepts.
pub(super) fn find_differences(spec: &JobSpec) -> Option<String> {
    let mut differences = Vec::new();
    for submitted in spec.program_files.iter().filter(|file| file.requirement != Some(Requirement::SameContents)) {
        if let Some(file) = ProgramFile::find(spec, submitted.reference.clone())
            && file.violation_of(submitted).is_none()
            && let Some(difference) = file.difference_from(submitted)
            && !differences.contains(&difference)
        {
            differences.push(difference);
        }
    }
    if differences.is_empty() { None } else { Some(differences.join("; ")) }
}

fn is_in_system_directory(path: &Path) -> bool {
    SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// A file of root counts as the administrator's, unless root is the user.
pub(super) fn is_administered(file: &fs::Metadata) -> bool {
    file.uid() == 0 && privileges::current_uid() != 0
}
