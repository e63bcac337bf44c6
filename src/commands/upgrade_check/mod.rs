//! `peermon upgrade-check`: lists the version of each host and explains any differences.

pub mod args;
pub mod manual;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::cli::render::fold::fold;
use crate::cli::render::versions;
use crate::facts::Traits;
use crate::model::{HostView, RejectCount};
use args::UpgradeCheckArgs;

/// Prints the versions, the newest first.
pub fn run(args: &UpgradeCheckArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let mut answer = question.ask(console)?;
    // Include hosts that are down: they will return with the same version.
    let all: Vec<&HostView> = answer.table.hosts.iter().collect();
    let found = versions::by_version(&all);
    console.print(&if args.json { versions::json(&found) } else { versions::table(&found) })?;

    match answer.client.status() {
        Ok(status) => {
            for warning in status.rejects.iter().filter_map(version_warning) {
                console.warn(format_args!("{warning}"));
            }
        }
        Err(error) => console.warn(format_args!("cannot check for traffic from incompatible versions: {error}")),
    }
    let away: Vec<&str> = all.iter().filter(|host| !host.state.is_offered()).map(|host| host.name.as_str()).collect();
    if !away.is_empty() {
        console.say(format_args!("down, listed with their last known version: {}", fold(away)));
    }
    let old: usize = found.iter().skip(1).map(|version| version.hosts.len()).sum();
    if old == 0 {
        return Ok(Exit::Done);
    }
    let silent = all.iter().filter(|host| !Traits::are_told_by(host)).count();
    let lack =
        if silent > 0 { format!("; {silent} do not report GPUs, users or free disk space") } else { String::new() };
    console.say(format_args!(
        "{old} of {} hosts run an older version{lack}. These versions work together, so you can upgrade in any order",
        all.len()
    ));
    Ok(Exit::NotAll)
}

/// Describes rejected traffic if it came from another version of peermon.
fn version_warning(reject: &RejectCount) -> Option<String> {
    let (version, advice) = match reject.reason.as_str() {
        "older_version" => ("an older", "that host cannot join until you upgrade and restart its daemon"),
        "newer_version" | "newer_message" => ("a newer", "if that is one of your hosts, upgrade this one"),
        _ => return None,
    };
    let sender = reject.last_sender.map_or(String::new(), |address| format!(" (last from {address})"));
    Some(format!("ignored {} datagrams from {version} peermon{sender}; {advice}", reject.count))
}
