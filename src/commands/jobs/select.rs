//! Finds the job that the user means: by its id, its name, or the start of its id.

use std::collections::BTreeMap;

use super::session::{JobSession, JobSnapshot};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::excerpt;
use crate::launch::job::records::{JobProgress, StoredJob};
use crate::model::job::{JOB_LABEL_BYTES_MAX, JobId};

/// With fewer characters, a mistyped name would too often be the start of some id.
const PREFIX_CHARS_MIN: usize = 3;

/// The most ids in an error message.
const LISTED_MATCHES_MAX: usize = 8;

/// One of the user's jobs.
pub(crate) struct JobCandidate<'a> {
    pub id: JobId,
    pub name: &'a str,
    pub is_unfinished: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum SelectError {
    /// Nothing matches. The value is a similar id or name.
    Unknown(Option<String>),
    Ambiguous(Vec<JobId>),
}

pub(crate) fn candidates(snapshot: &JobSnapshot) -> Vec<JobCandidate<'_>> {
    let unusable_records =
        snapshot.unusable_records.iter().map(|(id, _)| JobCandidate { id: *id, name: "", is_unfinished: false });
    let daemon_jobs = snapshot.list.jobs.iter().filter(|job| job.is_own).map(|job| JobCandidate {
        id: job.id,
        name: job.label.as_deref().unwrap_or_default(),
        is_unfinished: true,
    });
    let stored = snapshot.stored.iter().map(|StoredJob { record, progress }| JobCandidate {
        id: record.id,
        name: &record.name,
        is_unfinished: !matches!(progress, JobProgress::Ended(..)),
    });
    let candidates_by_id: BTreeMap<JobId, JobCandidate> =
        unusable_records.chain(daemon_jobs).chain(stored).map(|job| (job.id, job)).collect();
    candidates_by_id.into_values().collect()
}

/// Resolves each word. With `prefers_unfinished`, a name that one unfinished job shares with ended ones means that job.
pub(crate) fn select(
    session: &JobSession,
    snapshot: &JobSnapshot,
    job_args: &[String],
    prefers_unfinished: bool,
) -> Vec<Result<JobId, Failure>> {
    let candidates = candidates(snapshot);
    let mut all_users_jobs = None;
    let mut to_failure = |job_arg: &str, error| {
        let quoted = excerpt(job_arg, 2 * JOB_LABEL_BYTES_MAX);
        let suggestion = match error {
            SelectError::Ambiguous(ids) => {
                let shown_ids: Vec<String> = ids.iter().take(LISTED_MATCHES_MAX).map(JobId::to_string).collect();
                let ellipsis = if ids.len() > shown_ids.len() { ", ..." } else { "" };
                let message = format!("'{quoted}' matches {} jobs: {}{ellipsis}", ids.len(), shown_ids.join(", "));
                return Failure::new(Exit::Failed, message, "give the id; 'peermon jobs' lists your jobs");
            }
            SelectError::Unknown(suggestion) => suggestion,
        };
        if let Some(failure) = &snapshot.daemon_error {
            return Failure {
                message: format!("no detached job matches '{quoted}', and {}", failure.message),
                ..failure.clone()
            };
        }
        if let Ok(id) = job_arg.parse::<JobId>()
            && all_users_jobs
                .get_or_insert_with(|| session.fetch_daemon_snapshot(false).list.jobs)
                .iter()
                .any(|job| job.id == id && !job.is_own)
        {
            return Failure::new(Exit::Refused, format_args!("job {id} belongs to another user"), "");
        }
        let hint = suggestion.map_or_else(
            || "'peermon jobs' lists them; without a shared home directory, run this on the submitting host".to_owned(),
            |similar| format!("did you mean '{similar}'?"),
        );
        Failure::new(Exit::Failed, format_args!("none of your jobs matches '{quoted}'"), hint)
    };
    job_args
        .iter()
        .map(|job_arg| find_job(job_arg, &candidates, prefers_unfinished).map_err(|error| to_failure(job_arg, error)))
        .collect()
}

/// `candidates` are sorted by id.
fn find_job(job_arg: &str, candidates: &[JobCandidate], prefers_unfinished: bool) -> Result<JobId, SelectError> {
    let job_arg = job_arg.trim();
    if let Ok(id) = job_arg.parse()
        && candidates.binary_search_by_key(&id, |job| job.id).is_ok()
    {
        return Ok(id);
    }
    let mut matches: Vec<&JobCandidate> =
        candidates.iter().filter(|job| !job_arg.is_empty() && job.name.trim() == job_arg).collect();
    let lowercase_arg = job_arg.to_lowercase();
    if matches.is_empty() && job_arg.len() >= PREFIX_CHARS_MIN {
        matches = candidates.iter().filter(|job| job.id.to_string().starts_with(&lowercase_arg)).collect();
    }
    if prefers_unfinished && matches.iter().any(|job| job.is_unfinished) {
        matches.retain(|job| job.is_unfinished);
    }
    match matches[..] {
        [job] => Ok(job.id),
        [] => Err(SelectError::Unknown(closest_id_or_name(&lowercase_arg, candidates))),
        _ => Err(SelectError::Ambiguous(matches.iter().map(|job| job.id).collect())),
    }
}

/// The closest id or name, if it differs in at most a quarter of its characters or contains the word.
fn closest_id_or_name(job_arg: &str, candidates: &[JobCandidate]) -> Option<String> {
    let known =
        candidates.iter().flat_map(|job| [job.id.to_string(), job.name.to_owned()]).filter(|known| !known.is_empty());
    let close_matches = known.filter_map(|known| {
        let lowercase_candidate = known.to_lowercase();
        let distance = strsim::osa_distance(job_arg, &lowercase_candidate);
        let is_partial_match = !job_arg.is_empty() && lowercase_candidate.starts_with(job_arg)
            || known.len() > PREFIX_CHARS_MIN && job_arg.contains(&lowercase_candidate);
        (distance <= known.len().div_ceil(4) || is_partial_match).then_some((distance, known))
    });
    close_matches.min().map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs() -> [JobCandidate<'static>; 5] {
        [
            ("bertaaaa", "", true),
            ("kq3vx7ab", "bert", true),
            ("kq3zzzzz", "sweep", false),
            ("mz2hd5rt", "sweep", true),
            ("nnnnnnnn", "kq3vx7ab", true),
        ]
        .map(|(id, name, is_unfinished)| JobCandidate { id: id.parse().unwrap(), name, is_unfinished })
    }

    #[test]
    fn job_lookup_prefers_id_then_name_then_id_prefix() {
        for (job_arg, id) in [
            ("kq3vx7ab", "kq3vx7ab"),
            ("bert", "kq3vx7ab"),
            ("berta", "bertaaaa"),
            ("mz2", "mz2hd5rt"),
            ("MZ2HD5RT", "mz2hd5rt"),
            ("mz2hd5rt\r", "mz2hd5rt"),
        ] {
            assert_eq!(find_job(job_arg, &jobs(), false), Ok(id.parse().unwrap()), "{job_arg}");
        }
    }

    #[test]
    fn ambiguous_job_argument_error_lists_matching_ids() {
        let ambiguous = |ids: [&str; 2]| Err(SelectError::Ambiguous(ids.map(|id| id.parse().unwrap()).to_vec()));
        assert_eq!(find_job("kq3", &jobs(), false), ambiguous(["kq3vx7ab", "kq3zzzzz"]));
        assert_eq!(find_job("sweep", &jobs(), false), ambiguous(["kq3zzzzz", "mz2hd5rt"]));
        assert_eq!(find_job("sweep", &jobs(), true), Ok("mz2hd5rt".parse().unwrap()));
    }

    #[test]
    fn mistyped_job_argument_fails_with_suggestion() {
        for (job_arg, suggestion) in [
            ("mz2hd5tr", Some("mz2hd5rt")),
            ("Bert2", Some("bert")),
            ("mz", Some("mz2hd5rt")),
            ("peermon-mz2hd5rt.out", Some("mz2hd5rt")),
            ("12345", None),
            ("", None),
        ] {
            assert_eq!(
                find_job(job_arg, &jobs(), true),
                Err(SelectError::Unknown(suggestion.map(str::to_owned))),
                "{job_arg}"
            );
        }
    }
}
