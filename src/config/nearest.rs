//! Suggests the closest match for a misspelt name.

/// The maximum edit distance of a suggestion. Beyond two edits it is a different word.
const EDIT_DISTANCE_MAX: usize = 2;

/// The entry of `names` that `input` most likely misspells. Letter case and `-` for `_` do not count as edits, and a
/// short word may have at most one edit for every two letters.
#[must_use]
pub fn closest_match<'a>(input: &str, names: &[&'a str]) -> Option<&'a str> {
    let normalize = |text: &str| text.to_lowercase().replace('-', "_");
    let input = normalize(input);
    // A user who types `cpus` means `cores`, although `gpus` and `cpu` are closer in spelling.
    let synonym = input.replace("cpus", "cores");
    if let Some(name) = names.iter().find(|name| normalize(name) == synonym) {
        return Some(name);
    }

    let distance_max = EDIT_DISTANCE_MAX.min(input.chars().count() / 2);
    names
        .iter()
        .map(|name| (strsim::osa_distance(&input, &normalize(name)), *name))
        .filter(|(distance, _)| *distance <= distance_max)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["interval", "machines", "max_datagram", "port"];
        for (input, expected) in [
            ("intervall", Some("interval")),
            ("Interval", Some("interval")),
            ("max-datagram", Some("max_datagram")),
            ("prot", Some("port")),
            ("x", None),
            ("seeds", None),
        ] {
            assert_eq!(closest_match(input, &names), expected, "{input}");
        }
    }
}
