//! An ssh alias (`ssh lab`) that connects to the best host, also for scp, rsync and git.
//!
//! `~/.ssh/config` includes one drop-in file per alias. Its `Match exec` runs peermon, which writes a *pick*: a
//! configuration fragment that the drop-in then includes. A pick matches only the ssh process it was written for.
//! Without a pick, ssh treats the alias as an ordinary host name.

mod directory;
pub mod options;
pub mod pick;

use std::env;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::client::Place;
use crate::config::client::Daemon;
use crate::model::HostName;
use crate::os::fs::atomic_file;
use crate::scheduler::placement::Policy;
use options::AliasOptions;

use directory::SshDirectory;
pub(crate) use directory::for_ssh;

/// Creates or updates an alias.
pub(crate) fn install(args: &AliasOptions, console: &Console) -> Result<Exit, Failure> {
    check(&args.choose, &args.client, console)?;
    let directory = SshDirectory::of_user()?;
    directory.make()?;
    let drop_in = directory.drop_in(&args.name);
    let text = drop_in_text(&directory, args)?;
    if fs::read(&drop_in).ok().as_deref() != Some(text.as_bytes()) {
        replace_private(&drop_in, text.as_bytes()).map_err(|error| not_changed(&drop_in, &error))?;
    }
    // ssh refuses every connection if an included file is group-writable, as earlier releases left it under umask 002.
    for path in directory.drop_ins() {
        fs::set_permissions(&path, Permissions::from_mode(0o600)).map_err(|error| not_changed(&path, &error))?;
    }
    let config = directory.config();
    let old = read(&config)?;
    let line = directory.include_line()?;
    if lines(&old).any(|found| found == line.as_bytes()) {
        return Ok(Exit::Done);
    }
    if !old.is_empty() {
        let backup = directory.backup();
        replace_private(&backup, &old).map_err(|error| not_changed(&backup, &error))?;
    }
    let new = [line.as_bytes(), b"\n", &old].concat();
    replace_private(&config, &new).map_err(|error| not_changed(&config, &error))?;
    Ok(Exit::Done)
}

/// Rejects options that would make every later ssh fail.
pub(super) fn check(choose: &ChooseArgs, client: &ClientArgs, console: &Console) -> Result<Question, Failure> {
    if choose.explain {
        let hint = "use 'smarterSSH -i --explain' to see the ranking";
        return Err(Failure::new(Exit::Usage, "--explain cannot be used in an alias", hint));
    }
    let question = Question::read(choose, client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    match &question.daemon {
        Daemon::At(Place::Socket(path)) if client.socket.is_some() && path.is_relative() => {
            let what = format!("--socket: '{}' is a relative path", path.display());
            Err(Failure::new(Exit::Usage, what, "use an absolute path"))
        }
        Daemon::At(_) | Daemon::OfPort(_) => Ok(question),
    }
}

pub(super) fn executable() -> Result<PathBuf, Failure> {
    env::current_exe().map_err(|error| {
        let what = format!("cannot locate the peermon executable ({error})");
        Failure::new(Exit::Failed, what, "check that /proc is mounted")
    })
}

/// ssh tests `originalhost` first, so other destinations cost nothing. `exec` makes ssh the command's direct parent.
fn drop_in_text(directory: &SshDirectory, args: &AliasOptions) -> Result<String, Failure> {
    let program = executable()?;
    let (program, own) = (for_ssh(&program)?, for_ssh(directory.path())?);
    let mut command = vec![format!("'{program}' ssh-config pick --folder '{own}'")];
    // The options after `peermon ssh-config install`.
    for word in env::args_os().skip(3) {
        command.push(format!("'{}'", for_ssh(Path::new(&word))?));
    }
    let (name, picks) = (&args.name, directory.picks());
    let picks = for_ssh(&picks)?;
    Ok(format!(
        "# Written by peermon ssh-config install. Undo with peermon ssh-config remove.\n\
         # The command writes the address and host key alias of the best host to the included file.\n\
         Match originalhost {name} exec \"exec {}\"\n    Include \"{picks}/{name}:*\"\n",
        command.join(" ")
    ))
}

/// Removes the named alias, or all of them.
pub(crate) fn remove(name: Option<&HostName>) -> Result<Exit, Failure> {
    let directory = SshDirectory::of_user()?;
    let gone = |path: &Path| match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(not_changed(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    };
    let made = directory.drop_ins();
    let kept = made.iter().filter(|path| name.is_some_and(|name| **path != directory.drop_in(name))).count();
    if kept == 0 {
        // Remove the Include before the files that it names.
        remove_include(&directory)?;
    }
    for path in made.iter().filter(|path| name.is_none_or(|name| **path == directory.drop_in(name))) {
        gone(path)?;
    }
    if kept == 0 {
        for pick in directory.all_picks() {
            gone(&pick)?;
        }
        directory.remove_empty();
    }
    Ok(Exit::Done)
}

/// Removes the Include line.
fn remove_include(directory: &SshDirectory) -> Result<(), Failure> {
    let config = directory.config();
    let old = read(&config)?;
    let line = directory.include_line()?;
    let Some(place) = lines(&old).position(|found| found == line.as_bytes()) else { return Ok(()) };
    let new = old.split_inclusive(|byte| *byte == b'\n').enumerate();
    let new: Vec<u8> = new.filter(|(number, _)| *number != place).flat_map(|(_, text)| text.iter().copied()).collect();
    let backup = directory.backup();
    let is_as_before = fs::read(&backup).is_ok_and(|before| before == new);
    let was_made = new.is_empty() && !backup.exists() && !config.is_symlink();
    let done = if was_made { fs::remove_file(&config) } else { atomic_file::replace(&config, &new) };
    done.map_err(|error| not_changed(&config, &error))?;
    if is_as_before {
        // The backup is kept if the user has edited the file since.
        let _ = fs::remove_file(&backup);
    }
    Ok(())
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)
}

/// Reads a file; a missing one is empty.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| not_changed(path, &error)),
    }
}

/// Like [`new_file::replace`], but a new file gets mode 0600.
fn replace_private(path: &Path, text: &[u8]) -> io::Result<()> {
    match fs::exists(path) {
        Ok(true) => {}
        Ok(false) | Err(_) if path.is_symlink() => {}
        Ok(false) | Err(_) => atomic_file::pass(path, "")?,
    }
    atomic_file::replace(path, text)
}

fn not_changed(path: &Path, error: &io::Error) -> Failure {
    let what = format!("cannot change {} ({error})", path.display());
    Failure::new(Exit::Failed, what, "check the permissions and the free disk space")
}
