//! Finds the word of a command that names its script, such as `job.sh` in `nice bash -e job.sh`.

const SHELLS: [&str; 7] = ["sh", "bash", "dash", "zsh", "ksh", "csh", "tcsh"];

/// Programs other than shells that run a script, without their version numbers.
const INTERPRETERS: [&str; 8] = ["python", "pypy", "perl", "ruby", "Rscript", "julia", "node", "lua"];

/// Other words that can precede a script, without their version numbers.
const PREFIXES: &[&str] =
    &["python", "perl", "Rscript", "julia", "env", "exec", "nice", "nohup", "stdbuf", "time", "timeout", "pipefail"];

/// The index of the first word that is not an interpreter, a wrapper or one of their options.
pub(crate) fn find(command: &[String]) -> Option<usize> {
    let mut follows_env = false;
    for (index, word) in command.iter().enumerate() {
        let is_amount = index > 0 && word.trim_end_matches(['s', 'm', 'h', 'd']).parse::<u32>().is_ok();
        let is_option = word.starts_with('-') || is_amount || follows_env && word.contains('=');
        if !is_option && !is_shell(word) && !PREFIXES.contains(&program_name(word)) {
            return Some(index);
        }
        follows_env |= program_name(word) == "env";
    }
    None
}

pub(crate) fn is_shell(word: &str) -> bool {
    SHELLS.contains(&program_name(word))
}

pub(crate) fn is_interpreter(word: &str) -> bool {
    is_shell(word) || INTERPRETERS.contains(&program_name(word))
}

/// `python` for `/usr/bin/python3.12`.
pub(crate) fn program_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word).trim_end_matches(|char: char| char.is_ascii_digit() || char == '.')
}
