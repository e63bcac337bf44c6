//! Splits shell text into commands and words, without running or expanding anything.
//!
//! It knows quotes, backslashes, comments, separators and command substitutions. Every line stands alone unless it ends
//! in a backslash, so that an apostrophe in a here-document affects nothing else.

use std::ffi::{OsStr, OsString};
use std::mem;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use super::command_line::is_listed;

/// What stands in a word for a command substitution, whose result is unknown.
const SUBSTITUTION: &[u8] = b"$()";

/// Words of a shell that can precede a command.
const KEYWORDS: &str = "command if then else elif while until do ! {";

/// The words of each command in `text`, without their quotes. The commands of a substitution come before the command
/// that contains it. A redirection's file counts as an argument.
pub(crate) fn commands(text: impl AsRef<OsStr>) -> Vec<Vec<OsString>> {
    let mut splitter = Splitter::default();
    let mut bytes = text.as_ref().as_bytes().iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        let level = &mut splitter.level;
        match (byte, level.quote) {
            (b'\n', _) => splitter.end_line(),
            (_, Some(quote)) if byte == quote => level.quote = None,
            (_, Some(b'\'')) => level.word.push(byte),
            (b'\\', _) => level.word.extend(bytes.next().filter(|escaped| *escaped != b'\n')),
            (_, None) if Some(byte) == level.closer => splitter.close(),
            (b'`', _) => splitter.open_substitution(b'`'),
            (b'$', _) if bytes.next_if_eq(&b'(').is_some() => splitter.open_substitution(b')'),
            (_, Some(_)) => level.word.push(byte),
            (b'\'' | b'"', None) => level.quote = Some(byte),
            (b'#', None) if level.word.is_empty() => while bytes.next_if(|next| *next != b'\n').is_some() {},
            (b'(', None) => splitter.open_subshell(),
            (b';' | b'&' | b'|' | b')', None) => splitter.end_command(),
            (b' ' | b'\t' | b'\r' | b'<' | b'>', None) => splitter.end_word(),
            (_, None) => level.word.push(byte),
        }
    }

    splitter.end_line();
    splitter.commands
}

/// Every word in `text`, also within quotes and comments. Use it to search for something that any part may run.
pub(crate) fn words(text: &str) -> Vec<String> {
    let unquoted = text.replace(['"', '\'', '\\'], "");
    let words = unquoted.split(|char: char| char.is_whitespace() || ";&|()`<>".contains(char));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Divides a command into its leading keywords and assignments, and its program with the arguments.
pub(crate) fn split_prefix(words: &[OsString]) -> (&[OsString], &[OsString]) {
    let is_prefix = |word: &&OsString| is_assignment(word) || is_listed(KEYWORDS, &word.to_string_lossy());
    words.split_at(words.iter().take_while(is_prefix).count())
}

/// Whether `word` has a `=` before any `/`. `DIR=/tmp` is an assignment, but `./lr=0.1/run` is a path.
fn is_assignment(word: &OsStr) -> bool {
    word.as_bytes().iter().find(|byte| b"=/".contains(byte)) == Some(&b'=')
}

#[derive(Default)]
struct Splitter {
    commands: Vec<Vec<OsString>>,
    level: Level,
    outer_levels: Vec<Level>,
}

/// The unfinished command of a line, a subshell or a substitution.
#[derive(Default)]
struct Level {
    words: Vec<OsString>,
    word: Vec<u8>,
    quote: Option<u8>,
    /// The character that ends a subshell or substitution.
    closer: Option<u8>,
}

impl Splitter {
    fn end_word(&mut self) {
        if !self.level.word.is_empty() {
            self.level.words.push(OsString::from_vec(mem::take(&mut self.level.word)));
        }
    }

    fn end_command(&mut self) {
        self.end_word();
        if !self.level.words.is_empty() {
            self.commands.push(mem::take(&mut self.level.words));
        }
    }

    fn end_line(&mut self) {
        for _ in 0..=self.outer_levels.len() {
            self.close();
        }
    }

    fn open_subshell(&mut self) {
        self.end_command();
        self.open(b')');
    }

    fn open_substitution(&mut self, closer: u8) {
        self.level.word.extend(SUBSTITUTION);
        self.open(closer);
    }

    fn open(&mut self, closer: u8) {
        let inner = Level { closer: Some(closer), ..Level::default() };
        self.outer_levels.push(mem::replace(&mut self.level, inner));
    }

    fn close(&mut self) {
        self.end_command();
        self.level = self.outer_levels.pop().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_scripts_are_split() {
        // A comma separates words, and a semicolon and a space separate commands.
        for (script, expected) in [
            ("#!/bin/bash\nset -e  # don't go on; rm x\npython fit.py", "set,-e; python,fit.py"),
            ("cd run && ./a 1 | tee log &\nwait", "cd,run; ./a,1; tee,log; wait"),
            ("python 'my fit.py' \"a;b\" c\\ d >out <in", "python,my fit.py,a;b,c d,out,in"),
            ("mpirun \\\n  -np 2 a.out\r\n", "mpirun,-np,2,a.out"),
            (r#"source "$(dirname "$0")/lib.sh""#, "dirname,$0; source,$()/lib.sh"),
            ("docker run -u $(id -u):`id -g` image", "id,-u; id,-g; docker,run,-u,$():$(),image"),
            ("mpirun -x N=$((2 * n)) -np 4 a", "2,*,n; mpirun,-x,N=$(),-np,4,a"),
            (r#"if [ -n "$JOB" ]; then echo ${#list} $#; fi"#, "if,[,-n,$JOB,]; then,echo,${#list},$#; fi"),
            ("(cd a; make) && fit() { ./b; }", "cd,a; make; fit; {,./b; }"),
            ("case $1 in a) ./a;; esac", "case,$1,in,a; ./a; esac"),
            (r#"--gpus "\"device=$GPUS\"" 'say "$(hi)"'"#, r#"--gpus,"device=$GPUS",say "$(hi)""#),
            ("cat <<END\nit's $(open\nEND\n./next", "cat,END; its $(open; END; ./next"),
        ] {
            let commands: Vec<_> = commands(script).iter().map(|words| words.join(OsStr::new(","))).collect();
            assert_eq!(commands.join(OsStr::new("; ")), expected, "{script}");
        }
    }

    #[test]
    fn words_are_found_within_quotes() {
        assert_eq!(words("trap 'srun a;b' X=\"1\" $(c)"), ["trap", "srun", "a", "b", "X=1", "$", "c"]);
    }
}
