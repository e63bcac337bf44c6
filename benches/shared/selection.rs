//! The `--rows` option, which selects parts of a benchmark.

use std::{env, process};

/// Returns the `names` that contain one of the words after `--rows`, or `None` without that option. Words are separated
/// by commas or spaces. Exits if a word matches nothing.
pub fn selected_parts<'a>(names: impl Iterator<Item = &'a str>) -> Option<Vec<&'a str>> {
    let mut arguments = env::args();
    arguments.find(|argument| argument == "--rows")?;
    // Cargo appends `--bench`.
    let patterns = arguments.take_while(|argument| !argument.starts_with('-')).collect::<Vec<_>>().join(",");
    let mut names: Vec<&str> = names.collect();
    if let Some(pattern) =
        patterns.split(',').find(|pattern| pattern.is_empty() || !names.iter().any(|name| name.contains(pattern)))
    {
        eprintln!("error: unknown part '{pattern}' (choose from {})", names.join(", "));
        process::exit(2);
    }
    names.retain(|name| patterns.split(',').any(|pattern| name.contains(pattern)));
    Some(names)
}
