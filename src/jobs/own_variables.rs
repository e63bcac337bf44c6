//! Marks the variables that peermon chooses for one job, so that a job which is submitted from it does not inherit them.
//!
//! Each such variable has a copy under another name. A variable that differs from its copy has been set by the user.

use std::env;
use std::ffi::{OsStr, OsString};

/// Running jobs of earlier releases have copies with this prefix too.
const COPY_PREFIX: &str = "PEERMON_JOB_MPI_";

/// The prefix under which the user's value is kept, if peermon has added to it.
const ORIGINAL_PREFIX: &str = "PEERMON_JOB_ORIGINAL_";

/// Adds the copy by which [`users_value`] recognises each of these variables.
pub(crate) fn with_copies(mut variables: Vec<(OsString, OsString)>) -> Vec<(OsString, OsString)> {
    let copies: Vec<_> = variables.iter().map(|(name, value)| (prefixed(COPY_PREFIX, name), value.clone())).collect();
    variables.extend(copies);
    variables
}

/// The variable in which [`users_value`] looks for the value that `name` had before peermon added to it.
pub(crate) fn name_of_original(name: &OsStr) -> OsString {
    prefixed(ORIGINAL_PREFIX, name)
}

/// The user's part of a variable of this process, without what peermon has chosen for the enclosing job.
pub(crate) fn users_value(name: &OsStr, value: OsString) -> Option<OsString> {
    let is_from_enclosing_job = env::var_os(prefixed(COPY_PREFIX, name)).is_some_and(|copy| copy == value);
    if is_from_enclosing_job { env::var_os(name_of_original(name)) } else { Some(value) }
}

fn prefixed(prefix: &str, name: &OsStr) -> OsString {
    [prefix.as_ref(), name].join(OsStr::new(""))
}
