//! The value of `--log`. It is expanded once, at submission, and the job's record keeps the result.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use crate::cli::console::Console;
use crate::jobs::caller::advice::AdviceLog;
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::records::{JobProgress, JobStore};
use crate::model::job::JobId;

/// Returns the absolute path, with `%j`, `%x` and `%%` replaced. As in Slurm, the default name is the program's.
pub(super) fn expand(pattern: &Path, plan: &JobPlan) -> PathBuf {
    let id = plan.request.id.to_string();
    let label = plan.request.label.replace('/', "_");
    let program = Path::new(&plan.spec.command[0]).file_name().unwrap_or_default();
    let name = if label.is_empty() { program } else { OsStr::new(&label) };

    let mut rest = pattern.as_os_str().as_bytes();
    let mut path = Vec::new();
    let mut has_array_placeholder = false;
    let mut unsupported = Vec::new();
    while !rest.is_empty() {
        has_array_placeholder |= matches!(rest, [b'%', b'A' | b'a', ..]);
        unsupported.extend(unsupported_placeholder(rest));
        let (text, length) = match rest {
            [b'%', b'j', ..] => (id.as_bytes(), 2),
            [b'%', b'x', ..] => (name.as_bytes(), 2),
            [b'%', b'%', ..] => (&rest[..1], 2),
            _ => (&rest[..1], 1),
        };
        path.extend_from_slice(text);
        rest = &rest[length..];
    }

    if has_array_placeholder {
        plan.warn_once("--log: %A and %a are not replaced, because peermon has no job arrays; %j is the job's id");
    }
    if !unsupported.is_empty() {
        plan.warn_once(format_args!("--log: only %j and %x are replaced, not {}", unsupported.join(" or ")));
    }
    Path::new(&plan.spec.directory).join(OsString::from_vec(path))
}

/// Slurm's placeholder at the start of `text`, if it stands for a host, step, task or user, or has a width.
fn unsupported_placeholder(text: &[u8]) -> Option<&str> {
    let digit_count = text.strip_prefix(b"%")?.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let placeholder = str::from_utf8(text.get(..digit_count + 2)?).ok()?;
    let letters = if digit_count == 0 { "JNnstu" } else { "JNnstuAajx" };
    placeholder.ends_with(|letter| letters.contains(letter)).then_some(placeholder)
}

/// Warns if the previous job with this log is unfinished. NFS cannot append atomically.
pub(super) fn warn_if_shared(log: &Path, id: JobId, store: &JobStore, console: &Console) {
    // A path with the job's id is not shared, and something like `/dev/null` cannot be overwritten.
    if log.to_string_lossy().contains(&id.to_string()) || log.metadata().is_ok_and(|file| !file.is_file()) {
        return;
    }
    // Record this job as the latest to use the log. `is_due` keeps a loop of submissions from warning about each one.
    let advice_log = AdviceLog { store: Some(store.clone()), job: id };
    if let Some(other) = store.replace_last_use(log, id)
        && matches!(store.progress(other), Ok(JobProgress::Waiting | JobProgress::Started(_)))
        && advice_log.is_due(log)
    {
        console.warn(format_args!(
            "job {other} also writes to {}, and on NFS jobs can overwrite each other's output; put %j in --log",
            log.display()
        ));
    }
}
