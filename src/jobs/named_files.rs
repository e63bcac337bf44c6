//! Finds the programs and scripts that a job's command line names, also behind launchers and in `sh -c`.
//!
//! Other arguments are not looked up, because they may be data on a slow server.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::frames::JobSpec;
use super::paths;
use crate::launch::command_line::{
    CommandLine, Launcher, find_launcher, has_script_extension, is_interpreter, is_shell,
};
use crate::launch::shell_text;

/// Bounds the lookups for a launcher, whose later arguments are usually data.
const LAUNCHER_WORDS_MAX: usize = 24;

/// How sure it is that a program's name is looked up in the job's own `PATH`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lookup {
    Certain,
    /// An earlier command of `sh -c` may have changed it.
    Probable,
    /// The profile of `sh -l` sets it.
    Unknown,
}

/// Paths are relative to the job's directory, and need not exist.
pub(super) struct NamedFiles<'a> {
    spec: &'a JobSpec,
    /// Names for `PATH`, and the paths of interpreters and compiled programs. Shells are left out.
    pub programs: Vec<(OsString, Lookup)>,
    pub scripts: Vec<OsString>,
}

impl<'a> NamedFiles<'a> {
    pub fn find(spec: &'a JobSpec) -> Self {
        let mut files = Self { spec, programs: Vec::new(), scripts: Vec::new() };
        files.add_command(&spec.command, Path::new(""), Lookup::Certain);

        // Of a name that occurs several times, keep the most certain lookup.
        files.programs.sort();
        files.programs.dedup_by(|(name, _), (other, _)| name == other);

        // Follow each `#!` line, but not that of the interpreter which it names.
        for (name, lookup) in files.programs.clone() {
            if let Ok(Some(path)) = paths::find_executable(spec, &name) {
                files.add_command(&paths::interpreter_words(&path), Path::new(""), lookup);
            }
        }

        let is_script = |name: &OsStr| {
            is_path(name) && !is_interpreter(name) && !paths::is_compiled(&Path::new(&spec.directory).join(name))
        };
        files.scripts.extend(files.programs.extract_if(.., |(name, _)| is_script(name)).map(|(name, _)| name));
        files.programs.retain(|(_, lookup)| *lookup != Lookup::Unknown);
        files.scripts.sort();
        files.scripts.dedup();
        files
    }

    fn add_command(&mut self, words: &[OsString], directory: &Path, lookup: Lookup) {
        let Some(line) = CommandLine::parse(words) else { return };
        let directory = &directory.join(&line.directory);
        if !is_shell(line.program) {
            self.programs.push((program_in(directory, line.program), lookup));
        }
        self.scripts.extend(line.script().map(|script| directory.join(script).into_os_string()));
        self.add_mentions(line.options, directory);

        let mut arguments = line.operands;
        if let Some(code) = line.shell_code() {
            self.add_shell_code(code, directory, if line.has_option("-l --login") { Lookup::Unknown } else { lookup });
            // A saved script's name follows as `$0`, but its file is not used.
            let is_saved = code.to_string_lossy().contains(super::detached::SCRIPT_TEXT_VAR);
            arguments = arguments.get(if is_saved { 2 } else { 1 }..).unwrap_or_default();
        } else if matches!(find_launcher(line.program), Some(Launcher::Mpi | Launcher::General))
            && let Some(start) =
                arguments.iter().take(LAUNCHER_WORDS_MAX).position(|word| self.is_program(word, directory))
        {
            self.add_command(&arguments[start..], directory, lookup);
            arguments = &arguments[..start];
        }
        self.add_mentions(arguments, directory);
    }

    fn add_shell_code(&mut self, code: &OsStr, directory: &Path, mut lookup: Lookup) {
        // A subshell's end or `cd -` may undo a `cd`, so the names then count in the first directory too.
        if ["(", "cd -"].iter().any(|text| code.to_string_lossy().contains(text)) {
            self.add_mentions(&[code.to_owned()], directory);
        }

        let mut directory = directory.to_owned();
        for words in split_shell_code(code) {
            let (prefix, command) = shell_text::split_prefix(&words);
            self.add_mentions(prefix, &directory);
            self.add_command(command, &directory, lookup);

            if let [program, .., target] = command
                && program == "cd"
                && Path::new(&self.spec.directory).join(&directory).join(target).is_dir()
            {
                directory.push(target);
            }
            lookup = lookup.max(Lookup::Probable);
        }
    }

    /// Adds each word with a script's extension, as in `fit.py`, `--config=fit.py` or `'python fit.py 3'`.
    fn add_mentions(&mut self, words: &[OsString], directory: &Path) {
        for word in words {
            let mut names = split_shell_code(word).concat();
            names.push(word.clone());
            for name in names.iter().filter(|name| has_script_extension(name)) {
                let value = name.as_bytes().splitn(2, |byte| *byte == b'=').nth(1).map(OsStr::from_bytes);
                let candidates = [name.as_os_str()].into_iter().chain(value);
                self.scripts.extend(candidates.map(|name| directory.join(name).into_os_string()));
            }
        }
    }

    /// Whether a launcher's argument begins its command, unlike the `-np` and `4` of `mpirun -np 4 python`.
    fn is_program(&self, word: &OsStr, directory: &Path) -> bool {
        is_interpreter(word) || matches!(paths::find_executable(self.spec, &program_in(directory, word)), Ok(Some(_)))
    }
}

/// The words of each command in `code`, with the home directory expanded.
fn split_shell_code(code: &OsStr) -> Vec<Vec<OsString>> {
    shell_text::commands(code).into_iter().map(|words| words.into_iter().map(expand_home).collect()).collect()
}

fn expand_home(word: OsString) -> OsString {
    let rest = ["~", "$HOME", "${HOME}"].iter().find_map(|home| Path::new(&word).strip_prefix(home).ok());
    let path: Option<PathBuf> = rest.and_then(|rest| Some(env::home_dir()?.join(rest)));
    path.map_or(word, PathBuf::into_os_string)
}

fn program_in(directory: &Path, name: &OsStr) -> OsString {
    if is_path(name) { directory.join(name).into() } else { name.into() }
}

pub(super) fn is_path(word: &OsStr) -> bool {
    word.as_bytes().contains(&b'/')
}
