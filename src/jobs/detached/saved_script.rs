//! Makes a detached job run its shell script as it was at submission, as sbatch does.
//!
//! The text is saved as a variable of the submission, which every release's runner passes on. The job's shell evaluates
//! it with `-c`, and gets the script's name as `$0`. A copy of the file would have another `$0`. bash sets `BASH_SOURCE`
//! only while it reads a file, so the saved text has `$0` in its place.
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
use crate::jobs::{checksum, paths, program_files};
use crate::launch::command_line::{CommandLine, is_shell, program_name};
use crate::launch::shell_text;
use crate::os::fs::nfs;

pub(crate) const TEXT_VAR: &str = "PEERMON_JOB_SCRIPT";
pub(super) const CHECKSUM_VAR: &str = "PEERMON_JOB_SCRIPT_CHECKSUM";

/// Half of what Linux allows for one variable.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// What may follow a `$` to expand the script's own path, and its replacement.
const OWN_PATH_FORMS: [(&str, &str); 3] = [("{BASH_SOURCE[0]", "{0"), ("{BASH_SOURCE", "{0"), ("BASH_SOURCE", "0")];

/// The variable to save for the job's script, if it runs a shell script that the user can read and change here.
pub(super) fn capture(spec: &JobSpec) -> Option<(OsString, OsString)> {
    let path = locate(&spec.command, &spec.directory)?;
    let is_executed = !is_shell(CommandLine::parse(&spec.command)?.program);
    if program_files::is_administered(&fs::metadata(&path).ok()?)
        || is_executed && access(&path, AccessFlags::X_OK).is_err()
    {
        return None;
    }

    let original = read_start(&path)?;
    let words = with_shell(&spec.command, &original)?;
    let fits_variable = original.len() <= TEXT_BYTES_MAX && !original.contains(&0);

    let text = replace_own_path(&original);
    let code = String::from_utf8_lossy(&text);
    let needs_file = code.lines().any(|line| line.contains("BASH_SOURCE") && !line.trim_start().starts_with('#'))
        || may_quote_own_path(&String::from_utf8_lossy(&original))
        || find_libraries(&code, &path, spec).iter().any(|path| asks_for_caller(path));
    if fits_variable && !needs_file && can_evaluate(&CommandLine::parse(&words)?) {
        Some((TEXT_VAR.into(), OsString::from_vec(text)))
    } else {
        Some((CHECKSUM_VAR.into(), checksum::of_file(&path).ok()?.into()))
    }
}

/// Replaces each expansion of `BASH_SOURCE` with the index 0 or none by that of `$0`.
fn replace_own_path(text: &[u8]) -> Vec<u8> {
    let continues_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"_[".contains(byte);
    let mut result = Vec::with_capacity(text.len());
    // Each part but the first follows a `$`.
    for part in text.split_inclusive(|byte| *byte == b'$') {
        // An escaped `$` is text for another script.
        let is_expansion = result.ends_with(b"$") && !result.ends_with(b"\\$");
        let replaced = OWN_PATH_FORMS.iter().find_map(|(form, replacement)| {
            let rest = part.strip_prefix(form.as_bytes())?;
            (!rest.first().is_some_and(continues_name)).then(|| [replacement.as_bytes(), rest].concat())
        });
        match replaced {
            Some(replaced) if is_expansion => result.extend(replaced),
            _ => result.extend_from_slice(part),
        }
    }
    result
}

/// Whether `BASH_SOURCE` may be text for another script, which must not be replaced. That is assumed in single
/// quotes, and anywhere after a quoted here-document.
fn may_quote_own_path(script: &str) -> bool {
    let code: String = script.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#')).collect();
    let Some((before_last, _)) = code.rsplit_once("BASH_SOURCE") else { return false };

    let is_quoted_delimiter = |text: &str| text.trim_start_matches(['-', ' ']).starts_with(['\'', '"', '\\']);
    has_own_path_in_single_quotes(&code) || before_last.split("<<").skip(1).any(is_quoted_delimiter)
}

fn has_own_path_in_single_quotes(code: &str) -> bool {
    let has_unpaired_quote = |text: &str| text.matches('\'').count() % 2 == 1;
    let mut is_quoted = false;
    for line in code.lines() {
        if line.match_indices("BASH_SOURCE").any(|(index, _)| is_quoted || has_unpaired_quote(&line[..index])) {
            return true;
        }

        // An apostrophe after a letter, as in "don't", opens no quote for the following lines.
        if has_unpaired_quote(line) {
            is_quoted = !is_quoted && !line.rsplit('\'').nth(1).unwrap_or_default().ends_with(char::is_alphanumeric);
        }
    }
    false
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
    for words in shell_text::commands(code) {
        for word in words.iter().skip_while(|word| *word != "source" && *word != ".").skip(1) {
            let word = word.to_string_lossy();
            let name = match word.rsplit_once(['$', '~']) {
                Some((_, rest)) => rest.split_once('/').map_or("", |(_, name)| name),
                None => &word,
            };
            paths.extend(directories.iter().flatten().map(|directory| directory.join(name)));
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
    let words = with_shell(command, text.as_bytes())?;
    let call = CommandLine::parse(&words)?;

    // With `-x`, the shell would print the whole script to the log, so tracing begins inside `eval`.
    let is_traced = call.has_option("-x") || call.options.iter().any(|word| word == "xtrace");
    let (stop_trace, start_trace) = if is_traced { ("{ set +x; } 2>/dev/null; ", "set -x; ") } else { ("", "") };
    // All of this is on the script's first line, which keeps the line numbers.
    let line = format!(r#"{stop_trace}eval "unset {TEXT_VAR}; {start_trace}${{{TEXT_VAR}?}}""#);

    let mut command = call.wrappers.to_vec();
    command.push(call.program.clone());
    // Below sshd, `bash -c` would read `~/.bashrc`. Only a script that asks for that with `-i` gets it.
    if program_name(call.program) == "bash" && !call.has_option("-i") {
        command.push("--norc".into());
    }
    command.extend(call.options.iter().filter(|word| *word != "-" && *word != "--").cloned());
    command.extend(["-c".into(), line.into()]);
    command.extend_from_slice(call.operands);
    Some(command)
}

pub(super) fn has_text(path: &Path, saved: &OsStr) -> bool {
    read_start(path).is_some_and(|text| replace_own_path(&text) == saved.as_bytes())
}

pub(super) fn has_checksum(path: &Path, saved: &OsStr) -> bool {
    checksum::of_file(path).is_ok_and(|current| checksum::is_same(&current, &saved.to_string_lossy()))
}

/// The file that a shell reads, or that is executed by its path.
pub(super) fn locate(command: &[OsString], directory: &OsStr) -> Option<PathBuf> {
    let line = CommandLine::parse(command)?;
    let name = match line.program {
        program if is_shell(program) => line.script()?,
        program if program.as_bytes().contains(&b'/') => program,
        _ => return None,
    };
    let path: PathBuf = Path::new(directory).join(&line.directory).join(name).components().collect();

    // An editor on another host may just have replaced the file.
    nfs::revalidate_parent(&path);
    Some(path)
}

/// `command` with the shell of its script `text` spelled out: `nice ./job.sh` may become `nice /bin/bash -e ./job.sh`.
/// Returns `None` if that is no shell script.
fn with_shell(command: &[OsString], text: &[u8]) -> Option<Vec<OsString>> {
    let line = CommandLine::parse(command)?;
    if is_shell(line.program) {
        return Some(command.to_vec());
    }

    let interpreter = if text.starts_with(b"#!") {
        paths::parse_interpreter_line(text)
    } else if text.contains(&0) {
        return None;
    } else {
        // A wrapper leaves a script without `#!` to execvp(3), which uses sh.
        vec![if line.wrappers.is_empty() { paths::default_shell() } else { "/bin/sh" }.into()]
    };
    let (wrappers, script_and_arguments) = command.split_at(line.wrappers.len());
    let words = [wrappers, &interpreter, script_and_arguments].concat();
    is_shell(CommandLine::parse(&words)?.program).then_some(words)
}

/// Other shells would not run the text as they run a file. zsh, for example, would parse it all before any `alias`.
fn can_evaluate(call: &CommandLine<'_, OsString>) -> bool {
    matches!(program_name(call.program), "sh" | "dash" | "bash") && !call.clears_environment
}
