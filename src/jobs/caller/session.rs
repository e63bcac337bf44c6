//! Opens and closes the link to a job's supervisor: a new ssh, a connection that an earlier job has left, or a local
//! child process.

use std::io::{self, PipeReader, PipeWriter};
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::launch::ssh::reuse::control::ControlClient;
use crate::launch::ssh::reuse::pool::ConnectionSlot;

/// The local ends of the remote command's standard streams.
pub(super) struct SessionStreams {
    pub stdin: PipeWriter,
    pub stdout: PipeReader,
    pub stderr: PipeReader,
}

pub(super) enum Session {
    /// A new ssh process. If it has a place (*slot*) in the connection pool, it leaves a *master* there: a background
    /// ssh that keeps the login open for later jobs.
    Login(Child, Option<ConnectionSlot>),
    Reused(ControlClient, ConnectionSlot),
    /// The supervisor's input is a socket, which can be shut down while another thread still writes to it.
    Local(Child, UnixStream),
}

impl Session {
    /// All three streams of `ssh` must be piped.
    pub fn from_ssh_process(mut ssh: Child, slot: Option<ConnectionSlot>) -> (Self, SessionStreams) {
        let pipes = ssh.stdin.take().zip(ssh.stdout.take()).zip(ssh.stderr.take());
        let ((stdin, stdout), stderr) = pipes.expect("all three are piped");
        let streams = SessionStreams {
            stdin: OwnedFd::from(stdin).into(),
            stdout: OwnedFd::from(stdout).into(),
            stderr: OwnedFd::from(stderr).into(),
        };
        (Self::Login(ssh, slot), streams)
    }

    pub fn spawn_local(mut supervisor: Command) -> io::Result<(Self, SessionStreams)> {
        let (socket, input) = UnixStream::pair()?;
        let stdin = OwnedFd::from(socket.try_clone()?).into();
        let (stdout, output) = io::pipe()?;
        let (stderr, errors) = io::pipe()?;

        let child = supervisor.stdin(OwnedFd::from(input)).stdout(output).stderr(errors).spawn()?;
        Ok((Self::Local(child, socket), SessionStreams { stdin, stdout, stderr }))
    }

    /// Runs `command` over an idle connection.
    pub fn reuse(
        master: ControlClient,
        slot: ConnectionSlot,
        command: &str,
        variables: &[Vec<u8>],
    ) -> io::Result<(Self, SessionStreams)> {
        let (input, stdin) = io::pipe()?;
        let (stdout, output) = io::pipe()?;
        let (stderr, errors) = io::pipe()?;

        // A failure is only logged here, because `wait_until_open` then returns false.
        if let Err(error) = master.request_session(command, variables, [input.as_fd(), output.as_fd(), errors.as_fd()])
        {
            tracing::debug!("cannot reuse the connection: {error}");
        }
        Ok((Self::Reused(master, slot), SessionStreams { stdin, stdout, stderr }))
    }

    pub fn is_reused(&self) -> bool {
        matches!(self, Self::Reused(..))
    }

    pub fn is_local(&self) -> bool {
        matches!(self, Self::Local(..))
    }

    /// Returns false if a reused connection is dead or refuses the session. Call it once.
    pub fn wait_until_open(&self) -> bool {
        match self {
            Self::Login(..) | Self::Local(..) => true,
            Self::Reused(master, _) => master.wait_until_session_opens(),
        }
    }

    /// Ends the session and returns ssh's exit code, if there is one. Unless the session `is_abandoned`, it first gets
    /// time to end by itself. Its connection stays in the pool only if the code is 0.
    ///
    /// `wait_for_eof` waits briefly for the end of the error stream, so that the last messages are read.
    pub fn close(self, is_abandoned: bool, wait_for_eof: impl Fn()) -> Option<i32> {
        let (code, slot) = match self {
            Self::Login(mut ssh, slot) => {
                if !is_abandoned {
                    wait_for_eof();
                }

                // HUP lets ssh restore the terminal if it is prompting. Under nohup only KILL works, which follows
                // after a second wait.
                let _ = kill(Pid::from_raw(ssh.id().cast_signed()), Signal::SIGHUP);
                // A master keeps the stream open until the host confirms the end of the session.
                if is_abandoned && let Some(slot) = &slot {
                    slot.close_connection();
                }

                wait_for_eof();
                let _ = ssh.kill();
                (ssh.wait().ok().and_then(|status| status.code()), slot)
            }
            Self::Local(mut supervisor, socket) => {
                if !is_abandoned {
                    wait_for_eof();
                }
                // As after a broken connection, a supervisor that is still running ends its job and then itself.
                let _ = socket.shutdown(Shutdown::Both);
                thread::spawn(move || supervisor.wait());
                (None, None)
            }
            Self::Reused(master, slot) => {
                let code = if is_abandoned { None } else { master.wait_until_session_closes() };
                (code, Some(slot))
            }
        };

        if let Some(slot) = slot {
            // A master can hold the error stream open too, so wait once more after deciding about its connection.
            if code != Some(0) {
                slot.close_connection();
            }
            wait_for_eof();
        }
        code
    }
}
