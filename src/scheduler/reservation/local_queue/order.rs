//! The order of one user's waiting jobs, and the times by which target hosts order them among other users' jobs.
//!
//! A job with `--first` goes before its user's ordinary jobs. Its claims are ordinary, and borrow the times of the
//! oldest of those jobs. Once that job has started or been cancelled, they borrow from the next, so the user keeps no
//! time that the user would not have had without the option.

use super::{ClockReadings, Entry, MICROS_PER_SECOND, UserQueue};
use crate::model::job::{JobId, JobRequest, Resources};
use crate::model::{Submission, SubmissionKey};

/// A job's place among those of its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub rank: Rank,
    pub submitted: SubmissionKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Its user waits at a terminal.
    Interactive,
    /// `--first`
    First,
    Ordinary,
}

impl Place {
    pub fn new(time: ClockReadings, job: &JobRequest, submitted: SubmissionKey) -> Self {
        let rank = if submitted.submission(time.unix_micros / MICROS_PER_SECOND).is_interactive {
            Rank::Interactive
        } else if job.is_first {
            Rank::First
        } else {
            Rank::Ordinary
        };
        Self { rank, submitted }
    }
}

/// When one of the user's earlier jobs last started while a job waited, in Unix seconds. Starts with GPUs are also kept
/// apart, because a job without GPUs costs no GPU job its place.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EarlierStarts {
    any: Option<u64>,
    with_gpus: Option<u64>,
}

impl EarlierStarts {
    pub fn record(&mut self, time: ClockReadings, started: Resources) {
        self.any = Some(time.unix_micros / MICROS_PER_SECOND);
        if started.gpus > 0 {
            self.with_gpus = self.any;
        }
    }

    /// The date of a request for `resources` from this place.
    fn date(self, place: Place, resources: Resources) -> u64 {
        let start = if resources.gpus > 0 { self.with_gpus } else { self.any };
        start.unwrap_or(place.submitted.0 / MICROS_PER_SECOND)
    }
}

/// The times that a job's claims state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seniority {
    pub submitted: SubmissionKey,
    pub date_unix_seconds: u64,
}

impl UserQueue {
    pub(super) fn seniority(&self, place: Place, entry: &Entry) -> Seniority {
        let resources = entry.request.resources;
        let mut seniority =
            Seniority { submitted: place.submitted, date_unix_seconds: entry.earlier_starts.date(place, resources) };

        if place.rank == Rank::First && entry.request.hosts > 1 {
            // A request for several hosts is dated by its submission, so a borrowed one would undo the user's starts.
            // It is marked as interactive instead, and each host then puts it just before the user's oldest.
            seniority.submitted = Submission { unix_micros: place.submitted.0, is_interactive: true }.into();
        } else if place.rank == Rank::First
            && let Some((oldest_place, oldest)) = self.oldest_ordinary_job(resources)
        {
            // Each position is one microsecond, so that several such jobs keep their order at every host.
            let lead = oldest.position.ahead.saturating_sub(entry.position.ahead).max(1);
            let submitted = SubmissionKey(oldest_place.submitted.0.saturating_sub(lead.into()));
            let date = oldest.earlier_starts.date(oldest_place, resources);
            seniority.submitted = seniority.submitted.min(submitted);
            seniority.date_unix_seconds = seniority.date_unix_seconds.min(date);
        }
        seniority
    }

    /// The job from which a request for `resources` may borrow. A job that is starting has used its date. A job without
    /// GPUs holds no place among GPU jobs, and one that reserves nothing holds none among the jobs that do.
    fn oldest_ordinary_job(&self, resources: Resources) -> Option<(Place, &Entry)> {
        let holds_place = |entry: &Entry| {
            let own = entry.request.resources;
            if resources.gpus > 0 { own.gpus > 0 } else { resources.is_empty() || !own.is_empty() }
        };
        let start = (Place { rank: Rank::Ordinary, submitted: SubmissionKey(0) }, JobId::from_random(0));
        let ((place, _), entry) =
            self.entries.range(start..).find(|(_, entry)| !entry.is_starting() && holds_place(entry))?;
        Some((*place, entry))
    }

    /// Hosts order the requests for several hosts by their first turns. If one of them has `--first`, they therefore
    /// exchange those times, so that the earliest goes to the first in the queue. The user gains no further early time.
    pub(super) fn reorder_first_turns(&mut self) {
        let mut turns: Vec<(Rank, &mut u64)> = (self.entries.iter_mut())
            .filter(|((place, _), entry)| place.rank != Rank::Interactive && entry.request.hosts > 1)
            .filter_map(|((place, _), entry)| Some((place.rank, entry.first_active_unix_seconds.as_mut()?)))
            .collect();
        if turns.iter().all(|(rank, _)| *rank != Rank::First) {
            return;
        }

        let mut times: Vec<u64> = turns.iter().map(|(_, time)| **time).collect();
        times.sort_unstable();
        for ((_, turn), time) in turns.iter_mut().zip(times) {
            **turn = time;
        }
    }
}
