//! Parses a job's command line into its wrappers, its program, and an interpreter's options and script.
//!
//! In `timeout 1h bash -e job.sh 7`, `timeout 1h` is a *wrapper*, `bash` the *program*, and `job.sh` the *script*. The
//! first word that is no known wrapper is the program, and only an interpreter's arguments are parsed further.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Each wrapper's name, its options that take a value, and the number of operands before its command.
const WRAPPERS: [(&str, &str, usize); 9] = [
    ("env", "-u --unset -C --chdir", 0),
    ("exec", "-a", 0),
    ("ionice", "-c --class -n --classdata", 0),
    ("nice", "-n --adjustment", 0),
    ("nohup", "", 0),
    ("stdbuf", "-i --input -o --output -e --error", 0),
    ("taskset", "", 1),
    ("time", "-f --format -o --output", 0),
    ("timeout", "-k --kill-after -s --signal", 1),
];

/// A program whose arguments name another one. Unlike those of a wrapper, its options are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Launcher {
    Mpi,
    /// It takes a Python script, or a module after `-m`.
    Python,
    General,
}

/// The launchers' names, without version numbers.
const LAUNCHERS: [(&str, Launcher); 3] = [
    ("mpirun mpiexec mpirun.openmpi mpiexec.openmpi mpirun.mpich mpiexec.mpich mpiexec.hydra", Launcher::Mpi),
    ("python uv torchrun accelerate deepspeed", Launcher::Python),
    ("setsid flock numactl xargs parallel", Launcher::General),
];

const SHELLS: &str = "sh bash dash zsh ksh csh tcsh fish";

/// Each interpreter's names without version numbers, its options that take a value, and those that replace the script.
const INTERPRETERS: [(&str, &str, &str); 8] = [
    (SHELLS, "-o +o -O +O --rcfile --init-file", "-c -s"),
    ("python pypy", "-W -X", "-c -m"),
    ("perl", "-I -M -m", "-e -E"),
    ("ruby", "-I -r", "-e"),
    ("Rscript", "", "-e"),
    ("julia", "-t --threads -p --procs -L --load -J --sysimage -C", "-e --eval -E --print"),
    ("node", "-r --require --import", "-e --eval -p --print"),
    ("lua", "-l", "-e"),
];

/// A parsed command, whose words are of the type `W`.
pub(crate) struct CommandLine<'a, W> {
    /// All words before the program.
    pub wrappers: &'a [W],
    pub program: &'a W,
    /// The words of an interpreter's own options. Other programs have none.
    pub options: &'a [W],
    /// All further words. An interpreter's script is the first.
    pub operands: &'a [W],
    /// Where `env -C` starts the program, relative to the job's directory.
    pub directory: PathBuf,
    /// Whether `env -i` hides the job's variables from the program.
    pub clears_environment: bool,
    parsed_options: Options,
}

impl<'a, W: AsRef<OsStr>> CommandLine<'a, W> {
    /// Returns `None` only for an empty command. A wrapper without a command is itself the program.
    pub fn parse(words: &'a [W]) -> Option<Self> {
        let mut directory = PathBuf::new();
        let mut clears_environment = false;
        let mut start = 0;
        while let Some(&(name, with_value, operand_count)) = find_wrapper(words.get(start)?.as_ref()) {
            let options = Options::parse(&words[start + 1..], with_value);
            let mut next = start + 1 + options.word_count + operand_count;
            if name == "env" {
                directory.extend(options.value("-C --chdir"));
                clears_environment |= options.has("- -i --ignore-environment");
                next +=
                    words[next..].iter().take_while(|word| word.as_ref().as_encoded_bytes().contains(&b'=')).count();
            }
            if next >= words.len() {
                break;
            }
            start = next;
        }

        let (program, arguments) = words[start..].split_first()?;
        let parsed_options = match find_interpreter(program.as_ref()) {
            Some((_, with_value, _)) => Options::parse(arguments, with_value),
            None => Options::default(),
        };
        let (options, operands) = arguments.split_at(parsed_options.word_count);
        let wrappers = &words[..start];
        Some(Self { wrappers, program, options, operands, directory, clears_environment, parsed_options })
    }

    /// The file name of the program behind the wrappers: `mpirun` for `timeout 1h /opt/bin/mpirun ./solver`.
    pub fn program_file_name(&self) -> &'a str {
        file_name(self.program.as_ref())
    }

    /// Whether the interpreter has one of the options in the list `names`. `-eu` counts as `-e` and `-u`.
    pub fn has_option(&self, names: &str) -> bool {
        self.parsed_options.has(names)
    }

    /// The position of the word that says what runs: an interpreter's script, module or code, or else the program.
    pub fn target_index(&self) -> Option<usize> {
        if !is_interpreter(self.program) {
            return Some(self.wrappers.len());
        }
        (!self.operands.is_empty()).then_some(self.wrappers.len() + 1 + self.options.len())
    }

    /// The file that the interpreter runs.
    pub fn script(&self) -> Option<&'a W> {
        let (_, _, replacements) = find_interpreter(self.program.as_ref())?;
        if self.has_option(replacements) || self.reads_input() {
            return None;
        }
        self.operands.first()
    }

    /// The argument of `sh -c`.
    pub fn shell_code(&self) -> Option<&'a W> {
        if is_shell(self.program) && self.has_option("-c") { self.operands.first() } else { None }
    }

    /// Whether the interpreter reads its code from standard input.
    pub fn reads_input(&self) -> bool {
        if is_shell(self.program) {
            return self.has_option("-s") || self.operands.is_empty() && !self.has_option("--version --help");
        }
        let has_no_arguments = self.options.is_empty() && self.operands.is_empty();
        is_interpreter(self.program) && (has_no_arguments || self.has_option("-"))
    }
}

/// The options at the start of a program's arguments, as getopt(3) reads them.
#[derive(Default)]
struct Options {
    /// The name of each option, such as `-e` or `--chdir`, and its value.
    list: Vec<(String, Option<String>)>,
    word_count: usize,
}

impl Options {
    /// `with_value` lists the options that take a value. `-` and `--` count as options, and end the list.
    fn parse(arguments: &[impl AsRef<OsStr>], with_value: &str) -> Self {
        let mut words = arguments.iter().map(|word| word.as_ref().to_string_lossy().into_owned()).peekable();
        let mut list = Vec::new();
        while let Some(word) = words.next_if(|word| matches!(word.as_bytes(), [b'-', ..] | [b'+', _, ..])) {
            for (name, attached) in split_option(&word) {
                if is_listed(with_value, &name) {
                    let value = if attached.is_empty() { words.next() } else { Some(attached.to_owned()) };
                    list.push((name, value));
                    break;
                }
                list.push((name, None));
            }
            if word == "-" || word == "--" {
                break;
            }
        }
        Self { list, word_count: arguments.len() - words.len() }
    }

    fn has(&self, names: &str) -> bool {
        self.list.iter().any(|(name, _)| is_listed(names, name))
    }

    fn value(&self, names: &str) -> Option<&str> {
        self.list.iter().rfind(|(name, _)| is_listed(names, name))?.1.as_deref()
    }
}

/// The name of each option in `word`, with the text after it, which may be its value.
fn split_option(word: &str) -> Vec<(String, &str)> {
    if word == "-" || word.starts_with("--") {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        return vec![(name.to_owned(), value)];
    }

    let (sign, letters) = word.split_at(1);
    let options = letters.char_indices();
    options.map(|(index, letter)| (format!("{sign}{letter}"), &letters[index + letter.len_utf8()..])).collect()
}

fn find_wrapper(word: &OsStr) -> Option<&'static (&'static str, &'static str, usize)> {
    WRAPPERS.iter().find(|(name, ..)| *name == file_name(word))
}

fn find_interpreter(word: &OsStr) -> Option<&'static (&'static str, &'static str, &'static str)> {
    INTERPRETERS.iter().find(|(names, ..)| is_listed(names, program_name(word)))
}

pub(crate) fn find_launcher(word: impl AsRef<OsStr>) -> Option<Launcher> {
    let (_, launcher) = LAUNCHERS.iter().find(|(names, _)| is_listed(names, program_name(word.as_ref())))?;
    Some(*launcher)
}

pub(crate) fn is_shell(word: impl AsRef<OsStr>) -> bool {
    is_listed(SHELLS, program_name(word.as_ref()))
}

/// A shell is an interpreter too.
pub(crate) fn is_interpreter(word: impl AsRef<OsStr>) -> bool {
    find_interpreter(word.as_ref()).is_some()
}

pub(crate) fn has_script_extension(word: impl AsRef<OsStr>) -> bool {
    let extension = Path::new(&word).extension().and_then(OsStr::to_str);
    extension.is_some_and(|extension| is_listed("py sh bash R r jl pl rb js lua m jar", extension))
}

/// `python` for `/usr/bin/python3.12`.
pub(crate) fn program_name(word: &OsStr) -> &str {
    file_name(word).trim_end_matches(|char: char| char.is_ascii_digit() || char == '.')
}

fn file_name(word: &OsStr) -> &str {
    Path::new(word).file_name().and_then(OsStr::to_str).unwrap_or_default()
}

/// Whether `name` is in `list`, which is separated by spaces.
pub(crate) fn is_listed(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|item| item == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<&str> {
        line.split(' ').collect()
    }

    #[test]
    fn program_is_found_behind_wrappers() {
        for wrappers in [
            "timeout 1.5h",
            "timeout -s KILL --kill-after=5 2h",
            "/usr/bin/time -vo time.log nice -n -5",
            "nice -10 ionice -c3 -n 7 nohup",
            "taskset -c 0-3 stdbuf -oL -e 0",
            "env -u A -- B=1 C=/bin/sh",
        ] {
            let line = format!("{wrappers} /opt/mpirun -np 2 bash job.sh");
            let words = words(&line);
            let line = CommandLine::parse(&words).unwrap();
            assert_eq!((line.program_file_name(), line.script()), ("mpirun", None), "{wrappers}");
        }
        for line in ["env", "env A=1", "timeout 5", "nice -n"] {
            assert!(CommandLine::parse(&words(line)).unwrap().wrappers.is_empty(), "{line}");
        }
    }

    #[test]
    fn script_follows_the_interpreters_options() {
        for (line, script) in [
            ("bash -euo pipefail +O extglob job -c", Some("job")),
            ("sh - job", Some("job")),
            ("python3.12 -W ignore -u job -m fast", Some("job")),
            ("perl -Mautodie job", Some("job")),
            ("bash -lc job", None),
            ("bash -s job", None),
            ("python -um job", None),
            ("python - job", None),
            ("perl -lane print job", None),
        ] {
            assert_eq!(CommandLine::parse(&words(line)).unwrap().script().copied(), script, "{line}");
        }
    }
}
