//! Makes the user choose a version if a job's shell script has changed since its submission.
//!
//! The change may be the fix for the failure, or belong to another job of a sweep.

use std::collections::BTreeSet;

use super::args::ScriptVersion;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::detached::Submission;
use crate::jobs::lookup::omissions::join_ids;
use crate::jobs::records::JobStore;
use crate::model::job::JobId;

/// Fails unless `choice` settles what each job runs. Jobs that cannot be rerun anyway are reported later.
pub(super) fn check(store: &JobStore, ids: &[JobId], choice: Option<ScriptVersion>) -> Result<(), Failure> {
    if choice == Some(ScriptVersion::Current) {
        return Ok(());
    }

    let mut paths = BTreeSet::new();
    let mut changed_ids = Vec::new();
    let mut unsaved_ids = Vec::new();
    for id in ids.iter().copied().filter(|id| store.read_rerun(*id).is_none()) {
        let Ok(Some(bytes)) = store.saved_submission(id) else { continue };
        let Ok(submission) = Submission::decode(&*bytes) else { continue };
        let Some(path) = submission.find_changed_script() else { continue };
        if !submission.has_script_text() {
            unsaved_ids.push(id);
        } else if choice == Some(ScriptVersion::Saved) {
            continue;
        }
        changed_ids.push(id);
        paths.insert(path);
    }

    let Some(path) = paths.first() else { return Ok(()) };
    let scripts = match paths.len() {
        1 => format!("{} has", path.display()),
        count => format!("{count} scripts, such as {}, have", path.display()),
    };
    let message =
        format!("nothing was rerun, because {scripts} changed since the submission of {}", join_ids(&changed_ids));
    let hint = if unsaved_ids.is_empty() {
        "add --script saved to run what each job was submitted with, or --script current to run the file as it is now"
            .to_owned()
    } else {
        let ids = join_ids(&unsaved_ids);
        format!(
            "the script of {ids} could not be saved; restore it, or run the file as it is now with: peermon rerun --script current {ids}"
        )
    };
    Err(Failure::new(Exit::Failed, message, hint))
}
