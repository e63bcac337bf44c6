//! `peermon jobs --host` and `--user`.

use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::unknown_host_hint;
use crate::client::HostTable;
use crate::jobs::lookup::survey::Job;
use crate::model::HostName;
use crate::scheduler::placement::HostPattern;

/// Fails for a host that neither the table nor a job knows, because an empty list would suggest that it is idle.
pub(super) fn retain_on_hosts(
    jobs: &mut Vec<Job>,
    patterns: &[HostPattern],
    table: Option<&HostTable>,
) -> Result<(), Failure> {
    let mut names: Vec<HostName> = Vec::new();
    for pattern in patterns {
        let listed = table.iter().flat_map(|table| &table.hosts).filter(|host| pattern.matches(host));
        let used = jobs.iter().flat_map(|job| &job.summary.hosts).filter(|name| pattern.matches_name(name));
        let matching: Vec<_> = listed.map(|host| &host.name).chain(used).cloned().collect();
        if let Some(table) = table
            && matching.is_empty()
        {
            let hint = unknown_host_hint(&pattern.to_string(), table);
            return Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{pattern}'"), hint));
        }
        names.extend(matching);
    }

    names.dedup();
    jobs.retain(|job| job.summary.hosts.iter().any(|name| names.contains(name)));
    Ok(())
}

pub(super) fn retain_of_users(jobs: &mut Vec<Job>, users: &[String]) {
    if !users.is_empty() {
        jobs.retain(|job| job.summary.user.as_ref().is_some_and(|user| users.contains(user)));
    }
}
