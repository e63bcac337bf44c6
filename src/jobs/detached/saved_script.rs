//! Makes a detached job run its shell script as it was at submission, as sbatch does.
//!
//! The text is saved as a variable of the submission, which every release's runner passes on. The job's shell evaluates
//! it with `-c`, and gets the script's name as `$0`. A copy of the file would have another `$0`.
//!
//! A script that cannot be run in this way runs in place. Only its checksum is saved, and the job fails without starting
//! if that has changed.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use crate::jobs::frames::JobSpec;
use crate::jobs::{paths, program_files};
use crate::launch::script_position::{self, is_shell, program_name};
use crate::os::fs::nfs;

pub(super) const TEXT_VAR: &str = "PEERMON_JOB_SCRIPT";
pub(super) const CHECKSUM_VAR: &str = "PEERMON_JOB_SCRIPT_CHECKSUM";

/// Half of what Linux allows for one variable.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The variable to save for the job's script, if it runs a shell script that the user can read and change here.
pub(super) fn capture(spec: &JobSpec) -> Option<(OsString, OsString)> {
    let path = locate(&spec.command, &spec.directory)?;
    if program_files::is_administered(&fs::metadata(&path).ok()?) {
        return None;
    }

    let text = read_start(&path)?;
    let call = ShellCall::parse(&spec.command, &text)?;

    let fits_variable = text.len() <= TEXT_BYTES_MAX && !text.contains(&0);
    // bash sets `BASH_SOURCE` only while it reads a file.
    let code = String::from_utf8_lossy(&text);
    let needs_file =
        code.contains("BASH_SOURCE") || find_libraries(&code, &path, spec).iter().any(|path| asks_for_caller(path));
    if fits_variable && !needs_file && call.can_evaluate() {
        Some((TEXT_VAR.into(), OsString::from_vec(text)))
    } else {
        Some((CHECKSUM_VAR.into(), checksum(&path)?))
    }
}

/// Reads a regular file, up to one byte more than can be saved.
fn read_start(path: &Path) -> Option<Vec<u8>> {
    // Opening a named pipe would block.
    if !path.is_file() {
        return None;
    }
    let mut text = Vec::new();
    File::open(path).ok()?.take(TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut text).ok()?;
    Some(text)
}

/// The files that the `code` of `script` may source. In `source $DIR/lib.sh`, the directory is unknown, so `lib.sh` is
/// looked for in the job's directory, beside the script and in the home directory.
fn find_libraries(code: &str, script: &Path, spec: &JobSpec) -> Vec<PathBuf> {
    let directories = [Some(PathBuf::from(&spec.directory)), script.parent().map(Path::to_owned), env::home_dir()];
    let mut paths = Vec::new();
    for words in code.lines().filter_map(shlex::split) {
        for word in words.iter().skip_while(|word| *word != "source" && *word != ".").skip(1) {
            let name = match word.rsplit_once(['$', ')', '`', '~']) {
                Some((_, rest)) => rest.split_once('/').map_or("", |(_, name)| name),
                None => word,
            };
            paths.extend(directories.iter().flatten().map(|directory| directory.join(name.trim_end_matches(';'))));
        }
    }
    paths
}

/// Whether `library` uses an element of `BASH_SOURCE` other than the first, which is its own name.
fn asks_for_caller(library: &Path) -> bool {
    let text = read_start(library).unwrap_or_default();
    String::from_utf8_lossy(&text).split("BASH_SOURCE[").skip(1).any(|index| !index.starts_with("0]"))
}

/// The command that runs the script `text` of `command` from [`TEXT_VAR`].
pub(super) fn evaluating_command(command: &[OsString], text: &OsStr) -> Option<Vec<OsString>> {
    let ShellCall { wrappers, shell, options, script_and_arguments } = ShellCall::parse(command, text.as_bytes())?;

    // With `-x`, the shell would print the whole script to the log, so tracing begins inside `eval`.
    let is_traced = options.iter().any(|option| has_flag(option, 'x') || option == "xtrace");
    let (stop_trace, start_trace) = if is_traced { ("{ set +x; } 2>/dev/null; ", "set -x; ") } else { ("", "") };
    // All of this is on the script's first line, which keeps the line numbers.
    let line = format!(r#"{stop_trace}eval "unset {TEXT_VAR}; {start_trace}${{{TEXT_VAR}?}}""#);

    let mut words = wrappers.to_vec();
    words.push(shell.as_str().into());
    // Below sshd, `bash -c` would read `~/.bashrc`. Only a script that asks for that with `-i` gets it.
    if program_name(&shell) == "bash" && !options.iter().any(|option| has_flag(option, 'i')) {
        words.push("--norc".into());
    }
    words.extend(options.into_iter().map(OsString::from));
    words.extend(["-c".into(), line.into()]);
    words.extend_from_slice(script_and_arguments);
    Some(words)
}

/// The path of the job's script, if its checksum is not `saved` any more.
pub(super) fn find_changed(command: &[OsString], directory: &OsStr, saved: &OsStr) -> Option<PathBuf> {
    locate(command, directory).filter(|path| checksum(path).as_deref() != Some(saved))
}

fn checksum(path: &Path) -> Option<OsString> {
    let (size, sum) = program_files::size_and_checksum(path).ok()?;
    Some(format!("{size} {sum}").into())
}

/// The file that a shell reads, or that is executed by its path.
fn locate(command: &[OsString], directory: &OsStr) -> Option<PathBuf> {
    let Position { shell, script } = Position::find(&to_strings(command))?;
    let path = Path::new(directory).join(&command[script]);
    // An editor on another host may just have replaced the file.
    nfs::revalidate_parent(&path);
    let is_executed = command[script].as_bytes().contains(&b'/') && access(&path, AccessFlags::X_OK).is_ok();
    (shell.is_some() || is_executed).then_some(path)
}

/// The indices of a command's shell and script. In `nice bash -o errexit job.sh`, they are 1 and 4.
struct Position {
    shell: Option<usize>,
    script: usize,
}

impl Position {
    fn find(words: &[String]) -> Option<Self> {
        let first_operand = script_position::find(words)?;
        // An option of `env` may remove the variable, or change the directory.
        if words[..first_operand].windows(2).any(|pair| program_name(&pair[0]) == "env" && pair[1].starts_with('-')) {
            return None;
        }
        let Some(shell) = words[..first_operand].iter().position(|word| is_shell(word)) else {
            return Some(Self { shell: None, script: first_operand });
        };

        let is_option_value = |index: usize| takes_value(&words[index - 1]);
        let script =
            (shell + 1..words.len()).find(|index| !words[*index].starts_with('-') && !is_option_value(*index))?;
        let reads_no_file = words[shell + 1..script].iter().any(|word| has_flag(word, 'c') || has_flag(word, 's'));
        (!reads_no_file).then_some(Self { shell: Some(shell), script })
    }
}

/// A command that runs a shell script. The shell and its options come from the command, or else from the `#!` line.
struct ShellCall<'a> {
    wrappers: &'a [OsString],
    shell: String,
    options: Vec<String>,
    script_and_arguments: &'a [OsString],
}

impl<'a> ShellCall<'a> {
    fn parse(command: &'a [OsString], text: &[u8]) -> Option<Self> {
        let words = to_strings(command);
        let Position { shell, script } = Position::find(&words)?;
        let mut line = match shell {
            Some(index) => words[index..script].to_vec(),
            None if text.starts_with(b"#!") => to_strings(&paths::parse_interpreter_line(text)),
            None if script == 0 && !text.contains(&0) => vec![paths::default_shell().to_owned()],
            None => return None,
        };

        line.retain(|word| program_name(word) != "env" && !matches!(word.as_str(), "-S" | "-" | "--"));
        let (program, options) = line.split_first().filter(|(program, _)| is_shell(program))?;
        Some(Self {
            wrappers: &command[..shell.unwrap_or(script)],
            shell: program.clone(),
            options: options.to_vec(),
            script_and_arguments: &command[script..],
        })
    }

    /// csh has another syntax, and no way to set `$0`.
    fn can_evaluate(&self) -> bool {
        !program_name(&self.shell).ends_with("csh")
    }
}

fn takes_value(option: &str) -> bool {
    has_flag(option, 'o') || has_flag(option, 'O') || matches!(option, "--rcfile" | "--init-file")
}

/// Whether `word` is a group of short options, such as `-eux`, that includes `flag`.
fn has_flag(word: &str, flag: char) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains(flag)
}

fn to_strings(words: &[OsString]) -> Vec<String> {
    words.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}
