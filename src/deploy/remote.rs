//! One ssh session: what a host's shell is told, and what comes back.
//!
//! The command that ssh gets is the same line each time, plain enough for every login shell (csh and fish too). It has sh read
//! bootstrap.sh from ssh's stdin, which takes the program that may follow there, and hands its agent what is asked. So nothing depends
//! on sftp, and neither the key nor the hosts' names are ever arguments.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::error::Trouble;
use super::protocol::{AgentAnswer, AgentRequest};
use crate::config::ssh_hosts::SshHost;

/// What runs there.
const BOOTSTRAP: &str = include_str!("bootstrap.sh");

/// The first line of what is sent. Who gets another one gets only a part of it, and does not begin.
pub(crate) const FIRST_LINE: &str = "peermon-net";

/// The next one. A shell that took the place of the one that was told to read would go on with the rest.
const GUARD: &str = "[ \"${as_sent-}\" = yes ] || exit 1";

/// The line of it in whose place the question stands.
const QUESTION: &str = "QUESTION";

/// What answers begin with, whoever gives them.
pub(crate) const MARK: &str = "peermon-net ";

/// Before what the user says. Nobody can answer a question of one of sixteen sessions, so none is asked; nothing is forwarded, since
/// another session may have the ports; a session that stays for others to share would hold on to our pipes; sixteen sessions
/// should not all write into one known_hosts; and a host's banner is not its answer.
const FIRST_OPTIONS: [&str; 13] = [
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

/// After what the user says, who may know better. A host that is off is given up after ten seconds, one that dies on the way after
/// fifteen.
const LAST_OPTIONS: [&str; 6] =
    ["-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3"];

/// ssh's own failures.
const SSH_FAILED: i32 = 255;

/// Most that is read of what a host says: a long log, of which the agent keeps to the last 2 MiB, or the table of a thousand hosts.
const STDOUT_MAX: u64 = 4 << 20;

/// Most that is read of what ssh says.
const STDERR_MAX: u64 = 64 << 10;

/// How often it is looked whether ssh has ended, once it has closed its output.
const PAUSE: Duration = Duration::from_millis(10);

/// How long ssh's words are waited for after it has ended: another program (a ProxyCommand) may hold on to them.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// How hosts are reached.
#[derive(Clone, Debug)]
pub(crate) struct SshTransport {
    /// ssh, usually.
    pub program: OsString,
    /// What the user says to it.
    pub args: Vec<OsString>,
    /// How many sessions at a time.
    pub jobs: usize,
}

/// What a host is asked to do. The question may hold the key.
#[derive(Clone)]
pub(crate) struct RemoteRequest {
    question: String,
    /// Whether it also says what machine it is.
    looks: bool,
    program: Arc<Vec<u8>>,
    patience: Duration,
}

/// What it says: line by line, a word and what follows it; and what the agent answers, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteReply {
    lines: Vec<(String, String)>,
    pub answer: Option<AgentAnswer>,
}

impl RemoteRequest {
    /// One question, which is given up after `patience`.
    pub fn new(ask: &AgentRequest, patience: Duration) -> Self {
        let question = serde_json::to_string(ask).expect("texts, numbers and lists of them are JSON");
        Self { question, looks: false, program: Arc::default(), patience }
    }

    /// The host also says what machine it is, and gets the folders that `peermon net up` needs.
    pub fn looking(self) -> Self {
        Self { looks: true, ..self }
    }

    /// It gets this program first.
    pub fn carrying(self, program: Arc<Vec<u8>>) -> Self {
        Self { program, ..self }
    }

    /// What the shell reads: the bootstrap without what only people read, and the question.
    fn script(&self) -> String {
        let looks = if self.looks { "yes" } else { "no" };
        let mut text = format!("{FIRST_LINE}\n{GUARD}\nlooks={looks}\nsize={}\n", self.program.len());
        for line in BOOTSTRAP.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            text.push_str(if line == QUESTION { &self.question } else { line });
            text.push('\n');
        }
        text
    }
}

impl fmt::Debug for RemoteRequest {
    /// Without the question: no secret gets into anything printed.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Request");
        shown.field("program", &self.program.len()).field("patience", &self.patience).finish_non_exhaustive()
    }
}

impl RemoteReply {
    /// From all that a host says.
    pub fn read(stdout: &[u8]) -> Self {
        let text = String::from_utf8_lossy(stdout);
        let answers = text.lines().filter_map(|line| line.strip_prefix(MARK));
        let split = |line: &str| {
            let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
            (word.to_owned(), rest.to_owned())
        };
        let lines: Vec<(String, String)> = answers.map(split).collect();
        let answer = lines.iter().find(|(word, _)| word == "answer");
        Self { answer: answer.and_then(|(_, json)| serde_json::from_str(json).ok()), lines }
    }

    /// What follows `word`, each time.
    pub fn all<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a str> {
        self.lines.iter().filter(move |(found, _)| found == word).map(|(_, rest)| rest.as_str())
    }

    /// What follows `word`, if it is said and something does.
    pub fn get<'a>(&'a self, word: &'a str) -> Option<&'a str> {
        self.all(word).find(|rest| !rest.is_empty())
    }

    /// Whether `word` is said.
    pub fn says(&self, word: &str) -> bool {
        self.all(word).next().is_some()
    }

    /// Of the program that lies there.
    pub fn version(&self) -> Option<&str> {
        self.get("version")?.strip_prefix("peermon ")
    }
}

/// What the host's login shell is told: to have sh read `length` bytes, say so, and do what they say.
fn command(length: usize) -> String {
    let begins = format!("{FIRST_LINE}) echo \"as_sent=yes; echo {MARK}sh\"; cat;;");
    let checks = format!("{{ read -r first; case $first in {begins} *) echo \"echo {MARK}cut\";; esac; }}");
    format!("sh -c 'eval \"$(dd ibs=1 obs=65536 count={length} 2>/dev/null | {checks})\"'")
}

impl SshTransport {
    /// Has `host` do what `request` says.
    pub fn ask(&self, host: &SshHost, request: &RemoteRequest) -> Result<RemoteReply, Trouble> {
        let script = request.script();
        let mut ssh = Command::new(&self.program)
            .args(FIRST_OPTIONS)
            .args(&self.args)
            .args(LAST_OPTIONS)
            .arg("--")
            .arg(host.to_string())
            .arg(command(script.len()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| Trouble::NotRun { program: self.program.to_string_lossy().into_owned(), error })?;
        if let Some(mut stdin) = ssh.stdin.take() {
            let program = Arc::clone(&request.program);
            // Where the host wants no more of it, it says why itself.
            thread::spawn(move || stdin.write_all(script.as_bytes()).and_then(|()| stdin.write_all(&program)));
        }
        let stdout = collect(ssh.stdout.take(), STDOUT_MAX);
        let stderr = collect(ssh.stderr.take(), STDERR_MAX);
        let deadline = Instant::now() + request.patience;
        let Some((stdout, status)) = wait(&mut ssh, &stdout, deadline) else {
            let _ = ssh.kill();
            let _ = ssh.wait();
            return Err(Trouble::Silent(request.patience));
        };
        let said = RemoteReply::read(&stdout);
        if let Some(AgentAnswer::Failed { kind, words }) = said.answer {
            return Err(Trouble::Failed { kind, words });
        }
        if let Some(kind) = said.get("failed") {
            let words = said.all("words").map(str::to_owned).collect();
            return Err(Trouble::Failed { kind: kind.to_owned(), words });
        }
        if said.says("answer") && said.answer.is_none() {
            return Err(Trouble::Odd("what it answers makes no sense"));
        }
        if said.says("done") {
            return Ok(said);
        }
        let words = stderr.recv_timeout(LAST_WORDS).unwrap_or_default();
        let words = String::from_utf8_lossy(&words).into_owned();
        Err(match status.code() {
            Some(SSH_FAILED) => Trouble::Ssh(words),
            _ if said.says("cut") => Trouble::Shell(String::new()),
            _ if said.says("sh") => Trouble::Shell(words),
            _ => Trouble::of_another_shell(if words.trim().is_empty() {
                String::from_utf8_lossy(&stdout).into_owned()
            } else {
                words
            }),
        })
    }
}

/// Reads all of `stream` beside whatever else is done.
fn collect(stream: Option<impl Read + Send + 'static>, most: u64) -> Receiver<Vec<u8>> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut stream) = stream {
            let _ = stream.by_ref().take(most).read_to_end(&mut bytes);
            let _ = sender.send(bytes);
            // So that whoever says more is not held up.
            let _ = io::copy(&mut stream, &mut io::sink());
        }
    });
    receiver
}

/// What ssh wrote, and how it ended; `None` where it has not by then.
fn wait(ssh: &mut Child, stdout: &Receiver<Vec<u8>>, deadline: Instant) -> Option<(Vec<u8>, ExitStatus)> {
    let left = deadline.saturating_duration_since(Instant::now());
    let said = match stdout.recv_timeout(left) {
        Ok(said) => said,
        Err(RecvTimeoutError::Disconnected) => Vec::new(),
        Err(RecvTimeoutError::Timeout) => return None,
    };
    loop {
        match ssh.try_wait() {
            Ok(Some(status)) => return Some((said, status)),
            Ok(None) if Instant::now() < deadline => thread::sleep(PAUSE),
            Ok(None) | Err(_) => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::config::values::Port;
    use crate::deploy::ports::Ports;
    use crate::deploy::protocol::{NamedHost, WantedDaemon};

    #[test]
    fn what_a_login_prints_is_nobodys_answer() {
        let said = b"Welcome to node1!\npeermon-net system Linux x86_64\n\xff\npeermon-net kept\npeermon-net udp  a b\n$ \npeermon-net answer {\"ended\":true}\npeermon-net done\n";
        let said = RemoteReply::read(said);
        assert_eq!(said.get("system"), Some("Linux x86_64"));
        assert!(said.says("kept") && said.says("done") && !said.says("Welcome"));
        assert_eq!(said.all("udp").collect::<Vec<_>>(), [" a b"]);
        assert_eq!((said.get("kept"), &said.answer), (None, &Some(AgentAnswer::Ended(true))));
    }

    #[test]
    fn what_is_shown_of_a_request_has_no_key_in_it() {
        let ports = Ports { gossip: "13000".parse().unwrap(), client: "13002".parse().unwrap() };
        let wanted = WantedDaemon { ports, machines: String::new(), key: "5ec2e7".into(), files: String::new() };
        let request = RemoteRequest::new(&AgentRequest::Start(wanted), Duration::ZERO);
        assert!(request.script().contains(r#""key":"5ec2e7""#));
        assert!(!format!("{request:?}{request:#?}").contains("5ec2e7"));
    }

    #[test]
    fn a_session_that_hangs_is_given_up_after_its_time() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("ssh");
        fs::write(&program, "#!/bin/sh\necho peermon-net system Linux\nexec sleep 60\n").unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let reach = SshTransport { program: program.into(), args: Vec::new(), jobs: 1 };
        let begin = Instant::now();
        let asked =
            reach.ask(&"node1".parse().unwrap(), &RemoteRequest::new(&AgentRequest::Purge, Duration::from_millis(300)));
        assert!(matches!(asked, Err(Trouble::Silent(_))), "{asked:?}");
        assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
    }

    #[test]
    fn the_agent_reads_what_was_asked_however_much_it_is_and_whatever_is_in_it() {
        let home = tempfile::tempdir().unwrap();
        let bin = home.path().join("peermon/net/bin");
        fs::create_dir_all(&bin).unwrap();
        let program = bin.join("peermon");
        let lines = "[ \"$1\" != -v ] || exec echo peermon 2.0.0\ncat >\"${0%/*}/asked\"";
        fs::write(&program, format!("#!/bin/sh\n{lines}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        // More than what Linux takes as one argument, 128 KiB.
        let member = |n| NamedHost { name: format!("{n}{}", "n".repeat(50)), address: "'$(id)`\\\"\nEND\n".into() };
        let members = (0..3_000).map(member).collect();
        let request = RemoteRequest::new(
            &AgentRequest::Meet { client_port: Port::CLIENT, members, patience_seconds: 0 },
            Duration::ZERO,
        );
        let script = home.path().join("script");
        fs::write(&script, request.script().replacen(FIRST_LINE, "as_sent=yes", 1)).unwrap();
        let output = Command::new("sh").arg(&script).env("XDG_DATA_HOME", home.path()).output().unwrap();
        assert!(RemoteReply::read(&output.stdout).says("done"), "{output:?}");
        assert_eq!(fs::read_to_string(bin.join("asked")).unwrap(), request.question + "\n");
    }
}
