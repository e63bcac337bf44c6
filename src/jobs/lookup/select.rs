//! Finds the jobs that the user means: by ids, names and patterns, narrowed by state. All job commands select in this
//! way.
//!
//! A word is tried as an id, a name, a pattern and the start of an id, in that order. The jobs of one name form
//! *batches*: a new one starts when the user reuses the name after seeing the previous results.
//!
//! Jobs come from two sources: the daemons *list* those that wait or run, and detached jobs have stored *records*. A
//! job is *recent* until a week after its end.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use super::attempts::awaits_retry;
use super::session::{JobSession, JobSnapshot};
use super::survey::{Job, survey};
use super::{StateFilter, batch, is_recent, omissions};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::excerpt;
use crate::jobs::control::administrator;
use crate::jobs::records::{JobProgress, JobStore, StoredJob};
use crate::model::job::{JOB_LABEL_BYTES_MAX, JobId, JobState};
use crate::model::job_list::JobScope;
use crate::os::fs::nfs;
use crate::scheduler::dispatch::limits::name_before_parameters;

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
    /// The detached jobs that are unfinished, or have failed without the user having seen that.
    Outstanding,
}

/// The jobs that a command acts on.
#[derive(Default)]
pub(crate) struct Selection {
    /// It has only the selected jobs.
    pub snapshot: JobSnapshot,
    /// In the order of the arguments, and then in that of submission.
    pub ids: Vec<JobId>,
    /// The jobs that were given by id.
    pub explicit_ids: BTreeSet<JobId>,
    /// One for each argument that selects nothing.
    pub failures: Vec<Failure>,
    /// Whether a job that the user may mean has an unusable record.
    pub is_incomplete: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct JobCandidate<'a> {
    pub id: JobId,
    pub name: &'a str,
    pub is_unfinished: bool,
    /// A daemon also lists an ended job that has left processes.
    is_listed: bool,
    pub has_record: bool,
    is_in_latest_batch: bool,
    has_been_rerun: bool,
    is_unseen_failure: bool,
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
pub(crate) fn candidates<'a>(store: &JobStore, snapshot: &'a JobSnapshot) -> Vec<JobCandidate<'a>> {
    let plain = |id, name, is_unfinished| JobCandidate {
        id,
        name,
        is_unfinished,
        is_listed: is_unfinished,
        has_record: false,
        is_in_latest_batch: true,
        has_been_rerun: false,
        is_unseen_failure: false,
    };

    let listed_ids: BTreeSet<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
    let earlier_jobs = batch::jobs_of_earlier_batches(store, &snapshot.stored);
    let rerun_jobs: BTreeSet<JobId> = snapshot.stored.iter().filter_map(|job| job.record.rerun_of()).collect();
    let mut stored: Vec<&StoredJob> = snapshot.stored.iter().collect();
    stored.sort_by_key(|job| batch::submission_order(&job.record));

    // A job that has been rerun is unfinished only while it may still be running itself.
    let is_open = |job: &StoredJob| {
        if rerun_jobs.contains(&job.record.id) {
            snapshot.unfinished_start(job).is_some()
        } else {
            is_unfinished(store, snapshot, job)
        }
    };
    let stored = stored.into_iter().map(|job @ StoredJob { record, .. }| JobCandidate {
        has_record: true,
        is_in_latest_batch: !earlier_jobs.contains(&record.id),
        has_been_rerun: rerun_jobs.contains(&record.id),
        is_unseen_failure: is_unseen_failure(store, job),
        is_listed: listed_ids.contains(&record.id),
        ..plain(record.id, &*record.name, is_open(job))
    });

    let listed = snapshot.list.jobs.iter().filter(|job| job.is_own);
    let listed = listed.map(|job| plain(job.id, job.label.as_deref().unwrap_or_default(), true));
    let unusable = snapshot.unusable_records.iter().map(|(id, _)| plain(*id, "", false));

    // A job can be in several sources. The entry from its record comes first and wins.
    let mut seen_ids = BTreeSet::new();
    stored.chain(listed).chain(unusable).filter(|job| seen_ids.insert(job.id)).collect()
}

/// Whether the job waits or runs, or another attempt follows it. That attempt may be newer than the snapshot.
fn is_unfinished(store: &JobStore, snapshot: &JobSnapshot, job: &StoredJob) -> bool {
    job.progress == JobProgress::Waiting
        || snapshot.unfinished_start(job).is_some()
        || awaits_retry(store, job)
        || store.next_attempt(&job.record).is_some()
}

/// Selects the jobs that `words` name or, without words, the recent jobs in `scope`. The caller applies the states of
/// `filter` afterwards, with [`Selection::narrow`].
pub(crate) fn select(
    session: &JobSession,
    words: &[String],
    filter: &StateFilter,
    scope: Scope,
) -> Result<Selection, Failure> {
    let mut snapshot = take_snapshot(session, words)?;
    let candidates = candidates(&session.store, &snapshot);
    // `--failed` always means the latest batch.
    let scope = if filter.failed { Scope::LatestBatch } else { scope };

    let mut ids = Vec::new();
    let mut explicit_ids = BTreeSet::new();
    let mut failures = Vec::new();
    // Unlike `ids`, this includes matches outside the scope, so that their failures can get a warning.
    let mut matches: Vec<&JobCandidate> = Vec::new();
    if words.is_empty() {
        // An old job may still await a retry, or have left processes to cancel.
        let includes_old_jobs = matches!(scope, Scope::Unfinished | Scope::Outstanding);
        let old_jobs = snapshot.stored.iter().filter(|job| !includes_old_jobs && !is_recent(&session.store, job));
        let old_ids: BTreeSet<JobId> = old_jobs.map(|job| job.record.id).collect();
        matches.extend(candidates.iter().filter(|job| !old_ids.contains(&job.id)));
        ids.extend(matches.iter().filter(|job| is_in_scope(job, scope)).map(|job| job.id));
    }

    let mut names = Vec::new();
    for word in words {
        match find_jobs(word, &candidates, scope) {
            Ok(Match::Id(id)) => {
                ids.push(id);
                explicit_ids.insert(id);
                continue;
            }
            Ok(Match::Names(found_ids)) => ids.extend(found_ids),
            Err(error) => failures.push(describe_error(session, &snapshot, word, error)),
        }
        names.push(word.trim());
        matches.extend(find_by_name(word.trim(), &candidates));
        // `find_by_name` may prefer later jobs such as `train lr=0.1`. A failed `train` must still get its warning.
        matches.extend(candidates.iter().filter(|job| !job.name.is_empty() && job.name.trim() == word.trim()));
    }

    let mut selected_ids = BTreeSet::new();
    ids.retain(|id| selected_ids.insert(*id));
    if filter.failed {
        // A failure that has been rerun is left out. The scope has done that for names, but does not apply to ids.
        ids.retain(|id| !explicit_ids.contains(id) || session.store.read_rerun(*id).is_none());
    }

    if scope == Scope::LatestBatch {
        matches.retain(|job| !job.has_been_rerun && !selected_ids.contains(&job.id));
        let failed_ids: Vec<_> = failures_among(&matches, &snapshot, filter).iter().map(|job| job.record.id).collect();
        omissions::warn_of_earlier_failures(session, &failed_ids, words);
    }

    let mut is_incomplete = false;
    for (id, error) in &snapshot.unusable_records {
        // The command itself reports a job that was given by id, unless a filter drops it.
        let is_skipped = if explicit_ids.contains(id) {
            !filter.is_empty()
        } else {
            words.is_empty() || may_have_name(&session.store, *id, &names)
        };
        if is_skipped {
            omissions::warn_of_unusable_record(session, *id, error);
            is_incomplete = true;
        }
    }

    snapshot.retain_jobs(&ids.iter().copied().collect());
    Ok(Selection { snapshot, ids, explicit_ids, failures, is_incomplete })
}

/// The unfinished jobs that `words` mean, judged by this host's records alone. A word that matches nothing is ignored.
pub(crate) fn unfinished_records(store: &JobStore, words: &[String]) -> io::Result<Vec<StoredJob>> {
    let stored = store.load_all()?.into_iter().flat_map(|(_, job)| job).collect();
    let mut snapshot = JobSnapshot { stored, ..JobSnapshot::default() };
    let candidates = candidates(store, &snapshot);

    let mut ids = BTreeSet::new();
    for found in words.iter().flat_map(|word| find_jobs(word, &candidates, Scope::Unfinished)) {
        match found {
            Match::Id(id) => ids.extend([id]),
            Match::Names(found_ids) => ids.extend(found_ids),
        }
    }

    let unfinished_ids = candidates.iter().filter(|job| job.is_unfinished).map(|job| job.id).collect();
    snapshot.retain_jobs(&(&ids & &unfinished_ids));
    Ok(snapshot.stored)
}

fn failures_among<'a>(jobs: &[&JobCandidate], snapshot: &'a JobSnapshot, filter: &StateFilter) -> Vec<&'a StoredJob> {
    let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.id).collect();
    let failed_jobs = snapshot.stored.iter().filter(|job| match &job.progress {
        JobProgress::Ended(_, end) => end.state.is_failure() && filter.accepts(end.state),
        JobProgress::Waiting | JobProgress::Started(_) => false,
    });
    failed_jobs.filter(|job| ids.contains(&job.record.id)).collect()
}

/// Whether the job has recently failed or been cancelled by root, and the user has neither seen that nor cancelled it. A
/// record without a store time counts as seen.
fn is_unseen_failure(store: &JobStore, job: &StoredJob) -> bool {
    let JobProgress::Ended(_, end) = &job.progress else { return false };
    let id = job.record.id;
    (end.state.is_failure() || administrator::has_caused(end))
        && job.record.store_time().is_some()
        && is_recent(store, job)
        && store.shown_at(id).is_none()
        && store.cancel_request(id).is_none()
}

/// Whether one of these names or patterns may match a job whose record is unusable.
fn may_have_name(store: &JobStore, id: JobId, words: &[&str]) -> bool {
    let Ok(record) = store.read(id) else { return !words.is_empty() };
    let name = record.name.trim();
    words.iter().any(|word| {
        *word == name
            || name_before_parameters(name) == Some(word)
            || parse_pattern(word).is_some_and(|pattern| pattern.matches(name))
    })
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
        if filter.accepts(JobState::Lost) && !filter.accepts(JobState::Running) {
            omissions::warn_of_unconfirmed_jobs(session, &jobs);
        }
        self.apply_filter(&mut jobs, filter);
        jobs
    }

    /// Keeps the surveyed `jobs` that pass `filter`.
    pub fn apply_filter(&mut self, jobs: &mut Vec<Job>, filter: &StateFilter) {
        jobs.retain(|job| filter.accepts(job.summary.state));
        if !filter.is_empty() {
            let ids: BTreeSet<JobId> = jobs.iter().map(|job| job.summary.id).collect();
            self.ids.retain(|id| ids.contains(id));
            self.snapshot.retain_jobs(&ids);
        }
    }
}

/// Reads only the given records if all words are ids.
fn take_snapshot(session: &JobSession, words: &[String]) -> Result<JobSnapshot, Failure> {
    let ids: Result<BTreeSet<JobId>, _> = words.iter().map(|word| word.trim().parse()).collect();
    let snapshot = session.fetch_daemon_snapshot(JobScope::Own);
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
        Scope::Outstanding => job.has_record && (job.is_unfinished || job.is_unseen_failure && !job.has_been_rerun),
    }
}

fn find_jobs(word: &str, candidates: &[JobCandidate], scope: Scope) -> Result<Match, SelectError> {
    let word = word.trim();
    if let Some(id) = word.parse().ok().filter(|id| candidates.iter().any(|job| job.id == *id)) {
        return Ok(Match::Id(id));
    }

    let matches = find_by_name(word, candidates);
    // If the scope has no match, other jobs are returned, so that the command can say why they do not qualify.
    for scope in [scope, Scope::LatestBatch, Scope::AllBatches] {
        let ids: Vec<JobId> = matches.iter().filter(|job| is_in_scope(job, scope)).map(|job| job.id).collect();
        if !ids.is_empty() {
            return Ok(Match::Names(ids));
        }
    }

    // No name has matched, so try the word as the start of an id. For `Scope::Unfinished`, unfinished jobs win.
    let lowercase_word = word.to_lowercase();
    let has_prefix = |id: JobId| word.len() >= PREFIX_CHARS_MIN && id.to_string().starts_with(&lowercase_word);
    let mut matches: Vec<_> = candidates.iter().filter(|job| has_prefix(job.id)).collect();
    if scope == Scope::Unfinished && matches.iter().any(|job| job.is_unfinished) {
        matches.retain(|job| job.is_unfinished);
    }
    match matches[..] {
        [job] => Ok(Match::Id(job.id)),
        // Suggest nothing for a pattern, because one similar name could not replace it.
        [] if parse_pattern(word).is_some() => Err(SelectError::Unknown(None)),
        [] => Err(SelectError::Unknown(closest_id_or_name(&lowercase_word, candidates))),
        _ => Err(SelectError::Ambiguous(matches.iter().map(|job| job.id).collect())),
    }
}

/// The jobs with this name or, if there is none, those that match it as a pattern.
///
/// `train` can also mean a sweep with names like `train lr=0.1`. The sweep wins if all jobs named exactly `train` have
/// finished, and one of the sweep's jobs is later than all of them.
fn find_by_name<'a>(word: &str, candidates: &'a [JobCandidate<'a>]) -> Vec<&'a JobCandidate<'a>> {
    let matches: Vec<_> = candidates.iter().filter(|job| !word.is_empty() && job.name.trim() == word).collect();
    if matches.is_empty()
        && let Some(pattern) = parse_pattern(word)
    {
        return candidates.iter().filter(|job| pattern.matches(job.name.trim())).collect();
    }

    let mut later_jobs = candidates.iter().rev().take_while(|job| job.name.trim() != word);
    let has_later_sweep = later_jobs.any(|job| name_before_parameters(job.name) == Some(word));
    if !has_later_sweep || matches.iter().any(|job| job.is_unfinished) {
        return matches;
    }
    candidates.iter().filter(|job| name_before_parameters(job.name) == Some(word)).collect()
}

/// Parses a shell pattern. It rewrites `**` and `[^`, because the glob crate reserves `**` for paths and negates only
/// with `!`.
fn parse_pattern(word: &str) -> Option<glob::Pattern> {
    if !word.contains(['*', '?', '[']) {
        return None;
    }

    let mut chars: Vec<char> = word.replace("[^", "[!").chars().collect();
    chars.dedup_by(|a, b| *a == '*' && *b == '*');
    glob::Pattern::new(&String::from_iter(chars)).ok()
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
        && let Some(job) =
            session.fetch_daemon_snapshot(JobScope::All).list.jobs.iter().find(|job| job.id == id && !job.is_own)
    {
        let host = job.hosts.first().or(job.origin.as_ref());
        let hint = host.map_or_default(|host| format!("root on {host} can show or cancel it"));
        return Failure::new(Exit::Refused, format_args!("job {id} belongs to another user"), hint);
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

/// The closest id or name to suggest. It must differ from `job_arg` in about a quarter of its characters at most, or
/// start with `job_arg`, or be longer than three characters and occur in `job_arg`.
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
            is_unseen_failure: false,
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
    fn name_selects_runs_with_parameters() {
        let mut jobs = jobs();
        jobs[0].name = "train lr=0.1";
        assert_eq!(find("train", &jobs, Scope::AllBatches), "bertaaaa");

        jobs[0].name = "sweep lr=0.1";
        assert_eq!(find("sweep", &jobs, Scope::AllBatches), "kq3zzzzz mz2hd5rt");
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
