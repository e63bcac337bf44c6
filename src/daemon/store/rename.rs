//! Moves a private daemon's state when the host name gains or loses its domain.
//!
//! The state is stored in a directory named after the host, because many hosts can share one home directory.

use std::fs;
use std::path::{Path, PathBuf};

use tracing::{info, warn};

use super::history;
use crate::history::FileRole;
use crate::os::fs::atomic_file;

/// If `dir` has no state for `client_port`, moves it there from the directory of this host's previous name.
pub(crate) fn move_state_from_old_host_name(dir: &Path, client_port: u16) {
    let history = PathBuf::from(format!("{client_port}.history"));
    let drain = PathBuf::from(format!("{client_port}.drained"));
    let has_state = |dir: &Path| dir.join(&history).exists() || dir.join(&drain).exists();
    if has_state(dir) {
        return;
    }

    let Some(Ok(siblings)) = dir.parent().map(fs::read_dir) else { return };
    let candidates: Vec<PathBuf> = siblings
        .flatten()
        .map(|entry| entry.path())
        .filter(|other| is_domain_qualified_form(dir, other) || is_domain_qualified_form(other, dir))
        .filter(|other| has_state(other) && !history::is_from_other_machine(&other.join(&history)))
        .collect();
    let previous_dir = match &candidates[..] {
        [] => return,
        [previous_dir] => previous_dir,
        _ => return warn!("not restoring history or drain: cannot tell which of {candidates:?} belongs to this host"),
    };

    let earlier_histories = [FileRole::Previous, FileRole::SetAside].map(|role| history::path_of(&history, role));
    for name in earlier_histories.iter().chain([&drain, &history]).filter(|name| previous_dir.join(name).exists()) {
        let from = previous_dir.join(name);
        let to = dir.join(name);
        match atomic_file::create_parent_dirs(&to).and_then(|()| fs::rename(&from, &to)) {
            Ok(()) => info!("the host name changed: moved {} to {}", from.display(), to.display()),
            Err(error) => warn!("cannot move {} to {}: {error}", from.display(), to.display()),
        }
    }
}

/// Whether the name of `long` is the name of `short` followed by a domain.
fn is_domain_qualified_form(short: &Path, long: &Path) -> bool {
    let parts = long.file_name().and_then(|name| name.to_str()?.split_once('.'));
    parts.is_some_and(|(host, _)| short.file_name().is_some_and(|name| name == host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{FileWrite, History, Recorder};
    use crate::model::Timestamp;

    #[test]
    fn state_files_migrate_between_short_host_name_and_fqdn() {
        for (old, new, should_move) in
            [("n1", "n1.a.edu", true), ("n1.a.edu", "n1", true), ("n1.a.edu", "n1.b.edu", false), ("n1", "n10", false)]
        {
            let root = tempfile::tempdir().unwrap();
            let (old, new) = (root.path().join(old), root.path().join(new));
            fs::create_dir(&old).unwrap();
            let files = ["9.history", "9.history.previous", "9.history.aside", "9.drained"];
            files.iter().for_each(|file| fs::write(old.join(file), "x").unwrap());
            move_state_from_old_host_name(&new, 9);
            for file in files {
                assert_eq!((new.join(file).exists(), old.join(file).exists()), (should_move, !should_move), "{new:?}");
            }
        }
    }

    #[test]
    fn namesake_in_shared_home_keeps_its_state() {
        let own_id = fs::read_to_string("/etc/machine-id").ok();
        for (machine_id, should_move) in [(own_id, true), (Some("another machine".to_owned()), false)] {
            let mut recorder = Recorder::new(History::new(Timestamp::ZERO, 24, false), Timestamp::ZERO, 1_800_000_000);
            recorder.machine_id = machine_id;
            recorder.history.record_host_samples(Timestamp::ZERO, std::iter::empty());
            let Some(FileWrite::Replace(_, bytes)) = recorder.final_writes().pop() else { panic!("no snapshot") };

            let root = tempfile::tempdir().unwrap();
            let old = root.path().join("n1");
            fs::create_dir(&old).unwrap();
            fs::write(old.join("9.history"), bytes).unwrap();
            fs::write(old.join("9.drained"), "x").unwrap();

            move_state_from_old_host_name(&root.path().join("n1.b.edu"), 9);
            assert_eq!(fs::read_dir(old).unwrap().count(), if should_move { 0 } else { 2 });
        }
    }
}
