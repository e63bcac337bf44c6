//! Tells jobs with the same title apart by the words in which their commands differ.

use std::collections::{BTreeMap, BTreeSet};

use super::{escape_to_one_line, excerpt};
use crate::model::job::JobId;

/// Longer differences are shortened, unless that would make some of them equal.
const DIFFERENCE_CHARS_MAX: usize = 40;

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

/// A value keeps the option that precedes it.
fn differing_words(commands: &[String]) -> Vec<String> {
    let commands: Vec<Vec<&str>> = commands.iter().map(|command| command.split(' ').collect()).collect();
    let first = &commands[0];
    let shortest = commands.iter().map(Vec::len).min().unwrap_or(0);
    let is_shared: Vec<bool> =
        (0..shortest).map(|index| commands.iter().all(|words| words[index] == first[index])).collect();

    let mut parts = Vec::new();
    for words in &commands {
        let differs = |index: usize| index < words.len() && is_shared.get(index) != Some(&true);
        let is_option = |index: usize| words[index].starts_with('-') && !words[index].contains('=');
        let kept = (0..words.len()).filter(|&index| {
            differs(index) || is_option(index) && differs(index + 1) && !words[index + 1].starts_with("--")
        });
        parts.push(kept.map(|index| words[index]).collect::<Vec<_>>().join(" "));
    }
    parts
}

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
    if BTreeSet::from_iter(&excerpts).len() == BTreeSet::from_iter(&ends).len() { excerpts } else { ends }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(commands: [&str; 2]) -> Vec<String> {
        shorten(differing_words(&commands.map(str::to_owned)))
    }

    #[test]
    fn shared_words_are_omitted() {
        assert_eq!(parts(["fit --lr 1 --data d -s 1", "fit --lr 2 --data d -s 2"]), ["--lr 1 -s 1", "--lr 2 -s 2"]);
        assert_eq!(parts(["fit -v --lr=1", "fit -v --lr=2"]), ["--lr=1", "--lr=2"]);
        assert_eq!(parts(["fit a", "fit a --fast"]), ["", "--fast"]);
        assert_eq!(parts(["fit a", "fit a"]), ["", ""]);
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
