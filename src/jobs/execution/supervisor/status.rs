//! Decides the status of a job on one host from what has happened there. It does no I/O.

use signal_hook::consts::SIGTERM;

use crate::jobs::execution::detach::Termination;
use crate::jobs::frames::{JobEnd, STOPPED_EXIT_CODE};

/// The status that a shell gives a command which was killed with `KILL`.
const KILLED_EXIT_CODE: i32 = 137;

/// Why the supervisor has ended a running job. The cause replaces the command's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StopCause {
    TimeLimit,
    MpiFailure(String),
    /// The caller has stopped MPI's helper before anything else did, which is the helper's success.
    HelperDismissed,
}

/// What has happened to a job on its host.
#[derive(Clone, Debug)]
pub(super) struct HostHistory {
    pub command_end: JobEnd,
    pub stop_cause: Option<StopCause>,
    pub termination: Termination,
    pub has_lost_work_on_gpus: bool,
    pub runs_mpi_helper: bool,
}

impl HostHistory {
    pub fn status(&self) -> JobEnd {
        match self.apparent_end() {
            // A job that was stopped has not succeeded, even if its command answers TERM with 0.
            JobEnd::Exited(0) if self.termination != Termination::Unsignalled => JobEnd::Exited(STOPPED_EXIT_CODE),
            JobEnd::Exited(0) if self.has_lost_work_on_gpus => JobEnd::Exited(KILLED_EXIT_CODE),
            // A helper that its own host has stopped reports 143, because a caller of 4.0.0 takes `TERM` for a dismissal.
            JobEnd::Signalled(SIGTERM) if self.runs_mpi_helper => JobEnd::Exited(STOPPED_EXIT_CODE),
            end => end,
        }
    }

    /// The status before the supervisor's signals and the use of GPUs are considered.
    pub fn apparent_end(&self) -> JobEnd {
        match &self.stop_cause {
            Some(StopCause::TimeLimit) => JobEnd::TimeLimit,
            Some(StopCause::MpiFailure(reason)) => JobEnd::MpiFailed(reason.clone()),
            Some(StopCause::HelperDismissed) => JobEnd::Exited(0),
            None => self.command_end.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn histories() -> impl Strategy<Value = HostHistory> {
        let ends = [0, 1, STOPPED_EXIT_CODE].map(JobEnd::Exited).into_iter().chain([9, SIGTERM].map(JobEnd::Signalled));
        let causes = vec![StopCause::TimeLimit, StopCause::MpiFailure(String::new()), StopCause::HelperDismissed];
        let terminations =
            vec![Termination::Unsignalled, Termination::Cancelled, Termination::Signalled(Signal::SIGTERM)];

        (select(Vec::from_iter(ends)), prop::option::of(select(causes)), select(terminations), any::<[bool; 2]>())
            .prop_map(|(command_end, stop_cause, termination, [has_lost_work_on_gpus, is_helper])| HostHistory {
                runs_mpi_helper: is_helper || stop_cause == Some(StopCause::HelperDismissed),
                command_end,
                stop_cause,
                termination,
                has_lost_work_on_gpus,
            })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn only_undisturbed_work_succeeds(history in histories()) {
            let has_done_its_work = match &history.stop_cause {
                None => history.command_end == JobEnd::Exited(0),
                Some(cause) => *cause == StopCause::HelperDismissed,
            };
            let is_undisturbed = history.termination == Termination::Unsignalled && !history.has_lost_work_on_gpus;
            prop_assert_eq!(history.status() == JobEnd::Exited(0), has_done_its_work && is_undisturbed);
        }

        #[test]
        fn time_limit_wins_over_any_status(history in histories()) {
            prop_assert_eq!(history.status() == JobEnd::TimeLimit, history.stop_cause == Some(StopCause::TimeLimit));
        }

        #[test]
        fn helper_never_reports_term(history in histories()) {
            let helper = HostHistory { runs_mpi_helper: true, ..history };
            prop_assert_ne!(helper.status(), JobEnd::Signalled(SIGTERM));
        }
    }
}
