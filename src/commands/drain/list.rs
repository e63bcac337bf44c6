//! `peermon drain --list`: the drained hosts, grouped as `sinfo -R` groups them.

use std::collections::BTreeMap;

use crate::cli::render::{fold, one_line, table};
use crate::cli::time;
use crate::facts::drain_of;
use crate::model::HostView;
use crate::os::clock;

/// One line for each combination of reason, user and expiry.
pub(super) fn render(hosts: &[&HostView]) -> String {
    let mut groups: BTreeMap<_, (u64, Vec<&str>)> = BTreeMap::new();
    for host in hosts.iter().filter(|host| host.state.is_offered()) {
        let Some(drain) = drain_of(host) else { continue };
        let seconds = drain.lasts(host).unwrap_or(0);
        let (longest, names) = groups.entry((drain.reason, drain.by, drain.until.map(time::shown))).or_default();
        *longest = seconds.max(*longest);
        names.push(host.name.as_str());
    }
    let mut rows = vec![["REASON", "USER", "TIMESTAMP", "UNTIL", "NODELIST"].map(str::to_owned).to_vec()];
    for ((reason, by, until), (seconds, names)) in groups {
        let since = time::shown(clock::wall_seconds().saturating_sub(seconds));
        rows.push(vec![one_line(&reason), by, since, until.unwrap_or_else(|| "-".to_owned()), fold::fold(names)]);
    }
    table::plain(&rows)
}
