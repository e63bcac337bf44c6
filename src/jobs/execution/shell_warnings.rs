//! Warns of the two common ways in which a shell loses its GPU selection: a startup file, and a running tmux server.

use std::fs;

use procfs::process::all_processes;

use crate::launch::gpu_env::GPU_SELECTOR_VARS;
use crate::model::job::JobId;
use crate::os::process::privileges;

const STARTUP_FILES: [&str; 10] = [
    ".bashrc",
    ".bash_profile",
    ".bash_login",
    ".profile",
    ".zshenv",
    ".zprofile",
    ".zshrc",
    ".cshrc",
    ".tcshrc",
    ".config/fish/config.fish",
];

/// Warns if one of the user's startup files sets a GPU selector.
pub(super) fn warn_if_startup_files_set_gpus(warn: impl Fn(&str)) {
    let Some(home) = dirs::home_dir() else { return };
    for file in STARTUP_FILES {
        let text = fs::read(home.join(file)).unwrap_or_default();
        if let Some(name) = String::from_utf8_lossy(&text).lines().find_map(assigned_gpu_variable) {
            warn(&format!("~/{file} sets {name}, which overrides the reservation; remove that line"));
        }
    }
}

/// Warns if the user's default tmux server may be running, because new sessions inherit the server's environment.
/// The suggested server is named after the job, because two shares can have the same GPU.
pub(super) fn warn_if_tmux_server_running(job: JobId, warn: impl Fn(&str)) {
    let mut processes = all_processes().into_iter().flatten().flatten();
    let has_server = processes.any(|process| {
        process.uid().is_ok_and(|uid| uid == privileges::current_uid())
            && process.stat().is_ok_and(|stat| stat.comm.starts_with("tmux: server"))
    });
    if has_server {
        warn(&format!(
            "a tmux server is already running, and its sessions will not use these GPUs; start your own with 'tmux -L {job}'"
        ));
    }
}

/// The selector that a line of sh, csh or fish sets unconditionally.
fn assigned_gpu_variable(line: &str) -> Option<&'static str> {
    let is_keyword = |word: &&str| matches!(*word, "export" | "setenv" | "set" | "declare") || word.starts_with('-');
    let mut words = line.split_whitespace().skip_while(is_keyword);
    let assignment = words.next()?;
    let (name, value) = assignment.split_once('=').or_else(|| Some((assignment, words.next()?)))?;
    // `NAME=${NAME:-0}` keeps the reservation.
    GPU_SELECTOR_VARS.into_iter().find(|selector| *selector == name && !value.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_shell_lines_that_overwrite_gpu_variables() {
        let sets = ["export NAME=0", "  NAME=0,1; export NAME", "setenv NAME 1", "set -gx NAME 1", "export NAME="];
        let keeps = ["# export NAME=0", "export NAME=${NAME:-0}", "alias g0='NAME=0'", "echo $NAME", "export NAME", ""];
        for (lines, expected) in [(&sets[..], Some("CUDA_VISIBLE_DEVICES")), (&keeps[..], None)] {
            for line in lines {
                assert_eq!(assigned_gpu_variable(&line.replace("NAME", "CUDA_VISIBLE_DEVICES")), expected, "{line}");
            }
        }
    }
}
