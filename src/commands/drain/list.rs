//! `peermon drain --list`: the drained hosts, grouped as `sinfo -R` groups them.

use std::collections::BTreeMap;

use crate::cli::render::{escape_to_one_line, fold, table};
use crate::cli::time;
use crate::facts::drain_of;
use crate::model::HostView;
use crate::os::clock;

/// One line for each combination of reason, user and expiry.
pub(super) fn render(hosts: &[&HostView]) -> String {
    let mut groups: BTreeMap<_, (u64, Vec<&str>)> = BTreeMap::new();
    for host in hosts.iter().filter(|host| host.state.is_available()) {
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
            fold::fold_host_names(names),
        ]);
    }
    table::format_plain(&rows)
}
