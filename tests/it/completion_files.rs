//! Generates shell completions from the parser's definitions. clap_complete generates those for zsh and fish, with
//! our own functions for host-specific values. Those for bash are generated here, because clap_complete's support
//! neither `--option=value`, positional arguments nor lists.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, Command, ValueHint};
use clap_complete::{Shell, generate};
use peermon::commands::invocation::Program;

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
    /// The start of an expression: a field, or a label of any host.
    FieldNames,
    /// A pool defined in the settings.
    Pools,
    /// A file or directory.
    Files,
    /// No completion is available.
    Unknown,
}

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
        "exclude" => ValueKind::Hosts,
        "interface" => ValueKind::Interfaces,
        "filters" | "check" | "check_limit" => ValueKind::FieldNames,
        "pool" => ValueKind::Pools,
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
            ValueKind::FieldNames => "values=$(@F@_run query --words where \"${daemon[@]}\")".to_owned(),
            ValueKind::Pools => "values=$(@F@_run query --words pool)".to_owned(),
            ValueKind::Files => "files=yes".to_owned(),
            ValueKind::Unknown => continue,
        };
        let list_suffix = if is_list { " at=," } else { "" };
        writeln!(cases, "    {}) {assignment}{list_suffix} ;;", patterns.join(" | ")).unwrap();
    }
    let script = include_str!("completion_files/functions.bash");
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
            let patterns =
                if names.is_empty() && !arg.is_last_set() { vec!["ARGUMENT".to_owned()] } else { names.clone() };
            let patterns = patterns.iter().map(|pattern| format!("'{path} {pattern}'"));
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
const NAMES_PLACEHOLDER: &str = "PEERMON_NAMES";
const POOLS_PLACEHOLDER: &str = "PEERMON_POOLS";

/// Adds the placeholders and value hints for clap_complete.
fn with_placeholders(command: Command) -> Command {
    let add_placeholder = |arg: Arg| {
        if !takes_value(&arg) {
            return arg;
        }
        match value_kind(&arg) {
            ValueKind::Choices(choices) => {
                let hide = arg.is_hide_possible_values_set();
                arg.value_parser(clap::builder::PossibleValuesParser::new(
                    choices.into_iter().map(|choice| &*choice.leak()),
                ))
                .hide_possible_values(hide)
            }
            ValueKind::Hosts => arg.value_parser([HOSTS_PLACEHOLDER]),
            ValueKind::SshHosts => arg.value_parser([SSH_HOSTS_PLACEHOLDER]),
            ValueKind::Interfaces => arg.value_parser([INTERFACES_PLACEHOLDER]),
            ValueKind::FieldNames => arg.value_parser([NAMES_PLACEHOLDER]),
            ValueKind::Pools => arg.value_parser([POOLS_PLACEHOLDER]),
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
    let text = text
        .replace(&format!("({SSH_HOSTS_PLACEHOLDER})"), "_peermon_ssh_hosts")
        .replace(&format!("({HOSTS_PLACEHOLDER})"), "_sequence _peermon_hosts")
        .replace(&format!("({NAMES_PLACEHOLDER})"), "_peermon_words where")
        .replace(&format!("({POOLS_PLACEHOLDER})"), "_peermon_words pool")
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
    let text = text
        .replace(&format_choices(&[HOSTS_PLACEHOLDER.to_owned()]), "(__peermon_list __peermon_hosts)")
        .replace(
            &format_choices(&[NAMES_PLACEHOLDER.to_owned()]),
            "(timeout 1 peermon query --words where 2>/dev/null)",
        )
        .replace(&format_choices(&[POOLS_PLACEHOLDER.to_owned()]), "(timeout 1 peermon query --words pool 2>/dev/null)")
        .replace(&format_choices(&[INTERFACES_PLACEHOLDER.to_owned()]), "(__fish_print_interfaces)");
    let mut text = format!("{}{text}", include_str!("completion_files/functions.fish"));
    // clap_complete omits positional arguments.
    append_fish_positionals(name, &[], command, &mut text);
    text
}

fn append_fish_positionals(name: &str, path: &[&str], command: &Command, text: &mut String) {
    let takes_hosts = |arg: &Arg| value_kind(arg) == ValueKind::SshHosts;
    if command.get_positionals().any(takes_hosts) {
        let (first, rest) = path.split_first().expect("only subcommands take hosts");
        let nested_conditions =
            rest.iter().map(|subcommand| format!("; and __fish_seen_subcommand_from {subcommand}")).collect::<String>();
        let condition = format!("__fish_{name}_using_subcommand {first}{nested_conditions}");
        writeln!(text, "complete -c {name} -n \"{condition}\" -f -a \"(__peermon_ssh_hosts)\"").unwrap();
    }
    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        append_fish_positionals(name, &[path, &[subcommand.get_name()]].concat(), subcommand, text);
    }
}
