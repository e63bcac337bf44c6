//! `peermon settings`: reads, changes and checks `peermon.toml`.

pub mod args;
mod defaults;

use std::io;
use std::path::{Path, PathBuf};

use super::daemon::settings_failure;
use super::join::LocalDaemonConfig;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::hostfile::HostfileFormat;
use crate::cli::render::table::format_plain;
use crate::config::daemon::DaemonSettingsError;
use crate::config::edit::SettingName;
use crate::config::file::{FileSettings, SettingsFileError};
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::seeds::HostAddress;
use crate::config::values::Port;
use crate::config::{DaemonConfigSources, Environment, FileWarning, deployment, edit, system_install};
use crate::dns::{OwnerName, Zone};
use crate::model::parse::excerpt;
use crate::os::fs::{atomic_file, text_file};
use args::{GetArgs, SetArgs, SettingsAction, SettingsFileArgs};
use defaults::{default_description, default_value};

const DEPLOYED_SETTINGS_HINT: &str = "the daemons of 'peermon net up' read ~/.local/share/peermon/net/peermon/peermon.toml \
    instead; for host.share_users, run 'peermon net up --show-users'";

/// Reads, changes or checks the file.
pub fn run(action: &SettingsAction, console: &Console) -> Result<Exit, Failure> {
    match action {
        SettingsAction::Get(GetArgs { name, or_default, file }) => {
            let file = SettingsFile::open_or_default(file)?;
            let mut values = file.get(name)?;
            // Scripts rely on empty output for a setting that the file does not have.
            if values.is_empty() && (*or_default || console.is_terminal()) {
                values.extend(default_value(name, &file.paths));
                if let Some(description) = default_description(name) {
                    console.info(format_args!("{name} is not set; the default is {description}"));
                }
            }
            console.print(&values.into_iter().map(|value| value + "\n").collect::<String>())?;
        }
        SettingsAction::Set(SetArgs { name, values, file }) => {
            let mut settings = SettingsFile::open_or_default(file)?;
            // Remember the daemon's settings, which `is_outdated` later compares with the changed file.
            let previous = LocalDaemonConfig::for_scope(settings.source.scope);
            settings.set(name, values)?;
            // `file` holds the options `--user` and `--file`. If the user's own file was chosen without `--user`, say
            // which file has changed.
            if settings.source.scope == DaemonScope::User && !file.user {
                console.info(format_args!("set {name} in {}", settings.path.display()));
                if deployment::client_port(&settings.source.environment).is_some() {
                    console.warn(DEPLOYED_SETTINGS_HINT);
                }
            }

            // Suggest a restart if the running daemon's settings have changed, unless `--file` named the file. Any
            // `[sense]` setting counts, because the sensors read that table and restart with the daemon.
            if let Ok(previous) = previous
                && file.file.is_none()
                && (previous.is_outdated() || name.to_string().starts_with("sense."))
                && let Some(command) = previous.restart_command()
            {
                console.info(format_args!("to apply this, restart the daemon: {command}"));
            }
        }
        SettingsAction::List(file) => console.print(&SettingsFile::open_or_default(file)?.list()?)?,
        SettingsAction::Check(file) => {
            let file = SettingsFile::open_or_default(file)?;
            let settings = file.parse_and_validate()?;
            settings.warnings.iter().for_each(|warning| console.warn(warning));
            for (name, problem) in mpigen_and_dns_setting_errors(&settings) {
                console.warn(format_args!("{}: {name}: {problem}", file.path.display()));
            }
        }
    }
    Ok(Exit::Success)
}

/// The file, and the daemon that reads it.
pub(super) struct SettingsFile {
    pub path: PathBuf,
    text: String,
    source: DaemonConfigSources,
    paths: DaemonPaths,
}

impl SettingsFile {
    /// Reads the file. A missing file counts as empty unless `--file` names it.
    pub fn open(args: &SettingsFileArgs) -> Result<Self, Failure> {
        let daemon_scope = if args.user { DaemonScope::User } else { DaemonScope::System };
        let source = DaemonConfigSources {
            flags: FileSettings::default(),
            scope: daemon_scope,
            environment: Environment::of_process(),
        };
        let paths = source.paths().map_err(settings_failure)?;

        let path = args.file.clone().unwrap_or_else(|| paths.settings.clone());
        let text = match text_file::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound && args.file.is_none() => String::new(),
            Err(error) => return Err(settings_failure(SettingsFileError::Unreadable { path, error }.into())),
        };
        Ok(Self { path, text, source, paths })
    }

    /// Like [`Self::open`], but without options selects the file that `peermon daemon` would read.
    fn open_or_default(args: &SettingsFileArgs) -> Result<Self, Failure> {
        if args.user || args.file.is_some() {
            return Self::open(args);
        }
        let environment = Environment::of_process();
        let user =
            environment.config_folder.is_some() && system_install::default_scope(&environment) == DaemonScope::User;
        Self::open(&SettingsFileArgs { user, file: None })
    }

    /// Checks that a daemon would accept the file. Files that it refers to are not read.
    pub fn parse_and_validate(&self) -> Result<FileSettings, Failure> {
        let (file, unknown_keys) = FileSettings::parse(&self.path, &self.text).map_err(invalid_file_failure)?;
        self.source.merge(self.paths.clone(), file.clone(), unknown_keys).map_err(settings_failure)?;
        Ok(file)
    }

    fn get(&self, name: &SettingName) -> Result<Vec<String>, Failure> {
        edit::get(&self.path, &self.text, name).map_err(invalid_file_failure)
    }

    /// A table of all settings with their values and sources.
    fn list(&self) -> Result<String, Failure> {
        self.parse_and_validate()?;

        let mut rows = vec![["KEY", "SOURCE", "VALUE"].map(str::to_owned).to_vec()];
        for name in edit::names(&self.path, &self.text).map_err(invalid_file_failure)? {
            let (source, value) = match self.get(&name)? {
                values if values.is_empty() => {
                    let description = default_description(&name).map(|description| format!("({description})"));
                    ("default", default_value(&name, &self.paths).or(description).unwrap_or_default())
                }
                values => ("file", values.join(" ")),
            };
            rows.push(vec![name.to_string(), source.to_owned(), value]);
        }
        Ok(format_plain(&rows))
    }

    /// Sets `name` and saves the file, if that changes it and the result is valid.
    pub fn set(&mut self, name: &SettingName, values: &[String]) -> Result<(), Failure> {
        let text = edit::set(&self.path, &self.text, name, values).map_err(|error| {
            // If an empty file cannot take the value either, the argument is at fault.
            match edit::set(&self.path, "", name, values) {
                Ok(_) => invalid_file_failure(error),
                Err(error) => invalid_value_failure(name, &error.message),
            }
        })?;
        if text != self.text {
            self.text = text;
            let setting_errors = mpigen_and_dns_setting_errors(&self.parse_and_validate()?);
            if let Some((_, problem)) = setting_errors.iter().find(|(other, _)| *other == name.to_string()) {
                return Err(Failure::new(Exit::Usage, format_args!("{name}: {problem}"), ""));
            }
            self.write()?;
        }
        Ok(())
    }

    fn write(&self) -> Result<(), Failure> {
        let is_in_user_dir = self.source.environment.is_in_own_folder(&self.path);
        let create_result = if is_in_user_dir { atomic_file::create_parent_dirs(&self.path) } else { Ok(()) };
        create_result
            .and_then(|()| text_file::save_edited(&self.path, &self.text))
            .map_err(|error| failure_from_write_error(&self.path, &error))
    }
}

/// The settings that `mpigen` or `dns-update` would reject, and why. The daemon ignores them, so they do not make the
/// file invalid.
fn mpigen_and_dns_setting_errors(FileSettings { mpigen, dns, .. }: &FileSettings) -> Vec<(&'static str, String)> {
    let hostfile_format_error =
        |text: &str| Some(format!("'{}' is {}", excerpt(text), text.parse::<HostfileFormat>().err()?));
    let dns_server_error = |text: &str| Some(HostAddress::parse(text, Port::DNS).err()?.to_string());
    let zone = dns.zone.as_deref().map(str::parse::<Zone>);
    let dns_name_error = match (&dns.name, &zone) {
        (Some(name), Some(Ok(zone))) => OwnerName::parse(name, zone).err(),
        // Without a zone, only the syntax can be checked.
        (Some(name), _) => name.parse::<Zone>().err(),
        (None, _) => None,
    };

    let problems = [
        ("mpigen.format", mpigen.format.as_deref().and_then(hostfile_format_error)),
        ("dns.zone", zone.and_then(Result::err).map(|error| error.to_string())),
        ("dns.name", dns_name_error.map(|error| error.to_string())),
        ("dns.server", dns.server.as_deref().and_then(dns_server_error)),
    ];
    problems.into_iter().filter_map(|(name, problem)| Some((name, problem?))).collect()
}

pub(super) fn failure_from_write_error(path: &Path, error: &io::Error) -> Failure {
    let has_private_network = deployment::client_port(&Environment::of_process()).is_some();
    let hint = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied if has_private_network => DEPLOYED_SETTINGS_HINT,
        io::ErrorKind::NotFound => "create the directory first (mkdir -p)",
        io::ErrorKind::PermissionDenied => "run this as root, or use --user to change your own settings",
        _ => "check whether the file system is full or read-only",
    };
    Failure::new(Exit::Failed, format_args!("cannot write {} ({error})", path.display()), hint)
}

fn invalid_file_failure(file_warning: FileWarning) -> Failure {
    settings_failure(DaemonSettingsError::File(SettingsFileError::Invalid(file_warning)))
}

fn invalid_value_failure(name: &SettingName, problem: &str) -> Failure {
    let problem = problem.strip_prefix(&format!("{name}: ")).unwrap_or(problem);
    let hint = if problem.ends_with("expected a boolean") {
        "use true or false"
    } else {
        "man peermon-daemon describes the settings"
    };
    Failure::new(Exit::Usage, format_args!("cannot set {name}: {problem}"), hint)
}
