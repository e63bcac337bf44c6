//! `peermon settings`: `peermon.toml` for scripts, and for whoever wants no slip in it.

pub mod args;
pub mod manual;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::daemon::settings_failure;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::daemon::DaemonSettingsError;
use crate::config::edit::SettingName;
use crate::config::file::{FileError, FileSettings};
use crate::config::paths::{DaemonPaths, Realm};
use crate::config::{DaemonSource, Environment, FileWarning, edit};
use crate::os::new_file;
use args::{GetArgs, SetArgs, SettingsAction, WhichFileArgs};

/// Reads, changes or checks the file.
pub fn run(action: &SettingsAction, console: &Console) -> Result<Exit, Failure> {
    match action {
        SettingsAction::Get(GetArgs { name, file }) => {
            let SettingsFile { path, text, .. } = SettingsFile::open(file)?;
            let values = edit::get(&path, &text, *name).map_err(wrong)?;
            console.print(&values.into_iter().map(|value| value + "\n").collect::<String>())?;
        }
        SettingsAction::Set(SetArgs { name, values, file }) => {
            SettingsFile::open(file)?.set(*name, values)?;
        }
        SettingsAction::Check(file) => drop(SettingsFile::open(file)?.check()?),
    }
    Ok(Exit::Done)
}

/// The file, and the daemon that reads it.
pub(super) struct SettingsFile {
    pub path: PathBuf,
    text: String,
    source: DaemonSource,
    paths: DaemonPaths,
}

impl SettingsFile {
    /// A missing one says nothing, unless it was named.
    pub fn open(which: &WhichFileArgs) -> Result<Self, Failure> {
        let realm = if which.user { Realm::User } else { Realm::System };
        let source = DaemonSource { flags: FileSettings::default(), realm, environment: Environment::of_process() };
        let paths = source.paths().map_err(settings_failure)?;
        let path = which.file.clone().unwrap_or_else(|| paths.settings.clone());
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound && which.file.is_none() => String::new(),
            Err(error) => return Err(settings_failure(FileError::Unreadable { path, error }.into())),
        };
        Ok(Self { path, text, source, paths })
    }

    /// Whether a daemon would take it. The files that it names are looked at by `peermon daemon --check`.
    pub fn check(&self) -> Result<FileSettings, Failure> {
        let (file, unknown) = FileSettings::parse(&self.path, &self.text).map_err(wrong)?;
        self.source.settle(self.paths.clone(), file.clone(), unknown).map_err(settings_failure)?;
        Ok(file)
    }

    /// Writes these values down, where they are not there already and a daemon would take them.
    pub fn set(&mut self, name: SettingName, values: &[String]) -> Result<(), Failure> {
        let text = edit::set(&self.path, &self.text, name, values).map_err(wrong)?;
        if text != self.text {
            self.text = text;
            self.check()?;
            self.write()?;
        }
        Ok(())
    }

    fn write(&self) -> Result<(), Failure> {
        let is_own = self.source.environment.is_in_own_folder(&self.path);
        let made = if is_own { new_file::make_folder_of(&self.path) } else { Ok(()) };
        made.and_then(|()| new_file::replace(&self.path, &self.text)).map_err(|error| cannot_write(&self.path, &error))
    }
}

pub(super) fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::NotFound => "make that folder first (mkdir -p)",
        io::ErrorKind::PermissionDenied => "do it as root; --user has the settings of your private network",
        _ => "is the disk full, or read-only?",
    };
    Failure::new(Exit::Failed, format_args!("cannot write {} ({error})", path.display()), hint)
}

fn wrong(finding: FileWarning) -> Failure {
    settings_failure(DaemonSettingsError::File(FileError::Wrong(finding)))
}
