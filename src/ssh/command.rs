//! The ssh command: what goes on to it, and the one host, which stands only after `--`.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::process::Command;

use super::devices::Devices;
use super::route::Way;
use crate::cli::settings::LoadedSettings;
use crate::cmd::ssh::args::{SshArgs, SshOptions};
use crate::os::shell;

/// A program and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SshCommand(Vec<OsString>);

/// Which ssh: the environment's, the settings', or the usual one.
pub(crate) fn program(settings: &LoadedSettings) -> OsString {
    let of_files = || settings.files.ssh.program.as_ref().map(|program| program.clone().into_os_string());
    settings.environment.ssh.clone().or_else(of_files).unwrap_or_else(|| "ssh".into())
}

/// The options of ssh that were typed.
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
    /// On `way`, with `devices` of that host and no others.
    pub fn on(program: &OsStr, args: &SshArgs, way: &Way, devices: Option<&Devices>) -> Self {
        let mut words = vec![program.to_owned()];
        words.extend(passed_on(&args.ssh));
        words.extend(way.options.iter().cloned());
        let devices = devices.filter(|_| !args.ssh.no_command && !args.ssh.background);
        if devices.is_some() && args.command.is_empty() && args.ssh.terminal == 0 && !args.ssh.no_terminal {
            // ssh asks for a terminal by itself only where no command is named.
            words.push("-t".into());
        }
        words.push("--".into());
        words.push(way.destination.clone().into());
        match devices {
            Some(devices) => words.push(devices.command(&args.command).into()),
            None => words.extend(args.command.iter().cloned()),
        }
        Self(words)
    }

    /// The same with more options, which come first: of each ssh takes the first that it is told.
    pub fn with(mut self, options: &[(&str, String)]) -> Self {
        let words = options.iter().flat_map(|(keyword, value)| ["-o".into(), format!("{keyword}={value}").into()]);
        self.0.splice(1..1, words);
        self
    }

    /// To be executed.
    pub fn into_process(self) -> Command {
        let mut words = self.0.into_iter();
        let mut process = Command::new(words.next().unwrap_or_default());
        process.args(words);
        process
    }
}

/// As a shell would take it.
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
    fn options_go_on_to_ssh_as_they_were_typed() {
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
