//! Finds the jobs that the user means: by ids, names and patterns, narrowed by state. All job commands select in this way.

use std::collections::BTreeSet;
use std::path::Path;

use super::args::StateFilter;
use super::session::{JobSession, JobSnapshot};
use super::survey::{Job, survey};
use super::{batch, is_recent};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::excerpt;
use crate::launch::job::records::{JobProgress, StoredJob};
use crate::model::job::{JOB_LABEL_BYTES_MAX, JobId};
use crate::os::fs::nfs;

/// With fewer characters, a mistyped name would too often be the start of some id.
const PREFIX_CHARS_MIN: usize = 3;

/// The most ids in an error message.
const LISTED_MATCHES_MAX: usize = 8;

/// Which jobs a name or pattern means. No scope includes a job that has been rerun, unless it is still running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    AllBatches,
    /// The detached jobs of each name's latest batch.
    LatestBatch,
    /// The jobs that are unfinished or have left processes, if there are any.
    Unfinished,
}

/// The jobs that a command acts on.
pub(crate) struct Selection {
    /// It has only the selected jobs.
    pub snapshot: JobSnapshot,
    /// In the order of the arguments, and then in that of submission.
    pub ids: Vec<JobId>,
    /// The jobs that were given by id.
    pub explicit_ids: BTreeSet<JobId>,
    /// One for each argument that selects nothing.
    pub failures: Vec<Failure>,
}

/// One of the user's jobs.
#[derive(Clone, Copy)]
pub(crate) struct JobCandidate<'a> {
    pub id: JobId,
    pub name: &'a str,
    pub is_unfinished: bool,
    /// A daemon also lists an ended job that has left processes.
    is_listed: bool,
    has_record: bool,
    is_in_latest_batch: bool,
    has_been_rerun: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Match {
    Id(JobId),
    Names(Vec<JobId>),
}

#[derive(Debug, PartialEq, Eq)]
enum SelectError {
    /// Nothing matches. The value is a similar id or name.
    Unknown(Option<String>),
    Ambiguous(Vec<JobId>),
}

/// The user's jobs, with the detached ones in the order of submission.
pub(crate) fn candidates(snapshot: &JobSnapshot) -> Vec<JobCandidate<'_>> {
    let plain = |id, name, is_unfinished| JobCandidate {
        id,
        name,
        is_unfinished,
        is_listed: is_unfinished,
        has_record: false,
        is_in_latest_batch: true,
        has_been_rerun: false,
    };
    let listed_ids: BTreeSet<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
    let earlier_jobs = batch::jobs_of_earlier_batches(&snapshot.stored);
    let rerun_jobs: BTreeSet<JobId> = snapshot.stored.iter().filter_map(|job| job.record.rerun_of()).collect();
    let mut stored: Vec<&StoredJob> = snapshot.stored.iter().collect();
    stored.sort_by_key(|job| batch::submission_order(&job.record));
    let stored = stored.into_iter().map(|job @ StoredJob { record, progress }| JobCandidate {
        has_record: true,
        is_in_latest_batch: !earlier_jobs.contains(&record.id),
        has_been_rerun: rerun_jobs.contains(&record.id),
        is_listed: listed_ids.contains(&record.id),
        ..plain(record.id, &*record.name, *progress == JobProgress::Waiting || snapshot.unfinished_start(job).is_some())
    });
    let listed = snapshot.list.jobs.iter().filter(|job| job.is_own);
    let listed = listed.map(|job| plain(job.id, job.label.as_deref().unwrap_or_default(), true));
    let unusable = snapshot.unusable_records.iter().map(|(id, _)| plain(*id, "", false));
    let mut seen_ids = BTreeSet::new();
    stored.chain(listed).chain(unusable).filter(|job| seen_ids.insert(job.id)).collect()
}

/// Resolves `words`, or selects the recent jobs in `scope` if there are none. [`Selection::narrow`] applies the states of `filter`.
pub(crate) fn select(
    session: &JobSession,
    words: &[String],
    filter: &StateFilter,
    scope: Scope,
) -> Result<Selection, Failure> {
    let mut snapshot = take_snapshot(session, words)?;
    let candidates = candidates(&snapshot);
    let scope = if filter.failed { Scope::LatestBatch } else { scope };
    let (mut ids, mut explicit_ids, mut failures) = (Vec::new(), BTreeSet::new(), Vec::new());
    if words.is_empty() {
        // An old job may still have left processes to cancel.
        let old_jobs = snapshot.stored.iter().filter(|job| scope != Scope::Unfinished && !is_recent(job));
        let old_ids: BTreeSet<JobId> = old_jobs.map(|job| job.record.id).collect();
        ids.extend(
            candidates.iter().filter(|job| is_in_scope(job, scope) && !old_ids.contains(&job.id)).map(|job| job.id),
        );
    }
    for word in words {
        match find_jobs(word, &candidates, scope) {
            Ok(Match::Id(id)) => {
                ids.push(id);
                explicit_ids.insert(id);
            }
            Ok(Match::Names(matches)) => ids.extend(matches),
            Err(error) => failures.push(describe_error(session, &snapshot, word, error)),
        }
    }
    let mut selected_ids = BTreeSet::new();
    ids.retain(|id| selected_ids.insert(*id));
    if filter.failed {
        ids.retain(|id| !explicit_ids.contains(id) || session.store.read_rerun(*id).is_none());
    }
    // A command without arguments warns of the records that it skips.
    let skipped_ids = snapshot.unusable_records.iter().filter(|_| words.is_empty()).map(|(id, _)| *id);
    snapshot.retain_jobs(&ids.iter().copied().chain(skipped_ids).collect());
    Ok(Selection { snapshot, ids, explicit_ids, failures })
}

impl Selection {
    /// Fails if any argument selects nothing.
    pub fn require_all(mut self) -> Result<Self, Failure> {
        if self.failures.is_empty() { Ok(self) } else { Err(self.failures.remove(0)) }
    }

    /// Keeps the jobs that pass `filter`. Their hosts are asked only if there is a filter.
    pub fn narrow(mut self, session: &JobSession, filter: &StateFilter) -> Self {
        if !filter.is_empty() {
            self.survey(session, filter);
        }
        self
    }

    /// Finds out the state of each job, and keeps those that pass `filter`.
    pub fn survey(&mut self, session: &JobSession, filter: &StateFilter) -> Vec<Job> {
        let mut jobs = survey(session, &self.snapshot, false);
        jobs.retain(|job| filter.accepts(job.summary.state));
        if !filter.is_empty() {
            let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.summary.id).collect();
            self.ids.retain(|id| ids.contains(id));
            self.snapshot.retain_jobs(&ids);
        }
        jobs
    }
}

/// Reads only the given records if all words are ids.
fn take_snapshot(session: &JobSession, words: &[String]) -> Result<JobSnapshot, Failure> {
    let ids: Result<BTreeSet<JobId>, _> = words.iter().map(|word| word.trim().parse()).collect();
    let snapshot = session.fetch_daemon_snapshot(true);
    let is_known =
        |id: &JobId| nfs::exists(&session.store.dir(*id)) || snapshot.list.jobs.iter().any(|job| job.id == *id);
    match ids {
        Ok(ids) if !ids.is_empty() && ids.iter().all(is_known) => Ok(session.add_records(snapshot, &ids)),
        _ => session.add_stored_jobs(snapshot),
    }
}

fn is_in_scope(job: &JobCandidate, scope: Scope) -> bool {
    match scope {
        Scope::AllBatches => !job.has_been_rerun,
        Scope::LatestBatch => job.has_record && job.is_in_latest_batch && !job.has_been_rerun,
        Scope::Unfinished => job.is_unfinished || job.is_listed,
    }
}

fn find_jobs(word: &str, candidates: &[JobCandidate], scope: Scope) -> Result<Match, SelectError> {
    let word = word.trim();
    let matching = |is_match: &dyn Fn(&JobCandidate) -> bool| -> Vec<&JobCandidate> {
        candidates.iter().filter(|job| is_match(job)).collect()
    };
    if let Some(id) = word.parse().ok().filter(|id| candidates.iter().any(|job| job.id == *id)) {
        return Ok(Match::Id(id));
    }
    let mut matches = matching(&|job| !word.is_empty() && job.name.trim() == word);
    if let Some(pattern) = parse_pattern(word).filter(|_| matches.is_empty()) {
        matches = matching(&|job| pattern.matches(job.name.trim()));
    }
    // Without a job in the scope, the command explains what is wrong with the others.
    for scope in [scope, Scope::LatestBatch, Scope::AllBatches] {
        let ids: Vec<JobId> = matches.iter().filter(|job| is_in_scope(job, scope)).map(|job| job.id).collect();
        if !ids.is_empty() {
            return Ok(Match::Names(ids));
        }
    }
    let lowercase_word = word.to_lowercase();
    let mut matches =
        matching(&|job| word.len() >= PREFIX_CHARS_MIN && job.id.to_string().starts_with(&lowercase_word));
    if scope == Scope::Unfinished && matches.iter().any(|job| job.is_unfinished) {
        matches.retain(|job| job.is_unfinished);
    }
    match matches[..] {
        [job] => Ok(Match::Id(job.id)),
        // One similar name is no substitute for a pattern.
        [] if parse_pattern(word).is_some() => Err(SelectError::Unknown(None)),
        [] => Err(SelectError::Unknown(closest_id_or_name(&lowercase_word, candidates))),
        _ => Err(SelectError::Ambiguous(matches.iter().map(|job| job.id).collect())),
    }
}

/// The glob crate gives `**` a meaning for paths, and knows only `!` for negation.
fn parse_pattern(word: &str) -> Option<glob::Pattern> {
    let mut chars: Vec<char> = word.replace("[^", "[!").chars().collect();
    chars.dedup_by(|a, b| *a == '*' && *b == '*');
    glob::Pattern::new(&String::from_iter(chars)).ok().filter(|_| word.contains(['*', '?', '[']))
}

fn describe_error(session: &JobSession, snapshot: &JobSnapshot, word: &str, error: SelectError) -> Failure {
    let quoted = excerpt(word, 2 * JOB_LABEL_BYTES_MAX);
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
    if let Ok(id) = word.parse::<JobId>()
        && session.fetch_daemon_snapshot(false).list.jobs.iter().any(|job| job.id == id && !job.is_own)
    {
        return Failure::new(Exit::Refused, format_args!("job {id} belongs to another user"), "");
    }
    let quoting_hint =
        if Path::new(word).exists() { " Quote a pattern, or the shell replaces it with file names" } else { "" };
    let hint = match suggestion {
        Some(similar) => format!("did you mean '{similar}'?{quoting_hint}"),
        None if !quoting_hint.is_empty() => format!("'peermon jobs' lists them.{quoting_hint}"),
        None => {
            "'peermon jobs' lists them; without a shared home directory, run this on the submitting host".to_owned()
        }
    };
    Failure::new(Exit::Failed, format_args!("none of your jobs matches '{quoted}'"), hint)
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
        .map(|(id, name, is_unfinished)| JobCandidate {
            id: id.parse().unwrap(),
            name,
            is_unfinished,
            is_listed: false,
            has_record: true,
            is_in_latest_batch: true,
            has_been_rerun: false,
        })
    }

    fn find(word: &str, jobs: &[JobCandidate], scope: Scope) -> String {
        match find_jobs(word, jobs, scope).unwrap() {
            Match::Id(id) => id.to_string(),
            Match::Names(ids) => ids.iter().map(JobId::to_string).collect::<Vec<_>>().join(" "),
        }
    }

    #[test]
    fn exact_name_wins_over_pattern() {
        let mut jobs = jobs();
        assert_eq!(find("[^k]*e*", &jobs, Scope::AllBatches), "kq3vx7ab kq3zzzzz mz2hd5rt");
        assert_eq!(find("swee?", &jobs, Scope::AllBatches), "kq3zzzzz mz2hd5rt");
        jobs[0].name = "swee?";
        assert_eq!(find("swee?", &jobs, Scope::AllBatches), "bertaaaa");
    }

    #[test]
    fn scope_decides_what_a_name_means() {
        let mut jobs = jobs();
        assert_eq!(find("sweep", &jobs, Scope::Unfinished), "mz2hd5rt");
        jobs[3].is_unfinished = false;
        assert_eq!(find("sweep", &jobs, Scope::Unfinished), "kq3zzzzz mz2hd5rt");
        jobs[2].is_in_latest_batch = false;
        assert_eq!(find("sweep", &jobs, Scope::LatestBatch), "mz2hd5rt");
        assert_eq!(find("sweep", &jobs, Scope::AllBatches), "kq3zzzzz mz2hd5rt");
        jobs[2].has_been_rerun = true;
        assert_eq!(find("sweep", &jobs, Scope::AllBatches), "mz2hd5rt");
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
            assert_eq!(find(job_arg, &jobs(), Scope::LatestBatch), id, "{job_arg}");
        }
    }

    #[test]
    fn ambiguous_job_argument_error_lists_matching_ids() {
        let ambiguous = |ids: [&str; 2]| Err(SelectError::Ambiguous(ids.map(|id| id.parse().unwrap()).to_vec()));
        assert_eq!(find_jobs("kq3", &jobs(), Scope::LatestBatch), ambiguous(["kq3vx7ab", "kq3zzzzz"]));
    }

    #[test]
    fn mistyped_job_argument_fails_with_suggestion() {
        for (job_arg, suggestion) in [
            ("mz2hd5tr", Some("mz2hd5rt")),
            ("Bert2", Some("bert")),
            ("mz", Some("mz2hd5rt")),
            ("peermon-mz2hd5rt.out", Some("mz2hd5rt")),
            ("12345", None),
            ("swep*", None),
            ("", None),
        ] {
            assert_eq!(
                find_jobs(job_arg, &jobs(), Scope::Unfinished),
                Err(SelectError::Unknown(suggestion.map(str::to_owned))),
                "{job_arg}"
            );
        }
    }
}
