//! Multicall dispatch: finds the command from the program name and the arguments.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Args, CommandFactory, FromArgMatches, Subcommand};

use crate::commands::args::{Cli, Command};
use crate::commands::mpigen::args::MpigenArgs;
use crate::commands::ssh::args::SshArgs;
use crate::jobs::mpi::agent;

/// The names of the executable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// All commands.
    Peermon,
    /// `peermon ssh`
    SmarterSsh,
    /// `peermon mpigen`
    AutoMpigen,
}

/// Options that apply to `peermon` itself when given alone. Any other leading option starts the daemon, as in PeerMon
/// 1.1.
const HELP_AND_VERSION_OPTIONS: [&str; 5] = ["-h", "--help", "-v", "-V", "--version"];

/// The name of the link that Ansible runs as an inventory script.
const INVENTORY_LINK_NAME: &str = "peermon-inventory";

impl Program {
    /// All program names.
    pub const ALL: [Self; 3] = [Self::Peermon, Self::SmarterSsh, Self::AutoMpigen];

    /// The canonical spelling.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Peermon => "peermon",
            Self::SmarterSsh => "smarterSSH",
            Self::AutoMpigen => "autoMPIgen",
        }
    }

    /// Matches `name` in any letter case, with or without PeerMon 1.1's `.py` suffix.
    fn from_name(name: &OsStr) -> Option<Self> {
        let matches_program_name = |program: &Self| {
            let canonical = program.name();
            name.eq_ignore_ascii_case(canonical) || name.eq_ignore_ascii_case(format!("{canonical}.py"))
        };
        Self::ALL.into_iter().find(matches_program_name)
    }

    pub(super) fn implied_subcommand(self) -> Option<&'static str> {
        match self {
            Self::Peermon => None,
            Self::SmarterSsh => Some("ssh"),
            Self::AutoMpigen => Some("mpigen"),
        }
    }

    /// The program's command-line definition.
    #[must_use]
    pub fn command(self) -> clap::Command {
        let root = with_version(with_case_insensitive_values(Cli::command()), Self::Peermon.name());
        let Some(subcommand) = self.implied_subcommand() else { return super::help::with_grouped_help(root) };
        let subcommand_definition =
            root.find_subcommand(subcommand).expect("the subcommand is defined in args::Command");
        subcommand_definition.clone().name(self.name()).bin_name(self.name()).display_name(self.name())
    }
}

/// Makes every option with a fixed set of values accept them in any letter case.
fn with_case_insensitive_values(command: clap::Command) -> clap::Command {
    command.mut_subcommands(with_case_insensitive_values).mut_args(|argument| {
        let has_choices = argument.get_action().takes_values() && !argument.get_possible_values().is_empty();
        argument.ignore_case(has_choices)
    })
}

/// Adds `--version` to `command` and all its subcommands.
fn with_version(command: clap::Command, program: &'static str) -> clap::Command {
    let has_version = command.get_arguments().any(|argument| argument.get_id() == "version");
    // Released versions of `net up` parse the output of `-v`, so only `--version` adds the commit.
    let command = command.version(env!("CARGO_PKG_VERSION")).long_version(env!("PEERMON_LONG_VERSION"));
    let command = command.display_name(program).disable_version_flag(true);
    let command = command.mut_subcommands(|subcommand| with_version(subcommand, program));

    let version =
        Arg::new("version").long("version").action(ArgAction::Version).help("Print the version").help_heading(None);
    if has_version { command } else { command.arg(version) }
}

const HELP_SUBCOMMAND: &str = "help";

/// A normalised command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// The name under which the executable was run.
    pub program: Program,
    /// The arguments, including an implied subcommand.
    pub arguments: Vec<OsString>,
    /// The program name, if it is unknown and no subcommand was given.
    pub unknown_program_name: Option<OsString>,
}

impl Invocation {
    /// Builds the command line from the complete `argv`.
    #[must_use]
    pub fn from_argv(argv: impl IntoIterator<Item = OsString>) -> Self {
        let mut argv = argv.into_iter();
        let argv0 = argv.next().unwrap_or_default();
        let name = Path::new(&argv0).file_name().unwrap_or_default();
        let program = Program::from_name(name);
        let mut arguments: Vec<OsString> = argv.collect();

        // A leading option starts the daemon: `peermon -p 1288` means `peermon daemon -p 1288`.
        let is_option = arguments.first().is_some_and(|first| first.as_encoded_bytes().starts_with(b"-"));
        let is_help_or_version =
            arguments.len() == 1 && HELP_AND_VERSION_OPTIONS.iter().any(|option| arguments[0] == *option);
        if program == Some(Program::Peermon) && is_option && !is_help_or_version {
            arguments.insert(0, "daemon".into());
        }

        // Ansible runs the inventory script with options but no subcommand.
        if name == INVENTORY_LINK_NAME {
            arguments.insert(0, "inventory".into());
            return Self { program: Program::Peermon, arguments, unknown_program_name: None };
        }

        // MPI runs its agent with a host and a command.
        if name == agent::LINK_NAME {
            arguments.splice(..0, ["hold".into(), "mpi-agent".into(), "--".into(), argv0.clone()]);
            return Self { program: Program::Peermon, arguments, unknown_program_name: None };
        }

        // Never start a daemon implicitly under an unknown name.
        let unknown_program_name = (program.is_none() && is_option && !is_help_or_version).then(|| name.to_owned());
        let mut invocation = Self { program: program.unwrap_or(Program::Peermon), arguments, unknown_program_name };
        invocation.expand_link_name();
        invocation.expand_help_command();
        if invocation.is_ssh_or_mpigen_command() {
            invocation.expand_legacy_ips_option();
        }
        invocation
    }

    /// `peermon smarterSSH` means `smarterSSH`, as with BusyBox.
    fn expand_link_name(&mut self) {
        let Some(first) = self.arguments.first() else { return };
        let link = [Program::SmarterSsh, Program::AutoMpigen].into_iter().find(|link| first == link.name());
        if self.program == Program::Peermon
            && let Some(link) = link
        {
            self.arguments.remove(0);
            self.program = link;
        }
    }

    /// `peermon help ssh` means `peermon ssh --help`, and so does `peermon help smarterSSH`.
    fn expand_help_command(&mut self) {
        let is_help_subcommand = self.arguments.first().is_some_and(|first| first == HELP_SUBCOMMAND);
        // After `smarterSSH` or `autoMPIgen`, `help` counts only as the sole argument, since it may name a host file.
        if !is_help_subcommand || self.program != Program::Peermon && self.arguments.len() > 1 {
            return;
        }

        self.arguments.remove(0);
        if let Some(program) = self.arguments.first().and_then(|first| Program::from_name(first)) {
            self.arguments.remove(0);
            self.program = program;
        }

        self.arguments.retain(|argument| argument != "--help" && argument != "-h");
        self.arguments.push("--help".into());
    }

    /// Whether the command is `ssh` or `mpigen`, under any program name.
    fn is_ssh_or_mpigen_command(&self) -> bool {
        let subcommand = self.arguments.first().and_then(|first| first.to_str());
        self.program != Program::Peermon || matches!(subcommand, Some("ssh" | "mpigen"))
    }

    /// Whether the command passes on the exit status of ssh or a job: `run`, `workers`, `wait`, and `ssh` unless it
    /// only lists hosts. A usage error then exits with 125, so that it is not mistaken for that status.
    #[must_use]
    pub fn would_exec_ssh(&self) -> bool {
        let subcommand = self.arguments.first().and_then(|first| first.to_str());
        let is_ssh_command = match self.program {
            Program::SmarterSsh => true,
            Program::Peermon if matches!(subcommand, Some("run" | "workers" | "wait")) => return true,
            Program::Peermon => subcommand == Some("ssh"),
            Program::AutoMpigen => false,
        };

        const LISTING_OPTIONS: [&str; 3] = ["-i", "--info", "--print"];
        let args_before_separator = self.arguments.iter().take_while(|argument| *argument != "--");
        is_ssh_command
            && !args_before_separator
                .into_iter()
                .any(|argument| LISTING_OPTIONS.iter().any(|option| argument == option))
    }

    /// `-ips`, from PeerMon 1.1's DNS recipe, means `-i -I`.
    fn expand_legacy_ips_option(&mut self) {
        let end = self.arguments.iter().position(|argument| argument == "--").unwrap_or(self.arguments.len());
        if let Some(index) = self.arguments[..end].iter().position(|argument| argument == "-ips" || argument == "--ips")
        {
            self.arguments.splice(index..=index, ["-i".into(), "-I".into()]);
        }
    }

    /// The prefix of messages: the program and its subcommand, if any.
    #[must_use]
    pub fn message_prefix(&self) -> String {
        let name = self.program.name();
        if self.program != Program::Peermon {
            return name.to_owned();
        }

        let subcommand = self.arguments.first().and_then(|first| first.to_str());
        let known_subcommand = subcommand.filter(|subcommand| {
            // The first test usually suffices, and avoids the cost of defining all commands.
            Command::has_subcommand(subcommand) || Cli::command().find_subcommand(subcommand).is_some()
        });
        match known_subcommand {
            // Only the installer runs `setup`.
            Some("setup") => "install.sh".to_owned(),
            Some(command) => format!("{name} {command}"),
            None => name.to_owned(),
        }
    }

    /// The innermost subcommand on the command line, and its full name.
    #[must_use]
    pub fn innermost_command(&self) -> (clap::Command, String) {
        let mut command = self.program.command();
        let mut full_name = self.program.name().to_owned();
        for argument in &self.arguments {
            let Some(next) = argument.to_str().and_then(|name| command.find_subcommand(name)) else { break };
            full_name = format!("{full_name} {}", next.get_name());
            command = next.clone();
        }
        (command, full_name)
    }

    /// Parses a valid command line without defining the other commands. Their heap, stack and code would stay resident in
    /// a daemon, and defining them takes longer than a query. Help and errors are left to the full parser.
    fn try_parse_single_subcommand<A: Args>(&self, name: &'static str) -> Option<A> {
        let implied_subcommand = self.program.implied_subcommand().map(OsStr::new);
        let mut arguments =
            implied_subcommand.into_iter().chain(self.arguments.iter().map(OsString::as_os_str)).peekable();
        if *arguments.peek()? != name {
            return None;
        }

        let command = with_case_insensitive_values(A::augment_args(clap::Command::new(name)));
        let matches = with_version(command, Program::Peermon.name()).try_get_matches_from(arguments).ok()?;
        A::from_arg_matches(&matches).ok()
    }

    /// The long names of the options on a valid command line whose arguments are `A`.
    pub(super) fn given_options<A: Args>(&self) -> Vec<String> {
        // By default, clap skips the first argument. Allow that only under `peermon`, where it is the subcommand.
        let mut command = with_case_insensitive_values(A::augment_args(clap::Command::new(self.program.name())))
            .no_binary_name(self.program != Program::Peermon);
        let Ok(matches) = command.try_get_matches_from_mut(&self.arguments) else { return Vec::new() };

        let given = command
            .get_arguments()
            .filter(|argument| matches.value_source(argument.get_id().as_str()) == Some(ValueSource::CommandLine));
        given.filter_map(Arg::get_long).map(str::to_owned).collect()
    }

    /// The command with its arguments.
    pub fn parse(&self) -> Result<Command, clap::Error> {
        let parsed = self
            .try_parse_single_subcommand("daemon")
            .map(Command::Daemon)
            .or_else(|| self.try_parse_single_subcommand("run").map(Command::Run))
            .or_else(|| self.try_parse_single_subcommand("hold").map(Command::Hold))
            .or_else(|| self.try_parse_single_subcommand("ssh-config").map(Command::SshConfig))
            .or_else(|| self.try_parse_single_subcommand("sense").map(Command::Sense))
            .or_else(|| self.try_parse_single_subcommand("query").map(Command::Query))
            .or_else(|| self.try_parse_single_subcommand("ssh").map(Command::Ssh))
            .or_else(|| self.try_parse_single_subcommand("mpigen").map(Command::Mpigen));
        parsed.map_or_else(|| self.parse_with_all_commands(), Ok)
    }

    fn parse_with_all_commands(&self) -> Result<Command, clap::Error> {
        let argv = std::iter::once(OsString::from(self.program.name())).chain(self.arguments.clone());
        let matches = self.program.command().try_get_matches_from(argv)?;
        match self.program {
            Program::Peermon => Ok(Cli::from_arg_matches(&matches)?.command),
            Program::SmarterSsh => Ok(Command::Ssh(Box::new(SshArgs::from_arg_matches(&matches)?))),
            Program::AutoMpigen => Ok(Command::Mpigen(Box::new(MpigenArgs::from_arg_matches(&matches)?))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_invocation(command_line: &str, program: Program, arguments: &str) {
        let split_args = |text: &str| text.split_whitespace().map(OsString::from).collect::<Vec<_>>();
        let invocation = Invocation::from_argv(split_args(command_line));
        assert_eq!((invocation.program, invocation.arguments), (program, split_args(arguments)), "{command_line}");
        assert_eq!(invocation.unknown_program_name, None, "{command_line}");
    }

    #[test]
    fn executable_name_selects_command_ignoring_case() {
        assert_invocation("peermon query -n 1", Program::Peermon, "query -n 1");
        assert_invocation("/usr/bin/smarterSSH -v", Program::SmarterSsh, "-v");
        assert_invocation("smarterssh", Program::SmarterSsh, "");
        assert_invocation("./AUTOMPIGEN -h", Program::AutoMpigen, "-h");
        assert_invocation("smarterSSH.py -n 3", Program::SmarterSsh, "-n 3");
        assert_invocation("AutoMPIgen.PY hosts", Program::AutoMpigen, "hosts");
        assert_invocation("peermon.py -p 1288", Program::Peermon, "daemon -p 1288");
        assert_invocation("peermon-2.0 query", Program::Peermon, "query");
        assert_invocation("foo --version", Program::Peermon, "--version");
        assert_invocation("", Program::Peermon, "");
        assert_invocation("/etc/ansible/peermon-inventory --list", Program::Peermon, "inventory --list");
    }

    #[test]
    fn link_name_is_a_command_only_after_peermon() {
        assert_invocation("peermon smarterSSH -ips", Program::SmarterSsh, "-i -I");
        assert_invocation("peermon autoMPIgen smarterSSH", Program::AutoMpigen, "smarterSSH");
        assert_invocation("autoMPIgen smarterSSH", Program::AutoMpigen, "smarterSSH");
        assert_invocation("peermon mpigen smarterSSH", Program::Peermon, "mpigen smarterSSH");
        assert_invocation("peermon peermon -c", Program::Peermon, "peermon -c");
    }

    #[test]
    fn single_subcommand_parser_agrees_with_full_parser() {
        for command_line in [
            "peermon -p 1288 -c",
            "peermon query -n 3 --output JSON",
            "peermon query --unknown",
            "peermon run --gpu 1 -- train --version",
            "peermon run --version",
            "peermon sense --read --glance",
            "peermon ssh -v -- uptime",
            "peermon ssh --version",
            "smarterSSH",
            "smarterSSH -ips -n 5",
            "smarterSSH query",
            "autoMPIgen -n 3 mpigen",
            "autoMPIgen --help",
        ] {
            let invocation = Invocation::from_argv(command_line.split(' ').map(OsString::from));
            let describe = |result: Result<Command, clap::Error>| format!("{:?}", result.map_err(|error| error.kind()));
            assert_eq!(describe(invocation.parse()), describe(invocation.parse_with_all_commands()), "{command_line}");
        }
    }

    #[test]
    fn unknown_program_name_does_not_start_daemon() {
        for name in ["peermon-old", "smarterssh2", "foo", "peermon.bak", "smarterSSH.pyc", ""] {
            for option in ["-p", "-c", "-ips", "--detach"] {
                let invocation = Invocation::from_argv([name, option, "1"].map(OsString::from));
                assert_eq!(invocation.unknown_program_name, Some(name.into()), "{name:?} {option}");
            }
        }
    }

    #[test]
    fn help_subcommand_expands_to_help_flag() {
        assert_invocation("peermon help", Program::Peermon, "--help");
        assert_invocation("peermon help ssh", Program::Peermon, "ssh --help");
        assert_invocation("peermon help net up", Program::Peermon, "net up --help");
        assert_invocation("peermon help smarterSSH", Program::SmarterSsh, "--help");
        assert_invocation("peermon help autompigen", Program::AutoMpigen, "--help");
        assert_invocation("peermon help peermon", Program::Peermon, "--help");
        assert_invocation("peermon help --help", Program::Peermon, "--help");
        assert_invocation("smarterSSH help", Program::SmarterSsh, "--help");
        assert_invocation("autoMPIgen help", Program::AutoMpigen, "--help");
        assert_invocation("autoMPIgen -n 3 help", Program::AutoMpigen, "-n 3 help");
    }

    #[test]
    fn legacy_ips_option_maps_to_short_flags() {
        assert_invocation("smarterSSH -ips -n 5", Program::SmarterSsh, "-i -I -n 5");
        assert_invocation("peermon mpigen --ips", Program::Peermon, "mpigen -i -I");
        assert_invocation("peermon ssh -- echo -ips", Program::Peermon, "ssh -- echo -ips");
    }

    #[test]
    fn options_without_subcommand_start_daemon() {
        assert_invocation("peermon -p 1288 -c", Program::Peermon, "daemon -p 1288 -c");
        assert_invocation("peermon --detach", Program::Peermon, "daemon --detach");
        assert_invocation("peermon -v -c", Program::Peermon, "daemon -v -c");
        for option in HELP_AND_VERSION_OPTIONS {
            assert_invocation(&format!("peermon {option}"), Program::Peermon, option);
        }
    }
}
