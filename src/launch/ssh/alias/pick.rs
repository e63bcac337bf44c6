//! `peermon ssh-config pick`, which ssh runs while it reads its settings.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::directory::{READ, SshDirectory, for_ssh};
use super::not_changed;
use super::options::AliasOptions;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::launch::ssh::banner;
use crate::launch::ssh::candidates::{ProbeResults, probes, report_retry};
use crate::launch::ssh::effective::Effective;
use crate::launch::ssh::handover::Handover;
use crate::launch::ssh::route::address_of;
use crate::launch::ssh::sticky::{Chooser, lease};
use crate::model::HostView;
use crate::os::fs::atomic_file;
use crate::os::net::probe::{self, ProbeTarget};
use crate::os::process::parent::{self, Parent};
use crate::scheduler::placement::Policy;

/// Set while we run `ssh -G`, to stop the recursion.
const INNER: &str = "PEERMON_SSH_CONFIG_INNER";

/// Another machine's picks are removed at this age. A pick is normally read within milliseconds, and each leftover
/// slows every ssh.
const PICK_AGE_MAX: Duration = Duration::from_secs(5);

/// Local picks get longer, because those of dead processes are removed anyway and a busy host can be slow.
const OWN_PICK_AGE_MAX: Duration = Duration::from_secs(60);

/// The options of ssh(1) that take a value.
const WITH_VALUE: &[u8] = b"BbcDEeFIiJLlmOoPpQRSWw";

/// Writes the pick for the calling ssh. On failure, ssh treats the alias as a host name.
pub(crate) fn run(args: &AliasOptions, directory: &Path, console: &Console) -> Result<Exit, Failure> {
    if env::var_os(INNER).is_some() {
        return Ok(Exit::Failed);
    }
    pick(args, &SshDirectory::at(directory.to_owned()), console).map_err(|failure| {
        let what = format!("{}; ssh will use the literal host name {}", failure.what, args.name);
        Failure { what, ..failure }
    })
}

fn pick(args: &AliasOptions, directory: &SshDirectory, console: &Console) -> Result<Exit, Failure> {
    let (parent, realm) = Parent::of_process().and_then(|parent| Ok((parent, parent::realm()?))).map_err(|error| {
        let what = format!("cannot identify the calling ssh ({error})");
        Failure::new(Exit::Failed, what, "use 'smarterSSH --print' to see the chosen host")
    })?;
    let Some(ssh) = ssh_of(&parent) else {
        // Other programs that read ssh_config get no pick.
        return Ok(Exit::Failed);
    };
    let name = format!("{}:{realm}:{}", args.name, parent.mark);
    let path = directory.picks().join(&name);
    // ssh reads its configuration twice with CanonicalizeHostname.
    if path.exists() || fs::rename(directory.read_picks().join(&name), &path).is_ok() {
        return Ok(Exit::Done);
    }
    remove_orphaned_picks(directory, &realm);
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let mut chooser = if args.sticky {
        Chooser::sticky(&question, &args.choose, console)
    } else {
        Chooser::stateless(&question, console)
    };
    chooser.counts_as_pending = !args.no_pending;
    let connects = !does_not_connect(&parent.arguments);
    let picked = chooser.choose(args.num, |candidates| {
        if connects && probes(&question.settings) && !args.no_probe && !sets_proxy(&parent.arguments) {
            return probed(&ssh, &parent, candidates, args.sticky, console);
        }
        let host = candidates[0].clone();
        let has_master = connects && effective(&ssh, &parent, Some(&host)).has_master;
        Ok(Picked { address: host.address, host, given: Vec::new(), has_master, socket_inode: None })
    })?;
    directory.make_for_picks()?;
    let text = text(args, &picked, &parent.mark, &path)?;
    atomic_file::pass(&path, &text).map_err(|error| not_changed(&path, &error))?;
    remove_expired_picks(directory, &realm, &path);
    // If the ControlPath does not depend on the host, ssh ignores the pick and stays on the master's host.
    let is_ignored = picked.has_master && effective(&ssh, &parent, None).has_master;
    if connects
        && !is_ignored
        && let Some(lease) = chooser.commit(&picked.host)
        && let Err(error) = lease.hold_for_ssh(&parent.mark, picked.socket_inode)
    {
        console.warn(format_args!("cannot track this connection ({error}); later ones may reach another host"));
    }
    Ok(Exit::Done)
}

/// The chosen destination.
struct Picked {
    host: HostView,
    address: IpAddr,
    /// The ssh options that hand over the probed connection.
    given: Vec<(&'static str, String)>,
    /// Whether ssh will use a running ControlMaster.
    has_master: bool,
    /// Identifies the probed connection.
    socket_inode: Option<u64>,
}

/// Returns the best host whose sshd answers, or simply the best if probing is not possible.
fn probed(
    ssh: &Path,
    parent: &Parent,
    candidates: &[&HostView],
    is_sticky: bool,
    console: &Console,
) -> Result<Picked, Failure> {
    let handover = Handover::prepare();
    let mut routes: Vec<Option<(IpAddr, Effective)>> = vec![None; candidates.len()];
    let target = |place: usize| {
        let host = candidates[place];
        let effective = effective(ssh, parent, Some(host));
        let address = address_of(host, effective.family);
        let target = match address {
            _ if effective.alone.is_some() || handover.is_err() => ProbeTarget::Unseen,
            None => ProbeTarget::Nowhere,
            Some(address) => ProbeTarget::At(vec![SocketAddr::new(address, effective.port)]),
        };
        routes[place] = Some((address.unwrap_or(host.address), effective));
        target
    };
    let outcome = if is_sticky {
        banner::first(candidates, target, console)
    } else {
        probe::first_to_greet(candidates.len(), target, |answers| report_retry(candidates, answers, console))
    };
    let ports = routes.iter().map(|route| route.as_ref().map_or(0, |(_, effective)| effective.port)).collect();
    let taken = ProbeResults { candidates, ports, answers: &outcome.answers }.taken(console)?;
    let (address, effective) = routes[taken].take().expect("the chosen host was probed");
    let socket_inode = outcome.connection.as_ref().and_then(lease::socket_inode);
    let given = outcome.connection.zip(handover.ok()).and_then(|(connection, handover)| {
        // If the handover fails, ssh opens its own connection.
        handover.give(&connection, effective.keep_alive).ok()
    });
    let given = given.into_iter().flatten().collect();
    Ok(Picked { host: candidates[taken].clone(), address, given, has_master: effective.has_master, socket_inode })
}

/// The configuration that the calling ssh would use for `host`, or without a pick.
fn effective(ssh: &Path, parent: &Parent, host: Option<&HostView>) -> Effective {
    let options = host
        .into_iter()
        .flat_map(|host| [format!("-oHostName={}", host.address), format!("-oHostKeyAlias={}", host.name)]);
    Effective::said_by(Command::new(ssh).arg("-G").args(options).args(&parent.arguments).env(INNER, "1"))
}

/// Returns the parent's executable if it is ssh; running anything else with `-G` would be unsafe. The process name
/// decides if the executable is hidden or an emulator.
fn ssh_of(parent: &Parent) -> Option<PathBuf> {
    let is_ssh = |name: &str| name.starts_with("ssh") || name.ends_with("ssh");
    let executable = parent.program.as_deref().and_then(Path::file_name).and_then(OsStr::to_str);
    match executable {
        Some(name) if is_ssh(name) => parent.program.clone(),
        Some(name) if !name.starts_with("qemu") => None,
        Some(_) | None => is_ssh(&parent.name).then(|| PathBuf::from(&parent.name)),
    }
}

/// Whether the arguments set a proxy, which would override the pick.
fn sets_proxy(arguments: &[OsString]) -> bool {
    let keywords = ["proxycommand", "proxyjump", "proxyusefdpass"];
    arguments.iter().any(|word| {
        let word = word.to_string_lossy().to_ascii_lowercase();
        keywords.iter().any(|keyword| word.contains(keyword))
    })
}

/// Whether ssh only prints its configuration (`-G`) or controls a master (`-O`).
fn does_not_connect(arguments: &[OsString]) -> bool {
    let mut words = arguments.iter().map(|word| word.as_encoded_bytes());
    let mut host_is_named = false;
    while let Some(word) = words.next() {
        let letters = match word.strip_prefix(b"-") {
            Some(letters) if letters != b"-" => letters,
            // Options can follow the host. The next other word starts the command.
            None if !host_is_named => {
                host_is_named = true;
                continue;
            }
            Some(_) | None => return false,
        };
        let with_value = letters.iter().position(|letter| WITH_VALUE.contains(letter));
        let is_switch = |letter| letters[..with_value.unwrap_or(letters.len())].contains(letter);
        if is_switch(&b'G') || with_value.is_some_and(|place| letters[place] == b'O') {
            return true;
        }
        if with_value.is_some_and(|place| place + 1 == letters.len()) {
            words.next();
        }
    }
    false
}

/// The pick matches only the ssh identified by `mark`, and moves itself away once read. It uses `sh` because the user's
/// shell is unknown.
fn text(args: &AliasOptions, picked: &Picked, mark: &str, path: &Path) -> Result<String, Failure> {
    let (directory, name) = (path.parent().unwrap_or(path), path.file_name().unwrap_or_default().to_string_lossy());
    let directory = for_ssh(directory)?;
    let is_mine = format!("read s </proc/$PPID/stat; set -- $s; shift 21; test $PPID.$1 = {mark} || exit 1");
    // The path can contain spaces.
    let leaves = format!("IFS=; cd $0 && mv {name} {READ}; true");
    let mut text = format!(
        "Match originalhost {} exec \"exec sh -c '{is_mine}; {leaves}' '{directory}'\"\n    HostName {}\n    HostKeyAlias {}\n",
        args.name, picked.address, picked.host.name
    );
    for (keyword, value) in &picked.given {
        text += &format!("    {keyword} {value}\n");
    }
    Ok(text)
}

/// Removes the picks of local processes that have ended. Temporary files, which start with a dot, expire by age.
fn remove_orphaned_picks(directory: &SshDirectory, realm: &str) {
    for pick in directory.all_picks() {
        let name = pick.file_name().and_then(OsStr::to_str).unwrap_or_default();
        if name.starts_with('.') {
            continue;
        }
        let mut parts = name.split(':').skip(1);
        if let (Some(found), Some(mark)) = (parts.next(), parts.next())
            && found == realm
            && !parent::lives(mark)
        {
            let _ = fs::remove_file(pick);
        }
    }
}

/// Compares file times only, because hosts that share a home have different clocks.
fn remove_expired_picks(directory: &SshDirectory, realm: &str, newest: &Path) {
    let time_of = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    let Some(now) = time_of(newest) else { return };
    for pick in directory.all_picks() {
        let name = pick.file_name().and_then(OsStr::to_str).unwrap_or_default();
        let is_own = name.split(':').nth(1) == Some(realm);
        let most = if is_own { OWN_PICK_AGE_MAX } else { PICK_AGE_MAX };
        let is_old = |time| now.duration_since(time).is_ok_and(|age| age > most);
        if time_of(&pick).is_some_and(is_old) {
            let _ = fs::remove_file(pick);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognises_ssh() {
        let ssh = |program: Option<&str>, name: &str| {
            let program = program.map(PathBuf::from);
            ssh_of(&Parent { mark: String::new(), program, name: name.into(), arguments: Vec::new() })
        };
        for (program, name, expected) in [
            (Some("/usr/bin/ssh"), "ssh", Some("/usr/bin/ssh")),
            (Some("/usr/bin/gsissh"), "gsissh", Some("/usr/bin/gsissh")),
            (Some("/usr/bin/ssh.openssh"), "ssh", Some("/usr/bin/ssh.openssh")),
            (Some("/usr/bin/python3.11"), "ssh-list.py", None),
            (Some("/usr/bin/node"), "node", None),
            (Some("/usr/share/code/code"), "code", None),
            (Some("/usr/bin/dash"), "sh", None),
            (Some("/usr/bin/qemu-aarch64-static"), "ssh", Some("ssh")),
            (None, "ssh", Some("ssh")),
            (None, "node", None),
        ] {
            assert_eq!(ssh(program, name), expected.map(PathBuf::from), "{program:?} {name}");
        }
    }

    #[test]
    fn detects_options_that_do_not_connect() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for line in [
            "-G lab",
            "-F config -G lab",
            "-vG lab",
            "-p 22 -4G -- lab",
            "lab -G",
            "-O check lab",
            "-Oexit lab",
            "lab -vO stop",
        ] {
            assert!(does_not_connect(&words(line)), "{line}");
        }
        for line in
            ["lab", "-F G lab", "-oG=1 lab", "-p22 lab make -j8", "-l G -- lab G", "-x -- lab sftp", "-tt lab ls -l"]
        {
            assert!(!does_not_connect(&words(line)), "{line}");
        }
    }
}
