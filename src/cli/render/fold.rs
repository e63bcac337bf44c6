//! Folds names into the host list syntax that ClusterShell and Slurm share: `login,gpu[01-12],node[1-3,7]`.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::HostView;

/// The most digits that are folded, which fit Slurm's 64-bit counter. Slurm turns a longer number into 2^64 - 1 unless
/// its last digits are in brackets.
const NUMBER_SUFFIX_DIGITS_MAX: usize = 18;

/// A name split before its trailing number. Slurm accepts nothing after a bracket, so no other number is folded.
#[derive(Clone, Copy)]
struct NumberedName<'a> {
    prefix: &'a str,
    digits: &'a str,
}

impl<'a> NumberedName<'a> {
    /// Returns `None` if `name` does not end in a number.
    fn parse(name: &'a str) -> Option<Self> {
        let digit_count = name.len() - name.trim_end_matches(is_digit).len();
        let (prefix, digits) = name.split_at(name.len() - digit_count.min(NUMBER_SUFFIX_DIGITS_MAX));
        (!digits.is_empty()).then_some(Self { prefix, digits })
    }

    /// The width of the number, if it is zero-padded.
    fn zero_padded_width(&self) -> Option<usize> {
        (self.digits.len() > 1 && self.digits.starts_with('0')).then_some(self.digits.len())
    }
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}

/// Folds `names` into one comma-separated line without duplicates. Numbers of different widths are kept apart, so that
/// expanding the result gives exactly these names.
#[must_use]
pub fn fold_host_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    folded_parts(names).join(",")
}

fn folded_parts<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let mut parts = Vec::new();
    let mut groups: BTreeMap<&str, Vec<NumberedName<'_>>> = BTreeMap::new();
    for name in names {
        match NumberedName::parse(name) {
            Some(numbered) => groups.entry(numbered.prefix).or_default().push(numbered),
            None => parts.push(name.to_owned()),
        }
    }

    parts.extend(groups.into_iter().flat_map(|(prefix, numbers)| compress_names_with_prefix(prefix, &numbers)));
    parts
}

/// Folds `names` for people to read, also before a domain: `node[1-3].example.edu`. Slurm does not accept this form.
#[must_use]
pub fn fold_with_domains<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names_by_domain: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (short_name, domain) in names.into_iter().map(split_domain) {
        names_by_domain.entry(domain).or_default().push(short_name);
    }

    let mut parts = Vec::new();
    for (domain, short_names) in names_by_domain {
        parts.extend(folded_parts(short_names).into_iter().map(|part| part + domain));
    }
    parts.join(",")
}

/// Splits `name` before its first dot. An address has no domain.
fn split_domain(name: &str) -> (&str, &str) {
    let is_address = name.trim_end_matches(is_digit).ends_with('.');
    match name.find('.') {
        Some(dot) if !is_address => name.split_at(dot),
        Some(_) | None => (name, ""),
    }
}

/// The domain that every known host has, if there is one. Text for people omits it.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommonDomain<'a>(&'a str);

impl<'a> CommonDomain<'a> {
    /// `hosts` must be the whole table, because a host outside a selection may have the same name in another domain.
    #[must_use]
    pub fn of(hosts: &'a [HostView]) -> Self {
        let mut domains = hosts.iter().map(|host| split_domain(host.name.as_str()).1);
        let first = domains.next().unwrap_or_default();
        Self(if domains.all(|domain| domain == first) { first } else { "" })
    }

    /// `name` without this domain.
    #[must_use]
    pub fn strip(self, name: &str) -> &str {
        let (short_name, domain) = split_domain(name);
        if domain == self.0 { short_name } else { name }
    }

    /// Like [`fold_with_domains`], but omits this domain if all `names` have it.
    #[must_use]
    pub fn fold<'n>(self, names: impl IntoIterator<Item = &'n str>) -> String {
        let names: Vec<&str> = names.into_iter().collect();
        if names.iter().all(|name| split_domain(name).1 == self.0) {
            fold_host_names(names.into_iter().map(|name| self.strip(name)))
        } else {
            fold_with_domains(names)
        }
    }
}

/// Folds names that have the same `prefix`, into one part for each width of zero padding: `n[1-2]` and `n[01-02]`.
fn compress_names_with_prefix(prefix: &str, names: &[NumberedName<'_>]) -> Vec<String> {
    let widths: BTreeSet<usize> = names.iter().filter_map(NumberedName::zero_padded_width).collect();
    let mut numbers_by_width: BTreeMap<usize, BTreeSet<u64>> = BTreeMap::new();
    for name in names {
        // 10 belongs with 01 to 09. Width 0 means unpadded.
        let width = if widths.contains(&name.digits.len()) { name.digits.len() } else { 0 };
        let number = name.digits.parse().expect("the digits fit in 64 bits");
        numbers_by_width.entry(width).or_default().insert(number);
    }

    let folded_parts = numbers_by_width.into_iter().map(|(width, numbers)| {
        let ranges = format_ranges(&numbers, width);
        // A prefix ends in a digit only if the number has more than `NUMBER_SUFFIX_DIGITS_MAX` digits. Slurm then needs
        // brackets.
        let can_omit_brackets = !prefix.ends_with(is_digit);
        if numbers.len() == 1 && can_omit_brackets {
            format!("{prefix}{ranges}")
        } else {
            format!("{prefix}[{ranges}]")
        }
    });
    folded_parts.collect()
}

/// `1-3,7`
fn format_ranges(numbers: &BTreeSet<u64>, width: usize) -> String {
    let mut ranges: Vec<(u64, u64)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            Some(_) | None => ranges.push((*number, *number)),
        }
    }

    let texts: Vec<String> = ranges
        .into_iter()
        .map(
            |(first, last)| {
                if first == last { format!("{first:0width$}") } else { format!("{first:0width$}-{last:0width$}") }
            },
        )
        .collect();
    texts.join(",")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn assert_compresses_to(names: &[&str], folded: &str) {
        assert_eq!(fold_host_names(names.iter().copied()), folded, "{names:?}");
    }

    #[test]
    fn numbered_host_names_are_merged_into_ranges() {
        assert_compresses_to(&[], "");
        assert_compresses_to(&["node7"], "node7");
        assert_compresses_to(&["node7", "node2", "node1", "node3"], "node[1-3,7]");
        assert_compresses_to(&["node1", "node2", "node1"], "node[1-2]");
        assert_compresses_to(&["login", "node9", "node10", "db"], "db,login,node[9-10]");
    }

    #[test]
    fn host_ranges_keep_zero_padding() {
        assert_compresses_to(&["node01", "node02", "node09", "node10"], "node[01-02,09-10]");
        assert_compresses_to(&["node1", "node01", "node001"], "node1,node01,node001");
        assert_compresses_to(&["node01", "node99", "node100"], "node100,node[01,99]");
        assert_compresses_to(&["node0", "node1"], "node[0-1]");
    }

    #[test]
    fn host_ranges_use_only_trailing_numbers() {
        assert_compresses_to(&["node1.a.edu", "node2.a.edu"], "node1.a.edu,node2.a.edu");
        assert_compresses_to(&["node1-ib", "node2-ib", "n3"], "node1-ib,node2-ib,n3");
        assert_compresses_to(&["rack1-n1", "rack1-n2", "rack2-n1"], "rack1-n[1-2],rack2-n1");
        assert_compresses_to(&["10.0.1.9", "10.0.1.10", "10.0.2.9"], "10.0.1.[9-10],10.0.2.9");
        assert_compresses_to(&["fd77::9", "fd77::a", "fd77::10"], "fd77::a,fd77::[9-10]");
        assert_compresses_to(&["7", "8", "10"], "[7-8,10]");
    }

    #[test]
    fn host_ranges_use_last_18_digits_of_longer_numbers() {
        assert_compresses_to(
            &["n99999999999999999999", "n99999999999999999998"],
            "n99[999999999999999998-999999999999999999]",
        );
        assert_compresses_to(&["n7200000000000000000001"], "n7200[000000000000000001]");
    }

    /// Expands a folded list as ClusterShell and Slurm do.
    fn expand_host_ranges(folded: &str) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut rest = folded;
        while !rest.is_empty() {
            let bracket = rest.find('[').filter(|bracket| !rest[..*bracket].contains(','));
            let end = match bracket {
                Some(bracket) => rest[bracket..].find(']').unwrap() + bracket,
                None => 0,
            };
            let end = rest[end..].find(',').map_or(rest.len(), |comma| comma + end);
            let item = &rest[..end];
            match bracket {
                Some(bracket) => {
                    let inside = item[bracket + 1..].strip_suffix(']').expect("the bracket ends the name");
                    for range in inside.split(',') {
                        let (first, last) = range.split_once('-').unwrap_or((range, range));
                        let width = if first.starts_with('0') { first.len() } else { 0 };
                        for number in first.parse::<u64>().unwrap()..=last.parse().unwrap() {
                            names.insert(format!("{}{number:0width$}", &item[..bracket]));
                        }
                    }
                }
                None => drop(names.insert(item.to_owned())),
            }
            rest = rest[end..].trim_start_matches(',');
        }
        names
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "full-tests") { 1_000 } else { 50 }))]

        #[test]
        fn host_ranges_expand_to_original_names(
            names in prop::collection::btree_set("[a-c]{0,1}[0-9]{0,3}-?[a-b]?[0-9]{0,2}(\\.[a-b][0-2])?", 0..40),
        ) {
            let names: BTreeSet<String> = names.into_iter().filter(|name| !name.is_empty()).collect();
            let folded = fold_host_names(names.iter().map(String::as_str));
            prop_assert_eq!(&BTreeSet::from_iter(crate::model::parse::hostlist::expand(&folded).unwrap_or_default()), &names);
            let with_domains = fold_with_domains(names.iter().map(String::as_str));
            prop_assert_eq!(&BTreeSet::from_iter(crate::model::parse::hostlist::expand(&with_domains).unwrap_or_default()), &names);
            prop_assert_eq!(expand_host_ranges(&folded), names);
        }
    }
}
