//! `peermon drain --list`: the drained hosts, grouped as `sinfo -R` groups them.

use std::collections::BTreeMap;

use crate::cli::down_hosts::is_down;
use crate::cli::render::fold::fold_with_domains;
use crate::cli::render::{escape_to_one_line, table};
use crate::cli::time;
use crate::client::HostTable;
use crate::facts::{SHUTDOWN_DRAIN_AUTHOR, drain_of};
use crate::model::HostView;
use crate::os::clock;

/// Whether `host` is drained. For a host that is down, a drain does not count if it has expired or came from its
/// shutdown.
pub(super) fn is_listed(host: &HostView, table: &HostTable) -> bool {
    let Some(drain) = drain_of(host) else { return false };
    if host.state.is_available() {
        return true;
    }

    let has_expired = drain.until.is_some_and(|until| until <= clock::wall_seconds());
    is_down(host, table) && !has_expired && drain.author != SHUTDOWN_DRAIN_AUTHOR
}

/// One line for each combination of reason, user and expiry. Names keep their domain, which `undrain` needs for ssh.
pub(super) fn render(hosts: &[&HostView]) -> String {
    let mut groups: BTreeMap<_, (u64, Vec<&str>)> = BTreeMap::new();
    for host in hosts {
        let Some(drain) = drain_of(host) else { continue };
        let seconds = drain.seconds_since_drained(host).unwrap_or(0);
        let (longest_seconds, names) =
            groups.entry((drain.reason, drain.author, drain.until.map(time::format_local_time))).or_default();
        *longest_seconds = seconds.max(*longest_seconds);
        names.push(host.name.as_str());
    }

    let mut rows = vec![["REASON", "USER", "TIMESTAMP", "UNTIL", "NODELIST"].map(str::to_owned).to_vec()];
    for ((reason, user, until), (seconds, names)) in groups {
        let since = time::format_local_time(clock::wall_seconds().saturating_sub(seconds));
        rows.push(vec![
            escape_to_one_line(&reason),
            user,
            since,
            until.unwrap_or_else(|| "-".to_owned()),
            fold_with_domains(names),
        ]);
    }
    table::format_plain(&rows)
}
