//! Tells jobs with the same title apart by the words in which their commands differ. Such a group is a *sweep*.
//!
//! For `train --lr 0.1 data` and `train --lr 0.2 data`, the job list shows `--lr 0.1` and `--lr 0.2`.

use std::collections::{BTreeMap, BTreeSet};

use super::{escape_to_one_line, excerpt};
use crate::model::job::JobId;

/// A longer difference loses its end.
const DIFFERENCE_CHARS_MAX: usize = 40;

/// If that makes two differences equal, this limit applies instead, and a longer difference loses its middle.
const AMBIGUOUS_CHARS_MAX: usize = 60;

/// If two are still equal, as in a grid of several parameters, this limit applies.
const GRID_CHARS_MAX: usize = 120;

/// The characters that a shortened text keeps before the first one that differs.
const CONTEXT_CHARS: usize = 10;

/// Takes the id, title and command of each job. Jobs that have nothing to tell them apart are omitted.
pub(crate) fn differences(jobs: impl Iterator<Item = (JobId, String, String)>) -> BTreeMap<JobId, String> {
    let mut sweeps = BTreeMap::<String, (Vec<JobId>, Vec<String>)>::new();
    for (id, title, command) in jobs {
        let (ids, commands) = sweeps.entry(title).or_default();
        ids.push(id);
        commands.push(escape_to_one_line(&command));
    }

    let parts =
        sweeps.into_values().flat_map(|(ids, commands)| ids.into_iter().zip(shorten(differing_words(&commands))));
    parts.filter(|(_, part)| !part.is_empty()).collect()
}

/// The words of each command that not all commands share. A value keeps the option that precedes it, and an ellipsis
/// stands for shared words between two that are kept.
fn differing_words(commands: &[String]) -> Vec<String> {
    let commands: Vec<Vec<&str>> = commands.iter().map(|command| command.split(' ').collect()).collect();
    let (leading, trailing) = shared_columns(&commands);

    let mut parts = Vec::new();
    for words in &commands {
        // The extra words of a longer command lie between the leading and trailing ones, and count as different.
        let mut is_shared = leading.clone();
        is_shared.resize(words.len() - trailing.len(), false);
        is_shared.extend(&trailing);

        let differs = |index: usize| is_shared.get(index) == Some(&false);
        let is_option = |index: usize| words[index].starts_with('-') && !words[index].contains('=');
        // Keep a shared option if the next word differs and is not a long option itself, as `--lr` in `--lr 0.1`.
        let kept = (0..words.len()).filter(|&index| {
            differs(index) || is_option(index) && differs(index + 1) && !words[index + 1].starts_with("--")
        });
        let kept: Vec<usize> = kept.collect();
        let runs = kept.chunk_by(|left, right| left + 1 == *right);
        let runs: Vec<String> = runs.map(|run| words[run[0]..][..run.len()].join(" ")).collect();
        parts.push(runs.join(" ... "));
    }
    parts
}

/// Returns, for each word of the shortest command, whether all commands share it.
///
/// Commands can differ in length, so leading words are compared from the start and trailing words from the end. The
/// split between them is placed where most words match. For `a x z` and `a y y z`, the leading `a x` gives `[true,
/// false]`, and the trailing `z` gives `[true]`.
fn shared_columns(commands: &[Vec<&str>]) -> (Vec<bool>, Vec<bool>) {
    let Some(shortest) = commands.iter().min_by_key(|words| words.len()) else { return Default::default() };
    let mut leading = Vec::new();
    let mut trailing = Vec::new();
    let mut gain = 0;
    let mut best = (0, 0);
    for (index, word) in shortest.iter().enumerate() {
        leading.push(commands.iter().all(|words| words[index] == *word));
        trailing.push(commands.iter().all(|words| words[words.len() - shortest.len() + index] == *word));
        // `gain` is how many more words match if the split follows this word than if it precedes the first.
        gain += i32::from(leading[index]) - i32::from(trailing[index]);
        best = best.max((gain, index + 1));
    }

    let (_, position) = best;
    leading.truncate(position);
    (leading, trailing.split_off(position))
}

/// If any difference is too long, drops most of their common prefix, and applies the first limit that keeps them
/// distinct.
fn shorten(parts: Vec<String>) -> Vec<String> {
    if parts.iter().all(|part| part.chars().count() <= DIFFERENCE_CHARS_MAX) {
        return parts;
    }

    let shared_lengths =
        parts.iter().map(|part| part.chars().zip(parts[0].chars()).take_while(|(a, b)| a == b).count());
    let skipped = shared_lengths.min().unwrap_or(0).saturating_sub(CONTEXT_CHARS);
    let ellipsis = if skipped > 0 { "..." } else { "" };
    let ends: Vec<String> =
        parts.iter().map(|part| ellipsis.chars().chain(part.chars().skip(skipped)).collect()).collect();

    let excerpts: Vec<String> = ends.iter().map(|end| excerpt(end, DIFFERENCE_CHARS_MAX)).collect();
    if BTreeSet::from_iter(&excerpts).len() == BTreeSet::from_iter(&ends).len() {
        return excerpts;
    }

    let excerpts: Vec<String> = ends.iter().map(|end| shorten_middle(end, AMBIGUOUS_CHARS_MAX)).collect();
    if BTreeSet::from_iter(&excerpts).len() == BTreeSet::from_iter(&ends).len() {
        return excerpts;
    }
    ends.iter().map(|end| shorten_middle(end, GRID_CHARS_MAX)).collect()
}

fn shorten_middle(text: &str, max_chars: usize) -> String {
    let length = text.chars().count();
    if length <= max_chars {
        return text.to_owned();
    }
    let half = max_chars / 2;
    excerpt(text, half).chars().chain(text.chars().skip(length - half)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(commands: [&str; 2]) -> Vec<String> {
        shorten(differing_words(&commands.map(str::to_owned)))
    }

    #[test]
    fn shared_words_are_omitted() {
        assert_eq!(
            parts(["fit --lr 1 --data d -s 1", "fit --lr 2 --data d -s 2"]),
            ["--lr 1 ... -s 1", "--lr 2 ... -s 2"]
        );
        assert_eq!(parts(["echo 4 and then 4", "echo 5 and then 5"]), ["4 ... 4", "5 ... 5"]);
        assert_eq!(parts(["fit -v --lr=1", "fit -v --lr=2"]), ["--lr=1", "--lr=2"]);
        assert_eq!(parts(["fit a", "fit a --fast"]), ["", "--fast"]);
        assert_eq!(parts(["fit a", "fit a"]), ["", ""]);
    }

    #[test]
    fn extra_word_does_not_shift_others() {
        assert_eq!(parts(["py fit --data d -s 1 -v", "py -u fit --data d -s 2 -v"]), ["-s 1", "-u ... -s 2"]);
        assert_eq!(parts(["fit -a 1", "fit -a 1 -b 1"]), ["", "-b 1"]);
    }

    #[test]
    fn long_differences_are_bounded() {
        let commands =
            [("a ", 1), ("a ", 2), ("b ", 1)].map(|(file, seed)| format!("fit {}-s {seed}", file.repeat(200)));
        let parts = shorten(differing_words(&commands));
        assert!(parts.iter().all(|part| part.len() <= AMBIGUOUS_CHARS_MAX), "{parts:?}");
        assert_eq!(BTreeSet::from_iter(&parts).len(), 3);
    }

    #[test]
    fn grid_keeps_its_middle_parameter() {
        let options = [
            "--model resnet50 --optimizer sgd --learning-rate 0.001 --batch-size 256 --weight-decay 0.1",
            "--model resnet50 --optimizer sgd --learning-rate 0.01 --batch-size 256 --weight-decay 0.1",
            "--model vit_base --optimizer adamw --learning-rate 0.01 --batch-size 64 --weight-decay 0.2",
        ];
        let commands = options.map(|text| format!("fit {text}"));
        assert_eq!(shorten(differing_words(&commands)), options);
    }

    #[test]
    fn long_words_keep_their_difference() {
        let padding = "ä".repeat(60);
        let [first, second] = [1, 2].map(|number| format!("fit {padding}{number}{padding}"));
        let parts = parts([&first, &second]);
        assert!(parts[0].contains('1') && parts[1].contains('2'), "{parts:?}");
        assert_eq!(parts[0].chars().count(), DIFFERENCE_CHARS_MAX);
    }
}
