//! One host: a network namespace, a directory for all of the daemon's files, and the daemon while it runs.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use peermon::client::{Client, ClientError, DaemonLocation, DaemonSelector, HostTable};
use peermon::config::Environment;
use peermon::model::{DaemonStatus, HostView};

use super::daemon::Daemon;
use super::namespace::Namespace;

/// The place of `/run/sshd.pid` in the fake /proc.
const SSHD_PID_FILE: &str = "run/sshd.pid";

/// The fake metrics that a host reports.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Metrics {
    pub load: f64,
    pub cores: u32,
    pub memory_total_mib: u32,
    pub memory_available_mib: u32,
    pub uptime_seconds: u64,
}

/// One host of a lab.
#[derive(Debug)]
pub struct Host {
    pub name: String,
    /// The address at which peers reach the host.
    pub address: IpAddr,
    /// The subcommand, normally `daemon`.
    pub subcommand: Option<&'static str>,
    /// The daemon's arguments. The defaults are `-u -n 1`, `--name` and `--proc-root`.
    pub arguments: Vec<String>,
    /// The daemon's environment variables.
    pub env_vars: Vec<(String, String)>,
    /// A command prefix for the daemon, such as `unshare -m`.
    pub wrapper: Vec<String>,
    pub network: Namespace,
    pub dir: PathBuf,
    pub metrics: Metrics,
    daemon: Option<Daemon>,
    start_count: u32,
}

/// The binary under test. tests/run can select an installed one.
pub fn binary() -> PathBuf {
    env::var_os("PEERMON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_peermon").into(), PathBuf::from)
}

/// Adds `require_key = false` at the end of `[gossip]`, so that the lines before it keep their numbers.
fn allow_open_network(settings: &str) -> String {
    if settings.contains("require_key") {
        return settings.to_owned();
    }
    let Some(start) = settings.find("[gossip]") else { return format!("{settings}\n[gossip]\nrequire_key = false\n") };
    let end = settings[start..].find("\n[").map_or(settings.len(), |length| start + length);
    format!("{}\nrequire_key = false\n{}", &settings[..end], &settings[end..])
}

impl Host {
    /// Creates a host in `network` with its files in `dir`. No daemon is started.
    pub fn new(name: String, address: IpAddr, network: Namespace, dir: PathBuf, metrics: Metrics) -> Self {
        for subdir in ["config/peermon", "run", "proc"] {
            fs::create_dir_all(dir.join(subdir)).expect("the test directory is writable");
        }
        let mut host = Self {
            name,
            address,
            subcommand: Some("daemon"),
            arguments: Vec::new(),
            env_vars: Vec::new(),
            wrapper: Vec::new(),
            network,
            dir,
            metrics,
            daemon: None,
            start_count: 0,
        };
        host.set_metrics(metrics);
        fs::create_dir(host.proc_root().join("run")).expect("the test directory is writable");
        host.write_proc_file(SSHD_PID_FILE, "1\n");
        host.write_config("peermon.toml", "");
        let (name, proc_root) = (host.name.clone(), host.proc_root().display().to_string());
        host.add_args(&["-u", "-n", "1", "--name", &name, "--proc-root", &proc_root]);
        host
    }

    /// Appends to the daemon's arguments.
    pub fn add_args(&mut self, arguments: &[&str]) {
        self.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
    }

    /// Removes an option and its value from the daemon's arguments.
    pub fn remove_option(&mut self, option: &str) {
        let index = self.arguments.iter().position(|argument| argument == option).expect("the option is present");
        self.arguments.drain(index..index + 2);
    }

    /// Writes these metrics to the fake /proc.
    pub fn set_metrics(&mut self, metrics: Metrics) {
        self.metrics = metrics;
        let Metrics { load, cores, memory_total_mib, memory_available_mib, uptime_seconds } = metrics;
        let processors: String = (0..cores).map(|core| format!("processor\t: {core}\n\n")).collect();
        let memory = [("MemTotal", memory_total_mib), ("MemAvailable", memory_available_mib)]
            .map(|(field, mib)| format!("{field}: {} kB\n", u64::from(mib) << 10));
        self.write_proc_file("cpuinfo", &processors);
        self.write_proc_file("meminfo", &memory.concat());
        self.write_proc_file("uptime", &format!("{uptime_seconds}.00 0.00\n"));
        self.write_proc_file("loadavg", &format!("{load:.2} 0.00 0.00 1/100 1\n"));
    }

    /// Removes the pid file that makes the daemon assume an sshd, so that only real listeners count.
    pub fn remove_sshd_pid_file(&self) {
        fs::remove_file(self.proc_root().join(SSHD_PID_FILE)).expect("the file exists");
    }

    /// Changes only the load.
    pub fn set_load(&mut self, load: f64) {
        self.set_metrics(Metrics { load, ..self.metrics });
    }

    fn write_proc_file(&self, file: &str, text: &str) {
        // Rename, so that the daemon never reads a partial file.
        let [path, temp_path] = [file.to_owned(), format!("{file}.new")].map(|file| self.proc_root().join(file));
        fs::write(&temp_path, text).and_then(|()| fs::rename(temp_path, path)).expect("the test directory is writable");
    }

    /// The directory of the fake /proc.
    pub fn proc_root(&self) -> PathBuf {
        self.dir.join("proc")
    }

    /// The path of a config file, such as `machines.txt`.
    pub fn config_path(&self, file: &str) -> PathBuf {
        self.dir.join("config/peermon").join(file)
    }

    /// Writes a config file. The settings allow an open network, unless they mention `require_key`.
    pub fn write_config(&self, file: &str, text: &str) {
        let text = if file == "peermon.toml" { allow_open_network(text) } else { text.to_owned() };
        fs::write(self.config_path(file), text).expect("the test directory is writable");
    }

    /// Writes a config file that only its owner can read.
    pub fn write_secret(&self, file: &str, text: &str) {
        self.write_config(file, text);
        fs::set_permissions(self.config_path(file), Permissions::from_mode(0o600)).expect("the test owns the file");
    }

    /// Gives the daemon an `/etc` that contains only these files.
    pub fn mount_etc(&mut self, files: &[(&str, &str)]) {
        let etc = self.dir.join("etc");
        for (file, text) in files {
            let path = etc.join(file);
            fs::create_dir_all(path.parent().expect("the path has a parent")).expect("the test directory is writable");
            fs::write(path, text).expect("the test directory is writable");
        }
        self.mount(&etc, "/etc");
    }

    /// Bind-mounts `source` over `target` for the daemon only.
    pub fn mount(&mut self, source: &Path, target: &str) {
        let script = "mount --bind \"$0\" \"$1\" && shift && exec \"$@\"";
        let args = ["unshare", "--mount", "sh", "-c", script].map(str::to_owned);
        self.wrapper.extend(args);
        self.wrapper.extend([source.display().to_string(), target.to_owned()]);
    }

    /// The path of the daemon's client socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.join("run/peermon/1981.sock")
    }

    /// A command for `program` with only this host's environment. It hides the directory in /tmp of any detached
    /// daemon that the user runs on the real machine.
    pub fn program(&self, program: &Path) -> Command {
        let detached_dir = PathBuf::from(format!("/tmp/peermon-{}", nix::unistd::geteuid()));
        let mut command = if detached_dir.exists() {
            let mut hidden = Command::new("unshare");
            hidden
                .args(["--mount", "sh", "-c", "mount -t tmpfs none \"$0\" && exec \"$@\""])
                .arg(detached_dir)
                .arg(program);
            hidden
        } else {
            Command::new(program)
        };
        command
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap_or_default())
            .env("XDG_CONFIG_HOME", self.dir.join("config"))
            .env("XDG_RUNTIME_DIR", self.dir.join("run"))
            .env("XDG_STATE_HOME", self.dir.join("state"))
            .envs(self.env_vars.iter().cloned())
            .current_dir(&self.dir);
        command
    }

    /// The command that starts the daemon. The daemon dies with the thread that spawns it.
    pub fn daemon_command(&self) -> Command {
        let mut command = self.program(Path::new("setpriv"));
        command.args(["--pdeathsig", "KILL", "--"]).args(&self.wrapper).arg(binary());
        command.args(self.subcommand).args(&self.arguments);
        command
    }

    /// Starts the daemon.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} is already running", self.name);
        let command = self.daemon_command();
        self.start_count += 1;
        let [stdout, log] = ["out", "log"].map(|file| self.dir.join(format!("{file}.{}", self.start_count)));
        self.daemon = Some(self.network.within(|| Daemon::start(command, &stdout, &log)));
    }

    /// The running daemon.
    pub fn daemon(&mut self) -> &mut Daemon {
        self.daemon.as_mut().expect("the daemon has been started")
    }

    /// Kills the daemon, so that it cannot announce its departure.
    pub fn kill(&mut self) {
        self.daemon = None;
    }

    /// Whether the test has started the daemon and not killed it.
    pub fn is_running(&self) -> bool {
        self.daemon.is_some()
    }

    /// The concatenated logs of all daemons started on this host.
    pub fn log(&self) -> String {
        self.read_outputs("log")
    }

    /// Checks that the log contains `text`.
    pub fn has_logged(&self, text: &str) -> Result<(), String> {
        let log = self.log();
        if log.contains(text) { Ok(()) } else { Err(format!("no '{text}' in\n{log}")) }
    }

    /// The concatenated stdout of all daemons started on this host, which should be empty.
    pub fn stdout(&self) -> String {
        self.read_outputs("out")
    }

    fn read_outputs(&self, file: &str) -> String {
        let files = (1..=self.start_count).map(|number| self.dir.join(format!("{file}.{number}")));
        files.map(|file| fs::read_to_string(file).unwrap_or_default()).collect()
    }

    /// A connection to the daemon.
    pub fn client(&self) -> Result<Client, ClientError> {
        Client::connect(&DaemonSelector::At(DaemonLocation::Socket(self.socket())), &Environment::default())
    }

    /// The daemon's host table.
    pub fn table(&self) -> Result<HostTable, ClientError> {
        self.client()?.hosts()
    }

    /// The daemon's status.
    pub fn status(&self) -> Result<DaemonStatus, ClientError> {
        self.client()?.status()
    }

    /// Checks that the daemon's status satisfies `condition`.
    pub fn check_status(&self, condition: impl FnOnce(&DaemonStatus) -> bool) -> Result<(), String> {
        let status = self.status().map_err(|error| error.to_string())?;
        if condition(&status) { Ok(()) } else { Err(format!("{status:?}")) }
    }

    /// The names of the hosts that the daemon lists as available.
    pub fn available_hosts(&self) -> Result<BTreeSet<String>, ClientError> {
        let table = self.table()?;
        Ok(table.hosts.iter().filter(|host| host.is_available()).map(|host| host.name.to_string()).collect())
    }

    /// The daemon's row for host `name`. If there are several incarnations, the newest one.
    pub fn view_of(&self, name: &str) -> Option<HostView> {
        let hosts = self.table().ok()?.hosts.into_iter();
        hosts.filter(|host| host.name.as_str() == name).min_by_key(|host| host.age_hundredths)
    }

    /// The sender of the last datagram that the daemon rejected for `reason`.
    pub fn last_rejected_sender(&self, reason: &str) -> Option<IpAddr> {
        let rejects = self.status().ok()?.rejects;
        rejects.into_iter().find(|reject| reject.reason == reason)?.last_sender
    }

    /// Runs `peermon` with these arguments on this host.
    pub fn run(&self, args: &[&str]) -> Output {
        let mut command = self.program(&binary());
        command.args(args);
        self.output(command)
    }

    /// Runs the daemon's command line and waits for it to exit.
    pub fn run_daemon(&self) -> Output {
        let mut command = self.program(Path::new("timeout"));
        command
            .args(["-s", "KILL", "10"])
            .args(&self.wrapper)
            .arg(binary())
            .args(self.subcommand)
            .args(&self.arguments);
        self.output(command)
    }

    fn output(&self, mut command: Command) -> Output {
        self.network.within(|| command.stdin(Stdio::null()).output()).expect("the command can be run")
    }
}
