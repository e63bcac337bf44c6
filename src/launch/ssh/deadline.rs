//! Runs ssh with a deadline, and captures its messages.

use std::io::{self, Read};
use std::process::{ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{iter, thread};

use crossbeam::channel::{Receiver, bounded, unbounded};

use crate::os::process::tool::wait_for_exit_until;

/// The limit on ssh's messages.
const STDERR_BYTES_MAX: u64 = 64 << 10;

/// How long to wait for further messages after ssh has exited. A ProxyCommand can keep the stream open.
const STDERR_WAIT_AFTER_EXIT: Duration = Duration::from_secs(1);

/// Why ssh did not run to its end.
#[derive(Debug)]
pub(crate) enum SshRunError {
    Io(io::Error),
    TimedOut(Duration),
    /// The exchange failed with this error.
    Aborted(io::Error),
}

/// An ssh process that has exited.
pub(crate) struct SshOutput<T> {
    pub reply: T,
    pub status: ExitStatus,
    pub messages: SshMessages,
}

/// ssh's error stream.
pub(crate) struct SshMessages(Receiver<Vec<u8>>);

impl SshMessages {
    pub fn read(self) -> String {
        let deadline = Instant::now() + STDERR_WAIT_AFTER_EXIT;
        let bytes: Vec<u8> = iter::from_fn(|| self.0.recv_deadline(deadline).ok()).flatten().collect();
        String::from_utf8_lossy_owned(bytes)
    }
}

/// Completes `BatchMode`, which does not reach the ssh that connects to a jump host.
pub(crate) fn forbid_prompts(ssh: &mut Command) {
    ssh.env("SSH_ASKPASS_REQUIRE", "force").env("SSH_ASKPASS", "false");
}

/// Lets `exchange` talk to the remote command, and waits for ssh to exit. Kills ssh if `exchange` fails or the time is up.
pub(crate) fn run<T: Send + 'static>(
    mut ssh: Command,
    timeout: Option<Duration>,
    exchange: impl FnOnce(ChildStdin, ChildStdout) -> io::Result<T> + Send + 'static,
) -> Result<SshOutput<T>, SshRunError> {
    let started = Instant::now();
    ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = ssh.spawn().map_err(SshRunError::Io)?;
    let (Some(stdin), Some(stdout), Some(stderr)) = (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        unreachable!("all streams are piped");
    };

    let messages = capture_messages(stderr);
    let (sender, reply) = bounded(1);
    thread::spawn(move || {
        let _ = sender.send(exchange(stdin, stdout));
    });

    let result = match timeout {
        Some(timeout) => match reply.recv_deadline(started + timeout) {
            Ok(Ok(reply)) => wait_for_exit_until(&mut child, started + timeout)
                .map(|status| (reply, status))
                .ok_or(SshRunError::TimedOut(timeout)),
            Ok(Err(error)) => Err(SshRunError::Aborted(error)),
            Err(_) => Err(SshRunError::TimedOut(timeout)),
        },
        None => (reply.recv().expect("a panic ends the process").map_err(SshRunError::Aborted))
            .and_then(|reply| Ok((reply, child.wait().map_err(SshRunError::Io)?))),
    };

    if result.is_err() {
        let _ = child.kill().and_then(|()| child.wait());
    }
    let (reply, status) = result?;
    Ok(SshOutput { reply, status, messages })
}

/// Reads up to `max_bytes`, and discards the rest so that the writer does not block.
pub(crate) fn read_limited(mut stream: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.by_ref().take(max_bytes).read_to_end(&mut bytes)?;
    io::copy(&mut stream, &mut io::sink())?;
    Ok(bytes)
}

fn capture_messages(stderr: impl Read + Send + 'static) -> SshMessages {
    let (sender, chunks) = unbounded();
    thread::spawn(move || {
        let mut stderr = stderr.take(STDERR_BYTES_MAX);
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = stderr.read(&mut buffer) {
            let _ = sender.send(buffer[..length].to_vec());
        }
        let _ = io::copy(&mut stderr.into_inner(), &mut io::sink());
    });
    SshMessages(chunks)
}
