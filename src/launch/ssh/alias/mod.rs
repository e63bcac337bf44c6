//! Installs and removes an ssh alias (`ssh lab`) that connects to the best host, also for scp, rsync and git.
//!
//! `~/.ssh/config` includes one *drop-in* file per alias. The drop-in makes ssh run peermon, which writes the chosen
//! host's settings to a *pick* file. ssh reads that file next. Without a pick, ssh treats the alias as an ordinary host
//! name.

mod caller;
mod command_line;
mod directory;
mod host_settings;
mod name_conflicts;
pub mod options;
pub mod pick;

use std::env;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::canonical_args::host_selection_args;
use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::client::{DaemonLocation, Port};
use crate::config::client::DaemonSelector;
use crate::model::HostName;
use crate::os::fs::{atomic_file, nfs};
use options::InstallArgs;

use directory::SshDirectory;
pub(crate) use directory::ssh_safe_path;

pub(crate) fn install(args: &InstallArgs, console: &Console) -> Result<Exit, Failure> {
    let query = check_options(&args.alias.choose, &args.alias.client, console)?;
    let directory = SshDirectory::for_current_user()?;
    if !nfs::exists(&directory.drop_in_path(&args.alias.name)) {
        name_conflicts::require_unused_name(&args.alias.name, &query)?;
    }

    write_alias(&directory, args)?;
    Ok(Exit::Success)
}

/// Writes the drop-in, and includes it in the ssh configuration.
fn write_alias(directory: &SshDirectory, args: &InstallArgs) -> Result<(), Failure> {
    directory.create()?;

    let drop_in = directory.drop_in_path(&args.alias.name);
    let text = drop_in_text(directory, args)?;
    if fs::read(&drop_in).ok().as_deref() != Some(text.as_bytes()) {
        replace_private_file(&drop_in, text.as_bytes()).map_err(|error| failure_from_write_error(&drop_in, &error))?;
    }

    // ssh refuses every connection if an included file is group-writable, as earlier releases left it under umask 002.
    for path in directory.drop_in_paths() {
        fs::set_permissions(&path, Permissions::from_mode(0o600))
            .map_err(|error| failure_from_write_error(&path, &error))?;
    }

    let config = directory.config_path();
    let old_config = read_or_empty(&config)?;
    let line = directory.include_line()?;
    if lines(&old_config).any(|existing| existing == line.as_bytes()) {
        return Ok(());
    }

    if !old_config.is_empty() {
        let backup = directory.backup_path();
        replace_private_file(&backup, &old_config).map_err(|error| failure_from_write_error(&backup, &error))?;
    }

    // The `Include` comes first, because after a `Host` line it would apply only to that block.
    let new = [line.as_bytes(), b"\n", &old_config].concat();
    replace_private_file(&config, &new).map_err(|error| failure_from_write_error(&config, &error))
}

/// Rejects options that would make every later ssh fail.
pub(super) fn check_options(choose: &ChooseArgs, client: &ClientArgs, console: &Console) -> Result<HostQuery, Failure> {
    if choose.explain {
        let hint = "use 'smarterSSH -i --explain' to see the ranking";
        return Err(Failure::new(Exit::Usage, "--explain cannot be used in an alias", hint));
    }

    let query = HostQuery::from_args(choose, client, console)?;
    // A relative `--socket` would depend on the directory in which ssh is run. The socket of a shared network only
    // looks relative: it has an abstract name, and is not a file.
    match &query.daemon {
        DaemonSelector::At(DaemonLocation::Socket(path))
            if client.socket.is_some() && path.is_relative() && query.daemon.shared_network_owner().is_none() =>
        {
            let message = format!("--socket: '{}' is a relative path", path.display());
            Err(Failure::new(Exit::Usage, message, "use an absolute path"))
        }
        DaemonSelector::At(_) | DaemonSelector::OfPort(_) => Ok(query),
    }
}

pub(super) fn executable_path() -> Result<PathBuf, Failure> {
    env::current_exe().map_err(|error| {
        let message = format!("cannot locate the peermon executable ({error})");
        Failure::new(Exit::Failed, message, "check that /proc is mounted")
    })
}

/// ssh tests `originalhost` first, so it runs peermon only for the alias. The inner `exec` replaces the shell, which
/// makes ssh the parent of peermon. That is how peermon identifies the ssh process that the pick is for.
///
/// Once this executable is gone, as when a package replaces a private installation, the alias uses the one in `PATH`.
/// The command must also work in tcsh and fish, because ssh runs it in the user's shell.
fn drop_in_text(directory: &SshDirectory, args: &InstallArgs) -> Result<String, Failure> {
    let peermon_path = executable_path()?;
    let peermon_path = ssh_safe_path(&peermon_path)?;
    let mut pick = format!("ssh-config pick --folder '{}'", ssh_safe_path(directory.path())?);
    // An alias without ranking or filter options keeps its host, so that files are found where they were copied.
    let has_criteria = !host_selection_args(&args.alias.choose, &DaemonSelector::OfPort(Port::CLIENT)).is_empty();
    if !has_criteria && !args.no_sticky && !args.alias.sticky {
        pick += " '--sticky'";
    }
    // The options after `peermon ssh-config install`.
    for arg in env::args_os().skip(3).filter(|arg| arg != "--no-sticky") {
        pick += &format!(" '{}'", ssh_safe_path(Path::new(&arg))?);
    }

    let name = &args.alias.name;
    let repair = format!("the alias {name} cannot find peermon: repeat its peermon ssh-config install command");
    let command = format!(
        "test -x '{peermon_path}' && exec '{peermon_path}' {pick}; \
         sh -c 'command -v peermon >/dev/null || echo {repair} >&2'; exec peermon {pick}"
    );

    let host_choices_path = directory.host_choices_dir();
    let host_choices_path = ssh_safe_path(&host_choices_path)?;
    Ok(format!(
        "# Written by peermon ssh-config install. Undo with peermon ssh-config remove.\n\
         # The command writes the name and login settings of the best host to the included file.\n\
         Match originalhost {name} exec \"{command}\"\n    Include \"{host_choices_path}/{name}:*\"\n"
    ))
}

/// Removes the named alias, or all of them.
pub(crate) fn remove(name: Option<&HostName>, console: &Console) -> Result<Exit, Failure> {
    let directory = SshDirectory::for_current_user()?;
    let remove_if_exists = |path: &Path| match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failure_from_write_error(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    };

    let drop_ins = directory.drop_in_paths();
    // Count the aliases that will remain. If all would, the named alias is not installed.
    let remaining_count =
        drop_ins.iter().filter(|path| name.is_some_and(|name| **path != directory.drop_in_path(name))).count();
    if let Some(name) = name
        && remaining_count == drop_ins.len()
    {
        let message = format!("no alias named '{name}' is installed");
        if !drop_ins.is_empty() {
            let mut names: Vec<_> = drop_ins.iter().filter_map(|path| path.file_stem()?.to_str()).collect();
            names.sort_unstable();
            return Err(Failure::new(Exit::Failed, message, format_args!("installed aliases: {}", names.join(", "))));
        }
        console.info(message);
    }

    if remaining_count == 0 {
        // Remove the `Include` line before the files that it names.
        remove_include(&directory)?;
    }
    for path in drop_ins.iter().filter(|path| name.is_none_or(|name| **path == directory.drop_in_path(name))) {
        remove_if_exists(path)?;
    }
    if remaining_count == 0 {
        for pick in directory.all_host_choice_files() {
            remove_if_exists(&pick)?;
        }
        directory.remove_empty_dirs();
    }
    Ok(Exit::Success)
}

fn remove_include(directory: &SshDirectory) -> Result<(), Failure> {
    let config = directory.config_path();
    let old_config = read_or_empty(&config)?;
    let line = directory.include_line()?;
    let Some(include_index) = lines(&old_config).position(|existing| existing == line.as_bytes()) else {
        return Ok(());
    };

    let new = old_config.split_inclusive(|byte| *byte == b'\n').enumerate();
    let new: Vec<u8> =
        new.filter(|(index, _)| *index != include_index).flat_map(|(_, text)| text.iter().copied()).collect();

    let backup = directory.backup_path();
    let matches_backup = fs::read(&backup).is_ok_and(|original| original == new);
    let was_created_by_peermon = new.is_empty() && !backup.exists() && !config.is_symlink();
    let result = if was_created_by_peermon { fs::remove_file(&config) } else { atomic_file::replace(&config, &new) };
    result.map_err(|error| failure_from_write_error(&config, &error))?;

    if matches_backup {
        // The backup is kept if the user has edited the file since.
        let _ = fs::remove_file(&backup);
    }
    Ok(())
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)
}

/// Reads a file; a missing one is empty.
fn read_or_empty(path: &Path) -> Result<Vec<u8>, Failure> {
    match nfs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(|error| failure_from_write_error(path, &error)),
    }
}

/// Like [`atomic_file::replace`], but a new file gets mode 0600.
fn replace_private_file(path: &Path, text: &[u8]) -> io::Result<()> {
    // Create a missing file first, because `replace` keeps the mode of an existing one. Leave a dangling link in place.
    match fs::exists(path) {
        Ok(true) => {}
        Ok(false) | Err(_) if path.is_symlink() => {}
        Ok(false) | Err(_) => atomic_file::write_unsynced(path, "")?,
    }
    atomic_file::replace(path, text)
}

pub(crate) fn failure_from_write_error(path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot change {} ({error})", path.display());
    Failure::new(Exit::Failed, message, "check the permissions and the free disk space")
}
