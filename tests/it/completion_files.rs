//! The completions of a program, from its parser's definitions: those for zsh and fish by clap_complete, with functions of ours where a
//! value is asked for that only this host knows, and those for bash by ourselves, since clap_complete's know neither `--option=value`
//! nor arguments nor lists.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, Command, ValueHint};
use clap_complete::{Shell, generate};
use peermon::commands::invocation::Program;

/// What may stand as the value of an option, or as an argument.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Values {
    /// One of these.
    Words(Vec<String>),
    /// A host of the table.
    Hosts,
    /// A host as ssh knows it, perhaps behind `USER@`.
    SshHosts,
    /// A network interface.
    Interfaces,
    /// What an expression begins with: a field, or a label that some host has.
    Names,
    /// A pool of the settings.
    Pools,
    /// A file or folder.
    Files,
    /// Nobody knows.
    Unknown,
}

/// What `--log` takes.
const LOG_LEVELS: [&str; 4] = ["error", "warn", "info", "debug"];

fn values(arg: &Arg) -> Values {
    let words: Vec<String> = arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    let is_named =
        |name: &str| arg.get_value_names().is_some_and(|names| names.iter().any(|found| found.contains(name)));
    match arg.get_id().as_str() {
        _ if !words.is_empty() => Values::Words(words),
        _ if is_named("LEVEL") => Values::Words(LOG_LEVELS.map(str::to_owned).to_vec()),
        "exclude" => Values::Hosts,
        "interface" => Values::Interfaces,
        "filters" | "check" | "check_limit" => Values::Names,
        "pool" => Values::Pools,
        _ if is_named("[USER@]HOST") => Values::SshHosts,
        _ if is_named("FILE") || is_named("PATH") || is_named("DIR") || is_named("FOLDER") => Values::Files,
        _ if arg.get_value_hint() == ValueHint::AnyPath => Values::Files,
        _ => Values::Unknown,
    }
}

fn is_valued(arg: &Arg) -> bool {
    arg.get_num_args().is_some_and(|number| number.takes_values())
}

fn is_list(arg: &Arg) -> bool {
    // Host lists do their own splitting, because a comma can be inside brackets.
    arg.get_value_delimiter() == Some(',') || arg.get_id() == "exclude"
}

/// File name and text of each of a program's completions.
pub fn of(program: Program) -> [(String, String); 3] {
    let name = program.name();
    let mut command = program.command();
    command.build();
    [
        (format!("{name}.bash"), bash(name, &command)),
        (format!("_{name}"), zsh(name, &command)),
        (format!("{name}.fish"), fish(name, &command)),
    ]
}

// --- bash ----------------------------------------------------------------------------------------------------------------

fn bash(name: &str, command: &Command) -> String {
    let mut commands = String::new();
    let mut kinds: BTreeMap<(Values, bool), Vec<String>> = BTreeMap::new();
    describe(name, command, &mut commands, &mut kinds);
    let mut cases = String::new();
    for ((values, is_list), places) in kinds {
        let what = match values {
            Values::Words(words) => format!("values='{}'", words.join(" ")),
            Values::Hosts => "values=$(@F@_hosts \"${daemon[@]}\")".to_owned(),
            Values::SshHosts => "values=$(@F@_ssh_hosts) at=@".to_owned(),
            Values::Interfaces => "values=$(ls /sys/class/net)".to_owned(),
            Values::Names => "values=$(@F@_run query --words where \"${daemon[@]}\")".to_owned(),
            Values::Pools => "values=$(@F@_run query --words pool)".to_owned(),
            Values::Files => "files=yes".to_owned(),
            Values::Unknown => continue,
        };
        let list = if is_list { " at=," } else { "" };
        writeln!(cases, "    {}) {what}{list} ;;", places.join(" | ")).unwrap();
    }
    let script = include_str!("completion_files/functions.bash");
    script
        .replace("@COMMANDS@\n", &commands)
        .replace("@VALUES@\n", &cases)
        .replace("@F@", &format!("_{name}"))
        .replace("@N@", name)
}

/// Writes down what may follow `path` and all commands below it.
fn describe(path: &str, command: &Command, commands: &mut String, kinds: &mut BTreeMap<(Values, bool), Vec<String>>) {
    let (mut options, mut valued) = (Vec::new(), Vec::new());
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        let shorts = arg.get_short_and_visible_aliases().unwrap_or_default();
        let longs = arg.get_long_and_visible_aliases().unwrap_or_default();
        let mut names: Vec<String> = shorts.iter().map(|short| format!("-{short}")).collect();
        names.extend(longs.iter().map(|long| format!("--{long}")));
        if is_valued(arg) {
            let places =
                if names.is_empty() && !arg.is_last_set() { vec!["ARGUMENT".to_owned()] } else { names.clone() };
            let places = places.iter().map(|place| format!("'{path} {place}'"));
            kinds.entry((values(arg), is_list(arg))).or_default().extend(places);
            // One whose value may be left out takes none that stands apart.
            if arg.get_num_args().is_some_and(|number| number.min_values() > 0) {
                valued.extend(names.clone());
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
        valued.join(" ")
    )
    .unwrap();
    for subcommand in subcommands {
        describe(&format!("{path} {}", subcommand.get_name()), subcommand, commands, kinds);
    }
}

// --- zsh and fish ----------------------------------------------------------------------------------------------------------

/// Stand for what only this host knows, and are replaced by functions.
const HOSTS: &str = "PEERMON_HOSTS";
const SSH_HOSTS: &str = "PEERMON_SSH_HOSTS";
const INTERFACES: &str = "PEERMON_INTERFACES";
const NAMES: &str = "PEERMON_NAMES";
const POOLS: &str = "PEERMON_POOLS";

/// The definitions with these values, for clap_complete.
fn marked(command: Command) -> Command {
    let mark = |arg: Arg| {
        if !is_valued(&arg) {
            return arg;
        }
        match values(&arg) {
            Values::Words(words) => {
                let hide = arg.is_hide_possible_values_set();
                arg.value_parser(clap::builder::PossibleValuesParser::new(words.into_iter().map(|word| &*word.leak())))
                    .hide_possible_values(hide)
            }
            Values::Hosts => arg.value_parser([HOSTS]),
            Values::SshHosts => arg.value_parser([SSH_HOSTS]),
            Values::Interfaces => arg.value_parser([INTERFACES]),
            Values::Names => arg.value_parser([NAMES]),
            Values::Pools => arg.value_parser([POOLS]),
            Values::Files => arg.value_hint(ValueHint::AnyPath),
            Values::Unknown => arg.value_hint(ValueHint::Other),
        }
    };
    without_hidden(command.mut_args(mark)).mut_subcommands(marked)
}

/// clap_complete offers hidden commands too, and none can be taken out of a [`Command`]: it is made anew of what is seen.
fn without_hidden(command: Command) -> Command {
    let is_hidden = |subcommand: &&Command| subcommand.is_hide_set();
    if command.get_subcommands().find(is_hidden).is_none() {
        return command;
    }
    let seen = command.get_subcommands().filter(|subcommand| !is_hidden(subcommand)).cloned();
    Command::new(&*command.get_name().to_owned().leak())
        .about(command.get_about().cloned().unwrap_or_default())
        .version(command.get_version().unwrap_or_default().to_owned().leak() as &str)
        .disable_help_flag(true)
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args(command.get_arguments().cloned())
        .subcommands(seen)
}

fn generated(shell: Shell, name: &str, command: &Command) -> String {
    let mut text = Vec::new();
    generate(shell, &mut marked(command.clone()), name, &mut text);
    String::from_utf8(text).unwrap()
}

/// The words of each option that takes a list of them.
fn lists(command: &Command) -> Vec<Vec<String>> {
    let own = command.get_arguments().filter(|arg| is_list(arg)).filter_map(|arg| match values(arg) {
        Values::Words(words) => Some(words),
        _ => None,
    });
    own.chain(command.get_subcommands().flat_map(lists)).collect()
}

fn zsh(name: &str, command: &Command) -> String {
    let mut text = generated(Shell::Zsh, name, command);
    for words in lists(command) {
        let words = words.join(" ");
        text = text.replace(&format!("({words})"), &format!("_sequence compadd - {words}"));
    }
    let text = text
        .replace(&format!("({SSH_HOSTS})"), "_peermon_ssh_hosts")
        .replace(&format!("({HOSTS})"), "_sequence _peermon_hosts")
        .replace(&format!("({NAMES})"), "_peermon_words where")
        .replace(&format!("({POOLS})"), "_peermon_words pool")
        .replace(&format!("({INTERFACES})"), "_net_interfaces");
    let functions = include_str!("completion_files/functions.zsh");
    let (head, rest) = text.split_once("autoload -U is-at-least\n").unwrap();
    format!("{head}autoload -U is-at-least\n\n{functions}{rest}")
}

fn fish(name: &str, command: &Command) -> String {
    let mut text = generated(Shell::Fish, name, command);
    let given = |words: &[String]| words.iter().map(|word| format!("{word}\\t''")).collect::<Vec<_>>().join("\n");
    for words in lists(command) {
        text = text.replace(&given(&words), &format!("(__peermon_list printf '%s\\\\n' {})", words.join(" ")));
    }
    let text = text
        .replace(&given(&[HOSTS.to_owned()]), "(__peermon_list __peermon_hosts)")
        .replace(&given(&[NAMES.to_owned()]), "(timeout 1 peermon query --words where 2>/dev/null)")
        .replace(&given(&[POOLS.to_owned()]), "(timeout 1 peermon query --words pool 2>/dev/null)")
        .replace(&given(&[INTERFACES.to_owned()]), "(__fish_print_interfaces)");
    let mut text = format!("{}{text}", include_str!("completion_files/functions.fish"));
    // clap_complete leaves arguments out.
    arguments(name, &[], command, &mut text);
    text
}

fn arguments(name: &str, path: &[&str], command: &Command, text: &mut String) {
    let takes_hosts = |arg: &Arg| values(arg) == Values::SshHosts;
    if command.get_positionals().any(takes_hosts) {
        let (first, rest) = path.split_first().expect("no plain peermon takes hosts");
        let below = rest.iter().map(|own| format!("; and __fish_seen_subcommand_from {own}")).collect::<String>();
        let place = format!("__fish_{name}_using_subcommand {first}{below}");
        writeln!(text, "complete -c {name} -n \"{place}\" -f -a \"(__peermon_ssh_hosts)\"").unwrap();
    }
    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        arguments(name, &[path, &[subcommand.get_name()]].concat(), subcommand, text);
    }
}
