//! The hosts that have recently refused this user's login: one file for each, with the Unix time, in `peermon/refused`.
//!
//! Jobs and `ssh-config prepare` write them. Interactive logins, which cannot see ssh's result, only read them. Writes may fail:
//! the host is then tried again.

use std::fs;
use std::path::PathBuf;

use crate::cli::console::Console;
use crate::config::Environment;
use crate::model::NodeId;
use crate::os::clock;
use crate::os::fs::{atomic_file, nfs};
use crate::scheduler::dispatch::backoff::Backoff;
use crate::scheduler::placement::Ranking;

const REFUSAL_LIFETIME_SECONDS: u64 = Backoff::REFUSED_LOGIN.longest.as_secs();

fn directory(environment: &Environment) -> Option<PathBuf> {
    Some(environment.state_folder.as_ref()?.join("peermon/refused"))
}

pub(crate) fn record_login(environment: &Environment, host: NodeId, was_refused: bool) {
    let Some(path) = directory(environment).map(|directory| directory.join(host.as_u64().to_string())) else { return };
    let _ = if was_refused {
        atomic_file::create_parent_dirs(&path)
            .and_then(|()| atomic_file::write_unsynced(&path, clock::wall_seconds().to_string()))
    } else {
        fs::remove_file(path)
    };
}

pub(crate) fn refusing_hosts(environment: &Environment) -> Vec<NodeId> {
    let read = |file: fs::DirEntry| {
        let refused_at: u64 = fs::read_to_string(file.path()).ok()?.parse().ok()?;
        let host = NodeId::from_u64(file.file_name().to_str()?.parse().ok()?);
        (clock::wall_seconds().abs_diff(refused_at) < REFUSAL_LIFETIME_SECONDS).then_some(host)
    };

    directory(environment)
        .into_iter()
        .flat_map(|path| nfs::read_dir(&path))
        .flatten()
        .flatten()
        .filter_map(read)
        .collect()
}

/// Ranks `hosts` last. They remain eligible, because they may accept a password.
pub(crate) fn demote_refusing_hosts(hosts: &[NodeId], ranking: &mut Ranking<'_>, console: Option<&Console>) {
    let Some(best) = ranking.eligible.first().map(|ranked| ranked.host) else { return };
    ranking.eligible.sort_by_key(|ranked| hosts.contains(&ranked.host.id));

    if ranking.eligible[0].host.id != best.id
        && let Some(console) = console
    {
        console.info(format_args!(
            "skipping {}, which recently refused your login; 'peermon ssh-config prepare' checks again",
            best.name
        ));
    }
}
