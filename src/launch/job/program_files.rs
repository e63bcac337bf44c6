//! Notices that a command would run other code on the job's host than on the submitting host.
//!
//! The caller describes the programs and the script that the command line names, with their `#!` interpreters. The
//! supervisor looks up the same names and compares.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use flate2::CrcReader;
use serde::{Deserialize, Serialize};

use super::frames::JobSpec;
use super::paths;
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

const SHELLS: &str = "sh bash dash zsh ksh csh tcsh fish";

/// Programs whose arguments name another program.
const WRAPPERS: &str =
    "env nice ionice nohup time timeout stdbuf setsid flock taskset numactl xargs parallel mpirun mpiexec";

const SCRIPT_EXTENSIONS: &str = "py sh bash R r jl pl rb js lua m jar";

/// Bounds the lookups for a long command line, whose later words are usually data.
const WORDS_MAX: usize = 24;

/// Covers a whole script, and the build id of a large executable.
const CHECKSUM_BYTES_MAX: u64 = 1 << 20;

/// How a command refers to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reference {
    /// Searched for in `PATH`.
    Program(OsString),
    /// Relative to the job's directory.
    Script(OsString),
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
}

impl ProgramFile {
    fn find(spec: &JobSpec, reference: Reference) -> Option<Self> {
        let path = match &reference {
            Reference::Program(name) if paths::is_shell_function(spec, name) => return None,
            Reference::Program(name) => paths::find_executable(spec, name).ok()??,
            Reference::Script(name) => Path::new(&spec.directory).join(name),
        };
        let metadata = nfs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        let target = fs::canonicalize(&path).ok()?;

        let is_administered = metadata.uid() == 0 && privileges::current_uid() != 0;
        let contents = if is_administered || is_in_system_directory(&path) || is_in_system_directory(&target) {
            None
        } else {
            checksum(&path).ok().map(|sum| (metadata.len(), sum))
        };
        let path: PathBuf = path.components().collect();
        Some(Self { reference, path: path.into(), target: target.into(), contents })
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
            return Some(format!("{} differs from the file on the submitting host", self.path.display()));
        }
        None
    }
}

/// Describes the files that the command would run on this host.
pub(super) fn describe(spec: &JobSpec) -> Vec<ProgramFile> {
    let Some(program) = spec.command.first() else { return Vec::new() };
    let find_program = |name: &OsStr| ProgramFile::find(spec, Reference::Program(name.to_owned()));
    let words = command_words(&spec.command);

    let runs_arguments = is_named_in(WRAPPERS, program) || spec.command.windows(2).take(3).any(is_shell_command_option);
    let program_count = if runs_arguments { words.len() } else { 1 };
    let mut files: Vec<ProgramFile> = words.iter().take(program_count).filter_map(|word| find_program(word)).collect();

    let interpreters: Vec<OsString> =
        files.iter().flat_map(|file| paths::interpreter_words(file.path.as_ref())).collect();
    files.extend(interpreters.iter().filter_map(|name| find_program(name)));

    let mut scripts = words.windows(2).filter(|pair| is_script_argument(pair[0], pair[1]));
    files.extend(scripts.find_map(|pair| ProgramFile::find(spec, Reference::Script(pair[1].to_owned()))));
    files
}

/// One warning about all files that differ from the caller's. A missing file is left for the command to report.
pub(super) fn find_differences(spec: &JobSpec) -> Option<String> {
    let mut differences = Vec::new();
    for submitted in &spec.program_files {
        if let Some(file) = ProgramFile::find(spec, submitted.reference.clone())
            && let Some(difference) = file.difference_from(submitted)
            && !differences.contains(&difference)
        {
            differences.push(difference);
        }
    }
    if differences.is_empty() { None } else { Some(differences.join("; ")) }
}

/// The program and its arguments without options. The command of `sh -c` is split into its words.
fn command_words(command: &[OsString]) -> Vec<&OsStr> {
    let mut words = Vec::new();
    for (index, argument) in command.iter().enumerate() {
        if index >= 2 && is_shell_command_option(&command[index - 2..index]) {
            words.extend(argument.as_bytes().split(|byte| b" \t\n;&|()'\"".contains(byte)).map(OsStr::from_bytes));
        } else {
            words.push(argument.as_os_str());
        }
    }
    words.retain(|word| !word.is_empty() && !word.as_bytes().starts_with(b"-"));
    words.truncate(WORDS_MAX);
    words
}

/// Whether `pair` is like `sh -c` or `bash -ec`.
fn is_shell_command_option(pair: &[OsString]) -> bool {
    is_named_in(SHELLS, &pair[0]) && matches!(pair[1].as_bytes(), [b'-', .., b'c'])
}

fn is_script_argument(previous_word: &OsStr, word: &OsStr) -> bool {
    is_named_in(SHELLS, previous_word)
        || is_named_in("python python3 perl ruby", previous_word)
        || Path::new(word).extension().is_some_and(|extension| is_named_in(SCRIPT_EXTENSIONS, extension))
}

fn is_named_in(names: &str, path: &OsStr) -> bool {
    Path::new(path).file_name().is_some_and(|file_name| names.split(' ').any(|name| file_name == name))
}

fn is_in_system_directory(path: &Path) -> bool {
    SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

fn checksum(path: &Path) -> io::Result<u32> {
    let mut reader = CrcReader::new(File::open(path)?.take(CHECKSUM_BYTES_MAX));
    io::copy(&mut reader, &mut io::sink())?;
    Ok(reader.crc().sum())
}
