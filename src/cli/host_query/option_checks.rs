//! Detects selection options that name something unknown or have no effect.

use super::HostQuery;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render;
use crate::client::HostTable;
use crate::config::closest_match;
use crate::facts::{FIELDS, disk_space_of};
use crate::scheduler::placement::{Filter, FilterError, Policy};

impl HostQuery {
    /// Warnings about options that have no effect.
    pub(super) fn unused_option_warnings(&self, table: &HostTable) -> Vec<String> {
        let mut warnings = Vec::new();

        // An exclusion may name a host that has been down for too long to be in the table. Finding those hosts takes
        // another request to the daemon, so do that only if an exclusion matches nothing in the table.
        let mut unknown_hosts = self.unmatched_exclusions(table);
        if !unknown_hosts.is_empty() {
            unknown_hosts = self.unmatched_exclusions(&self.known_hosts(table));
        }
        if !unknown_hosts.is_empty() {
            let names = render::fold::fold_with_domains(unknown_hosts.iter().map(String::as_str));
            warnings.push(format!("--exclude: unknown host {names}; run 'peermon query --all' to list the hosts"));
        }

        if self.flags.mem_delta.is_some() && !matches!(self.policy(), Policy::Memory { .. }) {
            let message = "--mem-delta has no effect unless hosts are ranked by memory alone (-m); use --cpu-delta";
            warnings.push(message.to_owned());
        }

        if self.flags.filters.iter().any(|filter| filter.uses_field("free")) {
            warnings.extend(mistaken_free_field_warning(table));
        }
        warnings
    }

    fn unmatched_exclusions(&self, table: &HostTable) -> Vec<String> {
        let patterns = self.flags.exclude.iter().flat_map(|list| &list.0);
        let unmatched = patterns.filter(|pattern| !table.hosts.iter().any(|host| pattern.matches(host)));
        unmatched.map(ToString::to_string).collect()
    }
}

/// Fails if a filter uses a name that is neither a field nor any host's label.
pub(crate) fn check_filter_names(filters: &[Filter], table: &HostTable) -> Result<(), Failure> {
    let mut unknown_names =
        filters.iter().filter_map(|filter| Some((filter, filter.first_unknown_name(&table.hosts)?)));
    let Some((filter, (name, position))) = unknown_names.next() else { return Ok(()) };

    let labels = table.hosts.iter().flat_map(|host| &host.labels).map(|label| label.key());
    let names: Vec<&str> = FIELDS.iter().flat_map(|field| [field.name, field.short_name()]).chain(labels).collect();
    let hint = closest_match(name, &names).map_or_else(
        || format!("run 'peermon query --fields help' to list the fields; write label.{name} for a label that no host has yet"),
        |suggestion| format!("did you mean '{suggestion}'?"),
    );
    let message = FilterError::new(filter.text(), position, format!("--where: unknown field or label '{name}'"));
    Err(Failure::new(Exit::Usage, message, hint))
}

/// Warns that the field `free` is disk space, whereas the column FREE is memory. Returns `None` if any host reports the
/// free space of a directory besides `/tmp`, because the user may then mean the field.
pub(crate) fn mistaken_free_field_warning(table: &HostTable) -> Option<String> {
    // The first directory is /tmp, which has its own field.
    if table.hosts.iter().filter_map(disk_space_of).any(|space| space.free.len() > 1) {
        return None;
    }
    Some("no host reports the field 'free', which is for disks; the column FREE is the field 'mem'".to_owned())
}

pub(super) fn unknown_pool_error<'a>(name: &str, pools: impl Iterator<Item = &'a String>) -> Failure {
    let pool_names: Vec<&str> = pools.map(String::as_str).collect();
    let hint = match closest_match(name, &pool_names) {
        Some(suggestion) => format!("did you mean '{suggestion}'?"),
        None if pool_names.is_empty() => {
            format!("no pools are defined; add [pool.{name}] with where = \"EXPR\" to peermon.toml")
        }
        None => format!("defined pools: {}", pool_names.join(", ")),
    };
    Failure::new(Exit::Usage, format_args!("unknown pool '{}'", name.escape_debug()), hint)
}
