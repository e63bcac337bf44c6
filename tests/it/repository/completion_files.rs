//! Generates shell completions from the parser's definitions. clap_complete generates those for zsh and fish, with
//! our own functions for host-specific values. Those for bash are generated here, because clap_complete's support
//! neither `--option=value`, positional arguments nor lists.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::{Shell, generate};
use peermon::commands::invocation::Program;
use peermon::config::edit::SettingName;

/// The values to complete for an option or a positional argument.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ValueKind {
    /// A fixed set of values.
    Choices(Vec<String>),
    /// A host in the host table.
    Hosts,
    /// A host known to ssh, optionally prefixed with `USER@`.
    SshHosts,
    /// A network interface.
    Interfaces,
    /// What `peermon query --words KIND` prints.
    Words(&'static str),
    /// What `peermon jobs --words KIND` prints.
    Jobs(&'static str),
    /// `[USER]@POOL`
    LoginTarget,
    /// A program and its arguments.
    Command,
    /// A file or directory.
    Files,
    /// No completion is available.
    Unknown,
}

/// The kinds of `peermon query --words`.
const WORD_KINDS: [&str; 4] = ["where", "pool", "label", "gpu"];

/// The kinds of `peermon jobs --words`.
const JOB_KINDS: [&str; 2] = ["detached", "unfinished"];

/// The values of `--log`.
const LOG_LEVELS: [&str; 4] = ["error", "warn", "info", "debug"];

fn value_kind(arg: &Arg) -> ValueKind {
    let choices: Vec<String> = arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    let has_value_name = |name: &str| {
        arg.get_value_names().is_some_and(|names| names.iter().any(|value_name| value_name.contains(name)))
    };
    match arg.get_id().as_str() {
        _ if !choices.is_empty() => ValueKind::Choices(choices),
        _ if has_value_name("LEVEL") => ValueKind::Choices(LOG_LEVELS.map(str::to_owned).to_vec()),
        "slots" if has_value_name("cores|gpus") => ValueKind::Choices(vec!["cores".to_owned(), "gpus".to_owned()]),
        "exclude" => ValueKind::Hosts,
        "host" if has_value_name("NAME") => ValueKind::Hosts,
        "interface" => ValueKind::Interfaces,
        "filter" | "filters" | "check" | "check_limit" | "sort" => ValueKind::Words("where"),
        "detached_job" => ValueKind::Jobs("detached"),
        "any_job" => ValueKind::Jobs("any"),
        "unfinished_job" => ValueKind::Jobs("unfinished"),
        "pool" => ValueKind::Words("pool"),
        "group" if has_value_name("LABEL") => ValueKind::Words("label"),
        "gpu" => ValueKind::Words("gpu"),
        "name" if has_value_name("KEY") => {
            ValueKind::Choices(SettingName::all().map(|name| name.to_string()).collect())
        }
        _ if arg.is_last_set() || arg.is_trailing_var_arg_set() => ValueKind::Command,
        _ if has_value_name("[USER]@[POOL]") => ValueKind::LoginTarget,
        _ if arg.get_value_names().is_some_and(|names| matches!(names[0].as_str(), "HOST" | "HOSTS")) => {
            ValueKind::Hosts
        }
        _ if has_value_name("[USER@]HOST") => ValueKind::SshHosts,
        _ if has_value_name("FILE") || has_value_name("PATH") || has_value_name("DIR") || has_value_name("FOLDER") => {
            ValueKind::Files
        }
        _ if arg.get_value_hint() == ValueHint::AnyPath => ValueKind::Files,
        _ => ValueKind::Unknown,
    }
}

fn takes_value(arg: &Arg) -> bool {
    arg.get_num_args().is_some_and(|num_args| num_args.takes_values())
}

fn is_list(arg: &Arg) -> bool {
    // Host lists do their own splitting, because a comma can be inside brackets.
    arg.get_value_delimiter() == Some(',') || arg.get_id() == "exclude"
}

/// Returns the file name and contents of each completion script for `program`.
pub fn scripts_for(program: Program) -> [(String, String); 3] {
    let name = program.name();
    let mut command = program.command();
    command.build();
    [
        (format!("{name}.bash"), bash_script(name, &command)),
        (format!("_{name}"), zsh_script(name, &command)),
        (format!("{name}.fish"), fish_script(name, &command)),
    ]
}

// --- bash ---

fn bash_script(name: &str, command: &Command) -> String {
    let mut commands = String::new();
    let mut patterns_by_kind: BTreeMap<(ValueKind, bool), Vec<String>> = BTreeMap::new();
    collect_bash_cases(name, command, &mut commands, &mut patterns_by_kind);
    let mut cases = String::new();
    for ((kind, is_list), patterns) in patterns_by_kind {
        let assignment = match kind {
            ValueKind::Choices(choices) => format!("values='{}'", choices.join(" ")),
            ValueKind::Hosts => "values=$(@F@_hosts \"${daemon[@]}\")".to_owned(),
            ValueKind::SshHosts => "values=$(@F@_ssh_hosts) at=@".to_owned(),
            ValueKind::Interfaces => "values=$(ls /sys/class/net)".to_owned(),
            ValueKind::Words(kind) => format!("values=$(@F@_run query --words {kind} \"${{daemon[@]}}\")"),
            ValueKind::Jobs(kind) => format!("values=$(@F@_run jobs --words {kind} \"${{daemon[@]}}\")"),
            ValueKind::LoginTarget => "[[ $word != *@* ]] || values=$(@F@_run query --words pool) at=@".to_owned(),
            ValueKind::Command => "programs=yes".to_owned(),
            ValueKind::Files => "files=yes".to_owned(),
            ValueKind::Unknown => continue,
        };
        let list_suffix = if is_list { " at=," } else { "" };
        writeln!(cases, "    {}) {assignment}{list_suffix} ;;", patterns.join(" | ")).unwrap();
    }
    let script = include_str!("completion_files/functions.bash.in");
    script
        .replace("@COMMANDS@\n", &commands)
        .replace("@VALUES@\n", &cases)
        .replace("@F@", &format!("_{name}"))
        .replace("@N@", name)
}

/// Records the subcommands, options and values that may follow `path`, recursively.
fn collect_bash_cases(
    path: &str,
    command: &Command,
    commands: &mut String,
    patterns_by_kind: &mut BTreeMap<(ValueKind, bool), Vec<String>>,
) {
    let (mut options, mut value_options) = (Vec::new(), Vec::new());
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        let shorts = arg.get_short_and_visible_aliases().unwrap_or_default();
        let longs = arg.get_long_and_visible_aliases().unwrap_or_default();
        let mut names: Vec<String> = shorts.iter().map(|short| format!("-{short}")).collect();
        names.extend(longs.iter().map(|long| format!("--{long}")));
        if takes_value(arg) {
            let mut patterns: Vec<String> = names.iter().map(|name| format!("'{path} {name}'")).collect();
            if let Some(index) = arg.get_index().filter(|_| !arg.is_last_set()) {
                let is_repeated = matches!(arg.get_action(), ArgAction::Append);
                patterns.push(if is_repeated {
                    format!("'{path} ARGUMENT'*")
                } else {
                    format!("'{path} ARGUMENT{index}'")
                });
            }
            if value_kind(arg) == ValueKind::Command {
                patterns.push(format!("'{path} --'"));
            }
            patterns_by_kind.entry((value_kind(arg), is_list(arg))).or_default().extend(patterns);
            // An optional value cannot be passed as a separate word.
            if arg.get_num_args().is_some_and(|num_args| num_args.min_values() > 0) {
                value_options.extend(names.clone());
            }
        }
        options.extend(names);
    }
    let subcommands: Vec<&Command> = command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let names: Vec<&str> = subcommands.iter().map(|command| command.get_name()).collect();
    writeln!(
        commands,
        "    '{path}') commands='{}' options='{}' valued='{}' ;;",
        names.join(" "),
        options.join(" "),
        value_options.join(" ")
    )
    .unwrap();
    for subcommand in subcommands {
        collect_bash_cases(&format!("{path} {}", subcommand.get_name()), subcommand, commands, patterns_by_kind);
    }
}

// --- zsh and fish ---

/// Placeholders for host-specific values. They are replaced with calls to shell functions.
const HOSTS_PLACEHOLDER: &str = "PEERMON_HOSTS";
const SSH_HOSTS_PLACEHOLDER: &str = "PEERMON_SSH_HOSTS";
const INTERFACES_PLACEHOLDER: &str = "PEERMON_INTERFACES";
const TARGET_PLACEHOLDER: &str = "PEERMON_TARGET";

/// The placeholder for a kind of `--words`.
fn words_placeholder(kind: &str) -> String {
    format!("PEERMON_WORDS_{kind}")
}

/// The placeholder for a comma-separated list of the values that `placeholder` stands for.
fn list_placeholder(placeholder: &str) -> String {
    format!("{placeholder}_LIST")
}

/// Adds the placeholders and value hints for clap_complete.
fn with_placeholders(command: Command) -> Command {
    let add_placeholder = |arg: Arg| {
        if !takes_value(&arg) {
            return arg;
        }
        let with = |arg: Arg, placeholder: &str| {
            let placeholder = if is_list(&arg) { list_placeholder(placeholder) } else { placeholder.to_owned() };
            arg.value_parser([&*placeholder.leak()])
        };
        match value_kind(&arg) {
            ValueKind::Choices(choices) => {
                let hide = arg.is_hide_possible_values_set();
                arg.value_parser(clap::builder::PossibleValuesParser::new(
                    choices.into_iter().map(|choice| &*choice.leak()),
                ))
                .hide_possible_values(hide)
            }
            ValueKind::Hosts => with(arg, HOSTS_PLACEHOLDER),
            ValueKind::SshHosts => arg.value_parser([SSH_HOSTS_PLACEHOLDER]),
            ValueKind::Interfaces => arg.value_parser([INTERFACES_PLACEHOLDER]),
            ValueKind::Words(kind) | ValueKind::Jobs(kind) => with(arg, &words_placeholder(kind)),
            ValueKind::LoginTarget => with(arg, TARGET_PLACEHOLDER),
            ValueKind::Command => arg.value_hint(ValueHint::CommandWithArguments),
            ValueKind::Files => arg.value_hint(ValueHint::AnyPath),
            ValueKind::Unknown => arg.value_hint(ValueHint::Other),
        }
    };
    without_hidden(command.mut_args(add_placeholder)).mut_subcommands(with_placeholders)
}

/// Rebuilds `command` without its hidden subcommands, which clap_complete would offer and clap cannot remove.
fn without_hidden(command: Command) -> Command {
    let is_hidden = |subcommand: &&Command| subcommand.is_hide_set();
    if command.get_subcommands().find(is_hidden).is_none() {
        return command;
    }
    let visible = command.get_subcommands().filter(|subcommand| !is_hidden(subcommand)).cloned();
    Command::new(&*command.get_name().to_owned().leak())
        .about(command.get_about().cloned().unwrap_or_default())
        .version(command.get_version().unwrap_or_default().to_owned().leak() as &str)
        .disable_help_flag(true)
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args(command.get_arguments().cloned())
        .subcommands(visible)
}

fn generate_with_clap(shell: Shell, name: &str, command: &Command) -> String {
    let mut text = Vec::new();
    generate(shell, &mut with_placeholders(command.clone()), name, &mut text);
    String::from_utf8(text).unwrap()
}

/// Returns the choices of each option that takes a comma-separated list.
fn list_choices(command: &Command) -> Vec<Vec<String>> {
    let direct_choices = command.get_arguments().filter(|arg| is_list(arg)).filter_map(|arg| match value_kind(arg) {
        ValueKind::Choices(choices) => Some(choices),
        _ => None,
    });
    direct_choices.chain(command.get_subcommands().flat_map(list_choices)).collect()
}

fn zsh_script(name: &str, command: &Command) -> String {
    let mut text = generate_with_clap(Shell::Zsh, name, command);
    for choices in list_choices(command) {
        let choices = choices.join(" ");
        text = text.replace(&format!("({choices})"), &format!("_sequence compadd - {choices}"));
    }
    for kind in WORD_KINDS {
        let placeholder = words_placeholder(kind);
        text = text
            .replace(&format!("({placeholder})"), &format!("_peermon_words {kind}"))
            .replace(&format!("({})", list_placeholder(&placeholder)), &format!("_sequence _peermon_words - {kind}"));
    }
    for kind in JOB_KINDS {
        text = text.replace(&format!("({})", words_placeholder(kind)), &format!("_peermon_jobs {kind}"));
    }
    let text = text
        .replace(&format!("({SSH_HOSTS_PLACEHOLDER})"), "_peermon_ssh_hosts")
        .replace(&format!("({HOSTS_PLACEHOLDER})"), "_peermon_hosts")
        .replace(&format!("({})", list_placeholder(HOSTS_PLACEHOLDER)), "_sequence _peermon_hosts")
        .replace(&format!("({TARGET_PLACEHOLDER})"), "_peermon_target")
        .replace(&format!("({INTERFACES_PLACEHOLDER})"), "_net_interfaces");
    let functions = include_str!("completion_files/functions.zsh");
    let (head, rest) = text.split_once("autoload -U is-at-least\n").unwrap();
    format!("{head}autoload -U is-at-least\n\n{functions}{rest}")
}

fn fish_script(name: &str, command: &Command) -> String {
    let mut text = generate_with_clap(Shell::Fish, name, command);
    let format_choices =
        |choices: &[String]| choices.iter().map(|choice| format!("{choice}\\t''")).collect::<Vec<_>>().join("\n");
    for choices in list_choices(command) {
        text = text
            .replace(&format_choices(&choices), &format!("(__peermon_list printf '%s\\\\n' {})", choices.join(" ")));
    }
    let word_sources =
        WORD_KINDS.map(|kind| (words_placeholder(kind), format!("__peermon_output query --words {kind}")));
    let other_sources = [(HOSTS_PLACEHOLDER, "__peermon_hosts"), (INTERFACES_PLACEHOLDER, "__fish_print_interfaces")];
    for (placeholder, source) in
        word_sources.into_iter().chain(other_sources.map(|(a, b)| (a.to_owned(), b.to_owned())))
    {
        text = text
            .replace(&format_choices(&[list_placeholder(&placeholder)]), &format!("(__peermon_list {source})"))
            .replace(&format_choices(&[placeholder]), &format!("({source})"));
    }
    let mut text = format!("{}{text}", include_str!("completion_files/functions.fish"));
    // clap_complete omits positional arguments.
    append_fish_positionals(name, &[], command, &mut text);
    text
}

fn append_fish_positionals(name: &str, path: &[&str], command: &Command, text: &mut String) {
    let condition = path.split_first().map_or(String::new(), |(first, rest)| {
        let nested: String =
            rest.iter().map(|subcommand| format!("; and __fish_seen_subcommand_from {subcommand}")).collect();
        format!(" -n \"__fish_{name}_using_subcommand {first}{nested}\"")
    });
    for arg in command.get_positionals() {
        let values = match value_kind(arg) {
            ValueKind::Choices(choices) => choices.join(" "),
            ValueKind::Hosts => "(__peermon_hosts)".to_owned(),
            ValueKind::SshHosts => "(__peermon_ssh_hosts)".to_owned(),
            ValueKind::Jobs(kind) => format!("(__peermon_output jobs --words {kind})"),
            ValueKind::LoginTarget => "(__peermon_target)".to_owned(),
            ValueKind::Command => "(__peermon_command)".to_owned(),
            ValueKind::Interfaces | ValueKind::Words(_) | ValueKind::Files | ValueKind::Unknown => continue,
        };
        // Without `--`, a command's arguments may be files.
        let no_files = if arg.is_trailing_var_arg_set() { "" } else { " -f" };
        writeln!(text, "complete -c {name}{condition}{no_files} -a \"{values}\"").unwrap();
    }
    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        append_fish_positionals(name, &[path, &[subcommand.get_name()]].concat(), subcommand, text);
    }
}
