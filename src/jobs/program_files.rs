//! Notices that a command would run other code on the job's host than on the submitting host.
//!
//! For example, `python` may be another version there. The submitting process describes the files that the command line
//! names. The job's host looks up the same names. It rejects the job if a [`Requirement`] is not met, and warns of
//! other differences, which may be intended.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use flate2::CrcReader;
use serde::{Deserialize, Serialize};

use super::frames::{JobEnd, JobSpec};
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

/// What must hold for a file on the job's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Requirement {
    /// For a script that an interpreter runs, or that is given by its path.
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
    /// Older supervisors ignore it, and only warn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    requirement: Option<Requirement>,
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
        let contents = if is_users { size_and_checksum(&path).ok() } else { None };
        let path: PathBuf = path.components().collect();
        Some(Self { reference, path: path.into(), target: target.into(), contents, requirement: None })
    }

    /// Describes a program, with what the job's host must have.
    fn of_program(spec: &JobSpec, name: &OsStr) -> Option<Self> {
        let file = Self::find(spec, Reference::Program(name.to_owned()))?;
        let requirement = if is_interpreter(name) {
            (!is_in_system_directory(file.path.as_ref())).then_some(Requirement::NoSystemProgram)
        } else {
            (is_path(name) && !paths::is_compiled(file.path.as_ref())).then_some(Requirement::SameContents)
        };
        Some(Self { requirement, ..file })
    }

    fn violates_requirement_of(&self, submitted: &Self) -> bool {
        match submitted.requirement {
            Some(Requirement::SameContents) => self.contents.zip(submitted.contents).is_some_and(|(a, b)| a != b),
            Some(Requirement::NoSystemProgram) => is_in_system_directory(self.path.as_ref()),
            None => false,
        }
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

/// Describes the programs and scripts that the command names.
pub(super) fn describe(spec: &JobSpec) -> Vec<ProgramFile> {
    let commands = split_commands(&spec.command);
    let mut files = Vec::new();
    let mut outer_directory = PathBuf::new();
    for (index, words) in commands.iter().enumerate() {
        let mut directory = outer_directory.clone();
        let mut found = find_programs(spec, words, &mut directory);
        let programs = found.iter().filter(|file| matches!(file.reference, Reference::Program(_)));
        let lines: Vec<Vec<OsString>> = programs.map(|file| paths::interpreter_words(file.path.as_ref())).collect();
        for words in lines.iter().flat_map(|line| split_commands(line)) {
            found.extend(find_programs(spec, &words, &mut directory.clone()));
        }
        if index == 0 {
            outer_directory = directory;
        }

        // Only the first command of `sh -c` has requirements. It may change the directory, `PATH` or files for the others.
        if index > 1 {
            found.iter_mut().for_each(|file| file.requirement = None);
        }
        files.extend(found);
    }

    // A script that is given to another program, such as torchrun, may be run or only read.
    if !files.iter().any(|file| matches!(file.reference, Reference::Script(_))) {
        let mut scripts = commands.iter().flat_map(|words| &words[1..]).filter(|word| has_script_extension(word));
        files.extend(
            scripts.find_map(|word| ProgramFile::find(spec, Reference::Script(outer_directory.join(word).into()))),
        );
    }
    files
}

/// The program of one command, with its wrappers, and its script if it is an interpreter. Other arguments are not looked
/// up, because they may be data on a slow server.
///
/// Paths start at `directory`, which is relative to the job's directory. `env -C` changes it.
fn find_programs(spec: &JobSpec, words: &[&OsStr], directory: &mut PathBuf) -> Vec<ProgramFile> {
    let mut files = Vec::new();
    let mut follows_wrapper = false;
    for (index, word) in words.iter().copied().enumerate() {
        if is_option(word) || is_assignment(word) || is_named_in(SHELL_KEYWORDS, word) {
            continue;
        }
        let name = if is_path(word) { directory.join(word) } else { word.into() };
        let file = ProgramFile::of_program(spec, name.as_os_str());
        // After a wrapper, a word that names no program is its argument, like the `10` in `timeout 10 python`.
        let is_wrapper_argument = follows_wrapper && file.is_none();
        files.extend(file);

        if is_interpreter(word) {
            files.extend(find_script(spec, &words[index..], directory));
            break;
        }
        if is_named_in("env", word) {
            directory.extend(find_env_directory(&words[index + 1..]));
        }
        if !is_named_in(WRAPPERS, word) && !is_wrapper_argument {
            break;
        }
        follows_wrapper = true;
    }
    files
}

/// The value of `-C` or `--chdir` among the `arguments` of `env`.
fn find_env_directory<'a>(arguments: &[&'a OsStr]) -> Option<&'a OsStr> {
    let (option, rest) = arguments.split_first().filter(|(word, _)| is_option(word))?;
    match option.as_bytes() {
        b"-C" | b"--chdir" => rest.first().copied(),
        b"-u" | b"--unset" => find_env_directory(rest.get(1..)?),
        bytes => {
            let value = bytes.strip_prefix(b"-C").or(bytes.strip_prefix(b"--chdir="));
            value.map(OsStr::from_bytes).or_else(|| find_env_directory(rest))
        }
    }
}

/// The script that the interpreter `words[0]` runs.
fn find_script(spec: &JobSpec, words: &[&OsStr], directory: &Path) -> Option<ProgramFile> {
    for pair in words.windows(2) {
        let previous = pair[0];
        let word = pair[1];
        if replaces_script(words[0], word) {
            return None;
        }
        if is_option(word) {
            continue;
        }

        if let Some(file) = ProgramFile::find(spec, Reference::Script(directory.join(word).into())) {
            return Some(ProgramFile { requirement: Some(Requirement::SameContents), ..file });
        }
        // Go on only after an option's value, like the `ignore` in `python -W ignore fit.py`.
        if !is_option(previous) || has_script_extension(word) {
            return None;
        }
    }
    None
}

/// Whether `option` makes `interpreter` run a command, a module or its input in place of a script, as in `perl -ne`.
fn replaces_script(interpreter: &OsStr, option: &OsStr) -> bool {
    let flags = match script_position::program_name(&interpreter.to_string_lossy()) {
        "python" | "pypy" => b"cm",
        _ if is_shell(interpreter) => b"cs",
        _ => b"eE",
    };
    match option.as_bytes() {
        b"-" => true,
        // A longer word is an option with its value, such as `-Mautodie`.
        [b'-', group @ .., last] => group.len() <= 3 && flags.contains(last),
        _ => false,
    }
}

/// Fails if a file on this host violates its requirement. A missing file is left for the command to report.
pub(super) fn check(spec: &JobSpec) -> Result<(), JobEnd> {
    for submitted in spec.program_files.iter().filter(|file| file.requirement.is_some()) {
        if let Some(file) = ProgramFile::find(spec, submitted.reference.clone())
            && file.violates_requirement_of(submitted)
            && let Some(difference) = file.difference_from(submitted)
        {
            return Err(JobEnd::OtherProgram(difference));
        }
    }
    Ok(())
}

/// One warning about the files that differ from the caller's, but that [`check`] accepts.
pub(super) fn find_differences(spec: &JobSpec) -> Option<String> {
    let mut differences = Vec::new();
    for submitted in spec.program_files.iter().filter(|file| file.requirement != Some(Requirement::SameContents)) {
        if let Some(file) = ProgramFile::find(spec, submitted.reference.clone())
            && !file.violates_requirement_of(submitted)
            && let Some(difference) = file.difference_from(submitted)
            && !differences.contains(&difference)
        {
            differences.push(difference);
        }
    }
    if differences.is_empty() { None } else { Some(differences.join("; ")) }
}

/// The words of the command line and of each command that it passes to `sh -c`.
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
        words.retain(|word| !word.is_empty());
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

fn is_interpreter(word: &OsStr) -> bool {
    word.to_str().is_some_and(script_position::is_interpreter)
}

fn is_path(word: &OsStr) -> bool {
    word.as_bytes().contains(&b'/')
}

fn has_script_extension(word: &OsStr) -> bool {
    Path::new(word).extension().is_some_and(|extension| is_named_in(SCRIPT_EXTENSIONS, extension))
}

fn is_named_in(names: &str, path: &OsStr) -> bool {
    Path::new(path).file_name().is_some_and(|file_name| names.split(' ').any(|name| file_name == name))
}

fn is_in_system_directory(path: &Path) -> bool {
    SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// A file of root counts as the administrator's, unless root is the user.
pub(super) fn is_administered(file: &fs::Metadata) -> bool {
    file.uid() == 0 && privileges::current_uid() != 0
}

pub(super) fn size_and_checksum(path: &Path) -> io::Result<(u64, u32)> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut reader = CrcReader::new(file.take(CHECKSUM_BYTES_MAX));
    io::copy(&mut reader, &mut io::sink())?;
    Ok((size, reader.crc().sum()))
}
