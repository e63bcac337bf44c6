//! `peermon upgrade-check`: which hosts run which version, and what it means where they differ.

pub mod args;
pub mod manual;

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::facts::Traits;
use crate::model::HostView;
use crate::render::fold::fold;
use crate::render::versions;
use crate::session::Reject;
use args::UpgradeCheckArgs;

/// Prints the versions, the newest first.
pub fn run(args: &UpgradeCheckArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let mut answer = question.ask(console)?;
    // Who is not heard now comes back with the version that it had.
    let all: Vec<&HostView> = answer.table.hosts.iter().collect();
    let found = versions::by_version(&all);
    console.print(&if args.json { versions::json(&found) } else { versions::table(&found) })?;

    let newer = [Reject::NewerVersion, Reject::NewerMessage].map(Reject::as_str);
    let mut refused = answer.client.status().ok().into_iter().flat_map(|status| status.rejects);
    let refused = refused.rfind(|reject| newer.contains(&&*reject.reason) && reject.count > 0);
    if let Some(refused) = &refused {
        let from = refused.last_sender.map_or(String::new(), |from| format!(", the last from {from}"));
        console.warn(format_args!(
            "{} datagrams seem to be of a version that this host does not speak{from}: if that is a host of yours, upgrade this one",
            refused.count
        ));
    }
    let away: Vec<&str> = all.iter().filter(|host| !host.state.is_offered()).map(|host| host.name.as_str()).collect();
    if !away.is_empty() {
        console.say(format_args!("not heard now, and shown with the version they had: {}", fold(away)));
    }
    let old: usize = found.iter().skip(1).map(|version| version.hosts.len()).sum();
    if old == 0 {
        return Ok(Exit::Done);
    }
    let silent = all.iter().filter(|host| !Traits::are_told_by(host)).count();
    let lack =
        if silent > 0 { format!("; {silent} tell nothing of GPUs, people and free space yet") } else { String::new() };
    console.say(format_args!(
        "{old} of {} hosts run an older version, and those shown here serve each other{lack}. Upgrade them in any order: nobody is missing meanwhile",
        all.len()
    ));
    Ok(Exit::NotAll)
}
