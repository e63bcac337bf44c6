//! Converts clap's errors to peermon's message format.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};

use super::exit::{Exit, Failure};
use crate::config::closest_match;

/// Commands that users know from other programs, and what to use instead.
const COMMAND_HINTS: [(&[&str], &str); 8] = [
    (&["start"], "use 'peermon daemon --detach' to start a daemon, or 'peermon run' to start a job"),
    (&["stop"], "use 'peermon cancel' to end a job, or 'peermon daemon --user --stop' to stop your daemon"),
    (&["dashboard", "web"], "use 'peermon serve' for the web dashboard, or 'peermon top' in a terminal"),
    (&["submit", "sbatch", "srun", "exec"], "use 'peermon run -- COMMAND'; --detach queues it in the background"),
    (&["queue", "squeue", "ps"], "use 'peermon jobs' to list your jobs; --all lists everyone's"),
    (&["kill", "scancel"], "use 'peermon cancel' to end a job"),
    (&["hosts", "nodes", "sinfo"], "use 'peermon query' to list the hosts"),
    (&["config"], "use 'peermon settings' to read or change the configuration"),
];

/// The result of a command line that names no command to run.
#[derive(Debug)]
pub enum ParseOutcome {
    /// The user asked for help or the version.
    HelpRequested(Error),
    /// No arguments were given, so help goes to stderr.
    NoArguments(Error),
    /// A usage error.
    UsageError(Failure),
}

/// Classifies `error`. `command` is the innermost subcommand on the command line, and `path` is its full name.
#[must_use]
pub fn classify_parse_error(error: Error, command: &Command, path: &str) -> ParseOutcome {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ParseOutcome::HelpRequested(error),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => ParseOutcome::NoArguments(error),
        _ => ParseOutcome::UsageError(usage_failure(&error, command, path)),
    }
}

fn usage_failure(error: &Error, command: &Command, path: &str) -> Failure {
    let context = |kind| error.get(kind).map(format_context_value).filter(|text| !text.is_empty());
    let argument = context(ContextKind::InvalidArg).unwrap_or_default();
    let value = context(ContextKind::InvalidValue).unwrap_or_default();

    let message = match error.kind() {
        ErrorKind::UnknownArgument => format!("unknown option or argument '{argument}'"),
        ErrorKind::InvalidSubcommand => {
            format!("unknown command '{}'", context(ContextKind::InvalidSubcommand).unwrap_or_default())
        }
        ErrorKind::InvalidValue if value.is_empty() => format!("a value is missing after {argument}"),
        ErrorKind::InvalidValue => format!("invalid value '{value}' for {argument}"),
        ErrorKind::ValueValidation => {
            let reason = std::error::Error::source(error).map_or_default(ToString::to_string);
            // A positional argument has only a placeholder, such as [HOST]..., which the user did not type.
            let option = if argument.starts_with('-') { format!(" ({argument})") } else { String::new() };
            // A multi-line error already quotes the value, with a marker under the error.
            if let Some((first_line, quoted_value)) = reason.split_once('\n') {
                format!("{argument}: {first_line}\n{quoted_value}")
            } else if reason.contains(&value) || reason.starts_with('\'') {
                format!("{reason}{option}")
            } else {
                format!("'{}': {reason}{option}", crate::model::parse::excerpt(&value))
            }
        }
        ErrorKind::ArgumentConflict => match context(ContextKind::PriorArg) {
            Some(prior) if prior == argument => format!("{argument} cannot be used more than once"),
            Some(prior) => format!("{argument} cannot be used with {prior}"),
            None => format!("{argument} cannot be used with the other options"),
        },
        ErrorKind::MissingRequiredArgument if argument.contains(", ") => format!("{argument} are missing"),
        ErrorKind::MissingRequiredArgument => format!("{argument} is missing"),
        // Use the first line of clap's message for the rare kinds.
        _ => {
            let error_text = error.to_string();
            let first_line = error_text.lines().next().unwrap_or("invalid usage");
            first_line.trim_prefix("error: ").to_owned()
        }
    };

    if path == "peermon"
        && let Some(name) = context(ContextKind::InvalidSubcommand)
        && let Some((_, hint)) = COMMAND_HINTS.iter().find(|(names, _)| names.contains(&name.to_lowercase().as_str()))
    {
        return Failure::new(Exit::Usage, message, hint);
    }

    // A stray word is probably part of a command, if one is accepted after `--`.
    if error.kind() == ErrorKind::UnknownArgument
        && !argument.starts_with('-')
        && command.get_arguments().any(Arg::is_last_set)
    {
        return Failure::new(Exit::Usage, message, "put a command after --, and use --host NAME for a particular host");
    }

    let suggestion = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let visible_subcommands = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
            let names = visible_subcommands.flat_map(Command::get_name_and_visible_aliases).collect();
            suggest_similar_name(&context(ContextKind::InvalidSubcommand).unwrap_or_default(), names).map(str::to_owned)
        }
        ErrorKind::UnknownArgument => argument.strip_prefix("--").and_then(|input| {
            let visible_options = command.get_arguments().filter(|option| !option.is_hide_set());
            let names = visible_options.filter_map(Arg::get_long).chain(["help"]).collect();
            suggest_similar_name(input, names).map(|name| format!("--{name}"))
        }),
        // A user who types `cpus` means `cores`, although `gpus` is closer in spelling.
        ErrorKind::InvalidValue if argument == "--fields" && value.eq_ignore_ascii_case("cpus") => {
            Some("cores".to_owned())
        }
        _ => context(ContextKind::SuggestedValue),
    };
    let hint = match (suggestion, context(ContextKind::ValidValue)) {
        (Some(suggestion), _) => format!("did you mean '{suggestion}'?"),
        (None, Some(valid)) => format!("use one of: {valid}"),
        (None, None) => format!("see '{path} --help'"),
    };
    Failure::new(Exit::Usage, message, hint)
}

/// The name that `input` abbreviates or misspells. Stricter than clap, which suggests `--port` for `--sort`.
fn suggest_similar_name<'a>(input: &str, mut names: Vec<&'a str>) -> Option<&'a str> {
    let input = input.to_lowercase();
    names.retain(|name| name.chars().next() == input.chars().next());
    if let [only_match] = names.iter().filter(|name| name.starts_with(&input)).collect::<Vec<_>>()[..] {
        return Some(only_match);
    }
    // A word of up to five letters may differ by only one edit, because two turn `stop` into `show`. `cpus` is exempt,
    // because `closest_match` treats it as a synonym of `cores`.
    closest_match(&input, &names)
        .filter(|name| input.len() > 5 || input == "cpus" || strsim::osa_distance(&input, name) <= 1)
}

/// Joins the values with commas, dropping the value name from `--flag <VALUE>`.
fn format_context_value(value: &ContextValue) -> String {
    let strip_value_name = |text: &String| text.replace(" [<", " <").split(" <").next().unwrap_or(text).to_owned();
    match value {
        ContextValue::String(text) => strip_value_name(text),
        ContextValue::Strings(texts) => texts.iter().map(strip_value_name).collect::<Vec<_>>().join(", "),
        ContextValue::StyledStr(text) => text.to_string(),
        other => other.to_string(),
    }
}
