//! Lets `jobs`, `cancel`, `logs` and similar commands check or cancel jobs on another host, or read a log there.
//!
//! Each request is one ssh login. The login shell may print anything, so the host announces with a fixed line (a
//! *banner*) that it is ready for the request, and with another that its reply follows.

use std::io::{self, BufRead, BufReader, Write};
use std::net::IpAddr;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::atomic::AtomicCell;
use crossbeam::channel::{Receiver, RecvTimeoutError, bounded};

use super::concurrency::LoginPermit;
use super::{
    Action, LimitReply, LiveDetails, OTHER_HOST_PREFIX, Outcome, Outcomes, REPLY_BANNER, Request, TargetJob,
    UNKNOWN_REQUEST_PREFIX,
};
use crate::cli::settings::LoadedSettings;
use crate::client::DaemonSelector;
use crate::jobs::caller::bootstrap;
use crate::jobs::detached::limit::LimitReport;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::HEARTBEAT_INTERVAL;
use crate::jobs::records::{HostProcess, JobStore, SshArgs};
use crate::launch::ssh::command::{EXIT_SSH_FAILED, LoginSettings, SshCommand, passthrough_args};
use crate::launch::ssh::deadline::{self, SshOutput, SshRunError};
use crate::launch::ssh::login_error::{LoginError, UNKNOWN_USER_MESSAGE};
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::route::Route;
use crate::model::job::JobId;
use crate::model::{HostView, NodeId};
use crate::os::net::resolver::PendingNameLookups;
use crate::os::threads;

/// A host that gossip reports as down still gets a short attempt, because it may only have lost its daemon.
const CONNECT_TIMEOUT_SECONDS: u32 = 10;
const DOWN_HOST_CONNECT_TIMEOUT_SECONDS: u32 = 2;

/// Bounds a request that needs no typing, for example if the host's home directory hangs.
const NON_INTERACTIVE_TIMEOUT: Duration = Duration::from_secs(40);

/// Printed once the login shell has run its startup files, which may read their input.
const READY_BANNER: &str = "peermon-job-ready";

/// Why a host gave no complete reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RemoteError {
    /// ssh could not connect or log in. `message` is its last line.
    #[error("ssh failed ({message})")]
    Login { cause: LoginError, message: String },
    #[error("{0}")]
    Failed(String),
    /// The reader of this process's output has gone.
    #[error("the output was closed")]
    OutputClosed,
}

impl RemoteError {
    /// A host whose address another has taken is unreachable.
    fn address_taken(address: IpAddr) -> Self {
        let message = format!("another host answers at {address}");
        Self::Login { cause: LoginError::Network(message.clone()), message }
    }

    pub fn is_unreachable(&self) -> bool {
        matches!(self, Self::Login { cause: LoginError::Network(_), .. })
    }

    /// Whether ssh could not resolve the host's name.
    pub fn is_unknown_host(&self) -> bool {
        matches!(self, Self::Login { cause: LoginError::Lookup(line), .. } if !line.starts_with(UNKNOWN_USER_MESSAGE))
    }

    /// Whether a server may have rejected the login, so that repeating it could lock the account.
    pub fn is_refusal(&self) -> bool {
        !self.is_unreachable() && matches!(self, Self::Login { cause, .. } if !matches!(cause, LoginError::Lookup(_)))
    }

    /// Whether the login might succeed if ssh could ask the user.
    pub fn needs_interactive_login(&self) -> bool {
        matches!(self, Self::Login { cause: LoginError::Denied | LoginError::UnknownHostKey, .. })
    }

    pub fn hint(&self, host: &str) -> String {
        match self {
            Self::Login { cause, .. } => cause.hint(host, true),
            Self::Failed(_) | Self::OutputClosed => String::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct RemoteHost {
    ssh: SshCommand,
    id: Option<NodeId>,
    /// Set if ssh connects to the address in a job's record, which another host may have taken since.
    recorded_address: Option<IpAddr>,
    may_prompt: bool,
    shared_network_owner: Option<String>,
}

impl RemoteHost {
    /// `view` is the host's row in the table, if it has one.
    pub fn new(
        settings: &LoadedSettings,
        daemon: &DaemonSelector,
        name: &str,
        view: Option<&HostView>,
        args: &SshArgs,
        may_prompt: bool,
    ) -> Self {
        let SshArgs { login, options, config } = args.clone();
        let login = LoginSettings::new(settings, SshOptions { login, options, config, ..SshOptions::default() });
        let ssh = match view {
            Some(view) => SshCommand::for_route(&login, &Route::without_probing(&login, view)),
            None => SshCommand::new(&login.program, passthrough_args(&login.options), name),
        };

        let is_down = view.is_some_and(|view| !view.state.is_available());
        let timeout = if is_down { DOWN_HOST_CONNECT_TIMEOUT_SECONDS } else { CONNECT_TIMEOUT_SECONDS };
        // An existing shared connection is used, because it may be the only way in without a second factor.
        let ssh = ssh.for_internal_command().with_options(&[("ServerAliveInterval", "15".to_owned())]);
        let ssh = ssh.with_flag(format!("-oConnectTimeout={timeout}"));
        let ssh = if may_prompt { ssh } else { ssh.with_options(&[("BatchMode", "yes".to_owned())]) };

        let shared_network_owner = daemon.shared_network_owner().map(str::to_owned);
        Self { ssh, id: view.map(|view| view.id), recorded_address: None, may_prompt, shared_network_owner }
    }

    /// Connects to `address` if neither the table, ssh's configuration nor the name service knows the host `name`.
    pub fn with_recorded_address(self, name: &str, address: Option<IpAddr>) -> Self {
        let (None, Some(address)) = (self.id, address) else { return self };
        let config = self.ssh.effective_config();
        if config.mapped_hostname(name).is_some() {
            return self;
        }
        let timeout = Duration::from_secs(CONNECT_TIMEOUT_SECONDS.into());
        if PendingNameLookups::start([name]).definite_addresses(timeout).is_some_and(|found| !found.is_empty()) {
            return self;
        }

        let alias = config.host_key_alias.unwrap_or_else(|| name.to_owned());
        let ssh = self.ssh.with_options(&[("HostName", address.to_string()), ("HostKeyAlias", alias)]);
        Self { ssh, recorded_address: Some(address), ..self }
    }

    pub fn perform_job_action(
        self,
        action: Action,
        jobs: &[TargetJob],
        store: &JobStore,
        daemon: &DaemonSelector,
    ) -> Result<Outcomes, RemoteError> {
        let daemon = self.id.map(|id| DaemonLocator::new(id, daemon));
        let request = Request::Jobs { action, jobs: jobs.to_vec(), store: store.path().into(), daemon };
        let timeout = (!self.may_prompt).then_some(NON_INTERACTIVE_TIMEOUT);
        let recorded_address = self.recorded_address;
        let outcomes: Outcomes = self.send_request(&request, timeout, |mut reply| {
            let mut line = String::new();
            reply.read_line(&mut line)?;
            Ok(serde_json::from_str(&line)?)
        })?;

        // Hosts that were installed from one image may share a key, so the login can succeed on another.
        let is_other_host = outcomes
            .iter()
            .all(|(_, outcome)| matches!(outcome, Outcome::Failed(reason) if reason.starts_with(OTHER_HOST_PREFIX)));
        match recorded_address {
            Some(address) if is_other_host => Err(RemoteError::address_taken(address)),
            _ => Ok(outcomes),
        }
    }

    /// Asks about a running job whose supervisor is process `pid`.
    pub fn fetch_details(self, id: JobId, pid: u32) -> Result<LiveDetails, RemoteError> {
        let request = Request::Note { id, pid };
        self.send_request(&request, Some(NON_INTERACTIVE_TIMEOUT), |reply| Ok(serde_json::from_reader(reply)?))
    }

    /// Changes the limit of the jobs that `words` mean and that were submitted on this host.
    pub fn change_limit(
        self,
        words: &[String],
        limit: Option<u32>,
        store: &JobStore,
    ) -> Result<LimitReport, RemoteError> {
        let request = Request::Limit { words: words.to_vec(), limit, store: store.path().into() };
        let timeout = (!self.may_prompt).then_some(NON_INTERACTIVE_TIMEOUT);
        match self.send_request::<LimitReply>(&request, timeout, |reply| Ok(serde_json::from_reader(reply)?)) {
            Ok(reply) => reply.map_err(RemoteError::Failed),
            Err(RemoteError::Failed(reason)) if reason.starts_with(UNKNOWN_REQUEST_PREFIX) => {
                Err(RemoteError::Failed("its peermon is older than 4.1.0, and must be upgraded first".to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Copies a file or its last lines to `output`, and what is appended to it while `writer` runs.
    pub fn print_log(
        self,
        path: &Path,
        last_lines: Option<u64>,
        writer: Option<HostProcess>,
        mut output: impl Write + Send + 'static,
    ) -> Result<(), RemoteError> {
        let is_following = writer.is_some();
        let request = match last_lines {
            Some(lines) => Request::LogTail { path: path.into(), writer, lines },
            None => Request::Log { path: path.into(), writer },
        };

        self.send_request(&request, None, move |mut reply| {
            while let bytes @ [_, ..] = reply.fill_buf()? {
                let length = bytes.len();
                output.write_all(bytes)?;
                if is_following {
                    output.flush()?;
                }
                reply.consume(length);
            }
            output.flush()
        })
    }

    fn send_request<T: Send + 'static>(
        self,
        request: &Request,
        timeout: Option<Duration>,
        read_reply: impl FnOnce(BufReader<ChildStdout>) -> io::Result<T> + Send + 'static,
    ) -> Result<T, RemoteError> {
        let line = serde_json::to_string(request).expect("only strings and numbers") + "\n";
        let remote_command = bootstrap::job_control_command(self.shared_network_owner.as_deref());
        let remote_command = format!("echo; echo {READY_BANNER}; {remote_command}");
        let mut command =
            self.ssh.without_configured_command().with_remote_command(&[remote_command.into()]).into_std_command();
        if !self.may_prompt {
            deadline::forbid_prompts(&mut command);
        }

        // The permit limits concurrent logins. The closure returns it once the login is complete, and this thread does
        // so after a failure or timeout.
        let permit = Arc::new(AtomicCell::new(Some(LoginPermit::acquire())));
        let shared_permit = Arc::clone(&permit);
        let result = deadline::run(command, timeout, move |stdin, stdout| {
            let Some(stdout) = skip_past(READY_BANNER, BufReader::new(stdout)) else { return Ok(None) };
            drop(shared_permit.take());

            let (_reply_guard, reply_end) = bounded(0);
            // If a write fails, ssh has exited, and its status says why.
            threads::spawn(move || write_request(stdin, &line, &reply_end));
            match skip_past(REPLY_BANNER, stdout).map(read_reply) {
                Some(Err(error)) if error.kind() == io::ErrorKind::BrokenPipe => Err(error),
                reply => Ok(reply),
            }
        });
        drop(permit.take());

        let SshOutput { reply, status, messages } = result.map_err(|error| match error {
            SshRunError::Io(error) => RemoteError::Failed(format!("cannot run ssh: {error}")),
            SshRunError::TimedOut(timeout) => RemoteError::Failed(format!("no reply within {timeout:?}")),
            SshRunError::Aborted(_) => RemoteError::OutputClosed,
        })?;

        // `reply` is `None` if a banner never arrived, and otherwise the result of `read_reply`.
        match (reply, status.code()) {
            (Some(Ok(reply)), Some(0)) => Ok(reply),
            (Some(Err(error)), _) if error.raw_os_error().is_some() => {
                Err(RemoteError::Failed(format!("cannot write the output ({error})")))
            }
            (None, Some(EXIT_SSH_FAILED) | None) => {
                let ssh_stderr = messages.read();
                match (LoginError::from_messages(&ssh_stderr), self.recorded_address) {
                    (LoginError::ChangedHostKey, Some(address)) => Err(RemoteError::address_taken(address)),
                    (cause, _) => Err(RemoteError::Login { cause, message: last_line(&ssh_stderr) }),
                }
            }
            (None, Some(0)) => Err(RemoteError::Failed("found no current peermon".to_owned())),
            _ => Err(RemoteError::Failed(last_line(&messages.read()))),
        }
    }
}

/// Writes the request, and then empty lines until the reply ends, because sshd's `ChannelTimeout` closes an idle
/// session.
fn write_request(mut stdin: ChildStdin, line: &str, reply_end: &Receiver<()>) -> io::Result<()> {
    stdin.write_all(line.as_bytes())?;
    while reply_end.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        stdin.write_all(b"\n")?;
    }
    Ok(())
}

fn skip_past(banner: &str, mut stream: BufReader<ChildStdout>) -> Option<BufReader<ChildStdout>> {
    let has_banner = (&mut stream).split(b'\n').map_while(Result::ok).any(|line| line == banner.as_bytes());
    has_banner.then_some(stream)
}

fn last_line(ssh_stderr: &str) -> String {
    let line = ssh_stderr.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or("the connection closed");
    ["ssh: ", "peermon hold job: ", "peermon hold: "]
        .iter()
        .find_map(|prefix| line.strip_prefix(prefix))
        .unwrap_or(line)
        .to_owned()
}
