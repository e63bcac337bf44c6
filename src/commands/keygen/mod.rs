//! `peermon keygen`: generates and checks cluster keys.

pub mod args;
pub mod manual;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::{Keyring, new_key_file};
use crate::config::paths::Realm;
use crate::config::{DaemonSource, Environment, FileSettings, FileSource};
use crate::daemon::{self, FilesError, files_hint};
use crate::os::entropy;
use crate::os::fs::atomic_file;
use crate::os::fs::secret::SecretError;
use crate::os::process::privileges;
use args::KeygenArgs;

/// Writes a new key, or checks existing files.
pub fn run(args: &KeygenArgs, console: &Console) -> Result<Exit, Failure> {
    if !args.check.is_empty() {
        return check(&args.check);
    }
    let text = new_key_file(&entropy::draw_bytes());
    if args.file == Path::new("-") {
        console.print(&text)?;
    } else {
        if Environment::of_process().is_in_own_folder(&args.file) {
            atomic_file::make_folder_of(&args.file).map_err(|error| failure(&args.file, &error))?;
        }
        atomic_file::create(&args.file, &text, group(&args.file)).map_err(|error| failure(&args.file, &error))?;
    }
    Ok(Exit::Done)
}

/// Checks that a daemon would accept each file and that each shares a key with the first.
fn check(paths: &[PathBuf]) -> Result<Exit, Failure> {
    let trusted = daemon::trusted(Realm::System, privileges::own_uid());
    let mut first: Option<Keyring> = None;
    for path in paths {
        let ring =
            daemon::keyring_in(&FileSource::Named(path.clone()), trusted).map_err(|error| refusal(path, &error))?;
        let Some(ring) = ring else { continue };
        if first.as_ref().is_some_and(|first| !first.has_key_of(&ring)) {
            let what = format!("{} has no key in common with {}", path.display(), paths[0].display());
            let hint = "use a key that the other hosts have; see man peermon-keygen for key rotation";
            return Err(Failure::new(Exit::Failed, what, hint));
        }
        first = first.or(Some(ring));
    }
    Ok(Exit::Done)
}

/// Explains an unusable key file. Never suggests chmod for a file that holds no key, such as /etc/passwd.
fn refusal(path: &Path, error: &FilesError) -> Failure {
    let no_key = match error {
        FilesError::Key { error, .. } => Some(format!(" ({error})")),
        FilesError::Secret(SecretError::Open { is_key: false, .. } | SecretError::Owner { is_key: false, .. }) => {
            Some(String::new())
        }
        _ => None,
    };
    let Some(why) = no_key else { return Failure::new(Exit::Failed, error, files_hint(error)) };
    let hint = "a key file has one to four lines of 64 hex digits; create one with peermon keygen FILE";
    Failure::new(Exit::Failed, format_args!("{} is not a key file{why}", path.display()), hint)
}

/// The group for a key that root creates for the system daemon. Group access lets the daemon reload the key but not
/// replace it.
pub(super) fn group(path: &Path) -> Option<u32> {
    if privileges::own_uid() == 0 && is_the_hosts(path) { privileges::group() } else { None }
}

/// Whether `path` is in the system configuration directory or is the system daemon's configured key file.
fn is_the_hosts(path: &Path) -> bool {
    let environment = Environment::of_process();
    let folder = environment.system_config_folder();
    let above = path.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if above == folder
        || fs::canonicalize(above).is_ok_and(|above| fs::canonicalize(&folder).is_ok_and(|it| it == above))
    {
        return true;
    }
    let settings = DaemonSource { flags: FileSettings::default(), realm: Realm::System, environment }.read();
    let said = settings.ok().map(|settings| settings.key.path().to_owned());
    said.is_some_and(|said| std::path::absolute(path).is_ok_and(|path| path == said))
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    let is_folder = path.is_dir();
    let path = path.display();
    if is_folder {
        let hint = format!("specify a file, such as {path}/gossip.key");
        return Failure::new(Exit::Failed, format_args!("cannot write {path} (it is a directory)"), hint);
    }
    if error.kind() == io::ErrorKind::AlreadyExists {
        // Appending is the first step of key rotation.
        let hint = format!("choose another file, or append a key with peermon keygen >> {path}");
        return Failure::new(Exit::Failed, format_args!("{path} already exists and was not changed"), hint);
    }
    let hint = match error.kind() {
        io::ErrorKind::NotFound => "create the directory first (mkdir -p)",
        io::ErrorKind::PermissionDenied => "run as root, or choose a directory that you can write to",
        _ => "choose another path, or - for stdout",
    };
    Failure::new(Exit::Failed, format_args!("cannot write {path} ({error})"), hint)
}
