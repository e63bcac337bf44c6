//! Logins that never ask the user anything, to test a host or to fetch its key.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::Pid;

use super::command::SshCommand;
use super::deadline::{self, SshOutput, SshRunError};
use super::known_hosts;
use crate::os::entropy;
use crate::os::process::tool;

/// Bounds a login that hangs after it has connected, for example on a home directory.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The test command's exit code. A shell that ignores the command exits with 0.
const TEST_EXIT_CODE: i32 = 42;

/// The failure that [`try_login`] reports if the shell ignores the test command.
pub(crate) const COMMAND_IGNORED: &str = "the login works, but does not run its command";

pub(crate) const AGENT_VAR: &str = "SSH_AUTH_SOCK";

/// The starts of the process names of OpenSSH, Dropbear and Tailscale SSH.
const SSH_SERVERS: [&str; 3] = ["sshd", "dropbear", "tailscaled"];

/// The state of the agent in `SSH_AUTH_SOCK`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SshAgentState {
    Absent,
    NotListening,
    Local,
    /// An ssh server relays it, so it ends with this login.
    Forwarded,
}

impl SshAgentState {
    /// Whether an agent has the socket `path`.
    pub fn is_listening(path: impl AsRef<Path>) -> bool {
        UnixStream::connect(path).is_ok()
    }

    pub fn detect() -> Self {
        let Some(path) = env::var_os(AGENT_VAR).filter(|path| !path.is_empty()) else { return Self::Absent };
        let Ok(socket) = UnixStream::connect(path) else { return Self::NotListening };
        if has_relay_address(&socket) {
            return Self::Forwarded;
        }

        let listener = getsockopt(&socket, sockopt::PeerCredentials).ok();
        // If the socket's creator has exited, the agent is local: ssh-agent forks after it listens, whereas an sshd
        // lives as long as its socket.
        if listener.is_some_and(|listener| kill(Pid::from_raw(listener.pid()), None) == Err(Errno::ESRCH)) {
            return Self::Local;
        }

        let name = listener.and_then(|listener| fs::read_to_string(format!("/proc/{}/comm", listener.pid())).ok());
        let is_forwarded = match name {
            Some(name) => SSH_SERVERS.iter().any(|server| name.starts_with(server)),
            // /proc may hide the listener.
            None => env::var_os("SSH_CONNECTION").is_some(),
        };
        if is_forwarded { Self::Forwarded } else { Self::Local }
    }
}

/// Servers that are built on gliderlabs/ssh, such as Tailscale's, are recognised by the path that they bind.
fn has_relay_address(socket: &UnixStream) -> bool {
    let Ok(address) = socket.peer_addr() else { return false };
    let directory = address.as_pathname().and_then(Path::parent).and_then(Path::file_name);
    directory.is_some_and(|name| name.as_encoded_bytes().starts_with(b"auth-agent"))
}

pub(crate) enum LoginOutcome {
    Succeeded,
    /// What ssh printed, or else a description of the failure.
    Failed(String),
}

/// Runs a test command on the host.
pub(crate) fn try_login(ssh: &SshCommand, use_agent: bool) -> io::Result<LoginOutcome> {
    let ssh = ssh.clone().without_configured_command();
    // A shared connection would hide a login that fails.
    let ssh =
        ssh.for_internal_command().with_options(&[("BatchMode", "yes".to_owned()), ("ControlPath", "none".to_owned())]);
    let test = format!("exit {TEST_EXIT_CODE}");
    let mut command = ssh.with_flag("-oConnectTimeout=15").with_remote_command(&[test.into()]).into_std_command();
    if !use_agent {
        command.env_remove(AGENT_VAR);
    }
    deadline::forbid_prompts(&mut command);

    // The end of the output is not awaited, because a wrapper's background process can keep it open.
    let discard_output = |_, stdout| Ok(thread::spawn(|| deadline::read_limited(stdout, 0)));
    let messages = match deadline::run(command, Some(LOGIN_TIMEOUT), discard_output) {
        Ok(output) if output.status.code() == Some(TEST_EXIT_CODE) => return Ok(LoginOutcome::Succeeded),
        Ok(output) if output.status.success() => COMMAND_IGNORED.to_owned(),
        Ok(SshOutput { status, messages, .. }) => match messages.read().trim() {
            "" => format!("ssh failed ({status})"),
            messages => messages.to_owned(),
        },
        Err(SshRunError::TimedOut(timeout)) => format!("the login timed out after {} s", timeout.as_secs()),
        Err(SshRunError::Io(error) | SshRunError::Aborted(error)) => return Err(error),
    };
    Ok(LoginOutcome::Failed(messages))
}

/// A key that a host has presented and that the user has not accepted yet.
#[derive(Debug)]
pub(crate) struct HostKey {
    /// The known-hosts line, as ssh itself wrote it.
    line: String,
    /// The key's type and hash.
    pub fingerprint: String,
    /// Where ssh would record it.
    pub file: PathBuf,
}

impl HostKey {
    /// Lets ssh record the key in a scratch file, so that the route, the name and its hashing are those of a real login.
    /// No credential is offered to the unverified host. Returns `None` if ssh does not get as far as the host.
    pub fn fetch(ssh: &SshCommand) -> io::Result<Option<Self>> {
        let file = ssh.effective_config().user_known_hosts_file;
        let file = file.ok_or_else(|| io::Error::other("the ssh configuration has no UserKnownHostsFile"))?;

        let scratch = ScratchDir::create()?;
        let path = scratch.0.join("known_hosts");
        let options = [
            ("UserKnownHostsFile", format!("\"{}\"", path.display()).replace('%', "%%")),
            // With an empty file this equals accept-new, which needs OpenSSH 7.6.
            ("StrictHostKeyChecking", "no".to_owned()),
            ("CheckHostIP", "no".to_owned()),
            ("UpdateHostKeys", "no".to_owned()),
            ("PreferredAuthentications", "none".to_owned()),
        ];
        try_login(&ssh.clone().with_options(&options), true)?;

        if !path.exists() {
            return Ok(None);
        }
        Ok(Some(Self { line: fs::read_to_string(&path)?, fingerprint: fingerprint(&path)?, file }))
    }

    /// Appends the key to its file.
    pub fn append_to_known_hosts(&self) -> io::Result<()> {
        known_hosts::append(&self.file, &self.line)
    }
}

fn fingerprint(known_hosts: &Path) -> io::Result<String> {
    let output = tool::run(Command::new("ssh-keygen").arg("-lf").arg(known_hosts), tool::DEFAULT_TIMEOUT);
    let output = output.map_err(|error| io::Error::other(format!("cannot run ssh-keygen: {error}")))?;
    match String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>()[..] {
        [_bits, hash, .., kind] => Ok(format!("{} {hash}", kind.trim_matches(['(', ')']))),
        _ => Err(io::Error::other("ssh-keygen cannot read the host's key")),
    }
}

/// A private directory that is removed on drop.
struct ScratchDir(PathBuf);

impl ScratchDir {
    fn create() -> io::Result<Self> {
        let path = env::temp_dir().join(format!("peermon-login-{:016x}", entropy::random_u64()));
        match DirBuilder::new().mode(0o700).create(&path) {
            Ok(()) => Ok(Self(path)),
            Err(error) => Err(io::Error::other(format!("cannot create {}: {error}", path.display()))),
        }
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
