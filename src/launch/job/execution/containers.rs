//! Keeps a job's containers on its GPUs.
//!
//! Apptainer and Singularity take the selection from variables. Docker, Podman, nerdctl and Enroot pass no variable unless an
//! option names it, so the user is told which option to add.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::launch::gpu_env::{CONTAINER_VAR_PREFIXES, GPU_SELECTOR_VARS, VENDOR_SELECTOR_VARS};

/// Set in a job whose command line has caused the warning, so that the holder does not repeat it.
pub(super) const WARNED_VAR: &str = "PEERMON_JOB_CONTAINER_WARNED";

const ENGINES: [&str; 6] = ["docker", "docker-compose", "nvidia-docker", "podman", "nerdctl", "enroot"];

/// These limits keep data files out of the search for a job's script.
const SCRIPT_BYTES_MAX: u64 = 64 << 10;
const SCRIPT_POSITION_MAX: usize = 4;

/// Gives `command` and its containers the `variables` that select GPUs.
pub(super) fn select_gpus(command: &mut Command, variables: &[(&str, String)], warn: impl Fn(&str)) {
    command.envs(variables.iter().cloned());
    let value_of = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str());
    let Some((selector, gpus)) = VENDOR_SELECTOR_VARS.into_iter().find_map(|name| Some((name, value_of(name)?))) else {
        return;
    };
    let command_line = arguments(command).map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ");

    // The prefixed variables would override the share that the job gives each container.
    let divides_gpus = gpus.contains(',') && (assigns_selector(&command_line) || script_assigns_selector(command));
    if !divides_gpus {
        for prefix in CONTAINER_VAR_PREFIXES {
            command.envs(variables.iter().map(|(name, value)| (format!("{prefix}{name}"), value)));
        }
    }

    let Some(warning) = check_command_line(&command_line, selector, gpus) else { return };
    if value_of("PEERMON_GPUS").is_some() {
        warn(&warning);
        command.env(WARNED_VAR, "1");
    } else if ["--gpus", "/gpu=", "/dev/kfd"].iter().any(|option| command_line.contains(option)) {
        warn("the container may use GPUs that other jobs have reserved; use --gpu to request your own");
    }
}

fn arguments(command: &Command) -> impl Iterator<Item = &OsStr> {
    [command.get_program()].into_iter().chain(command.get_args())
}

fn assigns_selector(text: &str) -> bool {
    let mut assignments = text.split_whitespace().filter_map(|word| word.split_once('='));
    assignments
        .any(|(name, value)| GPU_SELECTOR_VARS.contains(&name) && value.trim_matches(['$', '{', '}', '"']) != name)
}

fn script_assigns_selector(command: &Command) -> bool {
    let directory = command.get_envs().find(|(name, _)| *name == "PWD").and_then(|(_, value)| value);
    arguments(command).take(SCRIPT_POSITION_MAX + 1).any(|argument| {
        let path = Path::new(directory.unwrap_or_default()).join(argument);
        fs::metadata(&path).is_ok_and(|file| file.is_file() && (1..=SCRIPT_BYTES_MAX).contains(&file.len()))
            && fs::read_to_string(&path).is_ok_and(|script| assigns_selector(&script))
    })
}

pub(super) fn is_engine(program: &str) -> bool {
    ENGINES.contains(&program)
}

/// Returns a warning if `command_line` starts a container without `gpus`, which is the value of the variable `selector`.
pub(super) fn check_command_line(command_line: &str, selector: &str, gpus: &str) -> Option<String> {
    let unquoted = command_line.replace(['"', '\'', '\\'], "");
    let mut words = unquoted.split([' ', '\t', '\n', '\0', ';', '(']);
    let engine = words.by_ref().filter_map(|word| word.rsplit('/').next()).find(|name| is_engine(name))?;
    let words: Vec<&str> = words.collect();

    // A Compose file is not read, so it may well be right.
    let is_compose = engine == "docker-compose" || words.first() == Some(&"compose");
    let subcommands: &[&str] = if engine == "enroot" { &["start"] } else { &["run", "exec"] };
    let position = words.iter().position(|word| subcommands.contains(word))?;
    if is_compose || passes_selection(&words[position..], selector, gpus) {
        return None;
    }

    let advice = match (engine, words[position], selector) {
        ("docker" | "nerdctl", "run", "CUDA_VISIBLE_DEVICES") => {
            r#"use --gpus "\"device=$CUDA_VISIBLE_DEVICES\"" in a script or in sh -c '...'"#.to_owned()
        }
        (_, _, "CUDA_VISIBLE_DEVICES") => format!("give it all GPUs and add -e {selector} -e CUDA_DEVICE_ORDER"),
        _ => format!("give it all GPUs and add -e {selector}"),
    };
    Some(format!("the {engine} container does not follow this job's GPU reservation ({selector}={gpus}); {advice}"))
}

/// Whether the options of a container pass the selector on, or name only devices among `gpus`.
fn passes_selection(words: &[&str], selector: &str, gpus: &str) -> bool {
    let is_reserved = |list: &str| {
        let mut devices = list.split(',').take_while(|item| !item.contains('='));
        // The holder checks the command again after the shell has expanded it.
        list.contains('$') || devices.all(|device| gpus.split(',').any(|gpu| gpu == device))
    };

    let mut device_lists = Vec::new();
    for word in words {
        let word = ["--env=", "--gpus=", "-e"].iter().find_map(|option| word.strip_prefix(option)).unwrap_or(word);
        match word.rsplit_once("/gpu=").map(|(_, list)| ("device", list)).or_else(|| word.split_once('=')) {
            None if word == selector || word == "--env-host" => return true,
            Some((name, list)) if name == selector && is_reserved(list) => return true,
            Some(("device" | "NVIDIA_VISIBLE_DEVICES" | "AMD_VISIBLE_DEVICES", list)) => device_lists.push(list),
            _ => {}
        }
    }
    // A later `device=` may be an argument of the container's program.
    device_lists.retain(|list| !list.starts_with("cuda"));
    !device_lists.is_empty() && device_lists.into_iter().all(is_reserved)
}
