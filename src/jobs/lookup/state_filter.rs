//! The options `--state` and `--failed`, which all job commands share.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::model::job::JobState;

/// The options that narrow a selection of jobs.
#[derive(Clone, Debug, Default, Args)]
pub struct StateFilter {
    /// Select only jobs in these states, such as waiting,running
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = state_parser(), hide_possible_values = true)]
    pub state: Vec<JobState>,
    /// Select only jobs that failed, timed out or were lost, and have not been rerun
    #[arg(long, conflicts_with = "state")]
    pub failed: bool,
}

impl StateFilter {
    pub(crate) fn is_empty(&self) -> bool {
        self.state.is_empty() && !self.failed
    }

    pub(crate) fn accepts(&self, state: JobState) -> bool {
        if self.failed { state.is_failure() } else { self.state.is_empty() || self.state.contains(&state) }
    }
}

fn state_parser() -> impl TypedValueParser<Value = JobState> {
    let find = |name: String| JobState::ALL.into_iter().find(|state| name.eq_ignore_ascii_case(state.name()));
    PossibleValuesParser::new(JobState::ALL.map(JobState::name)).try_map(move |name| find(name).ok_or("unknown state"))
}
