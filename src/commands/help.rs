//! The layout of `--help`: commands grouped by task, and examples.

use clap::{Arg, Command};

use super::invocation::Program;

/// Headings and their commands, in display order. All other commands appear under [`ADMINISTRATION_HEADING`].
const COMMAND_GROUPS: [(&str, &[&str]); 4] = [
    ("Getting started", &["demo", "daemon"]),
    ("Everyday use", &["ssh", "mpigen", "dns-update", "top", "query", "gpus", "show", "status", "history", "events"]),
    ("Running work", &["run", "jobs", "logs", "cancel", "limit", "wait", "rerun", "workers", "ssh-config", "connect"]),
    ("Integrations", &["serve", "inventory", "completions"]),
];

const ADMINISTRATION_HEADING: &str = "Administration";

const EXAMPLES: &[(&str, &str)] = &[
    ("smarterSSH", "Log in to the best host"),
    ("autoMPIgen -n 20 hosts", "Write the best 20 hosts to an MPI host file"),
    ("peermon top", "Watch the load of all hosts"),
    ("peermon query -n 3 --mem-free 8G", "List the best three hosts with 8 GiB of free memory"),
    ("peermon run --gpu 1 -- python train.py", "Run a job on the next free GPU"),
];

/// Formats pairs of a command line and its description. The man pages take their examples from this text.
pub(super) fn format_examples(examples: &[(&str, &str)]) -> String {
    let entries = examples.iter().flat_map(|&(command, description)| ["\n  ", command, "\n          ", description]);
    ["Examples:"].into_iter().chain(entries).collect()
}

/// Lists `-r` and `-p` in the short help (`-h`) of `ssh` and `mpigen`, because users of PeerMon 1.1 know them.
pub(super) fn show_original_option(argument: Arg) -> Arg {
    if matches!(argument.get_short(), Some('r' | 'p')) { argument.hide_short_help(false) } else { argument }
}

/// Omits from `run -h` the options that select hosts but resemble `--cpus` and `--memory`, which reserve resources.
pub(super) fn hide_reservation_lookalike(argument: Arg) -> Arg {
    if matches!(argument.get_long(), Some("cpu" | "mem" | "cores")) { argument.hide_short_help(true) } else { argument }
}

/// Replaces clap's flat list of subcommands with the grouped one.
pub(super) fn with_grouped_help(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let visible_command_names =
        || command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).map(Command::get_name);
    let width = visible_command_names().map(str::len).max().unwrap_or(0);
    let ungrouped_commands: Vec<&str> =
        visible_command_names().filter(|name| COMMAND_GROUPS.iter().all(|(_, names)| !names.contains(name))).collect();

    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in COMMAND_GROUPS.into_iter().chain([(ADMINISTRATION_HEADING, &ungrouped_commands[..])]) {
        template += &format!("\n{heading}{title}:{heading:#}\n");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().unwrap_or_default();
            let name = subcommand.get_name();
            let program = Program::ALL.into_iter().find(|program| program.implied_subcommand() == Some(name));
            let other_name = program.map(|program| format!(" (also: {})", program.name())).unwrap_or_default();
            template += &format!("  {literal}{name:width$}{literal:#}  {about}{other_name}\n");
        }
    }
    template += &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");

    command.help_template(template).after_help(format!(
        "Use 'peermon COMMAND -h' for a command's common options and '--help' for all.\n\
         Options without a command start the daemon, as in 'peermon -p 1288'.\n\n{}",
        format_examples(EXAMPLES)
    ))
}
