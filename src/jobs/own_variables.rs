//! Marks the variables that peermon chooses for one job, so that a job which is submitted from it does not inherit them.
//!
//! Each such variable has a copy under another name. A variable that differs from its copy has been set by the user.

use std::env;
use std::ffi::{OsStr, OsString};

/// Running MPI jobs of 3.1.0 have copies with this prefix too.
const COPY_PREFIX: &str = "PEERMON_JOB_MPI_";

/// Adds the copy by which [`is_from_enclosing_job`] recognises each of these variables.
pub(crate) fn with_copies(mut variables: Vec<(OsString, OsString)>) -> Vec<(OsString, OsString)> {
    let copies: Vec<_> = variables.iter().map(|(name, value)| (name_of_copy(name), value.clone())).collect();
    variables.extend(copies);
    variables
}

/// Whether this process runs in a job for which peermon has given the variable this value.
pub(crate) fn is_from_enclosing_job(name: &OsStr, value: &OsStr) -> bool {
    env::var_os(name_of_copy(name)).is_some_and(|copy| copy == value)
}

fn name_of_copy(name: &OsStr) -> OsString {
    [COPY_PREFIX.as_ref(), name].join(OsStr::new(""))
}
