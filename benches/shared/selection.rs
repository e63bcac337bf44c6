//! The `--rows` option, which selects parts of a benchmark.

use std::{env, process};

/// Returns the `names` that contain one of the words after `--rows`, or `None` without that option. Words are separated
/// by commas or spaces. Exits if a word matches nothing.
pub fn selected<'a>(names: impl Iterator<Item = &'a str>) -> Option<Vec<&'a str>> {
    let mut arguments = env::args();
    arguments.find(|argument| argument == "--rows")?;
    // Cargo appends `--bench`.
    let words = arguments.take_while(|argument| !argument.starts_with('-')).collect::<Vec<_>>().join(",");
    let mut names: Vec<&str> = names.collect();
    if let Some(word) = words.split(',').find(|word| word.is_empty() || !names.iter().any(|name| name.contains(word))) {
        eprintln!("error: unknown part '{word}' (choose from {})", names.join(", "));
        process::exit(2);
    }
    names.retain(|name| words.split(',').any(|word| name.contains(word)));
    Some(names)
}
