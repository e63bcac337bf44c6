//! Notices that a command would run other code on the job's host than on the submitting host.
//!
//! For example, `python` may be another version there. The submitting process describes the files that the command line
//! names. The job's host looks up the same names, and warns of differences.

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
use crate::launch::script_position;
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

/// Words of a shell that can precede a program.
const SHELL_KEYWORDS: &str = "exec command if then else elif while until do ! {";

/// Programs whose arguments name another program.
const WRAPPERS: &str =
    "env nice ionice nohup time timeout stdbuf setsid flock taskset numactl xargs parallel mpirun mpiexec";

const SCRIPT_EXTENSIONS: &str = "py sh bash R r jl pl rb js lua m jar";

/// Bounds the lookups for a long command line, whose later words are usually data.
const WORDS_MAX: usize = 24;
const COMMANDS_MAX: usize = 12;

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

        // Compare the contents only of files that a user has installed. A file of root counts as the administrator's,
        // unless root is the user.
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

/// Describes the command's programs, then their `#!` interpreters, and then its first script argument.
pub(super) fn describe(spec: &JobSpec) -> Vec<ProgramFile> {
    let commands = split_commands(&spec.command);
    let mut files: Vec<ProgramFile> = commands.iter().flat_map(|words| find_programs(spec, words)).collect();

    let lines: Vec<Vec<OsString>> = files.iter().map(|file| paths::interpreter_words(file.path.as_ref())).collect();
    for words in lines.iter().flat_map(|line| split_commands(line)) {
        files.extend(find_programs(spec, &words));
    }

    let pairs = commands.iter().flat_map(|words| words.windows(2));
    let mut scripts = pairs.filter(|pair| is_script_argument(pair[0], pair[1]));
    files.extend(scripts.find_map(|pair| ProgramFile::find(spec, Reference::Script(pair[1].to_owned()))));
    files
}

/// The program of one command, with its wrappers. Its arguments are not looked up, because they may be data on a slow server.
fn find_programs(spec: &JobSpec, words: &[&OsStr]) -> Vec<ProgramFile> {
    let mut files = Vec::new();
    let mut follows_wrapper = false;
    for word in words.iter().copied().filter(|word| !is_assignment(word) && !is_named_in(SHELL_KEYWORDS, word)) {
        let file = ProgramFile::find(spec, Reference::Program(word.to_owned()));
        // After a wrapper, a word that names no program is its argument, like the `10` in `timeout 10 python`.
        let is_wrapper_argument = follows_wrapper && file.is_none();
        files.extend(file);

        if !is_named_in(WRAPPERS, word) && !is_wrapper_argument {
            break;
        }
        follows_wrapper = true;
    }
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

/// The words, without options, of the command line and of each command that it passes to `sh -c`.
fn split_commands(arguments: &[OsString]) -> Vec<Vec<&OsStr>> {
    let script_index = (0..arguments.len().min(WORDS_MAX)).find(|index| expects_shell_command(&arguments[..*index]));
    let (outer, rest) = arguments.split_at(script_index.unwrap_or(arguments.len()));

    let mut commands: Vec<Vec<&OsStr>> = vec![outer.iter().map(OsString::as_os_str).collect()];
    if let Some(script) = rest.first() {
        for command in script.as_bytes().split(|byte| b"\n;&|()".contains(byte)) {
            commands.push(command.split(|byte| b" \t'\"".contains(byte)).map(OsStr::from_bytes).collect());
        }
    }

    for words in &mut commands {
        words.retain(|word| !word.is_empty() && !is_option(word));
        words.truncate(WORDS_MAX);
    }
    commands.retain(|words| !words.is_empty());
    commands.truncate(COMMANDS_MAX);
    commands
}

/// Whether the next argument is a command for a shell on this host. That is true after `bash -l -ec` or `nice sh -c`,
/// but not after `docker run IMAGE sh -c`.
fn expects_shell_command(arguments: &[OsString]) -> bool {
    let [program, .., option] = arguments else { return false };
    // The last word that is no option must be the shell. In `bash -o pipefail -c`, `pipefail` belongs to an option.
    let last_program = arguments.iter().rfind(|word| !is_option(word) && *word != "pipefail");

    matches!(option.as_bytes(), [b'-', b'c'] | [b'-', b'a'..=b'z', .., b'c'])
        && last_program.is_some_and(|word| is_shell(word))
        && (is_shell(program) || is_named_in(WRAPPERS, program))
}

fn is_shell(word: &OsStr) -> bool {
    word.to_str().is_some_and(script_position::is_shell) || is_named_in("fish", word)
}

fn is_option(word: &OsStr) -> bool {
    word.as_bytes().starts_with(b"-")
}

/// Whether `word` has a `=` before any `/`. `DIR=/tmp` is an assignment, but `./lr=0.1/run` is a path.
fn is_assignment(word: &OsStr) -> bool {
    word.as_bytes().iter().find(|byte| b"=/".contains(byte)) == Some(&b'=')
}

fn is_script_argument(previous_word: &OsStr, word: &OsStr) -> bool {
    is_shell(previous_word)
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
