//! Keeps the common frameworks within a job's *share*: its part of one GPU's memory.

use std::env;
use std::ffi::OsString;
use std::process::Command;

use crate::jobs::own_variables;
use crate::launch::gpu_env::CONTAINER_VAR_PREFIXES;

/// The frameworks do not count their CUDA context, for which this much of the share is left.
const CONTEXT_MIB: u32 = 1_024;

/// Caps each process of `command` at `limit_mib` of a GPU with `total_bytes`. A framework for which the user has set a
/// variable is left alone.
pub(super) fn limit_frameworks(command: &mut Command, limit_mib: u32, total_bytes: u64) {
    let fraction = format_fraction(limit_mib, total_bytes);
    // Each row has a variable, its value, and another name under which the framework reads the same setting.
    let settings = [
        // In the older variable, this key would make PyTorch 2.8 and 2.9 fail.
        ("PYTORCH_ALLOC_CONF", format!("per_process_memory_fraction:{fraction}"), Some("PYTORCH_CUDA_ALLOC_CONF")),
        ("XLA_PYTHON_CLIENT_MEM_FRACTION", fraction.clone(), Some("XLA_CLIENT_MEM_FRACTION")),
        ("XLA_PYTHON_CLIENT_PREALLOCATE", "false".to_owned(), None),
        ("TF_FORCE_GPU_ALLOW_GROWTH", "true".to_owned(), None),
    ];

    let is_set_by_user = |name: &str| {
        command.get_envs().any(|(key, value)| key == name && value.is_some())
            || env::var_os(name).is_some_and(|value| !own_variables::is_from_enclosing_job(name.as_ref(), &value))
    };
    let mut variables: Vec<(OsString, OsString)> = vec![("PEERMON_GPU_FRACTION".into(), fraction.into())];
    for (name, value, other_name) in settings {
        if !is_set_by_user(name) && !other_name.is_some_and(is_set_by_user) {
            // Apptainer's `--cleanenv` passes only the prefixed names on.
            let names = [""].into_iter().chain(CONTAINER_VAR_PREFIXES).map(|prefix| format!("{prefix}{name}"));
            variables.extend(names.map(|name| (name.into(), value.as_str().into())));
        }
    }
    command.envs(own_variables::with_copies(variables));
}

/// The part of the GPU that a framework may allocate, rounded down to four places.
fn format_fraction(limit_mib: u32, total_bytes: u64) -> String {
    let allocatable_bytes = u64::from(limit_mib.saturating_sub(CONTEXT_MIB)) << 20;
    format!("0.{:04}", (allocatable_bytes * 10_000 / total_bytes.max(1)).clamp(1, 9_999))
}
