//! The output of `peermon upgrade-check`: hosts grouped by version.

use std::cmp::Reverse;

use super::fold::fold;
use super::table::plain;
use crate::model::HostView;

/// A version and the hosts that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningVersion {
    /// The version as the hosts report it.
    pub software: String,
    /// Host names, sorted.
    pub hosts: Vec<String>,
}

/// Groups hosts by version, newest first.
#[must_use]
pub fn by_version(hosts: &[&HostView]) -> Vec<RunningVersion> {
    let mut found: Vec<RunningVersion> = Vec::new();
    for host in hosts {
        let (software, name) = (host.software.to_string(), host.name.to_string());
        match found.iter_mut().find(|version| version.software == software) {
            Some(version) => version.hosts.push(name),
            None => found.push(RunningVersion { software, hosts: vec![name] }),
        }
    }
    found.iter_mut().for_each(|version| version.hosts.sort());
    found.sort_by_cached_key(|version| Reverse(order(&version.software)));
    found
}

/// A sort key that approximates Semantic Versioning: parts compare numerically, and pre-releases sort first.
fn order(version: &str) -> (Vec<u64>, bool, Vec<(u64, String)>) {
    let (numbers, before) = version.split_once(['-', '~']).unwrap_or((version, ""));
    let number = |part: &str| part.parse().unwrap_or(0);
    let parts = before.split('.').map(|part| (number(part), part.to_owned())).collect();
    (numbers.split('.').map(number).collect(), before.is_empty(), parts)
}

/// A line for each version.
#[must_use]
pub fn table(found: &[RunningVersion]) -> String {
    let mut rows = vec![["VERSION", "HOSTS", ""].map(str::to_owned).to_vec()];
    rows.extend(found.iter().map(|version| {
        let names = fold(version.hosts.iter().map(String::as_str));
        vec![version.software.clone(), version.hosts.len().to_string(), names]
    }));
    plain(&rows)
}

/// `{"versions": [{"software": …, "hosts": […]}]}`.
#[must_use]
pub fn json(found: &[RunningVersion]) -> String {
    let one = |version: &RunningVersion| serde_json::json!({ "software": version.software, "hosts": version.hosts });
    let value = serde_json::json!({ "schema": 1, "versions": found.iter().map(one).collect::<Vec<_>>() });
    format!("{value:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_they_were_released() {
        let mut versions = ["2.0.0", "2.0.0-rc.2", "2.10.0", "2.0.0-rc.10", "2.9.1", "2.0.0-dev"];
        versions.sort_by_cached_key(|version| order(version));
        assert_eq!(versions, ["2.0.0-dev", "2.0.0-rc.2", "2.0.0-rc.10", "2.0.0", "2.9.1", "2.10.0"]);
    }
}
