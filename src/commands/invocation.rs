//! Multicall dispatch: finds the command from the program name and the arguments.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, ArgAction, Args, CommandFactory, FromArgMatches, Subcommand};

use crate::commands::args::{Cli, Command};
use crate::commands::daemon::args::DaemonArgs;
use crate::commands::mpigen::args::MpigenArgs;
use crate::commands::ssh::args::SshArgs;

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
const LONE_OPTIONS: [&str; 5] = ["-h", "--help", "-v", "-V", "--version"];

/// The name of the link that Ansible runs as an inventory script.
const INVENTORY: &str = "peermon-inventory";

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
    fn of_name(name: &OsStr) -> Option<Self> {
        let is = |program: &Self| {
            let ours = program.name();
            name.eq_ignore_ascii_case(ours) || name.eq_ignore_ascii_case(format!("{ours}.py"))
        };
        Self::ALL.into_iter().find(is)
    }

    /// The program that the executable at `path` runs as. Unknown names run as `peermon`.
    #[must_use]
    pub fn called(path: &OsStr) -> Self {
        Path::new(path).file_name().and_then(Self::of_name).unwrap_or(Self::Peermon)
    }

    /// The program's command-line definition.
    #[must_use]
    pub fn command(self) -> clap::Command {
        let all = with_version(ignoring_case(Cli::command()), Self::Peermon.name());
        let subcommand = match self {
            Self::Peermon => return super::help::grouped(all),
            Self::SmarterSsh => "ssh",
            Self::AutoMpigen => "mpigen",
        };
        let found = all.find_subcommand(subcommand).expect("the subcommand is defined in args::Command");
        found.clone().name(self.name()).bin_name(self.name()).display_name(self.name())
    }
}

/// Makes every option with a fixed set of values accept them in any letter case.
fn ignoring_case(command: clap::Command) -> clap::Command {
    command.mut_subcommands(ignoring_case).mut_args(|argument| {
        let has_choices = argument.get_action().takes_values() && !argument.get_possible_values().is_empty();
        argument.ignore_case(has_choices)
    })
}

/// Adds `--version` to `command` and all its subcommands.
fn with_version(command: clap::Command, program: &'static str) -> clap::Command {
    let has_one = command.get_arguments().any(|argument| argument.get_id() == "version");
    let command = command.version(env!("CARGO_PKG_VERSION")).display_name(program).disable_version_flag(true);
    let command = command.mut_subcommands(|subcommand| with_version(subcommand, program));
    let version =
        Arg::new("version").long("version").action(ArgAction::Version).help("Print the version").help_heading(None);
    if has_one { command } else { command.arg(version) }
}

/// The first word of `peermon help COMMAND`.
const HELP: &str = "help";

/// A normalised command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// The name.
    pub program: Program,
    /// The arguments, including an implied subcommand.
    pub arguments: Vec<OsString>,
    /// The program name, if it is unknown and no subcommand was given.
    pub unknown_name: Option<OsString>,
}

impl Invocation {
    /// Builds the command line from the complete `argv`.
    #[must_use]
    pub fn of(argv: impl IntoIterator<Item = OsString>) -> Self {
        let mut argv = argv.into_iter();
        let called = argv.next().unwrap_or_default();
        let name = Path::new(&called).file_name().unwrap_or_default();
        let program = Program::of_name(name);
        let mut arguments: Vec<OsString> = argv.collect();
        let is_option = arguments.first().is_some_and(|first| first.as_encoded_bytes().starts_with(b"-"));
        let is_lone = arguments.len() == 1 && LONE_OPTIONS.iter().any(|option| arguments[0] == *option);
        if program == Some(Program::Peermon) && is_option && !is_lone {
            arguments.insert(0, "daemon".into());
        }
        // Ansible runs the inventory script with options but no subcommand.
        if name == INVENTORY {
            arguments.insert(0, "inventory".into());
            return Self { program: Program::Peermon, arguments, unknown_name: None };
        }
        // Never start a daemon implicitly under an unknown name.
        let unknown_name = (program.is_none() && is_option && !is_lone).then(|| name.to_owned());
        let mut invocation = Self { program: program.unwrap_or(Program::Peermon), arguments, unknown_name };
        invocation.spell_out_help();
        if invocation.places_work() {
            invocation.spell_out_ips();
        }
        invocation
    }

    /// `peermon help ssh` means `peermon ssh --help`, and so does `peermon help smarterSSH`.
    fn spell_out_help(&mut self) {
        let asks = self.arguments.first().is_some_and(|first| first == HELP);
        // `help` may be the name of a host file.
        if !asks || self.program != Program::Peermon && self.arguments.len() > 1 {
            return;
        }
        self.arguments.remove(0);
        if let Some(program) = self.arguments.first().and_then(|first| Program::of_name(first)) {
            self.arguments.remove(0);
            self.program = program;
        }
        self.arguments.retain(|argument| argument != "--help" && argument != "-h");
        self.arguments.push("--help".into());
    }

    /// Whether the command is `ssh` or `mpigen`, under any program name.
    fn places_work(&self) -> bool {
        let typed = self.arguments.first().and_then(|first| first.to_str());
        self.program != Program::Peermon || matches!(typed, Some("ssh" | "mpigen"))
    }

    /// Whether a valid command line would have started ssh.
    #[must_use]
    pub fn would_become_ssh(&self) -> bool {
        let typed = self.arguments.first().and_then(|first| first.to_str());
        let is_ssh = match self.program {
            Program::SmarterSsh => true,
            Program::Peermon if matches!(typed, Some("run" | "workers")) => return true,
            Program::Peermon => typed == Some("ssh"),
            Program::AutoMpigen => false,
        };
        const OTHERS: [&str; 3] = ["-i", "--info", "--print"];
        let own = self.arguments.iter().take_while(|argument| *argument != "--");
        is_ssh && !own.into_iter().any(|argument| OTHERS.iter().any(|other| argument == other))
    }

    /// `-ips`, from PeerMon 1.1's DNS recipe, means `-i -I`.
    fn spell_out_ips(&mut self) {
        let end = self.arguments.iter().position(|argument| argument == "--").unwrap_or(self.arguments.len());
        if let Some(place) = self.arguments[..end].iter().position(|argument| argument == "-ips" || argument == "--ips")
        {
            self.arguments.splice(place..=place, ["-i".into(), "-I".into()]);
        }
    }

    /// The prefix of messages: the program and its subcommand, if any.
    #[must_use]
    pub fn title(&self) -> String {
        let name = self.program.name();
        let typed =
            self.arguments.first().and_then(|first| first.to_str()).filter(|_| self.program == Program::Peermon);
        let known =
            typed.filter(|typed| Command::has_subcommand(typed) || Cli::command().find_subcommand(typed).is_some());
        match known {
            // Only the installer runs `setup`.
            Some("setup") => "install.sh".to_owned(),
            Some(command) => format!("{name} {command}"),
            None => name.to_owned(),
        }
    }

    /// The innermost subcommand on the command line, and its full name.
    #[must_use]
    pub fn innermost(&self) -> (clap::Command, String) {
        let mut command = self.program.command();
        let mut title = self.program.name().to_owned();
        for typed in &self.arguments {
            let Some(next) = typed.to_str().and_then(|typed| command.find_subcommand(typed)) else { break };
            title = format!("{title} {}", next.get_name());
            command = next.clone();
        }
        (command, title)
    }

    /// Parses a valid `peermon daemon` command line without defining the other commands, whose heap, stack and code
    /// would stay resident. Help and errors are left to the full parser.
    fn parse_daemon(&self) -> Option<DaemonArgs> {
        if self.program != Program::Peermon || self.arguments.first()? != "daemon" {
            return None;
        }
        let command = ignoring_case(DaemonArgs::augment_args(clap::Command::new("daemon")));
        DaemonArgs::from_arg_matches(&command.try_get_matches_from(&self.arguments).ok()?).ok()
    }

    /// The command with its arguments.
    pub fn parse(&self) -> Result<Command, clap::Error> {
        if let Some(args) = self.parse_daemon() {
            return Ok(Command::Daemon(Box::new(args)));
        }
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
    fn check(typed: &str, program: Program, arguments: &str) {
        let words = |text: &str| text.split_whitespace().map(OsString::from).collect::<Vec<_>>();
        let invocation = Invocation::of(words(typed));
        assert_eq!((invocation.program, invocation.arguments), (program, words(arguments)), "{typed}");
        assert_eq!(invocation.unknown_name, None, "{typed}");
    }

    #[test]
    fn the_name_in_any_letter_case_chooses_the_command() {
        check("peermon query -n 1", Program::Peermon, "query -n 1");
        check("/usr/bin/smarterSSH -v", Program::SmarterSsh, "-v");
        check("smarterssh", Program::SmarterSsh, "");
        check("./AUTOMPIGEN -h", Program::AutoMpigen, "-h");
        check("smarterSSH.py -n 3", Program::SmarterSsh, "-n 3");
        check("AutoMPIgen.PY hosts", Program::AutoMpigen, "hosts");
        check("peermon.py -p 1288", Program::Peermon, "daemon -p 1288");
        check("peermon-2.0 query", Program::Peermon, "query");
        check("foo --version", Program::Peermon, "--version");
        check("", Program::Peermon, "");
        check("/etc/ansible/peermon-inventory --list", Program::Peermon, "inventory --list");
    }

    #[test]
    fn by_a_name_that_is_not_ours_it_is_no_daemon() {
        for name in ["peermon-old", "smarterssh2", "foo", "peermon.bak", "smarterSSH.pyc", ""] {
            for typed in ["-p", "-c", "-ips", "--detach"] {
                let invocation = Invocation::of([name, typed, "1"].map(OsString::from));
                assert_eq!(invocation.unknown_name, Some(name.into()), "{name:?} {typed}");
            }
        }
    }

    #[test]
    fn help_can_be_asked_for_in_a_word() {
        check("peermon help", Program::Peermon, "--help");
        check("peermon help ssh", Program::Peermon, "ssh --help");
        check("peermon help net up", Program::Peermon, "net up --help");
        check("peermon help smarterSSH", Program::SmarterSsh, "--help");
        check("peermon help autompigen", Program::AutoMpigen, "--help");
        check("peermon help peermon", Program::Peermon, "--help");
        check("peermon help --help", Program::Peermon, "--help");
        check("smarterSSH help", Program::SmarterSsh, "--help");
        check("autoMPIgen help", Program::AutoMpigen, "--help");
        check("autoMPIgen -n 3 help", Program::AutoMpigen, "-n 3 help");
    }

    #[test]
    fn the_ips_of_the_old_dns_recipe_mean_listing_addresses() {
        check("smarterSSH -ips -n 5", Program::SmarterSsh, "-i -I -n 5");
        check("peermon mpigen --ips", Program::Peermon, "mpigen -i -I");
        check("peermon ssh -- echo -ips", Program::Peermon, "ssh -- echo -ips");
    }

    #[test]
    fn options_without_a_command_are_the_daemons_but_for_a_lone_question() {
        check("peermon -p 1288 -c", Program::Peermon, "daemon -p 1288 -c");
        check("peermon --detach", Program::Peermon, "daemon --detach");
        check("peermon -v -c", Program::Peermon, "daemon -v -c");
        for lone in LONE_OPTIONS {
            check(&format!("peermon {lone}"), Program::Peermon, lone);
        }
    }
}
