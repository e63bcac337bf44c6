//! Builds the ssh command line. The destination always follows `--`.

use std::ffi::OsString;
use std::fmt;
use std::process::Command;

use super::options::SshOptions;
use super::route::Route;
use crate::cli::render::names::Naming;
use crate::cli::settings::LoadedSettings;
use crate::os::shell;

/// The parts of an ssh command that do not depend on the host.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub program: OsString,
    pub options: SshOptions,
    pub user: Option<String>,
    /// Whether the destination is a name or an address.
    pub naming: Naming,
}

impl Login {
    pub fn new(settings: &LoadedSettings, options: SshOptions) -> Self {
        Self { program: program(settings), options, user: None, naming: Naming::Names }
    }
}

/// A program and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SshCommand(Vec<OsString>);

/// The ssh client: from the environment, the settings, or `ssh`.
pub(crate) fn program(settings: &LoadedSettings) -> OsString {
    let of_files = || settings.files.ssh.program.as_ref().map(|program| program.clone().into_os_string());
    settings.environment.ssh.clone().or_else(of_files).unwrap_or_else(|| "ssh".into())
}

/// Converts the user's ssh options back to arguments.
pub(crate) fn passed_on(options: &SshOptions) -> Vec<OsString> {
    let mut words: Vec<OsString> = Vec::new();
    let switches = [
        ("-A", options.agent),
        ("-X", options.x11),
        ("-Y", options.trusted_x11),
        ("-T", options.no_terminal),
        ("-N", options.no_command),
        ("-f", options.background),
        ("-C", options.compress),
        ("-4", options.ipv4),
        ("-6", options.ipv6),
    ];
    words.extend(switches.iter().filter(|(_, given)| *given).map(|(switch, _)| OsString::from(switch)));
    words.extend((0..options.terminal).map(|_| OsString::from("-t")));
    let single = [("-l", &options.login), ("-J", &options.jump), ("-F", &options.config), ("-E", &options.log)];
    for (option, value) in single {
        words.extend(value.iter().flat_map(|value| [option.into(), value.clone()]));
    }
    let several = [
        ("-o", &options.options),
        ("-L", &options.local_forwards),
        ("-R", &options.remote_forwards),
        ("-D", &options.dynamic_forwards),
    ];
    for (option, values) in several {
        words.extend(values.iter().flat_map(|value| [option.into(), value.clone()]));
    }
    words.extend(options.others.iter().cloned());
    words
}

impl SshCommand {
    /// Builds the command up to the destination.
    pub fn new(login: &Login, route: &Route) -> Self {
        let mut words = vec![login.program.clone()];
        words.extend(passed_on(&login.options));
        words.extend(route.options.iter().cloned());
        words.extend(["--".into(), route.destination.clone().into()]);
        Self(words)
    }

    /// Adds a flag after all other options. Call it before [`SshCommand::running`].
    pub fn with_flag(mut self, flag: &str) -> Self {
        self.0.insert(self.0.len() - 2, flag.into());
        self
    }

    /// Appends the remote command.
    pub fn running(mut self, command: &[OsString]) -> Self {
        self.0.extend_from_slice(command);
        self
    }

    /// The program and its arguments.
    pub fn words(&self) -> &[OsString] {
        &self.0
    }

    /// Adds options at the front, because ssh uses the first value that it finds.
    pub fn with(mut self, options: &[(&str, String)]) -> Self {
        let words = options.iter().flat_map(|(keyword, value)| ["-o".into(), format!("{keyword}={value}").into()]);
        self.0.splice(1..1, words);
        self
    }

    pub fn into_process(self) -> Command {
        let mut words = self.0.into_iter();
        let mut process = Command::new(words.next().unwrap_or_default());
        process.args(words);
        process
    }
}

/// Quoted for a POSIX shell.
impl fmt::Display for SshCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, word) in self.0.iter().enumerate() {
            let space = if place == 0 { "" } else { " " };
            write!(f, "{space}{}", shell::word(&word.to_string_lossy()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_options_unchanged() {
        let options = SshOptions {
            options: vec!["Port=2222".into(), "BatchMode=yes".into()],
            local_forwards: vec!["8080:localhost:80".into()],
            terminal: 2,
            x11: true,
            login: Some("ada".into()),
            others: vec!["-v".into()],
            ..SshOptions::default()
        };
        let words = passed_on(&options);
        let expected =
            ["-X", "-t", "-t", "-l", "ada", "-o", "Port=2222", "-o", "BatchMode=yes", "-L", "8080:localhost:80", "-v"];
        assert_eq!(words, expected.map(OsString::from));
    }
}
