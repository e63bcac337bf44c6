//! Translates the name of an output file into a value for `--log`. `None` means that a part has no equivalent.

use std::env;
use std::path::Path;

/// Turns every job id and array index into `%j`, because each array task is its own job in peermon. A pair joined by
/// `_` or `-` is merged: `out-%A_%a.log` becomes `out-%j.log`. Widths, as in `%4j`, are dropped.
pub(super) fn from_slurm(mut pattern: &str) -> Option<String> {
    let mut log = String::new();
    while let Some((text, rest)) = pattern.split_once('%') {
        let (letter, rest) = rest.trim_start_matches(|char: char| char.is_ascii_digit()).split_at_checked(1)?;
        log += text;
        match letter {
            "j" | "J" | "A" | "a" => log += "%j",
            "x" => log += "%x",
            "%" => log += "%%",
            "u" => log += &env::var("USER").ok()?,
            _ => return None,
        }
        pattern = rest;
    }
    Some((log + pattern).replace("%j_%j", "%j").replace("%j-%j", "%j"))
}

/// In a directory, PBS names the file after the job.
pub(super) fn from_pbs(path: &str) -> Option<String> {
    let mut log = path.replace('%', "%%");
    for (name, replacement) in [("PBS_JOBID", "%j"), ("PBS_JOBNAME", "%x")] {
        log = log.replace(&format!("${name}"), replacement).replace(&format!("${{{name}}}"), replacement);
    }

    // Other variables and `host:path` have no equivalent.
    if log.contains(['$', ':']) {
        return None;
    }
    if path.ends_with('/') || Path::new(path).is_dir() {
        return Some(format!("{}/%x.o%j", log.trim_end_matches('/')));
    }
    Some(log)
}
