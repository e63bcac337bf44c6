//! Keeps a job's containers on its GPUs.
//!
//! Apptainer and Singularity take the selection from variables. Docker, Podman, nerdctl and Enroot pass no variable unless an
//! option names it, so the user is told which option to add.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use super::terminal;
use crate::launch::gpu_env::{CONTAINER_VAR_PREFIXES, VENDOR_SELECTOR_VARS, is_gpu_selector};
use crate::launch::script_position;

/// Set in a job whose command line has caused the warning, so that the holder does not repeat it.
pub(super) const WARNED_VAR: &str = "PEERMON_JOB_CONTAINER_WARNED";

const ENGINES: [&str; 6] = ["docker", "docker-compose", "nvidia-docker", "podman", "nerdctl", "enroot"];

/// Gives `command` and its containers the `variables` that select GPUs.
pub(super) fn select_gpus(command: &mut Command, variables: &[(&str, String)], warn: impl Fn(&str)) {
    command.envs(variables.iter().cloned());
    let value_of = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str());
    let Some((selector, gpus)) = VENDOR_SELECTOR_VARS.into_iter().find_map(|name| Some((name, value_of(name)?))) else {
        return;
    };
    let arguments = job_arguments(command);
    let command_line = arguments.join(" ");

    // The prefixed variables would override the share that a job gives each of its containers.
    let has_several_gpus = variables.iter().any(|(_, value)| value.contains(','));
    if !has_several_gpus || is_one_apptainer_command(&arguments) {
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

/// The job's program and its arguments, without the step that sets up a terminal.
fn job_arguments(command: &Command) -> Vec<String> {
    let wrapper = terminal::new_session_command();
    let wrapper_length = if command.get_program() == wrapper.get_program() { 1 + wrapper.get_args().len() } else { 0 };

    let arguments = [command.get_program()].into_iter().chain(command.get_args());
    arguments.skip(wrapper_length).map(|argument| argument.to_string_lossy().into_owned()).collect()
}

/// Whether the job only starts a container, so that none of its code can choose GPUs beforehand.
fn is_one_apptainer_command(arguments: &[String]) -> bool {
    let Some(position) = script_position::find(arguments) else { return false };
    // The argument can be the whole command of `sh -c`.
    if arguments[position].contains([';', '&', '|', '\n']) {
        return false;
    }

    let words: Vec<String> = arguments[..=position].join(" ").split_whitespace().map(str::to_owned).collect();
    let Some(position) = script_position::find(&words) else { return false };
    let mut assignments = words[..position].iter().filter_map(|word| word.split_once('='));
    if assignments.any(|(name, _)| is_gpu_selector(OsStr::new(name))) {
        return false;
    }

    ["apptainer", "singularity"].iter().any(|name| Path::new(&words[position]).ends_with(name))
}

pub(super) fn is_engine(program: &str) -> bool {
    ENGINES.contains(&program)
}

/// Whether `program` only controls a container, which outlives it.
pub(super) fn is_client(program: &str) -> bool {
    is_engine(program) && program != "enroot"
}

/// Like [`check_command_line`], for a job that has yet to get its `gpu_count` GPUs.
pub(crate) fn check_submission(command_line: &str, gpu_count: u8) -> Option<String> {
    // Which selector is right depends on the host.
    if gpu_count == 0 || command_line.contains("/dev/dri") || command_line.contains("ROCR_VISIBLE_DEVICES") {
        return None;
    }

    let first_gpus: Vec<String> = (0..gpu_count).map(|index| index.to_string()).collect();
    let (engine, advice) = find_mistake(command_line, "CUDA_VISIBLE_DEVICES", &first_gpus.join(","))?;
    Some(format!("the {engine} container does not follow this job's GPU reservation; {advice}"))
}

/// Returns a warning if `command_line` starts a container without `gpus`, which is the value of the variable `selector`.
pub(super) fn check_command_line(command_line: &str, selector: &str, gpus: &str) -> Option<String> {
    let (engine, advice) = find_mistake(command_line, selector, gpus)?;
    Some(format!("the {engine} container does not follow this job's GPU reservation ({selector}={gpus}); {advice}"))
}

/// Returns the engine and the remedy.
fn find_mistake(command_line: &str, selector: &str, gpus: &str) -> Option<(String, String)> {
    let unquoted = command_line.replace(['"', '\'', '\\'], "");
    let words: Vec<&str> = unquoted.split([' ', '\t', '\n', '\0', ';', '(']).filter(|word| !word.is_empty()).collect();
    let (position, (engine, subcommand)) =
        (0..words.len()).find_map(|position| Some((position, parse_container_start(&words[position..])?)))?;
    if passes_selection(&words[position..], selector, gpus) {
        return None;
    }

    let advice = match (engine, subcommand, selector) {
        ("docker" | "nerdctl", "run", "CUDA_VISIBLE_DEVICES") => {
            r#"use --gpus "\"device=$CUDA_VISIBLE_DEVICES\"" in a script or in sh -c '...'"#.to_owned()
        }
        (_, _, "CUDA_VISIBLE_DEVICES") => format!("give it all GPUs and add -e {selector} -e CUDA_DEVICE_ORDER"),
        _ => format!("give it all GPUs and add -e {selector}"),
    };
    Some((engine.to_owned(), advice))
}

/// The engine and its subcommand, if `words` begin like `docker run`. Compose does not count, because its file may be right.
fn parse_container_start<'a>(words: &[&'a str]) -> Option<(&'a str, &'a str)> {
    let engine = words.first()?.rsplit('/').next().filter(|name| is_engine(name) && *name != "docker-compose")?;
    let subcommands: &[&str] = if engine == "enroot" { &["start"] } else { &["run", "exec"] };

    for pair in words.windows(2) {
        if subcommands.contains(&pair[1]) {
            return Some((engine, pair[1]));
        }
        let is_option_or_value = pair.iter().any(|word| word.starts_with('-'));
        if !is_option_or_value && pair[1] != "container" {
            break;
        }
    }
    None
}

/// Whether the options of a container pass the selector on, or name only devices among `gpus`.
fn passes_selection(words: &[&str], selector: &str, gpus: &str) -> bool {
    let is_reserved = |list: &str| {
        let mut devices = list.split(',').take_while(|item| !item.contains('='));
        // The holder checks the command again after the shell has expanded it.
        list.contains('$') || devices.all(|device| gpus.split(',').any(|gpu| gpu == device))
    };

    // Docker's --gpus replaces the variable.
    let has_gpus_option = words.iter().any(|word| *word == "--gpus" || word.starts_with("--gpus="));
    let mut device_lists = Vec::new();
    for (previous, word) in words.iter().zip(&words[1..]) {
        // Any other `device=` is an argument of the container's program.
        let is_gpus_value = *previous == "--gpus" || word.starts_with("--gpus=");
        let word = ["--env=", "--gpus=", "-e"].iter().find_map(|option| word.strip_prefix(option)).unwrap_or(word);
        device_lists.extend(word.rsplit_once("/gpu=").map(|(_, list)| list));

        match word.split_once('=') {
            None if word == selector || word == "--env-host" => return true,
            Some((name, list)) if name == selector && is_reserved(list) => return true,
            Some(("device", list)) if is_gpus_value => device_lists.push(list),
            Some(("NVIDIA_VISIBLE_DEVICES" | "AMD_VISIBLE_DEVICES", list)) if !has_gpus_option => {
                device_lists.push(list)
            }
            _ => {}
        }
    }

    !device_lists.is_empty() && device_lists.into_iter().all(is_reserved)
}
