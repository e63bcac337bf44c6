//! Lets ssh log in over the connection with which peermon has tested the host, because sshd penalises abandoned
//! connections.
//!
//! 1. A background helper, `peermon ssh-config keep`, receives the connection and keeps it open.
//! 2. ssh runs `peermon ssh-config take` as its ProxyCommand, which fetches the connection and passes it to ssh.
//!
//! ssh runs a ProxyCommand in the user's shell, so no handover is tried if that shell prints anything at startup.

use std::env;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use socket2::SockRef;

use super::alias::ssh_safe_path;
use crate::cli::exit::{Exit, Failure};
use crate::os::net::probe::{self, ProbeTarget};
use crate::os::net::{handover, quick_ack};
use crate::os::process::{background, executable};

/// Shells that read no startup file with `-c`, and so print nothing.
const SHELLS_WITHOUT_STARTUP_OUTPUT: [&str; 10] =
    ["sh", "bash", "dash", "ash", "busybox", "ksh", "ksh93", "mksh", "posh", "yash"];

/// Time allowed for other shells to start. A slower one would delay every login.
const SHELL_TIMEOUT: Duration = Duration::from_secs(1);

const SHELL_OUTPUT_BYTES_MAX: u64 = 1 << 10;

const DEFAULT_SHELL: &str = "/bin/sh";

pub(crate) struct SshSocketPasser {
    helper: handover::SocketPassingHelper,
    /// The shell that started the helper. It is kept only to be reaped, because ssh would leave it as a zombie.
    shell_process: Child,
    program: String,
}

impl SshSocketPasser {
    /// Starts the helper, or returns why a handover is not possible.
    pub fn start_if_supported() -> Result<Self, String> {
        let program = executable_for_proxy_command().ok_or("peermon's path cannot be used in a ProxyCommand")?;
        let shell =
            PathBuf::from(env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or(DEFAULT_SHELL.into()));
        if !is_shell_silent(&shell, &program) {
            return Err(format!("{} prints output at startup", shell.display()));
        }
        Self::spawn_helper(program).map_err(|error| format!("cannot pass a connection to ssh ({error})"))
    }

    fn spawn_helper(program: String) -> io::Result<Self> {
        let (helper, listener) = handover::SocketPassingHelper::new()?;
        // The shell exits at once, so the helper is not a child of ssh. Its own process group shields it from Ctrl-C.
        let shell_process = Command::new(DEFAULT_SHELL)
            .args(["-c", "\"$0\" ssh-config keep &", &program])
            .stdin(Stdio::null())
            .stdout(Stdio::from(listener))
            .stderr(Stdio::null())
            .current_dir("/")
            .process_group(0)
            .spawn()?;
        Ok(Self { helper, shell_process, program })
    }

    /// Passes `connection` to the helper and returns the ssh options that fetch it.
    pub fn send_connection(self, connection: &TcpStream, keep_alive: bool) -> io::Result<[(&'static str, String); 2]> {
        connection.set_nonblocking(false)?;
        SockRef::from(connection).set_keepalive(keep_alive)?;
        // ssh sets this only after the login, which would wait for a delayed acknowledgement.
        connection.set_nodelay(true)?;
        self.helper.send_connection(connection.as_fd())?;
        let command = format!("'{}' ssh-config take {} %h %p", self.program, self.helper.name);
        Ok([("ProxyCommand", command), ("ProxyUseFdpass", "yes".to_owned())])
    }
}

impl Drop for SshSocketPasser {
    fn drop(&mut self) {
        let _ = self.shell_process.wait();
    }
}

/// The path of an executable that accepts peermon's subcommands.
pub(crate) fn peermon_executable() -> Option<PathBuf> {
    let program = executable::installed_path().ok()?;
    // A copy named smarterSSH accepts none, but is installed next to `peermon`.
    let is_named_smarter_ssh = program.file_stem().is_some_and(|name| name.eq_ignore_ascii_case("smarterSSH"));
    Some(if is_named_smarter_ssh { program.with_file_name("peermon") } else { program })
        .filter(|program| program.exists())
}

/// The same path, if it is safe inside a ProxyCommand.
fn executable_for_proxy_command() -> Option<String> {
    Some(ssh_safe_path(&peermon_executable()?).ok()?.to_owned())
}

/// Whether `shell` adds no output of its own to a ProxyCommand.
fn is_shell_silent(shell: &Path, program: &str) -> bool {
    let name = shell.file_name().and_then(OsStr::to_str).unwrap_or_default();
    if SHELLS_WITHOUT_STARTUP_OUTPUT.contains(&name) && !(name == "bash" && bash_reads_startup_file()) {
        return shell.exists();
    }
    run_as_proxy_command(shell, &format!("exec '{program}' --version")).is_some_and(|output| output == version_line())
}

/// bash always reads BASH_ENV. If its input is a socket, as in a ProxyCommand, it also reads ~/.bashrc, unless SHLVL
/// shows that it runs below another shell.
fn bash_reads_startup_file() -> bool {
    let value = |name| env::var(name).unwrap_or_default();
    !value("BASH_ENV").is_empty()
        || value("SHLVL").parse::<u32>().is_ok_and(|level| level < 1)
        || value("SHLVL").is_empty()
}

fn version_line() -> String {
    format!("peermon {}\n", env!("PEERMON_LONG_VERSION"))
}

/// Returns the output of `command`, run as ssh would run a ProxyCommand.
fn run_as_proxy_command(shell: &Path, command: &str) -> Option<String> {
    let (mut parent_end, child_end) = UnixStream::pair().ok()?;
    let input = child_end.try_clone().ok()?;
    let mut child = Command::new(shell)
        .args(["-c", command])
        .stdin(Stdio::from(OwnedFd::from(input)))
        .stdout(Stdio::from(OwnedFd::from(child_end)))
        .stderr(Stdio::null())
        .spawn()
        .ok()?;

    parent_end.set_read_timeout(Some(SHELL_TIMEOUT)).ok()?;
    let mut output = String::new();
    let read_result = parent_end.by_ref().take(SHELL_OUTPUT_BYTES_MAX).read_to_string(&mut output);
    if read_result.is_err() {
        let _ = child.kill();
    }

    // Closing the socket ends a shell that keeps writing.
    drop(parent_end);
    let status = child.wait().ok()?;
    (read_result.is_ok() && status.success()).then_some(output)
}

/// `peermon ssh-config keep`: keeps a connection open until ssh takes it, and then speeds up the login with prompt TCP
/// acknowledgements. Its stdout is the socket on which it listens.
pub(crate) fn run_socket_passing_helper() -> Result<Exit, Failure> {
    // This process may outlive a short command, so it must not hold the caller's pipes or locks.
    background::close_inherited_files();

    // There is no stderr here. After a failure, `take` opens a new connection.
    let result = io::stdout().as_fd().try_clone_to_owned().and_then(handover::relay_connection_descriptor);
    let Ok((connection, ssh)) = result else { return Ok(Exit::Failed) };
    if let Some(ssh) = ssh {
        quick_ack::acknowledge_during_login(connection, ssh);
    }
    Ok(Exit::Success)
}

/// `peermon ssh-config take`: passes the named connection, or a new one, to ssh.
pub(crate) fn pass_socket_to_ssh(name: &str, host: &str, port: u16) -> Result<Exit, Failure> {
    let ssh_socket = io::stdout();
    if handover::forward_connection_from_helper(name, ssh_socket.as_fd()).is_ok() {
        return Ok(Exit::Success);
    }

    let result =
        connect(host, port).and_then(|connection| handover::forward_connection(connection.as_fd(), ssh_socket.as_fd()));
    result.map(|()| Exit::Success).map_err(|error| {
        let message = format!("cannot connect to {host} port {port} ({error})");
        Failure::new(Exit::Network, message, "try again, or check that sshd is running on that host")
    })
}

/// Connects in the same way as the probe.
fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let target = ProbeTarget::Addresses((host, port).to_socket_addrs()?.collect());
    let outcome = probe::find_first_responsive(1, |_| target.clone(), |_| {});
    let connection = outcome.connection.ok_or(io::ErrorKind::ConnectionRefused)?;
    connection.set_nonblocking(false)?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_shells_that_print_at_startup() {
        let dir = crate::os::fs::executable_tempdir();
        let is_quiet_script = |text: &str| {
            let path = dir.path().join("fish");
            crate::os::fs::write_executable(&path, text);
            is_shell_silent(&path, "/bin/peermon")
        };
        let version = version_line();
        assert!(is_quiet_script(&format!("#!/bin/sh\nprintf '{version}'\n")));
        assert!(!is_quiet_script(&format!("#!/bin/sh\necho hello\nprintf '{version}'\n")));
        assert!(!is_quiet_script("#!/bin/sh\nexec cat\n"), "a shell that waits for input times out");
        assert!(!is_quiet_script("#!/bin/sh\necho 'This account is not available.'\nexit 1\n"));
        assert!(
            is_shell_silent(Path::new("/bin/sh"), "/bin/peermon") && !is_shell_silent(Path::new("/nonexistent/sh"), "")
        );
    }
}
