//! Finds the variables of a batch system that a shell script would expand to nothing, as in `cd $SLURM_SUBMIT_DIR`.

use std::collections::BTreeSet;
use std::ffi::OsString;

/// Words after which `test` or `shift` is a command, and no argument.
const KEYWORDS: [&str; 9] = ["if", "elif", "while", "until", "then", "else", "do", "!", "{"];

pub(super) fn is_batch_variable(name: &str) -> bool {
    ["SLURM_", "SLURMD_", "PBS_"].iter().any(|prefix| name.starts_with(prefix))
}

/// The batch variables that `script` expands without a default, and never assigns. There are none if it tests whether
/// any batch variable is set, because it is then written to run without a batch system too.
///
/// `variables` and `arguments` name what the job is given, such as `SEED` and `1`. Single quotes do not hide a variable,
/// because `trap` and `sh -c` expand it later.
pub(super) fn find_required(script: &str, variables: &[OsString], arguments: &[OsString]) -> BTreeSet<String> {
    let all_given = [variables, arguments].concat();
    let mut earlier_lines = String::new();
    let mut expanded = BTreeSet::new();
    let mut assigned = BTreeSet::new();

    for line in script.replace("\\$", "").lines() {
        // A line that is part of a longer string may have an unclosed quote.
        let words = shlex::split(line).unwrap_or_else(|| line.split_whitespace().map(str::to_owned).collect());
        let code = without_messages(&words);
        if tests_batch_variable(&code) {
            return BTreeSet::new();
        }

        for (before, name, after) in batch_variables(&code.join(" ")) {
            // `SLURM_JOB_ID=$SLURM_JOB_ID` gives it no value.
            let is_copy = after.starts_with(&format!("=${name}")) || after.starts_with(&format!("=${{{name}}}"));
            if before.ends_with("for ") || after.starts_with('=') && !before.ends_with('$') && !is_copy {
                assigned.insert(name.to_owned());
            }
            // `is_batch=${SLURM_JOB_ID:+1}` is a test, but `suffix=${SLURM_JOB_ID:+_$SLURM_JOB_ID}` only builds a name.
            let (alternative, _) = after.split_once('}').unwrap_or_default();
            let is_flag =
                operator(after) == Some('+') && alternative.trim_start_matches([':', '+']).chars().all(is_in_name);
            if is_flag && (before.ends_with("=${") || before.ends_with("case ${")) {
                return BTreeSet::new();
            }
        }

        let line = words.join(" ") + "\n";
        for (before, name, after) in batch_variables(&line) {
            let given = if keeps_arguments(&format!("{earlier_lines}{before}")) { &all_given } else { variables };
            let is_braced = before.ends_with("${");
            let is_arithmetic = before.rfind("((") > before.rfind("))");

            match operator(after) {
                _ if given.contains(&name.into()) || is_in_unused_alternative(before, given) => {}
                Some('-' | '?' | '+') if is_braced => {}
                Some('=') if is_braced => _ = assigned.insert(name.to_owned()),
                _ if is_braced || before.ends_with('$') || is_arithmetic => _ = expanded.insert(name.to_owned()),
                _ => {}
            }
        }
        earlier_lines += &line;
    }
    &expanded - &assigned
}

/// The `-` of `${NAME:-1}` or `${NAME-1}`, from the text after the name.
fn operator(after: &str) -> Option<char> {
    after.trim_start_matches(':').chars().next()
}

/// The words of a line without its `echo` and `printf` commands, whose text may look like a test or an assignment.
fn without_messages(words: &[String]) -> Vec<&str> {
    let commands = words.split_inclusive(|word| ends_command(word));
    let code = commands.flat_map(|command| command.iter().take_while(|word| *word != "echo" && *word != "printf"));
    code.map(String::as_str).collect()
}

fn ends_command(word: &str) -> bool {
    word.ends_with(';') || matches!(word, "&&" | "||")
}

/// Whether `$1` is still the job's argument at the end of `code`. It is not after `shift`, and a function has its own.
fn keeps_arguments(code: &str) -> bool {
    let is_shift = |command: &str| command.split_whitespace().find(|word| !KEYWORDS.contains(word)) == Some("shift");
    let is_in_function =
        open_braces(code).iter().any(|(name, after)| name.is_empty() && after.starts_with([' ', '\n']));
    !is_in_function && !code.split(['\n', ';', '&', '|', ')']).any(is_shift)
}

/// Whether the shell skips what follows `before`, as it does after `${1:-` if the script has an argument.
fn is_in_unused_alternative(before: &str, given: &[OsString]) -> bool {
    open_braces(before).into_iter().any(|(name, after)| match operator(after) {
        Some('-' | '=') => given.contains(&name.into()),
        Some('+') => is_batch_variable(name) && !given.contains(&name.into()),
        _ => false,
    })
}

/// The name and the further text after each `{` that `code` does not close.
fn open_braces(code: &str) -> Vec<(&str, &str)> {
    let mut open = Vec::new();
    for (index, char) in code.char_indices() {
        match char {
            '{' => open.push(split_name(&code[index + 1..])),
            '}' => _ = open.pop(),
            _ => {}
        }
    }
    open
}

/// Whether a line has a test such as `[ -n "$SLURM_JOB_ID" ]`, `[ "$SLURM_JOB_ID" ]` or `[ "x$PBS_JOBID" = x ]`.
fn tests_batch_variable(words: &[&str]) -> bool {
    let start = (0..words.len()).find(|index| match words[..=*index] {
        [.., "[" | "[[" | "(test"] | ["test"] => true,
        [.., previous, "test"] => ends_command(previous) || KEYWORDS.contains(&previous),
        _ => false,
    });
    let Some(start) = start else { return false };
    let words: Vec<&str> = words.iter().map(|word| word.trim_end_matches(';')).collect();
    let end = words.iter().rposition(|word| matches!(*word, "]" | "]]")).map_or(words.len(), |index| index + 1);

    (start + 1..end).filter(|index| batch_variables(words[*index]).next().is_some()).any(|index| {
        let has_alternative = batch_variables(words[index]).any(|(_, _, after)| operator(after) == Some('+'));
        match (words[index - 1], &words[index + 1..]) {
            _ if has_alternative && words[index].contains("${") => true,
            ("-n" | "-z" | "-v", _) => true,
            ("[" | "[[" | "test" | "!" | "&&" | "||", [] | ["]" | "]]" | "&&" | "||" | "then", ..]) => true,
            ("=" | "==" | "!=", _) => words[index - 2].is_empty(),
            (_, ["=" | "==" | "!=", value, ..]) => value.len() <= 1 && words[index].starts_with(&format!("{value}$")),
            _ => false,
        }
    })
}

/// Each name of a batch variable in `text`, between the text before and after it.
fn batch_variables(text: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    text.char_indices().filter_map(move |(index, _)| {
        let (before, rest) = text.split_at(index);
        if before.ends_with(is_in_name) || !is_batch_variable(rest) {
            return None;
        }
        let (name, after) = split_name(rest);
        Some((before, name, after))
    })
}

/// Splits `text` after the name with which it begins.
fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|char| !is_in_name(char)).unwrap_or(text.len()))
}

fn is_in_name(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_expansions_are_required() {
        for script in [
            "rm -rf ~/scratch/$SLURM_A",
            "cd \"${SLURM_A}\" # $SLURM_B",
            "echo ${SLURM_A%.*} ${SLURM_B:-1}",
            "echo $((SLURM_A - 1)) SLURM_B",
            "echo $SLURM_A-1 $SLURM_A=1",
            "trap 'rm -rf /tmp/$SLURM_A' EXIT",
            "head -n $SLURM_A list",
            "[ -d data ] && head -n $SLURM_A list",
            "[ $SLURM_A = 1 ] || [ -d $SLURM_A ]",
            "[ 1 = $SLURM_A ] && echo first",
            "echo it's $SLURM_A",
            "option=${SLURM_B:+--quiet}\ncd $SLURM_A",
            "suffix=${SLURM_B:+_$SLURM_B}\ncd $SLURM_A",
        ] {
            assert_eq!(Vec::from_iter(find_required(script, &[], &[])), ["SLURM_A"], "{script}");
        }
    }

    #[test]
    fn guarded_expansions_are_optional() {
        for script in [
            "if [ -n \"$SLURM_B\" ]; then\ncd $SLURM_A\nfi",
            "[[ -z ${PBS_JOBID-} ]] || cd $PBS_O_WORKDIR",
            "[[ -v SLURM_A ]] && cd $SLURM_A",
            "if [ \"$SLURM_A\" ]; then cd $SLURM_A; fi",
            "[ \"x$SLURM_A\" != x ] && cd $SLURM_A",
            "[ \"$SLURM_A\" = \"\" ] || cd $SLURM_A",
            "[ \"\" = \"$SLURM_A\" ] || cd $SLURM_A",
            "test -z $SLURM_A || cd $SLURM_A",
            "if test \"$SLURM_A\"; then cd $SLURM_A; fi",
            "[[ $SLURM_A && -d data ]] && cd $SLURM_A",
            "[[ -d data && $SLURM_A ]] && cd $SLURM_A",
            "fit ${SLURM_A:+--id $SLURM_A}",
            "[ \"${SLURM_B+set}\" = set ] && cd $SLURM_A",
            "case \"${SLURM_B:+y}\" in y) cd $SLURM_A;; esac",
            "(test -n \"$SLURM_B\") && cd $SLURM_A",
            "is_batch=${SLURM_B:+1}\n[ $is_batch ] && cd $SLURM_A",
            "echo start; test -n \"$SLURM_B\" && echo batch && cd $SLURM_A",
            "echo start; SLURM_A=${SLURM_A:-1}; cd $SLURM_A",
            ": ${SLURM_A:=1}\necho $SLURM_A ${SLURM_B-2} ${SLURM_C:?}",
            "  export SLURM_A=$1; echo $SLURM_A",
            "for SLURM_A in 1 2; do echo $SLURM_A; done",
            "# $SLURM_A\necho \\$SLURM_A $MY_SLURM_A",
        ] {
            assert!(find_required(script, &[], &[]).is_empty(), "{script}");
        }
    }
}
