//! Keeps the common frameworks within a job's *share*: its part of one GPU's memory.

use std::env;
use std::ffi::OsString;
use std::process::Command;

use crate::jobs::own_variables;
use crate::launch::gpu_env::CONTAINER_VAR_PREFIXES;

/// The frameworks do not count their CUDA context, for which this much of the share is left.
const CONTEXT_MIB: u32 = 1_024;

/// A list of `key:value` options, separated by commas.
const PYTORCH_OPTIONS_VAR: &str = "PYTORCH_ALLOC_CONF";

/// PyTorch reads only this variable if it is set, and the cap's key in it would make 2.9 and older fail.
const PYTORCH_OLDER_OPTIONS_VAR: &str = "PYTORCH_CUDA_ALLOC_CONF";

const PYTORCH_CAP_KEY: &str = "per_process_memory_fraction";

/// Caps each process of `command` at `limit_mib` of a GPU with `total_bytes`. A setting that the user has made is left
/// alone.
pub(super) fn limit_frameworks(command: &mut Command, limit_mib: u32, total_bytes: u64) {
    // CuPy takes a cap of zero to mean no cap.
    let cap_bytes = u64::from(limit_mib.saturating_sub(CONTEXT_MIB).max(1)) << 20;
    let fraction = format_fraction(cap_bytes, total_bytes);

    let mut settings = vec![
        ("XLA_PYTHON_CLIENT_PREALLOCATE", "false".to_owned()),
        ("TF_FORCE_GPU_ALLOW_GROWTH", "true".to_owned()),
        ("CUPY_GPU_MEMORY_LIMIT", cap_bytes.to_string()),
    ];
    // JAX refuses to have this setting under both of its names.
    if users_value(command, "XLA_CLIENT_MEM_FRACTION").is_none() {
        settings.push(("XLA_PYTHON_CLIENT_MEM_FRACTION", fraction.clone()));
    }
    settings.retain(|(name, _)| users_value(command, name).is_none());

    let users_options = users_value(command, PYTORCH_OPTIONS_VAR);
    if users_value(command, PYTORCH_OLDER_OPTIONS_VAR).is_none()
        && let Some(options) = add_pytorch_cap(users_options.as_deref().unwrap_or_default(), &fraction)
    {
        settings.push((PYTORCH_OPTIONS_VAR, options));
        if let Some(original) = users_options {
            command.env(own_variables::name_of_original(PYTORCH_OPTIONS_VAR.as_ref()), original);
        }
    }

    let mut variables: Vec<(OsString, OsString)> = vec![("PEERMON_GPU_FRACTION".into(), fraction.into())];
    for (name, value) in settings {
        // Apptainer's `--cleanenv` passes only the prefixed names on.
        let container_names = CONTAINER_VAR_PREFIXES.iter().map(|prefix| format!("{prefix}{name}"));
        let unset_names = container_names.filter(|name| users_value(command, name).is_none());
        variables.extend(unset_names.map(|name| (name.into(), value.as_str().into())));
        variables.push((name.into(), value.into()));
    }
    command.envs(own_variables::with_copies(variables));
}

/// The value that the user has given the variable, for this job or in the login's startup files.
fn users_value(command: &Command, name: &str) -> Option<String> {
    let value = match command.get_envs().find(|(key, _)| *key == name) {
        Some((_, value)) => value?.to_owned(),
        None => own_variables::users_value(name.as_ref(), env::var_os(name)?)?,
    };
    Some(value.to_string_lossy().into_owned())
}

/// Returns `None` if `options` have a cap already.
fn add_pytorch_cap(options: &str, fraction: &str) -> Option<String> {
    if options.contains(PYTORCH_CAP_KEY) {
        return None;
    }

    let options = options.trim_end_matches([',', ' ']);
    let separator = if options.is_empty() { "" } else { "," };
    Some(format!("{options}{separator}{PYTORCH_CAP_KEY}:{fraction}"))
}

/// The part of the GPU that a framework may allocate, rounded down to four places.
fn format_fraction(cap_bytes: u64, total_bytes: u64) -> String {
    format!("0.{:04}", (cap_bytes * 10_000 / total_bytes.max(1)).clamp(1, 9_999))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cap_joins_the_users_options() {
        for (options, expected) in [
            ("", Some("per_process_memory_fraction:0.1")),
            ("expandable_segments:True", Some("expandable_segments:True,per_process_memory_fraction:0.1")),
            ("expandable_segments:True, ", Some("expandable_segments:True,per_process_memory_fraction:0.1")),
            ("max_split_size_mb:64, per_process_memory_fraction:0.5", None),
        ] {
            assert_eq!(add_pytorch_cap(options, "0.1").as_deref(), expected);
        }
    }
}
