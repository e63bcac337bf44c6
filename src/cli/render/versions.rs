//! The output of `peermon upgrade-check`: hosts grouped by version.

use std::cmp::Reverse;

use super::fold::CommonDomain;
use super::table::format_plain;
use crate::model::HostView;

/// A version and the hosts that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionGroup {
    /// The version as the hosts report it.
    pub software: String,
    /// Host names, sorted.
    pub hosts: Vec<String>,
}

/// Groups hosts by version, newest first.
#[must_use]
pub fn group_by_version(hosts: &[&HostView]) -> Vec<VersionGroup> {
    let mut versions: Vec<VersionGroup> = Vec::new();
    for host in hosts {
        let software = host.software.to_string();
        let name = host.name.to_string();
        match versions.iter_mut().find(|version| version.software == software) {
            Some(version) => version.hosts.push(name),
            None => versions.push(VersionGroup { software, hosts: vec![name] }),
        }
    }

    versions.iter_mut().for_each(|version| version.hosts.sort());
    versions.sort_by_key(|version| Reverse(version_sort_key(&version.software)));
    versions
}

/// A sort key by Semantic Versioning. Text that is not a version sorts first.
pub(crate) fn version_sort_key(version: &str) -> Option<semver::Version> {
    version.parse().ok()
}

/// A line for each version.
#[must_use]
pub fn format_table(versions: &[VersionGroup], domain: CommonDomain<'_>) -> String {
    let mut rows = vec![["VERSION", "HOSTS", ""].map(str::to_owned).to_vec()];
    rows.extend(versions.iter().map(|version| {
        let names = domain.fold(version.hosts.iter().map(String::as_str));
        vec![version.software.clone(), version.hosts.len().to_string(), names]
    }));
    format_plain(&rows)
}

/// `{"versions": [{"software": …, "hosts": […]}]}`.
#[must_use]
pub fn format_json(versions: &[VersionGroup]) -> String {
    let to_json = |version: &VersionGroup| serde_json::json!({ "software": version.software, "hosts": version.hosts });
    let value = serde_json::json!({ "schema": 1, "versions": versions.iter().map(to_json).collect::<Vec<_>>() });
    format!("{value:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_versions_in_release_order() {
        let mut versions = ["2.0.0", "2.0.0-rc.2", "2.10.0", "2.0.0-rc.10", "2.9.1", "2.0.0-dev"];
        versions.sort_by_cached_key(|version| version_sort_key(version));
        assert_eq!(versions, ["2.0.0-dev", "2.0.0-rc.2", "2.0.0-rc.10", "2.0.0", "2.9.1", "2.10.0"]);
    }
}
