//! Builds the ssh command line. The destination always follows `--`.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::process::Command;

use super::config_cache::{ConfigCache, split_keyword};
use super::effective::EffectiveConfig;
use super::known_names::KnownNames;
use super::options::SshOptions;
use super::route::Route;
use crate::cli::render::names::HostNamingMode;
use crate::cli::settings::LoadedSettings;
use crate::os::shell;

/// The exit code of ssh when it cannot connect or log in.
pub(crate) const EXIT_SSH_FAILED: i32 = 255;

/// The parts of an ssh command that do not depend on the host.
#[derive(Clone, Debug)]
pub(crate) struct LoginSettings {
    pub program: OsString,
    pub options: SshOptions,
    pub user: Option<String>,
    /// Whether the destination is a name or an address.
    pub host_naming: HostNamingMode,
    /// Set for jobs that may reuse connections.
    pub config_cache: Option<ConfigCache>,
    /// Set for jobs.
    pub known_names: Option<KnownNames>,
}

impl LoginSettings {
    pub fn new(settings: &LoadedSettings, options: SshOptions) -> Self {
        Self {
            program: program(settings),
            options,
            user: None,
            host_naming: HostNamingMode::Names,
            config_cache: None,
            known_names: None,
        }
    }

    /// The names from `USER@` and `-l`.
    pub fn login_names(&self) -> impl Iterator<Item = &OsStr> {
        self.user.iter().map(OsStr::new).chain(self.options.login.as_deref())
    }

    /// The name of the user's own account, if a job has ever found it.
    pub fn known_account(&self) -> Option<&str> {
        self.known_names.as_ref()?.account.as_deref()
    }

    /// The configuration for a command that was built from these settings.
    pub fn effective_config(&self, ssh: &SshCommand) -> EffectiveConfig {
        self.config_cache
            .as_ref()
            .map_or_else(|| ssh.effective_config(), |cache| cache.effective_config(ssh, &self.options))
    }
}

/// A program and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SshCommand(Vec<OsString>);

/// The ssh client: from the environment, the settings, or `ssh`.
pub(crate) fn program(settings: &LoadedSettings) -> OsString {
    let from_settings = || settings.files.ssh.program.as_ref().map(|program| program.clone().into_os_string());
    settings.environment.ssh.clone().or_else(from_settings).unwrap_or_else(|| "ssh".into())
}

/// Converts the user's ssh options back to arguments.
pub(crate) fn passthrough_args(options: &SshOptions) -> Vec<OsString> {
    let mut args: Vec<OsString> = Vec::new();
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
    args.extend(switches.iter().filter(|(_, is_set)| *is_set).map(|(switch, _)| OsString::from(switch)));
    args.extend((0..options.terminal).map(|_| OsString::from("-t")));

    let single_value_options =
        [("-l", &options.login), ("-J", &options.jump), ("-F", &options.config), ("-E", &options.log)];
    for (option, value) in single_value_options {
        args.extend(value.iter().flat_map(|value| [option.into(), value.clone()]));
    }

    let repeatable_options = [
        ("-o", &options.options),
        ("-L", &options.local_forwards),
        ("-R", &options.remote_forwards),
        ("-D", &options.dynamic_forwards),
    ];
    for (option, values) in repeatable_options {
        args.extend(values.iter().flat_map(|value| [option.into(), value.clone()]));
    }

    args.extend(options.others.iter().cloned());
    args
}

impl SshCommand {
    /// Builds the command up to the destination.
    pub fn new(program: &OsStr, options: impl IntoIterator<Item = OsString>, destination: &str) -> Self {
        Self([program.to_owned()].into_iter().chain(options).chain(["--".into(), destination.into()]).collect())
    }

    /// Like [`SshCommand::new`], with the user's options followed by those of the route.
    pub fn for_route(login: &LoginSettings, route: &Route) -> Self {
        let options = passthrough_args(&login.options).into_iter().chain(route.options.iter().cloned());
        Self::new(&login.program, options, &route.destination)
    }

    /// Adds a flag after all other options. Call it before [`SshCommand::with_remote_command`].
    pub fn with_flag(mut self, flag: impl Into<OsString>) -> Self {
        self.0.insert(self.0.len() - 2, flag.into());
        self
    }

    /// Appends the remote command.
    pub fn with_remote_command(mut self, command: &[OsString]) -> Self {
        self.0.extend_from_slice(command);
        self
    }

    /// The program and its arguments.
    pub fn args(&self) -> &[OsString] {
        &self.0
    }

    /// The account that `-l` or `-o User` names.
    pub fn requested_user(&self) -> Option<String> {
        self.0.windows(2).find_map(|pair| {
            let argument = pair[1].to_string_lossy();
            if pair[0] == "-l" {
                return Some(argument.into_owned());
            }
            let (keyword, value) = split_keyword(argument.trim());
            (pair[0] == "-o" && keyword == "user").then(|| value.trim_start_matches([' ', '=']).to_owned())
        })
    }

    /// Adds options at the front, because ssh uses the first value that it finds.
    pub fn with_options(mut self, options: &[(&str, String)]) -> Self {
        let args = options.iter().flat_map(|(keyword, value)| ["-o".into(), format!("{keyword}={value}").into()]);
        self.0.splice(1..1, args);
        self
    }

    /// Turns off what the user may have configured for their own logins, such as a terminal and forwarding.
    pub fn for_internal_command(self) -> Self {
        let options = [
            ("ControlMaster", "no"),
            ("RequestTTY", "no"),
            ("PermitLocalCommand", "no"),
            ("ClearAllForwardings", "yes"),
            ("ForwardAgent", "no"),
            ("ForwardX11", "no"),
            ("LogLevel", "INFO"),
        ];
        self.with_options(&options.map(|(keyword, value)| (keyword, value.to_owned())))
    }

    /// The configuration that ssh would use. Call it before [`SshCommand::with_remote_command`].
    pub fn effective_config(&self) -> EffectiveConfig {
        EffectiveConfig::from_command(Command::new(&self.0[0]).arg("-G").args(&self.0[1..]))
    }

    /// Overrides a configured `RemoteCommand`. Before OpenSSH 7.6, the option is an error.
    pub fn without_configured_command(self) -> Self {
        match self.effective_config().remote_command {
            Some(_) => self.with_options(&[("RemoteCommand", "none".to_owned())]),
            None => self,
        }
    }

    /// A copy for logs, without the values of `-o SetEnv`.
    pub fn redacted(&self) -> Self {
        let sets_variables = |arg: &OsString| arg.to_string_lossy().to_lowercase().contains("setenv");
        Self(self.0.iter().map(|arg| if sets_variables(arg) { "SetEnv=...".into() } else { arg.clone() }).collect())
    }

    pub fn into_std_command(self) -> Command {
        tracing::debug!("running {}", self.redacted());
        let mut args = self.0.into_iter();
        let mut process = Command::new(args.next().unwrap_or_default());
        process.args(args);
        process
    }
}

/// Quoted for a POSIX shell.
impl fmt::Display for SshCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, arg) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { " " };
            write!(f, "{separator}{}", shell::quote(&arg.to_string_lossy()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_options_are_passed_to_ssh_unchanged() {
        let options = SshOptions {
            options: vec!["Port=2222".into(), "BatchMode=yes".into()],
            local_forwards: vec!["8080:localhost:80".into()],
            terminal: 2,
            x11: true,
            login: Some("ada".into()),
            others: vec!["-v".into()],
            ..SshOptions::default()
        };
        let args = passthrough_args(&options);
        let expected =
            ["-X", "-t", "-t", "-l", "ada", "-o", "Port=2222", "-o", "BatchMode=yes", "-L", "8080:localhost:80", "-v"];
        assert_eq!(args, expected.map(OsString::from));
    }
}
