//! A small network of loopback hosts, and the jobs that a test starts on it.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::command::Outcome;
use crate::support::daemon::Host;
use crate::support::orphans;
use crate::support::process::Process;
use crate::support::scratch::executable_tempdir;
use crate::support::wait::{ensure, eventually};

/// Hosts named node1, node2 and so on. Jobs are submitted on node1.
pub struct Cluster {
    pub hosts: Vec<Host>,
    /// The working directory of callers, which every host can reach, as on a shared file system.
    pub directory: TempDir,
}

impl Cluster {
    /// Starts one host for each entry, with that many GPUs, and waits until node1 can use them all.
    pub fn start(gpus: &[usize]) -> Self {
        orphans::ensure_reaper();

        let hosts: Vec<Host> = gpus.iter().map(|count| Host::new().with_gpus(*count)).collect();
        let seed = hosts[0].address;
        let mut hosts: Vec<Host> = hosts.into_iter().map(|host| host.with_seed(seed)).collect();
        let names: Vec<String> = (1..=hosts.len()).map(|number| format!("node{number}")).collect();
        // The names do not resolve, so they must be listed to be trusted.
        hosts[0].write(".config/peermon/peermon.toml", "[ssh]\nnames = ['node*']\n");
        hosts[0].install_ssh(names.iter().map(String::as_str).zip(&hosts));
        for (host, name) in hosts.iter_mut().zip(&names) {
            host.install_sshd("");
            host.start(name);
        }
        if !super::USES_SSH_TO_OWN_HOST {
            hosts[0].use_ssh_only_for_other_hosts(&names[0]);
        }

        let cluster = Self { hosts, directory: executable_tempdir() };
        cluster.hosts[0].wait_until("query", |stdout| stdout.lines().count() == gpus.len());
        if gpus.iter().any(|count| *count > 0) {
            cluster.wait_for_free_gpus(gpus.iter().sum());
        }
        cluster
    }

    /// Builds `peermon ARGUMENTS --`, to which the test adds the job's command.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = self.hosts[0].job_command(&format!("{arguments} --no-probe --"));
        command.current_dir(&self.directory);
        command
    }

    /// Builds `peermon ARGUMENTS -- sh -c SCRIPT`.
    pub fn shell(&self, arguments: &str, script: &str) -> Command {
        let mut command = self.command(arguments);
        command.args(["sh", "-c", script]);
        command
    }

    #[track_caller]
    pub fn run(&self, arguments: &str, script: &str) -> Outcome {
        Caller::spawn(self.shell(arguments, script).stdin(Stdio::null())).finish()
    }

    /// Starts a job whose stdin stays open until `Caller::finish`.
    pub fn spawn(&self, arguments: &str, script: &str) -> Caller {
        Caller::spawn(self.shell(arguments, script).stdin(Stdio::piped()))
    }

    #[track_caller]
    pub fn wait_for_free_gpus(&self, count: usize) {
        self.hosts[0].wait_until("query --all --output csv --fields gpus_free", |stdout| {
            stdout.lines().filter_map(|line| line.parse::<usize>().ok()).sum::<usize>() == count
        });
    }
}

/// A running `peermon` command whose output goes to files.
pub struct Caller {
    pub process: Process,
    output: TempDir,
}

impl Caller {
    pub fn spawn(command: &mut Command) -> Self {
        let output = tempfile::tempdir().unwrap();
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| File::create(output.path().join(name)).unwrap());
        Self { process: Process(command.stdout(stdout).stderr(stderr).spawn().unwrap()), output }
    }

    /// The bytes written so far to `stream`, which is "stdout" or "stderr".
    pub fn bytes(&self, stream: &str) -> Vec<u8> {
        fs::read(self.output.path().join(stream)).unwrap()
    }

    pub fn text(&self, stream: &str) -> String {
        String::from_utf8_lossy(&self.bytes(stream)).into_owned()
    }

    /// Waits until `stream` has `count` complete lines that contain `text`, and returns them.
    #[track_caller]
    pub fn wait_for_lines(&self, stream: &str, text: &str, count: usize) -> Vec<String> {
        eventually(|| {
            let output = self.text(stream);
            let complete = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            let lines: Vec<String> = complete.filter(|line| line.contains(text)).map(str::to_owned).collect();
            let (stdout, stderr) = (self.text("stdout"), self.text("stderr"));
            ensure(lines.len() >= count, format_args!("no '{text}' in {stream}:\n{stdout}{stderr}")).map(|()| lines)
        })
    }

    /// Waits for the first line of stdout.
    #[track_caller]
    pub fn first_line(&self) -> String {
        self.wait_for_lines("stdout", "", 1).remove(0)
    }

    /// Closes stdin and waits for the command to exit.
    #[track_caller]
    pub fn finish(&mut self) -> Outcome {
        self.process.0.stdin = None;
        let code = self.process.wait();
        Outcome::new(self.text("stdout"), self.text("stderr"), code)
    }
}

/// Waits until the process whose id is the last word of `line` has ended.
#[track_caller]
pub fn wait_until_ended(line: &str) {
    let pid: u32 = line.rsplit(' ').next().unwrap().parse().unwrap();
    // A zombie has an empty command line.
    let has_ended = || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty();
    eventually(|| ensure(has_ended(), format_args!("process {pid} is still running")));
}
