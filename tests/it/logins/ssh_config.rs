//! `peermon ssh-config`: its changes to `~/.ssh`, and how the real ssh applies them with a fake daemon.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use peermon::facts::{Drain, HostFacts};
use peermon::model::HostView;
use peermon::wire::client::Placement;

use crate::command::{Outcome, Sandbox, check_failure};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, host_with_load, stray_load_lab};
use crate::skip;

/// A user's home directory.
struct Home {
    sandbox: Sandbox,
}

impl Home {
    /// `install` asks ssh about the alias. A wrapper makes ssh read this home's configuration and known hosts instead of
    /// the account's.
    fn new() -> Self {
        let sandbox = Sandbox::new();
        let known_hosts = r#"-o "UserKnownHostsFile=\"$HOME/known_hosts\"" -o GlobalKnownHostsFile=/dev/null"#;
        sandbox.write_script("home-ssh", &format!(r#"exec ssh -F "$HOME/.ssh/config" {known_hosts} "$@""#));
        Self { sandbox }
    }

    /// Creates a home with this `~/.ssh/config`.
    fn with_config(text: &[u8]) -> Self {
        let home = Self::new();
        fs::create_dir(home.ssh_path("")).unwrap();
        fs::write(home.config_path(), text).unwrap();
        fs::set_permissions(home.config_path(), Permissions::from_mode(0o640)).unwrap();
        home
    }

    /// Runs `ssh-config install` with these arguments. Returns `None` if ssh is missing and the test is skipped.
    fn install_or_skip(self, arguments: &str) -> Option<Self> {
        if Command::new("ssh").arg("-V").stderr(Stdio::null()).status().is_err() {
            skip::because("ssh is not installed");
            return None;
        }
        self.run_ssh_config(&format!("install {arguments}"));
        Some(self)
    }

    fn ssh_path(&self, path: &str) -> PathBuf {
        self.sandbox.home.path().join(".ssh").join(path)
    }

    fn config_path(&self) -> PathBuf {
        self.ssh_path("config")
    }

    fn try_ssh_config(&self, arguments: &str) -> Outcome {
        let mut command = self.sandbox.peermon(&format!("ssh-config {arguments}"));
        command.env("PEERMON_SSH", self.sandbox.home.path().join("home-ssh")).output().unwrap().into()
    }

    #[track_caller]
    fn run_ssh_config(&self, arguments: &str) {
        let outcome = self.try_ssh_config(arguments);
        let silent_success = Outcome { stdout: String::new(), stderr: String::new(), code: Some(0) };
        assert_eq!(outcome, silent_success, "{arguments}");
    }

    /// Returns an `ssh` command for this home. It needs `-F` because ssh ignores `$HOME`.
    fn ssh_command(&self, daemon: &FakeDaemon, arguments: &str) -> Command {
        let mut ssh = self.sandbox.program("ssh", "-F");
        ssh.arg(self.config_path()).args(arguments.split(' ')).env("PEERMON_SOCKET", daemon.socket());
        ssh
    }

    /// Runs [`Self::ssh_command`].
    fn run_ssh(&self, daemon: &FakeDaemon, arguments: &str) -> Outcome {
        self.ssh_command(daemon, arguments).output().unwrap().into()
    }

    /// Returns the path and contents of every file in `~/.ssh`.
    fn files(&self) -> BTreeSet<(PathBuf, Vec<u8>)> {
        let (mut files, mut pending_dirs) = (BTreeSet::new(), vec![self.ssh_path("")]);
        while let Some(dir) = pending_dirs.pop() {
            for entry in fs::read_dir(dir).into_iter().flatten().map(Result::unwrap) {
                if entry.file_type().unwrap().is_dir() {
                    pending_dirs.push(entry.path());
                } else {
                    files.insert((entry.path(), fs::read(entry.path()).unwrap()));
                }
            }
        }
        files
    }
}

/// The major and minor version of `ssh`, which describes itself like "OpenSSH_8.4p1 Debian-5".
fn openssh_version() -> (u32, u32) {
    let description = Outcome::from(Command::new("ssh").arg("-V").output().unwrap()).stderr;
    let mut numbers = description.split(|letter: char| !letter.is_ascii_digit()).filter_map(|part| part.parse().ok());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

/// Extracts the address and the host key alias from the output of `ssh -G`.
fn resolved_destination(output: &str) -> (String, String) {
    let value = |keyword: &str| {
        let setting = output.lines().find_map(|line| line.strip_prefix(keyword)?.strip_prefix(' '));
        setting.unwrap_or_default().to_owned()
    };
    (value("hostname"), value("hostkeyalias"))
}

const HOST_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// A home with this ssh configuration, whose known-hosts file has a key for `known_names`.
fn home_knowing(config: &str, known_names: &str) -> Home {
    let home = Home::with_config(config.as_bytes());
    fs::write(home.sandbox.home.path().join("known_hosts"), format!("{known_names} {HOST_KEY}\n")).unwrap();
    home
}

#[test]
fn new_alias_refuses_name_in_use() {
    for (config, known_names, host) in [
        ("Host lab\n HostName h003\n", "other", "h003"),
        ("Host lab\n HostName lab.example.edu\n", "lab.example.edu", "lab.example.edu"),
        ("HostName %h.example.edu\n", "LAB.example.edu,192.0.2.1", "lab.example.edu"),
        ("Host lab\n Port 2222\n", "[lab]:2222", "known host lab"),
        ("Host lab\n HostKeyAlias box\n", "box", "known host lab"),
        ("", "lab", "known host lab"),
        ("", "|1|MDEyMzQ1Njc4OWFiY2RlZmdoaWo=|6Fckj5pt4DVq4LAGvghLmMyNhHU=", "known host lab"),
    ] {
        let Some(home) = home_knowing(config, known_names).install_or_skip("--name free") else { return };
        let files = home.files();
        check_failure(&home.try_ssh_config("install"), 2, host, "--name");
        assert_eq!(home.files(), files);
    }
}

#[test]
fn new_alias_accepts_unused_name() {
    for (config, known_names) in [
        ("Host lab\n User ada\n Port 2222\n", "lab2,lab.example.edu"),
        ("HostName %h.example.edu\n", "node1.example.edu"),
        ("HostName %h.example.edu\n", "*.example.edu"),
        ("HostKeyAlias cluster\n", "cluster"),
        ("", "@cert-authority lab"),
    ] {
        let Some(home) = home_knowing(config, known_names).install_or_skip("") else { return };
        for arguments in ["install --sticky", "remove", "install"] {
            home.run_ssh_config(arguments);
        }
    }
}

#[test]
fn installed_alias_keeps_its_name() {
    let Some(home) = home_knowing("", "other").install_or_skip("") else { return };
    fs::write(home.sandbox.home.path().join("known_hosts"), format!("lab {HOST_KEY}\n")).unwrap();
    home.run_ssh_config("install --sticky");
}

#[test]
fn alias_outlives_its_program() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    let daemon = FakeDaemon::with_hosts(vec![host("idle")]);
    let drop_in = home.ssh_path("peermon/lab.conf");
    let program = fs::canonicalize(crate::command::binary()).unwrap();
    let text = fs::read_to_string(&drop_in).unwrap();
    fs::write(&drop_in, text.replace(program.to_str().unwrap(), "/nonexistent/peermon")).unwrap();

    // This PATH has no peermon, whatever the machine has installed.
    let bin = home.sandbox.home.path().join("only");
    fs::create_dir(&bin).unwrap();
    let search_path = std::env::var_os("PATH").unwrap();
    for tool in ["sh", "ssh", "mv"] {
        let mut paths = std::env::split_paths(&search_path).map(|dir| dir.join(tool));
        symlink(paths.find(|path| path.exists()).unwrap(), bin.join(tool)).unwrap();
    }
    let run_ssh = || Outcome::from(home.ssh_command(&daemon, "-G lab").env("PATH", &bin).output().unwrap());

    let outcome = run_ssh();
    assert!(outcome.stderr.contains("repeat its peermon ssh-config install"), "{outcome:?}");

    symlink(program, bin.join("peermon")).unwrap();
    let outcome = run_ssh();
    assert_eq!(resolved_destination(&outcome.stdout).1, "idle", "{outcome:?}");
    assert!(!outcome.stderr.contains("peermon"), "{outcome:?}");
}

#[test]
fn new_alias_must_not_hide_a_member() {
    let collector = HostView { collector: true, ..host("gate") };
    let daemon = FakeDaemon::with_hosts(vec![host("h003.lab.test"), collector]);
    let options = |name: &str| format!("install --name {name} --socket {}", daemon.socket().display());
    let home = Home::new();

    for name in ["h003", "H003", "h003.lab.test"] {
        check_failure(&home.try_ssh_config(&options(name)), 2, "jobs of h003.lab.test", "--name");
        assert_eq!(home.files(), BTreeSet::new());
    }
    check_failure(&home.try_ssh_config(&options("gate")), 2, "jobs of gate", "--name");
    home.run_ssh_config(&options("h003.other.test"));

    // An alias that was installed without a daemon can be changed and removed.
    home.run_ssh_config("install --name h003");
    home.run_ssh_config(&options("h003 --sticky"));
    home.run_ssh_config("remove --name h003");
}

#[test]
fn install_prepends_include_and_is_idempotent() {
    let text = b"# my settings\n\nHost old\xe9\n    Port 7\n";
    let home = Home::with_config(text);
    home.run_ssh_config("install --name lab -c");
    let config = fs::read(home.config_path()).unwrap();
    let first_line_end = config.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    assert_eq!(
        (&config[first_line_end..], fs::metadata(home.config_path()).unwrap().mode() & 0o7777),
        (&text[..], 0o640)
    );
    assert!(
        config.starts_with(b"Include \"") && config[..first_line_end].ends_with(b"/.ssh/peermon/*.conf\"\n"),
        "{config:?}"
    );
    assert_eq!(fs::read(home.ssh_path("config.before-peermon")).unwrap(), text);
    let drop_in = fs::read_to_string(home.ssh_path("peermon/lab.conf")).unwrap();
    assert!(drop_in.contains("\nMatch originalhost lab exec \"") && drop_in.contains(" '-c'\"\n"), "{drop_in}");

    let (files, change_time) = (home.files(), fs::metadata(home.config_path()).unwrap().ctime_nsec());
    home.run_ssh_config("install --name lab -c");
    assert_eq!((home.files(), fs::metadata(home.config_path()).unwrap().ctime_nsec()), (files, change_time));
    home.run_ssh_config("install --name lab -m");
    assert_eq!(fs::read(home.config_path()).unwrap(), config);
    assert!(fs::read_to_string(home.ssh_path("peermon/lab.conf")).unwrap().contains(" '-m'\"\n"));
}

/// Installs and removes, then checks that exactly the original files remain.
#[track_caller]
fn check_remove_restores_files(home: &Home, install: &[&str], remove: &[&str]) {
    let before = home.files();
    for line in install {
        home.run_ssh_config(line);
    }
    assert_ne!(home.files(), before);
    for line in remove {
        home.run_ssh_config(line);
    }
    assert_eq!(home.files(), before);
    assert!(!home.ssh_path("peermon").exists());
}

#[test]
fn remove_command_undoes_install_command() {
    check_remove_restores_files(&Home::new(), &["install"], &["remove"]);
    check_remove_restores_files(&Home::with_config(b"Host *\n  User ada"), &["install"], &["remove", "remove"]);
    let two_installs = ["install", "install --name bigmem -m"];
    check_remove_restores_files(
        &Home::with_config(b"Host *\n"),
        &two_installs,
        &["remove --name lab", "remove --name bigmem"],
    );
    check_remove_restores_files(&Home::with_config(b"Host *\n"), &two_installs, &["remove"]);
}

#[test]
fn removing_one_alias_keeps_others() {
    let home = Home::new();
    home.run_ssh_config("install");
    home.run_ssh_config("install --name bigmem -m");
    home.run_ssh_config("remove --name lab");
    assert!(home.ssh_path("peermon/bigmem.conf").exists() && !home.ssh_path("peermon/lab.conf").exists());
    assert!(fs::read_to_string(home.config_path()).unwrap().starts_with("Include "));
}

#[test]
fn removing_unknown_alias_is_reported() {
    let home = Home::new();
    let outcome = home.sandbox.run("ssh-config remove --name lba");
    assert!(outcome.code == Some(0) && outcome.stderr.contains("no alias named 'lba'"), "{outcome:?}");
    home.run_ssh_config("install");
    let before = home.files();
    let outcome = home.sandbox.run("ssh-config remove --name lba");
    assert!(outcome.code == Some(1) && outcome.stderr.contains("installed aliases: lab"), "{outcome:?}");
    assert_eq!(home.files(), before);
}

#[test]
fn remove_command_keeps_later_user_edits() {
    let home = Home::with_config(b"Host *\n");
    home.run_ssh_config("install");
    let mut text = fs::read_to_string(home.config_path()).unwrap();
    text += "    User ada\n";
    fs::write(home.config_path(), text).unwrap();
    home.run_ssh_config("remove");
    assert_eq!(fs::read_to_string(home.config_path()).unwrap(), "Host *\n    User ada\n");
    assert_eq!(fs::read_to_string(home.ssh_path("config.before-peermon")).unwrap(), "Host *\n");
}

#[test]
fn symlinked_config_stays_symlink() {
    let home = Home::new();
    fs::create_dir(home.ssh_path("")).unwrap();
    let dotfile = home.sandbox.home.path().join("dotfile");
    fs::write(&dotfile, "Host *\n").unwrap();
    symlink(&dotfile, home.config_path()).unwrap();
    home.run_ssh_config("install");
    assert!(fs::read_to_string(&dotfile).unwrap().starts_with("Include "));
    home.run_ssh_config("remove");
    assert_eq!(fs::read_to_string(&dotfile).unwrap(), "Host *\n");
    assert!(fs::symlink_metadata(home.config_path()).unwrap().is_symlink());
}

#[test]
fn installed_files_are_private() {
    let home = Home::new();
    home.run_ssh_config("install");
    for (path, mode) in [("", 0o700), ("config", 0o600), ("peermon", 0o700), ("peermon/picks", 0o700)] {
        assert_eq!(fs::metadata(home.ssh_path(path)).unwrap().mode() & 0o777, mode, "{path}");
    }
    assert_eq!(fs::metadata(home.ssh_path("peermon/lab.conf")).unwrap().mode() & 0o022, 0);
}

#[test]
fn invalid_install_options_leave_files_unchanged() {
    for (arguments, code, message) in [
        ("install --name -x", 2, "'-x'"),
        ("install --name *", 2, "only letters, digits"),
        ("install --policy cpu -m", 2, "--policy"),
        ("install --explain", 2, "--explain cannot"),
        ("install --socket here.sock", 2, "is a relative path"),
        ("install --socket /run/a%b.sock", 2, "cannot be used in an ssh_config file"),
        ("install -n 0", 2, "positive integer"),
    ] {
        let home = Home::with_config(b"Host *\n");
        let before = home.files();
        check_failure(&home.sandbox.run(&format!("ssh-config {arguments}")), code, message, "");
        assert_eq!(home.files(), before, "{arguments}");
    }
    let home = Home::new();
    fs::create_dir_all(home.config_path()).unwrap();
    check_failure(&home.sandbox.run("ssh-config install"), 1, "cannot change", "check the permissions");
}

#[test]
fn ssh_alias_resolves_to_best_host() {
    let Some(home) = Home::with_config(b"Host lab\n    User bob\n").install_or_skip("--no-probe") else { return };
    let daemon =
        FakeDaemon::with_hosts(vec![host_with_load("idle", 0.0, 8, 64), host_with_load("crowded", 24.0, 8, 64)]);
    let outcome = home.run_ssh(&daemon, "-G lab");
    assert_eq!(
        resolved_destination(&outcome.stdout),
        (host("idle").address.to_string(), "idle".to_owned()),
        "{outcome:?}"
    );
    assert!(outcome.stdout.lines().any(|line| line == "user bob"), "the alias keeps its other settings: {outcome:?}");
    let outcome = home.run_ssh(&daemon, "-G other");
    assert_eq!(resolved_destination(&outcome.stdout), ("other".to_owned(), String::new()));
    assert_eq!(daemon.placements(), [], "ssh -G must not record a placement");
}

#[test]
fn alias_counts_stray_load_as_users() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    let outcome = home.run_ssh(&FakeDaemon::with_hosts(stray_load_lab()), "-G lab");
    assert_eq!(resolved_destination(&outcome.stdout).1, "stray", "{outcome:?}");
}

#[test]
fn alias_respects_ssh_names_setting() {
    let Some(home) = Home::with_config(b"Host vm-*\n    ForwardAgent yes\n    StrictHostKeyChecking no\n")
        .install_or_skip("--no-probe")
    else {
        return;
    };
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("vm-7", 0.0, 8, 64), host_with_load("node1", 24.0, 8, 64)]);
    // Host blocks match the typed alias, not the name that the chosen host reports.
    let outcome = home.run_ssh(&daemon, "-G lab");
    assert_eq!(resolved_destination(&outcome.stdout).1, "vm-7", "{outcome:?}");
    assert!(outcome.stdout.contains("\nforwardagent no\n"), "{outcome:?}");
    assert!(!outcome.stdout.contains("\nstricthostkeychecking false\n"), "{outcome:?}");
    let dir = home.sandbox.home.path().join(".config/peermon");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("peermon.toml"), "[ssh]\nnames = [\"node*\"]\n").unwrap();
    let outcome = home.run_ssh(&daemon, "-G lab");
    assert_eq!(resolved_destination(&outcome.stdout).1, "node1", "{outcome:?}");
    assert!(outcome.stderr.contains("skipped vm-7: not listed in [ssh] names"), "{outcome:?}");
}

#[test]
fn alias_connection_records_exactly_one_pending_job() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    // With CanonicalizeHostname, ssh reads its configuration twice. The port is closed.
    let row = HostView { address: [127, 0, 0, 1].into(), ..host_with_load("idle", 0.0, 8, 64) };
    let daemon = FakeDaemon::with_hosts(vec![row.clone()]);
    let args = "-o CanonicalizeHostname=always -o BatchMode=yes -p 1 lab true";
    let outcome = home.run_ssh(&daemon, args);
    assert!(outcome.stderr.contains("connect to host 127.0.0.1 port 1"), "{outcome:?}");
    assert_eq!(daemon.placements(), [Placement { id: row.id, count: 1 }]);
}

#[test]
fn plain_alias_keeps_its_host() {
    // ssh fails to connect, because port 1 is closed. The choice is recorded before that.
    let lab = |idle: &str, busy: &str| {
        let row = |name, load| HostView { address: [127, 0, 0, 1].into(), ..host_with_load(name, load, 8, 64) };
        vec![row(idle, 0.0), row(busy, 6.0)]
    };
    for (options, second_host) in [
        ("", "first"),
        ("--sticky", "first"),
        ("--sticky -c", "first"),
        ("--no-sticky", "second"),
        ("-c", "second"),
        ("--cores 2", "second"),
    ] {
        let Some(home) = Home::new().install_or_skip(&format!("--no-probe {options}")) else { return };
        let daemon = FakeDaemon::with_hosts(lab("first", "second"));
        home.run_ssh(&daemon, "-o BatchMode=yes -p 1 lab true");

        daemon.set_behavior(Behavior::Table(Box::new(table(lab("second", "first")))));
        let outcome = home.run_ssh(&daemon, "-G lab");
        assert_eq!(resolved_destination(&outcome.stdout).1, second_host, "{options}: {outcome:?}");
    }
}

#[test]
fn no_sticky_stores_no_option() {
    let home = Home::new();
    home.run_ssh_config("install --no-sticky");
    let drop_in = fs::read_to_string(home.ssh_path("peermon/lab.conf")).unwrap();
    assert!(!drop_in.contains("sticky'"), "{drop_in}");
    assert_eq!(home.try_ssh_config("install --no-sticky --sticky").code, Some(2));
}

#[test]
fn ssh_alias_warns_if_no_host_is_chosen() {
    let Some(home) = Home::new().install_or_skip("") else { return };
    let daemon = FakeDaemon::with_hosts(vec![host("idle")]);
    let mut ssh = home.ssh_command(&daemon, "-G lab");
    let outcome: Outcome = ssh.env("PEERMON_SOCKET", "/nowhere").output().unwrap().into();
    assert_eq!((resolved_destination(&outcome.stdout), outcome.code), (("lab".to_owned(), String::new()), Some(0)));
    assert!(outcome.stderr.contains("no daemon answers"), "{outcome:?}");
    assert!(outcome.stderr.contains("; ssh will use the literal host name lab\n"), "{outcome:?}");
    let collector_only = FakeDaemon::with_hosts(vec![HostView { collector: true, ..host("watcher") }]);
    let outcome = home.run_ssh(&collector_only, "-G lab");
    assert_eq!((resolved_destination(&outcome.stdout).0.as_str(), outcome.code), ("lab", Some(0)));
    assert!(outcome.stderr.contains("no host is eligible"), "{outcome:?}");
}

#[test]
fn concurrent_ssh_processes_get_consistent_host_choices() {
    let Some(home) = Home::new().install_or_skip("-r --no-probe") else { return };
    if openssh_version() < (8, 7) {
        return skip::because("OpenSSH before 8.7 fails if a file that Include has listed disappears");
    }
    let rows: Vec<HostView> = (0..40).map(|number| host(&format!("node{number}"))).collect();
    let pairs: BTreeSet<_> = rows.iter().map(|row| (row.address.to_string(), row.name.to_string())).collect();
    let daemon = FakeDaemon::with_hosts(rows);
    let start = |_| home.ssh_command(&daemon, "-G lab").stdout(Stdio::piped()).spawn().unwrap();
    let running: Vec<_> = (0..16).map(start).collect();
    let mut chosen = BTreeSet::new();
    for ssh in running {
        let outcome: Outcome = ssh.wait_with_output().unwrap().into();
        let pair = resolved_destination(&outcome.stdout);
        assert!(pairs.contains(&pair), "{pair:?} do not belong to the same host: {outcome:?}");
        chosen.insert(pair);
    }
    assert!(chosen.len() > 4, "each process must choose independently: {chosen:?}");
}

#[test]
fn stale_host_choice_files_are_removed() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    let daemon = FakeDaemon::with_hosts(vec![host("idle")]);
    let foreign_pick = home.ssh_path("peermon/picks/lab:another-machine:1.1");
    fs::write(&foreign_pick, "").unwrap();
    fs::set_permissions(&foreign_pick, Permissions::from_mode(0o600)).unwrap();
    let written_at = fs::metadata(&foreign_pick).unwrap().modified().unwrap();
    home.run_ssh(&daemon, "-G lab");

    // A file is stale if it is over 5 s older than the newest, which a slow machine may take that long to write.
    let used_picks = || fs::read_dir(home.ssh_path("peermon/picks/read")).unwrap();
    let newest_at = used_picks().map(|pick| pick.unwrap().metadata().unwrap().modified().unwrap()).max().unwrap();
    let is_stale = newest_at > written_at + Duration::from_secs(5);
    assert_eq!(foreign_pick.exists(), !is_stale, "until then, its owner may still read it");

    Command::new("touch").args(["-d", "10 seconds ago"]).arg(&foreign_pick).status().unwrap();
    home.run_ssh(&daemon, "-G lab");
    assert!(!foreign_pick.exists());
    home.run_ssh(&daemon, "-G lab");
    let unused_picks = fs::read_dir(home.ssh_path("peermon/picks")).unwrap().flatten();
    assert_eq!(unused_picks.filter(|entry| entry.path().is_file()).count(), 0);
    assert_eq!(used_picks().count(), 1, "the pick file of an exited ssh must be removed");
}

#[test]
fn ssh_alias_ignores_other_processes_host_choices() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    let stale = "Match originalhost lab exec \"exec sh -c 'read s </proc/$PPID/stat; set -- $s; shift 21; test $PPID.$1 = 1.1'\"\n    HostName 192.0.2.1\n";
    let path: &Path = &home.ssh_path("peermon/picks/lab:1.1");
    fs::write(path, stale).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    let daemon = FakeDaemon::with_hosts(vec![HostView { collector: true, ..host("watcher") }]);
    let outcome = home.run_ssh(&daemon, "-G lab");
    assert_eq!(resolved_destination(&outcome.stdout).0, "lab", "{outcome:?}");
}

/// Runs a Python script that parses the ssh configuration itself, with the path as its argument. Returns `None` if
/// Python or a module is missing.
fn run_config_parser(python: &str, home: &Home, daemon: &FakeDaemon) -> Option<Outcome> {
    let mut command = home.sandbox.program("/usr/bin/python3", "-W ignore -c");
    command.arg(python).arg(home.config_path()).env("PEERMON_SOCKET", daemon.socket()).env("SHELL", "/bin/sh");
    let outcome: Outcome = command.output().ok()?.into();
    (!outcome.stderr.contains("ModuleNotFoundError")).then_some(outcome)
}

/// paramiko ignores Include, so it is given the included file directly. Editors that use npm's ssh-config run
/// `Match exec` commands as the last script does.
const CONFIG_PARSERS: [(&str, &str); 3] = [
    (
        "paramiko",
        "import glob, sys, paramiko, invoke
text = open(sys.argv[1]).read() + open(glob.glob(sys.argv[1][:-6] + 'peermon/*.conf')[0]).read()
print(paramiko.SSHConfig.from_text(text).lookup('lab')['hostname'])",
    ),
    (
        "asyncssh",
        "import sys, asyncssh
print(asyncssh.SSHClientConnectionOptions(config=[sys.argv[1]], host='lab').config.get('Hostname', 'lab'))",
    ),
    (
        "an editor",
        r#"import re, subprocess, sys
drop_in = open(sys.argv[1][:-6] + 'peermon/lab.conf').read()
command = re.search('exec "(.*)"', drop_in).group(1)
print('lab' if subprocess.run(command, shell=True).returncode else 'picked')"#,
    ),
];

#[test]
fn third_party_config_parsers_trigger_no_host_selection() {
    let home = Home::with_config(b"Host *\n    User ada\n");
    home.run_ssh_config("install --no-probe");
    let daemon = FakeDaemon::with_hosts(vec![host("idle")]);
    for (name, python) in CONFIG_PARSERS {
        let Some(outcome) = run_config_parser(python, &home, &daemon) else {
            skip::because(&format!("{name} is not installed"));
            continue;
        };
        let expected = Outcome { stdout: "lab\n".into(), stderr: String::new(), code: Some(0) };
        assert_eq!(outcome, expected, "{name}");
        assert_eq!(daemon.placements(), [], "{name}");
        assert_eq!(fs::read_dir(home.ssh_path("peermon/picks")).unwrap().count(), 0, "{name}");
    }
}

#[test]
fn ssh_control_command_records_no_pending_job() {
    let Some(home) = Home::new().install_or_skip("") else { return };
    let daemon = FakeDaemon::with_hosts(vec![host("idle")]);
    let outcome = home.run_ssh(&daemon, "-S none -O check lab");
    assert_eq!((outcome.code, daemon.placements()), (Some(255), vec![]), "{outcome:?}");
}

#[test]
fn alias_skips_drained_host() {
    let Some(home) = Home::new().install_or_skip("--no-probe") else { return };
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).add_to_facts(&mut facts);
    let drained = HostView { not_offered: true, further: facts.metadata_facts, ..host_with_load("best", 0.0, 64, 512) };
    let daemon = FakeDaemon::with_hosts(vec![drained, host_with_load("next", 2.0, 8, 64)]);
    assert_eq!(resolved_destination(&home.run_ssh(&daemon, "-G lab").stdout).1, "next");
}

#[test]
fn included_config_file_is_private_under_any_umask() {
    let home = Home::new();
    let drop_in = home.ssh_path("peermon/lab.conf");
    for case in ["new file", "left by an earlier release"] {
        let mut install = home.sandbox.program("sh", "-c");
        install.arg(r#"umask 002; exec "$0" ssh-config install"#).arg(crate::command::binary());
        install.env("PEERMON_SSH", home.sandbox.home.path().join("home-ssh"));
        assert!(install.status().unwrap().success());
        assert_eq!(fs::metadata(&drop_in).unwrap().mode() & 0o777, 0o600, "{case}");
        fs::set_permissions(&drop_in, Permissions::from_mode(0o664)).unwrap();
    }
}

#[test]
fn missing_key_gets_one_hint() {
    let sandbox = Sandbox::new();
    let ssh = sandbox.write_script(
        "ssh",
        r#"case "$*" in
            *-G*) echo "identityfile $HOME/key" ;;
            *node4*) echo 'ssh: connect to host node4 port 22: Connection refused' >&2; exit 255 ;;
            *) echo 'Permission denied (publickey).' >&2; exit 255 ;;
        esac"#,
    );
    let daemon = FakeDaemon::with_hosts(["node1", "node2", "node3", "node4"].map(host).to_vec());
    let prepare = || {
        let mut command = sandbox.peermon("ssh-config prepare --exclude node1 --socket");
        let outcome: Outcome = command.arg(daemon.socket()).env("PEERMON_SSH", &ssh).output().unwrap().into();
        assert_eq!(outcome.code, Some(1), "{outcome:?}");
        outcome.stderr
    };

    let messages = prepare();
    assert_eq!(messages.matches("ssh-keygen").count(), 1, "{messages}");
    for text in ["node[2-3]: Permission denied", "node2', then run this again\n", "'ssh node4 true'", "3 of 3 hosts"] {
        assert!(messages.contains(text), "{messages}");
    }

    fs::write(sandbox.home.path().join("key"), "").unwrap();
    let messages = prepare();
    assert_eq!(messages.matches("run 'ssh-copy-id -i").count(), 2, "{messages}");
}

#[test]
fn prepare_fetches_keys_without_credentials() {
    let sandbox = Sandbox::new().with_settings("ssh.names = ['listed']");
    let ssh = sandbox.write_script(
        "ssh",
        r#"case " $* " in *" -G "*) echo "userknownhostsfile $HOME/known_hosts"; exit 0 ;; esac
        echo "$*" >>"$HOME/logins"
        echo 'Host key verification failed.' >&2
        exit 255"#,
    );
    let daemon = FakeDaemon::with_hosts(vec![host("listed"), host("stranger")]);
    let mut command = sandbox.peermon("ssh-config prepare --yes");
    command.env("PEERMON_SOCKET", daemon.socket()).env("PEERMON_SSH", ssh);
    let output = command.output().unwrap();

    let logins = fs::read_to_string(sandbox.home.path().join("logins")).unwrap();
    assert!(!logins.contains("stranger"), "{logins}");
    let fetch = logins.lines().find(|line| line.contains("StrictHostKeyChecking=no"));
    let fetch = fetch.unwrap_or_else(|| panic!("{logins}{output:?}"));
    for option in ["PreferredAuthentications=none", "ForwardAgent=no", "ForwardX11=no", "ClearAllForwardings=yes"] {
        assert!(fetch.contains(option), "{fetch}");
    }
}
