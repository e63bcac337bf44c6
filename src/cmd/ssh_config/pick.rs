//! `peermon ssh-config pick`, which ssh runs while it reads its settings.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::args::{LabArgs, PickArgs};
use super::folder::{READ, SshFolder, for_ssh};
use super::not_changed;
use crate::cli::ask::{Question, TableAnswer, place};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::model::HostView;
use crate::os::new_file;
use crate::os::parent::{self, Parent};
use crate::os::probe::{self, ProbeTarget};
use crate::placement::Policy;
use crate::ssh::candidates::{Tried, keep_own_names, probes, tell_wait, to_try};
use crate::ssh::effective::Effective;
use crate::ssh::handover::Handover;
use crate::ssh::route::address_of;

/// Set where we ask ssh for its settings: there it runs us again, and there is nothing to pick.
const INNER: &str = "PEERMON_SSH_CONFIG_INNER";

/// A pick is read within milliseconds; one of another machine that is older than this is taken away, since each costs
/// every other ssh a millisecond. On a machine that stands still for longer, ssh goes on with the plain name.
const PICK_AGE_MAX: Duration = Duration::from_secs(5);

/// The same on this machine, where it is known whose ssh still lives: fifty at once may take their time to read.
const OWN_PICK_AGE_MAX: Duration = Duration::from_secs(60);

/// The options of ssh(1) that a value follows.
const WITH_VALUE: &[u8] = b"BbcDEeFIiJLlmOoPpQRSWw";

/// Writes where the ssh that runs this goes. Where this fails ssh goes on with the plain name.
pub(super) fn run(args: &PickArgs, console: &Console) -> Result<Exit, Failure> {
    if env::var_os(INNER).is_some() {
        return Ok(Exit::Failed);
    }
    pick(&args.lab, &SshFolder::at(args.folder.clone()), console).map_err(|failure| {
        let what = format!("{}; ssh goes on with the plain name {}", failure.what, args.lab.name);
        Failure { what, ..failure }
    })
}

fn pick(args: &LabArgs, folder: &SshFolder, console: &Console) -> Result<Exit, Failure> {
    let (parent, realm) = Parent::of_process().and_then(|parent| Ok((parent, parent::realm()?))).map_err(|error| {
        let what = format!("cannot tell which ssh asks ({error})");
        Failure::new(Exit::Failed, what, "ssh runs this by itself; peermon ssh --print is for people")
    })?;
    let Some(ssh) = ssh_of(&parent) else {
        // A reader of ssh_config that is not ssh asks for the plain name's settings, and goes nowhere.
        return Ok(Exit::Failed);
    };
    let name = format!("{}:{realm}:{}", args.name, parent.mark);
    let path = folder.picks().join(&name);
    // The same ssh reads its settings once more, as it does for CanonicalizeHostname.
    if path.exists() || fs::rename(folder.read_picks().join(&name), &path).is_ok() {
        return Ok(Exit::Done);
    }
    take_those_of_the_dead_away(folder, &realm);
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let TableAnswer { mut client, table, .. } = question.ask(console)?;
    let mut ranking = question.rank(&table);
    keep_own_names(&question, &mut ranking, Some(console));
    let candidates = to_try(&question, &table, &ranking, args.num)?;
    let connects = !only_asks(&parent.arguments);
    let picked = if connects && probes(&question.settings) && !args.no_probe && !says_how(&parent.arguments) {
        probed(&ssh, &parent, &candidates, console)?
    } else {
        Picked { host: candidates[0], address: candidates[0].address, given: Vec::new() }
    };
    folder.make_for_picks()?;
    let text = text(args, &picked, &parent.mark, &path)?;
    new_file::pass(&path, &text).map_err(|error| not_changed(&path, &error))?;
    take_old_ones_away(folder, &realm, &path);
    if connects && !args.no_pending {
        place(&mut client, [(picked.host, 1)]);
    }
    Ok(Exit::Done)
}

/// Where an ssh goes.
struct Picked<'a> {
    host: &'a HostView,
    address: IpAddr,
    /// How it gets the connection that was made: keywords and values.
    given: Vec<(&'static str, String)>,
}

/// The best host whose sshd greets. Where only ssh itself may connect, the best.
fn probed<'a>(
    ssh: &Path,
    parent: &Parent,
    candidates: &[&'a HostView],
    console: &Console,
) -> Result<Picked<'a>, Failure> {
    let handover = Handover::prepare();
    let mut ways: Vec<Option<(IpAddr, Effective)>> = vec![None; candidates.len()];
    let target = |place: usize| {
        let host = candidates[place];
        let effective = effective(ssh, parent, host);
        let address = address_of(host, effective.family);
        let target = match address {
            _ if effective.alone.is_some() || handover.is_err() => ProbeTarget::Unseen,
            None => ProbeTarget::Nowhere,
            Some(address) => ProbeTarget::At(vec![SocketAddr::new(address, effective.port)]),
        };
        ways[place] = Some((address.unwrap_or(host.address), effective));
        target
    };
    let outcome = probe::first_to_greet(candidates.len(), target, |answers| tell_wait(candidates, answers, console));
    let ports = ways.iter().map(|way| way.as_ref().map_or(0, |(_, effective)| effective.port)).collect();
    let taken = Tried { candidates, ports, answers: &outcome.answers }.taken(console)?;
    let (address, effective) = ways[taken].take().expect("whoever was taken was asked for");
    let given = outcome.connection.zip(handover.ok()).and_then(|(connection, handover)| {
        // Where that fails ssh makes a connection of its own.
        handover.give(&connection, effective.keep_alive).ok()
    });
    Ok(Picked { host: candidates[taken], address, given: given.into_iter().flatten().collect() })
}

/// What ssh makes of all that it was given, and of this host.
fn effective(ssh: &Path, parent: &Parent, host: &HostView) -> Effective {
    let options = [format!("-oHostName={}", host.address), format!("-oHostKeyAlias={}", host.name)];
    Effective::said_by(Command::new(ssh).arg("-G").args(options).args(&parent.arguments).env(INNER, "1"))
}

/// The ssh that runs this. `None`: whoever runs this is not ssh: what it would do with `-G` nobody knows, and it need not
/// go anywhere. Where its executable is not to be seen, or is an emulator's, its name decides.
fn ssh_of(parent: &Parent) -> Option<PathBuf> {
    let is_ssh = |name: &str| name.starts_with("ssh") || name.ends_with("ssh");
    let executable = parent.program.as_deref().and_then(Path::file_name).and_then(OsStr::to_str);
    match executable {
        Some(name) if is_ssh(name) => parent.program.clone(),
        Some(name) if !name.starts_with("qemu") => None,
        Some(_) | None => is_ssh(&parent.name).then(|| PathBuf::from(&parent.name)),
    }
}

/// Whether these arguments say themselves how ssh connects: they come before what a pick says.
fn says_how(arguments: &[OsString]) -> bool {
    let keywords = ["proxycommand", "proxyjump", "proxyusefdpass"];
    arguments.iter().any(|word| {
        let word = word.to_string_lossy().to_ascii_lowercase();
        keywords.iter().any(|keyword| word.contains(keyword))
    })
}

/// Whether these are the arguments of an ssh that shows its settings (`-G`), or speaks with another ssh (`-O`), and goes
/// nowhere.
fn only_asks(arguments: &[OsString]) -> bool {
    let mut words = arguments.iter().map(|word| word.as_encoded_bytes());
    let mut host_is_named = false;
    while let Some(word) = words.next() {
        let letters = match word.strip_prefix(b"-") {
            Some(letters) if letters != b"-" => letters,
            // Options may follow the host; what follows then is the command.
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

/// Counts for the one ssh alone whose mark it has, and goes out of the way of all others when that one reads it: else fifty at
/// once would each look at fifty. `sh` takes the place of whatever shell the user has.
fn text(args: &LabArgs, picked: &Picked<'_>, mark: &str, path: &Path) -> Result<String, Failure> {
    let (folder, name) = (path.parent().unwrap_or(path), path.file_name().unwrap_or_default().to_string_lossy());
    let folder = for_ssh(folder)?;
    let is_mine = format!("read s </proc/$PPID/stat; set -- $s; shift 21; test $PPID.$1 = {mark} || exit 1");
    // The folder's name may have spaces.
    let leaves = format!("IFS=; cd $0 && mv {name} {READ}; true");
    let mut text = format!(
        "Match originalhost {} exec \"exec sh -c '{is_mine}; {leaves}' '{folder}'\"\n    HostName {}\n    HostKeyAlias {}\n",
        args.name, picked.address, picked.host.name
    );
    for (keyword, value) in &picked.given {
        text += &format!("    {keyword} {value}\n");
    }
    Ok(text)
}

/// Of this machine; of others nobody here knows who lives. What is still being written has a name of its own (a dot before
/// it): where it was left behind it goes with the old ones.
fn take_those_of_the_dead_away(folder: &SshFolder, realm: &str) {
    for pick in folder.all_picks() {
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

/// By the times of the files alone: on a shared home others write them too, and no two clocks agree.
fn take_old_ones_away(folder: &SshFolder, realm: &str, newest: &Path) {
    let time_of = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    let Some(now) = time_of(newest) else { return };
    for pick in folder.all_picks() {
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
    fn only_ssh_is_taken_for_ssh() {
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
    fn an_ssh_that_shows_its_settings_goes_nowhere() {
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
            assert!(only_asks(&words(line)), "{line}");
        }
        for line in
            ["lab", "-F G lab", "-oG=1 lab", "-p22 lab make -j8", "-l G -- lab G", "-x -- lab sftp", "-tt lab ls -l"]
        {
            assert!(!only_asks(&words(line)), "{line}");
        }
    }
}
