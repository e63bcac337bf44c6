//! `peermon upgrade-check`: lists the version of each host and explains any differences.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::versions;
use crate::model::{HostView, RejectCount};
use args::UpgradeCheckArgs;

/// Prints the versions, the newest first.
pub fn run(args: &UpgradeCheckArgs, console: &Console) -> Result<Exit, Failure> {
    let query = HostQuery::with_defaults(&args.client, console)?;
    let mut reply = query.fetch_known_hosts(console)?;
    // Include hosts that are down: they will return with the same version.
    let (unknown_hosts, hosts): (Vec<&HostView>, Vec<_>) =
        reply.table.hosts.iter().partition(|host| host.lacks_readings());
    let domain = CommonDomain::of(&reply.table.hosts);
    let groups = versions::group_by_version(&hosts);
    console.print(&if args.json { versions::format_json(&groups) } else { versions::format_table(&groups, domain) })?;

    match reply.client.status() {
        Ok(status) => {
            for warning in status.rejects.iter().filter_map(version_warning) {
                console.warn(format_args!("{warning}"));
            }
        }
        Err(error) => console.warn(format_args!("cannot check for traffic from incompatible versions: {error}")),
    }

    let down_hosts: Vec<&str> =
        hosts.iter().filter(|host| !host.state.is_available()).map(|host| host.name.as_str()).collect();
    if !down_hosts.is_empty() {
        console.info(format_args!("down, listed with their last known version: {}", domain.fold(down_hosts)));
    }
    if !unknown_hosts.is_empty() {
        let names = domain.fold(unknown_hosts.iter().map(|host| host.name.as_str()));
        console.info(format_args!("down, with an unknown version: {names}"));
    }

    let outdated_count: usize = groups.iter().skip(1).map(|version| version.hosts.len()).sum();
    if outdated_count == 0 {
        return Ok(Exit::Success);
    }

    console.info(format_args!(
        "{outdated_count} of {} hosts run an older version. Upgrade hosts older than 4.0.0 together, and the others in any order",
        hosts.len()
    ));
    Ok(Exit::Partial)
}

/// Describes rejected traffic if it came from another version of peermon.
fn version_warning(rejected_traffic: &RejectCount) -> Option<String> {
    let (version, advice) = match rejected_traffic.reason.as_str() {
        "older_version" => ("an older", "that host cannot join until you upgrade and restart its daemon"),
        "newer_version" | "newer_message" => ("a newer", "if that is one of your hosts, upgrade this one"),
        _ => return None,
    };
    let sender = rejected_traffic.last_sender.map_or_default(|address| format!(" (last from {address})"));
    Some(format!("ignored {} datagrams from {version} peermon{sender}; {advice}", rejected_traffic.count))
}
