//! Finds the variables of a batch system that a shell script would expand to nothing, as in `cd $SLURM_SUBMIT_DIR`.

use std::collections::BTreeSet;

/// Words after which the shell tests a value.
const TEST_COMMANDS: [&str; 3] = ["[", "[[", "test"];

pub(super) fn is_batch_variable(name: &str) -> bool {
    ["SLURM_", "SLURMD_", "PBS_"].iter().any(|prefix| name.starts_with(prefix))
}

/// The batch variables that `script` expands without a default, and never assigns. There are none if it tests whether
/// any batch variable is set, because it is then written to run without a batch system too.
///
/// Single quotes do not hide a variable, because `trap` and `sh -c` expand it later.
pub(super) fn find_required(script: &str) -> BTreeSet<String> {
    let mut expanded = BTreeSet::new();
    let mut assigned = BTreeSet::new();

    for line in script.replace("\\$", "").lines() {
        // A line that is part of a longer string may have an unclosed quote.
        let words = shlex::split(line).unwrap_or_else(|| line.split_whitespace().map(str::to_owned).collect());
        if tests_batch_variable(&words) {
            return BTreeSet::new();
        }

        let line = words.join(" ");
        for (before, name, after) in batch_variables(&line) {
            let is_braced = before.ends_with("${");
            let operator = after.trim_start_matches(':').chars().next();
            let is_arithmetic = before.rfind("((") > before.rfind("))");

            match operator {
                Some('+') if is_braced => return BTreeSet::new(),
                Some('-' | '?') if is_braced => {}
                Some('=') if !before.ends_with('$') => _ = assigned.insert(name.to_owned()),
                _ if before.ends_with("for ") => _ = assigned.insert(name.to_owned()),
                _ if is_braced || before.ends_with('$') || is_arithmetic => _ = expanded.insert(name.to_owned()),
                _ => {}
            }
        }
    }
    &expanded - &assigned
}

/// Whether a line has a test such as `[ -n "$SLURM_JOB_ID" ]`, `[ "$SLURM_JOB_ID" ]` or `[ "x$PBS_JOBID" = x ]`.
fn tests_batch_variable(words: &[String]) -> bool {
    let words: Vec<&str> = words.iter().map(|word| word.trim_end_matches(';')).collect();
    let Some(start) = words.iter().position(|word| TEST_COMMANDS.contains(word)) else { return false };
    let end = words.iter().rposition(|word| matches!(*word, "]" | "]]")).map_or(words.len(), |index| index + 1);

    (start + 1..end).filter(|index| batch_variables(words[*index]).next().is_some()).any(|index| {
        match (words[index - 1], &words[index + 1..]) {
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
    let is_in_name = |char: char| char.is_ascii_alphanumeric() || char == '_';
    text.char_indices().filter_map(move |(index, _)| {
        let (before, rest) = text.split_at(index);
        if before.ends_with(is_in_name) || !is_batch_variable(rest) {
            return None;
        }
        let (name, after) = rest.split_at(rest.find(|char| !is_in_name(char)).unwrap_or(rest.len()));
        Some((before, name, after))
    })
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
        ] {
            assert_eq!(Vec::from_iter(find_required(script)), ["SLURM_A"], "{script}");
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
            ": ${SLURM_A:=1}\necho $SLURM_A ${SLURM_B-2} ${SLURM_C:?}",
            "  export SLURM_A=$1; echo $SLURM_A",
            "for SLURM_A in 1 2; do echo $SLURM_A; done",
            "# $SLURM_A\necho \\$SLURM_A $MY_SLURM_A",
        ] {
            assert!(find_required(script).is_empty(), "{script}");
        }
    }
}
