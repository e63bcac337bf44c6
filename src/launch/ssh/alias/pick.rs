//! `peermon ssh-config pick`, which ssh runs through `Match exec` when its destination is an alias such as `lab`.
//!
//! It chooses a host and writes a *pick*, or host choice file: an ssh_config fragment with that host's settings, which
//! ssh includes next. The file is named `ALIAS:PID_NAMESPACE:PROCESS` and applies only to that ssh process, because
//! many logins can share the directory.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::caller::{CallingSsh, RECURSION_GUARD_VAR};
use super::command_line::SshCommandLine;
use super::directory::{SshDirectory, USED_HOST_CHOICES_DIR, ssh_safe_path};
use super::failure_from_write_error;
use super::host_settings::HostSettings;
use super::options::AliasOptions;
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::launch::ssh::banner;
use crate::launch::ssh::candidates::{ProbeResults, is_probing_enabled, report_retry};
use crate::launch::ssh::handover::SshSocketPasser;
use crate::launch::ssh::sticky::{HostChooser, lease};
use crate::model::HostView;
use crate::os::fs::atomic_file;
use crate::os::net::probe::{self, ProbeTarget};
use crate::os::process::identity::{ProcessIdentity, pid_namespace_id};
use crate::os::process::parent::ParentProcess;

/// Another machine's picks are removed at this age. A pick is normally read within milliseconds, and each leftover
/// slows every ssh.
const REMOTE_CHOICE_FILE_AGE_MAX: Duration = Duration::from_secs(5);

/// Local picks get longer, because those of dead processes are removed anyway and a busy host can be slow.
const LOCAL_CHOICE_FILE_AGE_MAX: Duration = Duration::from_secs(60);

/// Writes the pick for the calling ssh. On failure, ssh treats the alias as a host name.
pub(crate) fn run(args: &AliasOptions, directory: &Path, console: &Console) -> Result<Exit, Failure> {
    if env::var_os(RECURSION_GUARD_VAR).is_some() {
        return Ok(Exit::Failed);
    }
    write_host_choice_file(args, &SshDirectory::new(directory.to_owned()), console).map_err(|failure| {
        let message = format!("{}; ssh will use the literal host name {}", failure.message, args.name);
        Failure { message, ..failure }
    })
}

fn write_host_choice_file(args: &AliasOptions, directory: &SshDirectory, console: &Console) -> Result<Exit, Failure> {
    let (parent, pid_namespace) =
        ParentProcess::current().and_then(|parent| Ok((parent, pid_namespace_id()?))).map_err(|error| {
            let message = format!("cannot identify the calling ssh ({error})");
            Failure::new(Exit::Failed, message, "use 'smarterSSH --print' to see the chosen host")
        })?;
    let Some(program) = parent_ssh_path(&parent) else {
        // Other programs that read ssh_config get no pick.
        return Ok(Exit::Failed);
    };

    let name = format!("{}:{pid_namespace}:{}", args.name, parent.identity);
    let path = directory.host_choices_dir().join(&name);
    // With `CanonicalizeHostname`, ssh reads its configuration twice. Give it the same pick again, moving the file back
    // if it has been read.
    if path.exists() || fs::rename(directory.used_choices_dir().join(&name), &path).is_ok() {
        return Ok(Exit::Success);
    }
    remove_orphaned_choice_files(directory, &pid_namespace);

    let query = HostQuery::for_login(&args.choose, &args.client, console)?;
    demo::require_real_hosts(&query.daemon)?;
    let mut chooser = if args.sticky {
        HostChooser::sticky(&query, &args.choose, console)
    } else {
        HostChooser::stateless(&query, console)
    };
    chooser.should_add_pending_load = !args.no_pending;

    let ssh = CallingSsh { program, arguments: &parent.arguments, alias: args.name.as_str() };
    let will_connect = !SshCommandLine::parse(&parent.arguments).opens_no_connection();
    let destination = chooser.choose(args.num, |candidates| {
        if will_connect && is_probing_enabled(&query.settings) && !args.no_probe && !sets_proxy(&parent.arguments) {
            return probe_candidates(&ssh, candidates, args.sticky, console);
        }
        let host = candidates[0].clone();
        let settings = HostSettings::resolve(&ssh, &host);
        Ok(Destination { host, settings, socket_passing_options: Vec::new(), socket_inode: None })
    })?;

    directory.create_host_choice_dirs()?;
    let text = host_choice_file_text(args, &destination, parent.identity, &path)?;
    atomic_file::write_unsynced(&path, &text).map_err(|error| failure_from_write_error(&path, &error))?;
    remove_expired_choice_files(directory, &pid_namespace, &path);

    // Do not record a choice that ssh will ignore in favour of a running shared connection (ControlMaster). That is
    // assumed if ssh finds such a connection both with and without the choice.
    let will_ssh_ignore_choice =
        destination.settings.config.has_control_master && ssh.config_for(ssh.alias, &[]).has_control_master;
    if will_connect
        && !will_ssh_ignore_choice
        && let Some(lease) = chooser.record_chosen_host(&destination.host)
        && let Err(error) = lease.hold_in_background(parent.identity, destination.socket_inode)
    {
        console.warn(format_args!("cannot track this connection ({error}); later ones may reach another host"));
    }
    Ok(Exit::Success)
}

struct Destination {
    host: HostView,
    settings: HostSettings,
    /// The ssh options that hand over the probed connection.
    socket_passing_options: Vec<(&'static str, String)>,
    /// Identifies the probed connection.
    socket_inode: Option<u64>,
}

/// Returns the best host whose sshd answers, or simply the best if probing is not possible.
fn probe_candidates(
    ssh: &CallingSsh<'_>,
    candidates: &[&HostView],
    is_sticky: bool,
    console: &Console,
) -> Result<Destination, Failure> {
    let socket_passer = SshSocketPasser::start_if_supported();
    let mut routes: Vec<Option<HostSettings>> = vec![None; candidates.len()];
    let target = |index: usize| {
        let settings = HostSettings::resolve(ssh, candidates[index]);
        let target = if settings.config.skip_probe_reason.is_some() || socket_passer.is_err() {
            ProbeTarget::SkipProbe
        } else if settings.addresses.is_empty() {
            ProbeTarget::Unreachable
        } else {
            let port = settings.config.port;
            ProbeTarget::Addresses(settings.addresses.iter().map(|address| SocketAddr::new(*address, port)).collect())
        };
        routes[index] = Some(settings);
        target
    };

    // A *sticky* choice is kept for the user's later logins, so it requires an ssh banner. The ordinary probe settles
    // for a silent connection if it finds nothing better.
    let outcome = if is_sticky {
        banner::first_host_with_ssh_banner(candidates, target, console)
    } else {
        probe::find_first_responsive(candidates.len(), target, |results| report_retry(candidates, results, console))
    };

    let ports = routes.iter().map(|route| route.as_ref().map_or(0, |settings| settings.config.port)).collect();
    let chosen = ProbeResults { candidates, ports, results: &outcome.results }.chosen_index(console)?;
    let settings = routes[chosen].take().expect("the chosen host was probed");

    let socket_inode = outcome.connection.as_ref().and_then(lease::socket_inode);
    let socket_passing_options = outcome.connection.zip(socket_passer.ok()).and_then(|(connection, socket_passer)| {
        // If the handover fails, ssh opens its own connection.
        socket_passer.send_connection(&connection, settings.config.keep_alive).ok()
    });
    let socket_passing_options = socket_passing_options.into_iter().flatten().collect();

    Ok(Destination { host: candidates[chosen].clone(), settings, socket_passing_options, socket_inode })
}

/// Returns the parent's executable if it is ssh; running anything else with `-G` would be unsafe. The process name
/// decides if the executable is hidden or an emulator.
fn parent_ssh_path(parent: &ParentProcess) -> Option<PathBuf> {
    let is_ssh = |name: &str| name.starts_with("ssh") || name.ends_with("ssh");
    let executable = parent.executable.as_deref().and_then(Path::file_name).and_then(OsStr::to_str);
    match executable {
        Some(name) if is_ssh(name) => parent.executable.clone(),
        Some(name) if !name.starts_with("qemu") => None,
        Some(_) | None => is_ssh(&parent.name).then(|| PathBuf::from(&parent.name)),
    }
}

/// Whether the arguments set a proxy, which would override the pick.
fn sets_proxy(arguments: &[OsString]) -> bool {
    let keywords = ["proxycommand", "proxyjump", "proxyusefdpass"];
    arguments.iter().any(|arg| {
        let arg = arg.to_string_lossy().to_ascii_lowercase();
        keywords.iter().any(|keyword| arg.contains(keyword))
    })
}

/// The pick's text. Its `Match exec` line runs two scripts: the first fails unless ssh is the process `owner`, and the
/// second moves the used pick away. They run in `sh`, because the user's shell is unknown.
fn host_choice_file_text(
    args: &AliasOptions,
    destination: &Destination,
    owner: ProcessIdentity,
    path: &Path,
) -> Result<String, Failure> {
    let directory = path.parent().unwrap_or(path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let directory = ssh_safe_path(directory)?;

    // A process is identified by its id and its start time, which is field 22 of its `stat` file.
    let owner_check_script =
        format!("read s </proc/$PPID/stat; set -- $s; shift 21; test $PPID.$1 = {owner} || exit 1");
    // `$0` is the directory, which can contain spaces, so `IFS=` turns off word splitting. `true` lets the pick match
    // even if the move fails.
    let mark_used_script = format!("IFS=; cd $0 && mv {name} {USED_HOST_CHOICES_DIR}; true");

    let mut text = format!(
        "Match originalhost {} exec \"exec sh -c '{owner_check_script}; {mark_used_script}' '{directory}'\"\n",
        args.name
    );
    for (keyword, value) in &destination.socket_passing_options {
        text += &format!("    {keyword} {value}\n");
    }
    for line in &destination.settings.lines {
        text += &format!("    {line}\n");
    }
    Ok(text)
}

/// Removes the picks of local processes that have ended. Temporary files, which start with a dot, expire by age.
fn remove_orphaned_choice_files(directory: &SshDirectory, pid_namespace: &str) {
    for pick in directory.all_host_choice_files() {
        let name = pick.file_name().and_then(OsStr::to_str).unwrap_or_default();
        if name.starts_with('.') {
            continue;
        }

        let mut parts = name.split(':').skip(1);
        if let (Some(file_pid_namespace), Some(owner)) = (parts.next(), parts.next())
            && file_pid_namespace == pid_namespace
            && !owner.parse().is_ok_and(ProcessIdentity::is_running)
        {
            let _ = fs::remove_file(pick);
        }
    }
}

/// Compares file times only, because hosts that share a home have different clocks.
fn remove_expired_choice_files(directory: &SshDirectory, pid_namespace: &str, newest: &Path) {
    let modified_time = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    let Some(now) = modified_time(newest) else { return };

    for pick in directory.all_host_choice_files() {
        let name = pick.file_name().and_then(OsStr::to_str).unwrap_or_default();
        let is_local = name.split(':').nth(1) == Some(pid_namespace);
        let max_age = if is_local { LOCAL_CHOICE_FILE_AGE_MAX } else { REMOTE_CHOICE_FILE_AGE_MAX };
        let is_old = |time| now.duration_since(time).is_ok_and(|age| age > max_age);
        if modified_time(&pick).is_some_and(is_old) {
            let _ = fs::remove_file(pick);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_process_is_recognised_as_ssh_by_name() {
        let ssh = |program: Option<&str>, name: &str| {
            let program = program.map(PathBuf::from);
            parent_ssh_path(&ParentProcess {
                identity: ProcessIdentity { pid: 1, start_time: 0 },
                executable: program,
                name: name.into(),
                arguments: Vec::new(),
            })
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
}
