//! Tells from a job's end record whether its supervisor saw the end.

use super::EndRecord;
use crate::model::job::JobState;

/// How the end of a started job became known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndEvidence {
    /// A supervisor saw the command end.
    Observed,
    /// The supervisor has disappeared, so processes of the job may remain.
    Inferred,
}

impl EndRecord {
    /// The stored format has no field for this. Only a `Lost` end can be inferred, and it then lacks the usage that a
    /// supervisor records when it ends a job at a shutdown.
    pub fn evidence(&self) -> EndEvidence {
        match (self.state, self.usage) {
            (JobState::Lost, None) => EndEvidence::Inferred,
            _ => EndEvidence::Observed,
        }
    }
}
