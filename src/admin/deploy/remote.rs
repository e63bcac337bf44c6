//! Runs one request of `peermon net` on one host, in one ssh session.
//!
//! The remote command is simple enough for any login shell, including csh and fish. It makes sh read bootstrap.sh from
//! stdin, followed by the executable if needed. This avoids sftp and keeps the key and the host list out of process
//! arguments. The script passes the request to the *agent* (`peermon net agent`).
//!
//! The reply consists of lines of the form `peermon-net KEYWORD VALUE`; other output is ignored. The keyword `sh` shows
//! that the script began, and `cut` that its start was lost. `answer` carries the agent's JSON. The script ends with
//! `done`, or with `failed` after a message in `words` lines.

use std::ffi::OsString;
use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use super::error::HostError;
use super::protocol::{AgentReply, AgentRequest};
use crate::config::ssh_hosts::SshHost;
use crate::launch::ssh::command::{EXIT_SSH_FAILED, SshCommand};
use crate::launch::ssh::deadline::{self, SshOutput, SshRunError};
use crate::os::threads;

/// The script that runs on the remote host.
const BOOTSTRAP_SCRIPT: &str = include_str!("bootstrap.sh");

/// The script's first line. If it is missing, a startup file consumed part of stdin and the script is not run.
pub(crate) const SCRIPT_FIRST_LINE: &str = "peermon-net";

/// The second line. If a startup file has replaced the login shell with another that executes stdin directly, `as_sent`
/// is unset and this line makes it exit.
const SCRIPT_GUARD_LINE: &str = "[ \"${as_sent-}\" = yes ] || exit 1";

/// The placeholder for the request in the script.
const REQUEST_PLACEHOLDER: &str = "QUESTION";

/// The prefix of every reply line.
pub(crate) const REPLY_PREFIX: &str = "peermon-net ";

/// Options that the user cannot override. Parallel sessions must not prompt, compete for forwarded ports or rewrite
/// known_hosts. A persistent control master would hold the pipes open, and a banner would hide errors.
const FORCED_SSH_OPTIONS: [&str; 13] = [
    "-T",
    "-x",
    "-a",
    "-o",
    "BatchMode=yes",
    "-o",
    "ClearAllForwardings=yes",
    "-o",
    "ControlMaster=no",
    "-o",
    "UpdateHostKeys=no",
    "-o",
    "LogLevel=ERROR",
];

/// Defaults that the user can override: 10 s to connect, 15 s to detect a dead connection.
const DEFAULT_SSH_OPTIONS: [&str; 6] =
    ["-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3"];

/// Limit on remote output: enough for 2 MiB of log or a table of a thousand hosts.
const STDOUT_BYTES_MAX: u64 = 4 << 20;

/// The ssh client and its options.
#[derive(Clone, Debug)]
pub(crate) struct SshTransport {
    /// The client executable.
    pub program: OsString,
    /// Additional arguments from the user.
    pub args: Vec<OsString>,
    /// Maximum number of concurrent sessions.
    pub jobs: usize,
}

/// An agent request with its bootstrap options. It may contain the key.
#[derive(Clone)]
pub(crate) struct RemoteRequest {
    request_json: String,
    /// Whether the script also reports the host's *profile*: its platform, its user and the ports in use.
    should_collect_profile: bool,
    executable: Arc<Vec<u8>>,
    timeout: Duration,
}

/// The bootstrap script's keyword lines and the agent's reply, if any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteReply {
    keyword_value_pairs: Vec<(String, String)>,
    pub agent_reply: Option<AgentReply>,
}

impl RemoteRequest {
    /// A request that times out after `timeout`.
    pub fn new(request: &AgentRequest, timeout: Duration) -> Self {
        let request_json = serde_json::to_string(request).expect("strings, numbers and lists serialise");
        Self { request_json, should_collect_profile: false, executable: Arc::default(), timeout }
    }

    /// Also collects the host profile and creates the data directory.
    pub fn with_profile_collection(self) -> Self {
        Self { should_collect_profile: true, ..self }
    }

    /// Installs `executable` first.
    pub fn with_executable(self, executable: Arc<Vec<u8>>) -> Self {
        Self { executable, ..self }
    }

    /// The bootstrap script without comments and with the request filled in.
    fn script(&self) -> String {
        let should_collect_profile = if self.should_collect_profile { "yes" } else { "no" };
        let mut text = format!(
            "{SCRIPT_FIRST_LINE}\n{SCRIPT_GUARD_LINE}\nlooks={should_collect_profile}\nsize={}\n",
            self.executable.len()
        );

        for line in
            BOOTSTRAP_SCRIPT.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            text.push_str(if line == REQUEST_PLACEHOLDER { &self.request_json } else { line });
            text.push('\n');
        }
        text
    }
}

impl fmt::Debug for RemoteRequest {
    /// Omits the request, which may contain the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Request");
        debug.field("program", &self.executable.len()).field("patience", &self.timeout).finish_non_exhaustive()
    }
}

impl RemoteReply {
    /// Parses a session's stdout.
    pub fn parse(stdout: &[u8]) -> Self {
        let text = String::from_utf8_lossy(stdout);
        let reply_lines = text.lines().filter_map(|line| line.strip_prefix(REPLY_PREFIX));
        let split_keyword_and_value = |line: &str| {
            let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
            (keyword.to_owned(), rest.to_owned())
        };
        let keyword_value_pairs: Vec<(String, String)> = reply_lines.map(split_keyword_and_value).collect();
        let agent_reply = keyword_value_pairs.iter().find(|(keyword, _)| keyword == "answer");
        Self { agent_reply: agent_reply.and_then(|(_, json)| serde_json::from_str(json).ok()), keyword_value_pairs }
    }

    /// The values of all lines with `keyword`.
    pub fn values_for_keyword<'a>(&'a self, keyword: &'a str) -> impl Iterator<Item = &'a str> {
        self.keyword_value_pairs
            .iter()
            .filter(move |(line_keyword, _)| line_keyword == keyword)
            .map(|(_, rest)| rest.as_str())
    }

    /// The first non-empty value for `keyword`.
    pub fn first_value_for_keyword<'a>(&'a self, keyword: &'a str) -> Option<&'a str> {
        self.values_for_keyword(keyword).find(|rest| !rest.is_empty())
    }

    /// Whether a line has `keyword`.
    pub fn has_keyword(&self, keyword: &str) -> bool {
        self.values_for_keyword(keyword).next().is_some()
    }

    /// The version of the installed executable.
    pub fn version(&self) -> Option<&str> {
        self.first_value_for_keyword("version")?.strip_prefix("peermon ")
    }
}

/// The remote command, which reads a script of `length` bytes from stdin and runs it.
///
/// `dd` reads byte by byte, so that the executable after the script stays in stdin. If the first line is intact, the
/// command sets `as_sent` and runs the rest.
fn remote_command(length: usize) -> String {
    let run_script_case_arm = format!("{SCRIPT_FIRST_LINE}) echo \"as_sent=yes; echo {REPLY_PREFIX}sh\"; cat;;");
    let first_line_check_script =
        format!("{{ read -r first; case $first in {run_script_case_arm} *) echo \"echo {REPLY_PREFIX}cut\";; esac; }}");
    format!("sh -c 'eval \"$(dd ibs=1 obs=65536 count={length} 2>/dev/null | {first_line_check_script})\"'")
}

impl SshTransport {
    /// Runs `request` on `host`.
    pub fn send(&self, host: &SshHost, request: &RemoteRequest) -> Result<RemoteReply, HostError> {
        let script = request.script();
        let options = FORCED_SSH_OPTIONS.map(OsString::from).into_iter().chain(self.args.iter().cloned());
        let options = options.chain(DEFAULT_SSH_OPTIONS.map(OsString::from));
        let ssh = SshCommand::new(&self.program, options, &host.to_string())
            .with_remote_command(&[remote_command(script.len()).into()])
            .into_std_command();

        let executable = Arc::clone(&request.executable);
        let result = deadline::run(ssh, Some(request.timeout), |mut stdin, stdout| {
            // Ignore write errors: the remote side reports why it stopped reading.
            threads::spawn(move || stdin.write_all(script.as_bytes()).and_then(|()| stdin.write_all(&executable)));
            deadline::read_limited(stdout, STDOUT_BYTES_MAX)
        });
        let SshOutput { reply: stdout, status, messages } = result.map_err(|error| match error {
            SshRunError::TimedOut(timeout) => HostError::Timeout(timeout),
            SshRunError::Io(error) | SshRunError::Aborted(error) => {
                HostError::Spawn { program: self.program.to_string_lossy().into_owned(), error }
            }
        })?;

        let reply = RemoteReply::parse(&stdout);
        if let Some(AgentReply::Failed { kind, words: lines }) = reply.agent_reply {
            return Err(HostError::Failed { kind, lines });
        }
        if let Some(kind) = reply.first_value_for_keyword("failed") {
            let lines = reply.values_for_keyword("words").map(str::to_owned).collect();
            return Err(HostError::Failed { kind: kind.to_owned(), lines });
        }
        if reply.has_keyword("answer") && reply.agent_reply.is_none() {
            return Err(HostError::BadReply("malformed reply from the agent"));
        }
        if reply.has_keyword("done") {
            return Ok(reply);
        }

        // The script did not finish. Either ssh failed, the script's start was lost (`cut`), the script broke off
        // (`sh`), or sh never ran.
        let error_text = messages.read();
        Err(match status.code() {
            Some(EXIT_SSH_FAILED) => HostError::Ssh(error_text),
            _ if reply.has_keyword("cut") => HostError::Shell(String::new()),
            _ if reply.has_keyword("sh") => HostError::Shell(error_text),
            _ => HostError::from_unexpected_output(if error_text.trim().is_empty() {
                String::from_utf8_lossy_owned(stdout)
            } else {
                error_text
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;
    use std::process::Command;
    use std::time::Instant;

    use super::*;
    use crate::admin::deploy::ports::Ports;
    use crate::admin::deploy::protocol::{DaemonSpec, NamedHost};
    use crate::config::values::Port;
    use crate::os::fs::write_executable;

    #[test]
    fn login_banner_in_ssh_reply_is_ignored() {
        let stdout = b"Welcome to node1!\npeermon-net system Linux x86_64\n\xff\npeermon-net kept\npeermon-net udp  a b\n$ \npeermon-net answer {\"ended\":true}\npeermon-net done\n";
        let reply = RemoteReply::parse(stdout);
        assert_eq!(reply.first_value_for_keyword("system"), Some("Linux x86_64"));
        assert!(reply.has_keyword("kept") && reply.has_keyword("done") && !reply.has_keyword("Welcome"));
        assert_eq!(reply.values_for_keyword("udp").collect::<Vec<_>>(), [" a b"]);
        assert_eq!((reply.first_value_for_keyword("kept"), &reply.agent_reply), (None, &Some(AgentReply::Ended(true))));
    }

    #[test]
    fn request_debug_output_omits_cluster_key() {
        let ports = Ports { gossip: "13000".parse().unwrap(), client: "13002".parse().unwrap() };
        let spec = DaemonSpec {
            ports,
            machines: String::new(),
            key: "5ec2e7".into(),
            files: String::new(),
            share: Vec::new(),
        };
        let request = RemoteRequest::new(&AgentRequest::Start(spec), Duration::ZERO);
        assert!(request.script().contains(r#""key":"5ec2e7""#));
        assert!(!format!("{request:?}{request:#?}").contains("5ec2e7"));
    }

    #[test]
    fn hung_ssh_session_times_out() {
        let dir = crate::os::fs::executable_tempdir();
        let program = dir.path().join("ssh");
        write_executable(&program, "#!/bin/sh\necho peermon-net system Linux\nexec sleep 60\n");
        let transport = SshTransport { program: program.into(), args: Vec::new(), jobs: 1 };
        let start = Instant::now();
        let result = transport
            .send(&"node1".parse().unwrap(), &RemoteRequest::new(&AgentRequest::Purge, Duration::from_millis(300)));
        assert_matches!(result, Err(HostError::Timeout(_)));
        assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
    }

    #[test]
    fn large_request_with_metacharacters_reaches_agent_intact() {
        let home = crate::os::fs::executable_tempdir();
        let bin = home.path().join("peermon/net/bin");
        fs::create_dir_all(&bin).unwrap();
        let program = bin.join("peermon");
        let lines = "[ \"$1\" != -v ] || exec echo peermon 2.0.0\ncat >\"${0%/*}/asked\"";
        write_executable(&program, &format!("#!/bin/sh\n{lines}\n"));
        // Exceeds Linux's limit of 128 KiB per argument.
        let member = |n| NamedHost { name: format!("{n}{}", "n".repeat(50)), address: "'$(id)`\\\"\nEND\n".into() };
        let members = (0..3_000).map(member).collect();
        let request = RemoteRequest::new(
            &AgentRequest::Meet { client_port: Port::CLIENT, members, patience_seconds: 0 },
            Duration::ZERO,
        );
        let script = home.path().join("script");
        fs::write(&script, request.script().replacen(SCRIPT_FIRST_LINE, "as_sent=yes", 1)).unwrap();
        let output = Command::new("sh").arg(&script).env("XDG_DATA_HOME", home.path()).output().unwrap();
        assert!(RemoteReply::parse(&output.stdout).has_keyword("done"), "{output:?}");
        assert_eq!(fs::read_to_string(bin.join("asked")).unwrap(), request.request_json + "\n");
    }
}
