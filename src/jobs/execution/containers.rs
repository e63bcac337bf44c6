//! Keeps a job's containers on the GPUs that the job has reserved. A *selector* variable such as `CUDA_VISIBLE_DEVICES`
//! names those GPUs, but a container may not inherit it.
//!
//! For Apptainer and Singularity, this file normally sets prefixed copies of the selector, which they pass on. The
//! *engines* Docker, Podman, nerdctl and Enroot need an option instead. If the job's command lacks that option, the
//! user gets a warning.
//!
//! Each `command_line` here is a list of arguments, separated by NUL bytes.

use std::ffi::{OsStr, OsString};
use std::process::Command;

use super::terminal;
use crate::launch::command_line::CommandLine;
use crate::launch::gpu_env::{CONTAINER_VAR_PREFIXES, VENDOR_SELECTOR_VARS, is_gpu_selector};
use crate::launch::shell_text;

/// Set in a job whose command line has caused the warning, so that the holder does not repeat it.
pub(super) const WARNED_VAR: &str = "PEERMON_JOB_CONTAINER_WARNED";

const ENGINES: [&str; 6] = ["docker", "docker-compose", "nvidia-docker", "podman", "nerdctl", "enroot"];

/// Common options of the engines that take no value. Any other option without `=` is assumed to take the next word.
const LONG_SWITCHES: [&str; 8] = ["rm", "init", "interactive", "tty", "detach", "privileged", "read-only", "quiet"];
const SHORT_SWITCHES: &str = "ditPq";

/// Gives `command` and its containers the `variables` that select GPUs.
pub(super) fn select_gpus(command: &mut Command, variables: &[(&str, String)], warn: impl Fn(&str)) {
    command.envs(variables.iter().cloned());
    let value_of = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str());
    let Some((selector, gpus)) = VENDOR_SELECTOR_VARS.into_iter().find_map(|name| Some((name, value_of(name)?))) else {
        return;
    };
    let arguments = job_arguments(command);
    let command_line = arguments.join("\0");

    // Set Apptainer's prefixed variables, unless the job could divide several GPUs among its containers. They would
    // override each container's share.
    let has_several_gpus = variables.iter().any(|(_, value)| value.contains(','));
    if !has_several_gpus || is_one_apptainer_command(&arguments) {
        for prefix in CONTAINER_VAR_PREFIXES {
            command.envs(variables.iter().map(|(name, value)| (format!("{prefix}{name}"), value)));
        }
    }

    let Some(warning) = check_command_line(&command_line, selector, gpus) else { return };
    // Only a job with reserved GPUs has `PEERMON_GPUS`. For other jobs the selector just hides the GPUs, so
    // they are warned only if the container asks for GPUs.
    if value_of("PEERMON_GPUS").is_some() {
        warn(&warning);
        command.env(WARNED_VAR, "1");
    } else if engine_options(&command_line).iter().any(|word| requests_gpus(word)) {
        warn("the container may use GPUs that other jobs have reserved; use --gpu to request your own");
    }
}

fn requests_gpus(word: &str) -> bool {
    word.starts_with("--gpus") || word.contains("/gpu=") || word.contains("/dev/kfd")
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
    let Some(line) = CommandLine::parse(arguments) else { return false };
    let mut assignments = line.wrappers.iter().filter_map(|word| word.split_once('='));
    if assignments.any(|(name, _)| is_gpu_selector(OsStr::new(name))) {
        return false;
    }

    match line.shell_code() {
        Some(code) if code.contains([';', '&', '|', '\n']) => false,
        Some(code) => {
            shell_text::commands(code).last().is_some_and(|words| is_one_apptainer_command(&to_strings(words)))
        }
        None => matches!(line.program_file_name(), "apptainer" | "singularity"),
    }
}

fn to_strings(words: &[OsString]) -> Vec<String> {
    words.iter().map(|word| word.to_string_lossy().into_owned()).collect()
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

/// Returns the engine and the remedy, if a container gets neither the selector nor a list of only reserved devices. For
/// example, `docker run --gpus all IMAGE` is reported, unless it also has `-e CUDA_VISIBLE_DEVICES`.
fn find_mistake(command_line: &str, selector: &str, gpus: &str) -> Option<(String, String)> {
    let words = shell_text::words(&command_line.replace('\0', " "));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (position, (engine, subcommand)) =
        (0..words.len()).find_map(|position| Some((position, parse_container_start(&words[position..])?)))?;
    if passes_selector(&words[position..], selector, gpus)
        || names_reserved_devices(&engine_options(command_line), gpus)
    {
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

    // Before the subcommand, only options, their values and `container` may appear, as in
    // `docker -H lab3 container run`. Any other word is a different subcommand.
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

/// The options and values that the engines in `command_line` take themselves, without quotes.
fn engine_options(command_line: &str) -> Vec<String> {
    let words: Vec<&str> = command_line.split('\0').filter(|word| !word.is_empty()).collect();
    let mut options = Vec::new();

    for (position, word) in words.iter().enumerate() {
        if let Some((_, subcommand)) = parse_container_start(&words[position..]) {
            let arguments = words[position..].iter().copied().skip_while(|word| *word != subcommand).skip(1);
            options.extend(words_before_image(arguments));
        } else if word.contains(' ') {
            // The argument can be the whole command of `sh -c`.
            for words in shell_text::commands(word).iter().filter(|words| words[..] != [*word]) {
                options.extend(engine_options(&to_strings(words).join("\0")));
            }
        }
    }
    options
}

/// What follows the image belongs to the container's program.
fn words_before_image<'a>(arguments: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for argument in arguments {
        let word = argument.replace(['"', '\'', '\\'], "");
        match words.last() {
            Some(previous) if takes_value(previous) => words.push(word),
            // The shell may expand a word to further options.
            _ if word.starts_with(['-', '$']) => words.push(word),
            _ => break,
        }
    }
    words
}

fn takes_value(word: &str) -> bool {
    if word.contains('=') {
        return false;
    }
    if let Some(name) = word.strip_prefix("--") {
        return !LONG_SWITCHES.contains(&name);
    }
    word.strip_prefix('-').is_some_and(|letters| !letters.chars().all(|letter| SHORT_SWITCHES.contains(letter)))
}

/// Whether an option or the container's own command passes the selector on.
fn passes_selector(words: &[&str], selector: &str, gpus: &str) -> bool {
    words.iter().map(|word| option_value(word)).any(|word| match word.split_once('=') {
        Some((name, list)) => name == selector && is_reserved(list, gpus),
        None => word == selector || word == "--env-host",
    })
}

/// Whether an engine's `options` name devices, and only those among `gpus`.
fn names_reserved_devices(options: &[String], gpus: &str) -> bool {
    // Docker's --gpus replaces the variable.
    let has_gpus_option = options.iter().any(|word| word.starts_with("--gpus"));

    let mut device_lists = Vec::new();
    let mut previous = "";
    for word in options {
        let is_gpus_value = previous == "--gpus" || word.starts_with("--gpus=");
        previous = word;

        device_lists.extend(word.rsplit_once("/gpu=").map(|(_, list)| list));
        match option_value(word).split_once('=') {
            Some(("device", list)) if is_gpus_value => device_lists.push(list),
            Some(("NVIDIA_VISIBLE_DEVICES" | "AMD_VISIBLE_DEVICES", list)) if !has_gpus_option => {
                device_lists.push(list)
            }
            _ => {}
        }
    }

    !device_lists.is_empty() && device_lists.into_iter().all(|list| is_reserved(list, gpus))
}

fn option_value(word: &str) -> &str {
    ["--env=", "--gpus=", "-e"].iter().find_map(|option| word.strip_prefix(option)).unwrap_or(word)
}

/// Whether all devices in `list` are among `gpus`. The devices end at the next key, as in `0,1,capabilities=compute`.
fn is_reserved(list: &str, gpus: &str) -> bool {
    let mut devices = list.split(',').take_while(|item| !item.contains('='));
    // A list with a shell variable passes, because the running job is checked again after the shell has expanded it.
    list.contains('$') || devices.all(|device| gpus.split(',').any(|gpu| gpu == device))
}
