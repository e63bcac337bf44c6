//! The system-wide `install.sh`, end to end. dash runs it as root on an isolated machine without peermon, with real
//! users and real files in /etc, /usr and /var.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::command::Outcome;
use crate::install::start_invite;
use crate::machine::{KILL_AND_WAIT, Machine, SOURCE};

/// The directories that an installation may change.
pub const INSTALL_DIRS: &str = "/usr/local /etc /opt /var/lib /run";

/// A machine without other init scripts.
fn fresh_machine() -> Option<Machine> {
    Machine::new_for_admin("ada")
}

#[track_caller]
pub fn check_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "expected '{part}', found:\n{text}");
    }
}

/// Runs install.sh with the executable under test.
fn install(machine: &Machine, arguments: &str) -> Outcome {
    machine.install_with("PEERMON_BINARY=/mnt/peermon", arguments)
}

/// Checks that the installed file is `executable` followed by the archive for Python.
#[track_caller]
fn check_installed(machine: &Machine, executable: &str) {
    machine.stdout_of(&format!(
        "cat {executable} '{SOURCE}/packaging/python/old-call.zip' | cmp - /usr/local/bin/peermon"
    ));
}

/// Lists the file names in the project directory `path`.
fn project_file_names(path: &str) -> Vec<String> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    let entries = fs::read_dir(dir).into_iter().flatten().map(Result::unwrap);
    entries.filter(|entry| entry.path().is_file()).map(|entry| entry.file_name().into_string().unwrap()).collect()
}

#[test]
fn system_install_starts_daemon_and_prints_next_steps() {
    let Some(machine) = fresh_machine() else { return };
    let Outcome { stdout, stderr, code } = install(&machine, "");
    assert_eq!((code, stderr.as_str()), (Some(0), ""), "no warnings: {stdout}");
    check_contains(&stdout, &["NAME ", "\nada   up ", "\n    sudo ./install.sh --join 10.9.8.7:1288\n"]);
    assert!(stdout.contains(":\n    sudo /usr/local/bin/peermon invite\n"), "{stdout}");
    assert_eq!(machine.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    let installed = machine.list_files("/usr/local");
    for page in project_file_names("packaging/man") {
        assert!(installed.contains(&format!("share/man/man1/{page}")), "{page}");
    }
    for name in project_file_names("completions") {
        assert!(installed.iter().any(|file| file.ends_with(&format!("/{name}"))), "{name}");
    }
    for unit in project_file_names("packaging/systemd") {
        assert!(installed.contains(&format!("lib/systemd/system/{unit}")), "{unit}");
    }
    assert_eq!(machine.stdout_of("readlink /usr/local/bin/smarterSSH /usr/local/bin/autoMPIgen"), "peermon\npeermon\n");
    // The daemon runs as the peermon user, and every user can query it.
    assert_eq!(machine.stdout_of("stat -c %U:%G /run/peermon/1981.sock"), "peermon:peermon\n");
    assert_eq!(machine.stdout_of("setpriv --reuid=65534 --regid=65534 --clear-groups peermon query"), "ada\n");
    for file in ["peermon.toml", "machines.txt", "valid_ips.txt"] {
        let text = machine.stdout_of(&format!("cat /etc/peermon/{file}"));
        assert!(text.starts_with('#') && !text.contains("\n="), "{file}: {text}");
    }
    // The cron example refers to the installed path.
    check_contains(
        &machine.stdout_of("cat /usr/local/share/peermon/examples/peermon-dns"),
        &["\nPATH=/usr/local/bin:/usr/sbin:", " /usr/local/bin/peermon dns-update "],
    );
    // The daemon starts at boot.
    assert_ne!(machine.stdout_of("ls /etc/rc2.d | grep peermon"), "");
}

#[test]
fn usr_bin_symlinks_persist_until_uninstall() {
    let Some(machine) = fresh_machine() else { return };
    let before = machine.list_files("/usr/bin");
    machine.stdout_of("echo mine >/usr/bin/autoMPIgen");
    let failure = install(&machine, "--links");
    assert_eq!(failure.code, Some(1), "{failure:?}");
    check_contains(&failure.stderr, &["/usr/bin/autoMPIgen exists and was not installed by this script"]);
    machine.stdout_of("rm /usr/bin/autoMPIgen");
    for arguments in ["--links", ""] {
        assert_eq!(install(&machine, arguments).code, Some(0));
        for line in ["peermon query", "smarterSSH -i", "autoMPIgen -i"] {
            assert_eq!(machine.stdout_of(&format!("env -i PATH=/usr/bin:/bin {line}")), "ada\n", "{line}");
        }
    }
    assert_eq!(install(&machine, "--uninstall").code, Some(0));
    assert_eq!(machine.list_files("/usr/bin"), before);
}

#[test]
fn read_only_usr_bin_gets_no_links() {
    let Some(machine) = fresh_machine() else { return };
    let make_read_only = "mount --bind -o ro /usr/bin /usr/bin";
    machine.stdout_of(make_read_only);
    let before = machine.snapshot("/etc /usr/local");
    let failure = install(&machine, "--links");
    assert_eq!(failure.code, Some(1), "{failure:?}");
    check_contains(&failure.stderr, &["cannot write to /usr/bin", "hint: omit --links"]);
    assert_eq!(machine.snapshot("/etc /usr/local"), before);
    install(&machine, "").expect_success();

    // Existing links need no write access.
    machine.stdout_of("umount --lazy /usr/bin");
    install(&machine, "--links").expect_success();
    machine.stdout_of(make_read_only);
    for arguments in ["--links", ""] {
        install(&machine, arguments).expect_success();
        machine.stdout_of("grep -x /usr/bin/peermon /usr/local/share/peermon/installed");
    }
}

#[test]
fn install_without_network_succeeds_with_warning() {
    for setup_command in ["ip link set lan0 down", "ip address flush dev lan0", "ip link del lan0"] {
        let Some(machine) = fresh_machine() else { return };
        machine.stdout_of(setup_command);
        let Outcome { stdout, stderr, code } = install(&machine, "");
        assert_eq!(code, Some(0), "{setup_command}: {stdout}{stderr}");
        check_contains(&stderr, &["it works alone, with no contact with any peer"]);
        check_contains(&stdout, &["\n    sudo ./install.sh --join ada:1288\n"]);
    }
}

#[test]
fn commented_default_settings_are_valid() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "--no-start");
    machine.stdout_of(&format!("cp '{SOURCE}/packaging/etc/peermon.toml' /etc/peermon"));
    machine.stdout_of(
        r#"sed -i 's/^# \([a-z_]* = .*\)/\1/; /^interface/d; /^advertise/d; /^name/d' /etc/peermon/peermon.toml"#,
    );
    machine.stdout_of("sed -i 's/^require_key.*/require_key = false/; /^key_file/d' /etc/peermon/peermon.toml");
    machine.stdout_of("/etc/init.d/peermon start");
    let settings = machine.stdout_of("cat /etc/peermon/peermon.toml");
    assert!(settings.lines().filter(|line| line.contains('=') && !line.starts_with('#')).count() > 10, "{settings}");
    check_contains(&machine.stdout_of("peermon query --status"), &["ada: "]);
}

#[test]
fn second_machine_joins_only_with_correct_code() {
    let Some(first) = fresh_machine() else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    let install_output = install(&first, "--interval 1").stdout;
    let code = start_invite(
        &first,
        install_output.lines().find(|line| line.ends_with(" invite")).unwrap().trim().trim_start_matches("sudo "),
    );
    let line = install_output.lines().find_map(|line| line.strip_prefix("    sudo ./install.sh ")).unwrap();
    assert_eq!(line, "--join 10.9.0.1:1288");
    let wrong_code = if code == "123-456-788" { "000-000-002" } else { "123-456-788" };
    let install_with_code =
        |code: &str| second.install_with(&format!("echo {code} | PEERMON_BINARY=/mnt/peermon"), line);
    let failure = install_with_code(wrong_code);
    assert_eq!(failure.code, Some(6), "{failure:?}");
    check_contains(&failure.stderr, &["install.sh: 10.9.0.1:1288 rejected the code\nhint: "]);
    assert_eq!((second.daemons(), second.path("/usr/local/bin/peermon").exists()), (Vec::new(), false));
    let join_outcome = install_with_code(&code);
    assert_eq!(join_outcome.code, Some(0), "{join_outcome:?}");
    check_contains(&join_outcome.stdout, &["\nada ", "\ngrace "]);
    assert_eq!(second.stdout_of("cat /etc/peermon/machines.txt | grep -v '^#'"), "10.9.0.1:1288\n");
    assert_eq!(second.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
}

#[test]
fn upgrade_keeps_open_network_and_warns() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "--open");
    // Simulate an older installation that has no key.
    machine.stdout_of("sed -i /^require_key/d /etc/peermon/peermon.toml");
    machine.stdout_of("rm /etc/peermon/valid_ips.txt && echo newer >>/mnt/peermon");
    let outcome = install(&machine, "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(
        &outcome.stderr,
        &["require_key = false was written", "this network is open: anyone who can reach UDP port 1288 can "],
    );
    check_contains(
        &outcome.stdout,
        &["\nTo protect this open network with a key, run here:\n    sudo ./install.sh --new-key\n"],
    );
    check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":false"#]);
    assert_eq!(install(&machine, "--new-key").code, Some(0));
    check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":true"#]);
}

#[test]
fn second_machine_joins_with_copied_key_file() {
    let Some(first) = fresh_machine() else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    let Outcome { stdout, stderr, code } = install(&first, "--new-key --interval 1");
    assert_eq!((code, stderr.as_str()), (Some(0), ""), "{stdout}");
    assert_eq!(first.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
    // Use the mode that scp preserves.
    fs::write(second.path("/mnt/k"), first.stdout_of("cat /etc/peermon/gossip.key")).unwrap();
    second.stdout_of("chmod 640 /mnt/k");
    let arguments = "--join 10.9.0.1:1288 --key-file /mnt/k --interval 1";
    let failure = install(&second, arguments);
    check_contains(&failure.stderr, &["/mnt/k is accessible to other users (mode 0640)", "\nhint: chmod 600 /mnt/k"]);
    second.stdout_of("chmod 600 /mnt/k");
    let join_outcome = install(&second, arguments);
    assert_eq!((join_outcome.code, join_outcome.stderr.as_str()), (Some(0), ""), "{join_outcome:?}");
    check_contains(&join_outcome.stdout, &["\nada ", "\ngrace "]);
    for machine in [&first, &second] {
        check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":true"#]);
        check_contains(&machine.stdout_of("cat /etc/peermon/peermon.toml"), &["\nrequire_key = true\n"]);
    }
    // A second --new-key keeps the existing key.
    let before = first.stdout_of("cat /etc/peermon/gossip.key");
    assert_eq!(install(&first, "--new-key").code, Some(0));
    assert_eq!(first.stdout_of("cat /etc/peermon/gossip.key"), before);
    // An unrelated key would disconnect the machine and is refused. A file that adds a key is accepted.
    second.stdout_of("peermon keygen /mnt/other");
    let failure = install(&second, "--key-file /mnt/other");
    check_contains(&failure.stderr, &["/mnt/other has no key in common with /etc/peermon/gossip.key", "\nhint: "]);
    second.stdout_of("cat /mnt/k /mnt/other >/mnt/both && chmod 600 /mnt/both");
    assert_eq!(install(&second, "--key-file /mnt/both").code, Some(0));
    assert_eq!(second.stdout_of("cat /etc/peermon/gossip.key"), second.stdout_of("cat /mnt/both"));
    assert_eq!(second.stdout_of("stat -c %U:%G:%a /etc/peermon/gossip.key"), "root:peermon:640\n");
}

#[test]
fn keygen_makes_only_system_keys_group_readable() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "--no-start");
    machine.stdout_of("rm /etc/peermon/gossip.key; ln -s /etc/peermon /mnt/link; mkdir /etc/keys; echo '[gossip]\nkey_file = \"/etc/keys/lab\"' >/etc/peermon/peermon.toml");
    for (keygen_command, key_path, expected) in [
        ("peermon keygen /etc/peermon/gossip.key", "/etc/peermon/gossip.key", "root:peermon:640"),
        ("umask 077; cd /etc/peermon && peermon keygen next.key", "/etc/peermon/next.key", "root:peermon:640"),
        ("peermon keygen /etc//peermon/../peermon/third.key", "/etc/peermon/third.key", "root:peermon:640"),
        ("peermon keygen /mnt/link/fourth.key", "/etc/peermon/fourth.key", "root:peermon:640"),
        ("cd /etc && peermon keygen keys/lab", "/etc/keys/lab", "root:peermon:640"),
        ("peermon keygen /etc/keys/other", "/etc/keys/other", "root:root:600"),
        ("peermon keygen /mnt/k", "/mnt/k", "root:root:600"),
    ] {
        machine.stdout_of(keygen_command);
        assert_eq!(
            machine.stdout_of(&format!("stat -c %U:%G:%a {key_path}")),
            format!("{expected}\n"),
            "{keygen_command}"
        );
    }
    // The daemon accepts the key whether it starts as root or as the peermon user.
    machine.stdout_of(
        "peermon daemon --check && setpriv --reuid=peermon --regid=peermon --clear-groups peermon daemon --check",
    );
}

#[test]
fn install_options_are_saved_and_applied() {
    let Some(machine) = fresh_machine() else { return };
    machine.stdout_of("echo '10.9.8.200 n1.lab' >/mnt/hosts && mount --bind /mnt/hosts /etc/hosts");
    let options = "--open --port 2288 --client-port 2981 --interval 0.5 --collector --join 127.0.0.1:2300 --join=n1.lab --join '[fd00::1]:1288'";
    let Outcome { stdout, stderr, code } = install(&machine, options);
    assert_eq!(code, Some(0), "{stderr}");
    check_contains(&stderr, &["no response yet from 127.0.0.1:2300 n1.lab [fd00::1]:1288"]);
    check_contains(&stdout, &["ada   collector ", "--join 10.9.8.7:2288 --port 2288\n"]);
    let status = machine.stdout_of("peermon query --status --json");
    check_contains(&status, &[r#""port":2288"#, r#""interval_seconds":0.5"#]);
    let settings = || machine.stdout_of("grep -v '^#' /etc/peermon/peermon.toml | tr -s '\n'");
    let expected = "[gossip]\ninterval = 0.5\nport = 2288\nrequire_key = false\n[host]\ncollector = true\n[client]\nport = 2981\n[choose]\n";
    assert_eq!(settings().trim_start(), expected);
    let seeds = machine.stdout_of("grep -v '^#' /etc/peermon/machines.txt");
    assert_eq!(seeds, "127.0.0.1:2300\nn1.lab\n[fd00::1]:1288\n");
    // Reinstalling with another interval changes only that setting.
    assert_eq!(install(&machine, "--interval 1 --join n1.lab").code, Some(0));
    assert_eq!(settings().trim_start(), expected.replace("0.5", "1"));
    assert_eq!(machine.stdout_of("grep -v '^#' /etc/peermon/machines.txt"), seeds);
    check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""interval_seconds":1"#]);
}

#[test]
fn installer_edits_settings_regardless_of_toml_layout() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("--no-start");
    for (original, expected) in [
        ("gossip.interval = 5 # slow\n", "gossip.interval = 7 # slow\ngossip.port = 2288\n"),
        ("gossip.network = 'x'\n", "gossip.port = 2288\ngossip.interval = 7\ngossip.network = 'x'\n"),
        ("[ gossip ] # ours\ninterval=5\n[host]\n", "[ gossip ] # ours\nport = 2288\ninterval=7\n[host]\n"),
        (
            "log = 'warn'\n[host]\nname = 'b'\n",
            "log = 'warn'\n[host]\nname = 'b'\n\n[gossip]\nport = 2288\ninterval = 7\n",
        ),
    ] {
        fs::write(machine.path("/etc/peermon/peermon.toml"), original).unwrap();
        let outcome = install(&machine, "--port 2288 --interval 7");
        assert_eq!(outcome.code, Some(0), "{original}: {outcome:?}");
        let updated = machine.stdout_of("cat /etc/peermon/peermon.toml");
        let sorted = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
        assert_eq!(sorted(&updated), sorted(expected), "{original}: {updated}");
        check_contains(
            &machine.stdout_of("PEERMON_SOCKET=/run/peermon/1981.sock peermon query --status --json"),
            &[r#""port":2288"#],
        );
    }
}

#[test]
fn existing_config_files_are_kept() {
    let Some(machine) = fresh_machine() else { return };
    machine.stdout_of(
        "mkdir /etc/peermon && echo '[gossip]' >/etc/peermon/peermon.toml && echo 10.9.0.7 >/etc/peermon/machines.txt",
    );
    for _ in ["at first", "with another default"] {
        assert_eq!(install(&machine, "--no-start").code, Some(0));
        assert_eq!(
            machine.stdout_of("cat /etc/peermon/peermon.toml /etc/peermon/machines.txt"),
            "[gossip]\nrequire_key = true\n10.9.0.7\n"
        );
        machine.stdout_of(&format!("echo '# more' >>'{SOURCE}/packaging/etc/peermon.toml'"));
    }
    assert_eq!(machine.stdout_of("ls /etc/peermon"), "gossip.key\nmachines.txt\npeermon.toml\nvalid_ips.txt\n");
}

#[test]
fn install_is_idempotent() {
    let Some(machine) = fresh_machine() else { return };
    let options = "--new-key --join 127.0.0.1:1299 --interval 0.5 --cron";
    install(&machine, options);
    // The daemon keeps writing its log, so exclude it from the comparison.
    machine.stdout_of("rm /run/peermon/1981.log");
    let (before, daemons) = (machine.snapshot(INSTALL_DIRS), machine.daemons());
    let outcome = install(&machine, options);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let after = machine.snapshot(INSTALL_DIRS);
    assert_eq!(before.symmetric_difference(&after).collect::<Vec<_>>(), Vec::<&String>::new());
    assert_eq!((daemons.len(), machine.daemons()), (1, daemons), "the daemon must not be restarted");
}

#[test]
fn upgrade_keeps_config_and_restarts_daemon() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "--new-key");
    let (config_snapshot, daemons) = (machine.snapshot("/etc/peermon"), machine.daemons());
    machine.stdout_of("echo newer >>/mnt/peermon");
    let outcome = install(&machine, "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.snapshot("/etc/peermon"), config_snapshot);
    let new_daemons = machine.daemons();
    assert!(new_daemons.len() == 1 && new_daemons != daemons, "{daemons:?}, then {new_daemons:?}");
    check_installed(&machine, "/mnt/peermon");
    assert!(!machine.list_files("/usr/local/bin").contains("peermon.before"));
}

#[test]
fn upgrade_removes_obsolete_files() {
    let Some(machine) = fresh_machine() else { return };
    for file in ["packaging/man/peermon-older.1", "packaging/python/peermonlib/older.py"] {
        machine.stdout_of(&format!("echo older >'{SOURCE}/{file}'"));
    }
    install(&machine, "--cron");
    let obsolete_entries = machine.stdout_of("grep older /usr/local/share/peermon/installed");
    let files: Vec<&str> = obsolete_entries.lines().collect();
    assert_eq!(files.len(), 2, "{obsolete_entries}");
    machine.stdout_of(&format!(
        "rm '{SOURCE}/packaging/man/peermon-older.1' '{SOURCE}/packaging/python/peermonlib/older.py'"
    ));
    assert_eq!(install(&machine, "").code, Some(0));
    for file in files {
        assert!(!machine.path(file).exists(), "{file}");
    }
    assert_eq!(machine.stdout_of("grep -c older /usr/local/share/peermon/installed || true"), "0\n");
    // Files that depend on options rather than on the version are kept.
    assert!(machine.path("/etc/cron.d/peermon-health").exists() && machine.path("/etc/init.d/peermon").exists());
    let complete_install = machine.snapshot(INSTALL_DIRS);
    assert_eq!(install(&machine, "").code, Some(0));
    assert_eq!(machine.snapshot(INSTALL_DIRS), complete_install);
}

#[test]
fn upgrade_with_invalid_settings_keeps_daemon_running() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "");
    let daemons = machine.daemons();
    machine.stdout_of("cp /mnt/peermon /mnt/good && cp /etc/peermon/peermon.toml /mnt/good.toml");
    machine.stdout_of("echo newer >>/mnt/peermon && printf '[gossip]\nprot = 1\n' >/etc/peermon/peermon.toml");
    let outcome = install(&machine, "");
    assert_eq!((outcome.code, machine.daemons()), (Some(2), daemons.clone()), "{outcome:?}");
    check_contains(&outcome.stderr, &["peermon.toml:2: unknown key 'prot'", "nothing was stopped\nhint: fix them"]);
    check_installed(&machine, "/mnt/good");
    assert_eq!(machine.stdout_of("peermon query 2>/dev/null"), "ada\n");
    machine.stdout_of("cp /mnt/good.toml /etc/peermon/peermon.toml");
    assert_eq!(install(&machine, "").code, Some(0));
    let new_daemons = machine.daemons();
    assert!(new_daemons.len() == 1 && new_daemons != daemons, "{daemons:?}, then {new_daemons:?}");
    check_installed(&machine, "/mnt/peermon");
}

#[test]
fn broken_executable_is_reported_and_recoverable() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "");
    machine.stdout_of("cp /mnt/peermon /mnt/good");
    let broken_script =
        "#!/bin/sh\ncase $1 in daemon | query) echo broken >&2; exit 1 ;; *) exec /mnt/good \"$@\" ;; esac\nexit\n";
    fs::write(machine.path("/mnt/peermon"), broken_script).unwrap();
    let outcome = install(&machine, "");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    check_contains(&outcome.stderr, &["broken", "install.sh: the daemon does not answer", "\nhint: "]);
    machine.stdout_of("cp /mnt/good /mnt/peermon && echo newer >>/mnt/peermon");
    assert_eq!(install(&machine, "").code, Some(0));
    check_installed(&machine, "/mnt/peermon");
    assert_eq!(machine.available_hosts(), "ada\n");
}

/// Wraps `tool` so that the call whose number is in /mnt/stop kills the whole installation before it runs.
fn wrap_with_kill_switch(machine: &Machine, tool: &str) {
    let real_path = machine.stdout_of(&format!("command -v {tool}"));
    let lines = format!(
        "count=$(($(cat /mnt/count) + 1)); echo $count >/mnt/count; [ $count != \"$(cat /mnt/stop)\" ] || kill -9 0\nexec {} \"$@\"\n",
        real_path.trim()
    );
    machine.install_stub(tool, &lines);
}

#[test]
fn reinstall_repairs_interrupted_install() {
    let Some(machine) = fresh_machine() else { return };
    let options = "--cron --port 2288 --no-start";
    // Files that hold a new key or a time differ between runs. Everything else must be identical.
    let files = || -> BTreeSet<String> {
        machine
            .stdout_of("find /usr/local /etc /run -printf '%p %M %u:%g %l\n' | grep -v '^/etc/[a-z]*[-.]'")
            .lines()
            .map(str::to_owned)
            .collect()
    };
    let before = files();
    assert_eq!(install(&machine, options).code, Some(0));
    let (complete_install, settings) =
        (files(), machine.stdout_of("cat /etc/peermon/peermon.toml /etc/peermon/machines.txt"));
    assert_eq!(install(&machine, "--uninstall --purge").code, Some(0));
    assert_eq!(files(), before, "uninstalling must remove everything");
    for tool in ["mv", "mkdir", "ln", "chmod", "chgrp", "useradd", "groupadd", "update-rc.d"] {
        wrap_with_kill_switch(&machine, tool);
    }
    let mut interruptions = 0;
    // There are many similar steps. Interrupting every eleventh still covers each kind.
    for step in (1..).step_by(11) {
        machine.stdout_of(&format!("echo 0 >/mnt/count; echo {step} >/mnt/stop"));
        let outcome =
            machine.shell(&format!("PEERMON_BINARY=/mnt/peermon setsid -w dash '{SOURCE}/install.sh' {options}"));
        machine.stdout_of("echo never >/mnt/stop");
        if outcome.code == Some(0) {
            break;
        }
        interruptions += 1;
        let outcome = install(&machine, options);
        let differences: Vec<String> = files().symmetric_difference(&complete_install).cloned().collect();
        assert_eq!((outcome.code, differences), (Some(0), vec![]), "interrupted at step {step}: {outcome:?}");
        assert_eq!(machine.stdout_of("cat /etc/peermon/peermon.toml /etc/peermon/machines.txt"), settings);
        assert_eq!(install(&machine, "--uninstall --purge").code, Some(0));
        assert_eq!(files(), before, "interrupted at step {step}");
    }
    assert!(interruptions > 5, "{interruptions}");
}

#[test]
fn next_run_completes_interrupted_upgrade() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "");
    let daemons = machine.daemons();
    machine.stdout_of("echo newer >>/mnt/peermon");
    // This is the last step before the restart.
    machine.install_stub("update-rc.d", "kill -9 0");
    let outcome = machine.shell(&format!("PEERMON_BINARY=/mnt/peermon setsid -w dash '{SOURCE}/install.sh'"));
    assert_ne!(outcome.code, Some(0));
    assert_eq!(machine.daemons(), daemons, "the old daemon keeps running");
    machine.install_stub("update-rc.d", "");
    assert_eq!(install(&machine, "").code, Some(0));
    let new_daemons = machine.daemons();
    assert!(new_daemons.len() == 1 && new_daemons != daemons, "{daemons:?}, then {new_daemons:?}");
}

#[test]
fn uninstall_keeps_config_and_purge_removes_it() {
    let Some(machine) = fresh_machine() else { return };
    let files =
        || machine.stdout_of("find /usr/local /etc /run /opt -printf '%p %M %u:%g %l\n' | grep -v '^/etc/[a-z]*[-.]'");
    let before = files();
    assert_eq!(install(&machine, "--new-key --cron").code, Some(0));
    let outcome = install(&machine, "--uninstall");
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), ""), "{outcome:?}");
    check_contains(&outcome.stderr, &["kept the key and settings in /etc/peermon"]);
    assert_eq!(machine.daemons(), Vec::<String>::new());
    assert_eq!(machine.stdout_of("ls /etc/peermon"), "gossip.key\nmachines.txt\npeermon.toml\nvalid_ips.txt\n");
    let second_uninstall = install(&machine, "--uninstall");
    assert_eq!(second_uninstall.code, Some(1));
    check_contains(&second_uninstall.stderr, &["peermon is not installed here", "\nhint: "]);
    let outcome = install(&machine, "--uninstall --purge");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(files(), before);
    assert_ne!(machine.shell("id peermon").code, Some(0));
    // A user that install.sh did not create is kept.
    machine.stdout_of("useradd --system --comment 'a person' peermon");
    assert_eq!(install(&machine, "").code, Some(0));
    assert_eq!(install(&machine, "--uninstall --purge").code, Some(0));
    machine.stdout_of("id peermon");
}

/// Replaces the user management tools with stubs that accept only busybox's options.
const BUSYBOX_USER_TOOLS: &str = r#"
set -e
mkdir /mnt/shadow
cd /usr/sbin
mv useradd groupadd userdel groupdel /mnt/shadow/
rm -f usermod adduser addgroup deluser delgroup
tool() {
    cat >"$1" && chmod 755 "$1"
}
tool addgroup <<'END'
#!/bin/sh
[ $# = 2 ] && [ "$1" = -S ] && exec /mnt/shadow/groupadd --system "$2"
END
tool adduser <<'END'
#!/bin/sh
while getopts SDHh:s:G:g: option; do
    case $option in
    h) home=$OPTARG ;;
    s) shell=$OPTARG ;;
    G) group=$OPTARG ;;
    g) comment=$OPTARG ;;
    \?) exit 1 ;;
    esac
done
shift $((OPTIND - 1))
exec /mnt/shadow/useradd --system --gid "$group" --home-dir "$home" --shell "$shell" --comment "$comment" "$1"
END
tool deluser <<'END'
#!/bin/sh
[ $# = 1 ] && exec /mnt/shadow/userdel "$1"
END
tool delgroup <<'END'
#!/bin/sh
[ $# = 1 ] && exec /mnt/shadow/groupdel "$1"
END
"#;

#[test]
fn user_is_created_with_busybox_tools() {
    let Some(machine) = fresh_machine() else { return };
    machine.stdout_of(BUSYBOX_USER_TOOLS);
    let outcome = install(&machine, "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(&machine.stdout_of("grep ^peermon: /etc/passwd"), &[":peermon daemon:/nonexistent:/sbin/nologin"]);
    assert_eq!(machine.stdout_of("id -gn peermon"), "peermon\n");
    assert_eq!(install(&machine, "--uninstall --purge").code, Some(0));
    assert_eq!(machine.stdout_of("grep -c ^peermon: /etc/passwd /etc/group || true"), "/etc/passwd:0\n/etc/group:0\n");
}

#[test]
fn destdir_install_stays_in_destdir_and_needs_no_root() {
    let Some(machine) = fresh_machine() else { return };
    let before = machine.snapshot(INSTALL_DIRS);
    machine.stdout_of("cp /mnt/peermon /mnt/binary && chmod 755 /mnt/binary && mkdir -m 777 /mnt/build");
    machine.stdout_of("(umask 077; head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n' >/mnt/k; chown 65534 /mnt/k)");
    let install_to_destdir = |arguments: &str| {
        let as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups env PEERMON_BINARY=/mnt/binary";
        machine.shell(&format!("{as_nobody} dash '{SOURCE}/install.sh' --destdir '/mnt/build/my image' {arguments}"))
    };
    let outcome = install_to_destdir("--prefix /usr --cron --key-file /mnt/k --port 2288");
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), ""), "{outcome:?}");
    check_contains(&outcome.stderr, &["nothing was started", "chown root:peermon /etc/peermon/gossip.key"]);
    let files = machine.list_files("/mnt/build/my image");
    for file in [
        "usr/bin/peermon",
        "usr/lib/systemd/system/peermon.service",
        "usr/share/man/man1/peermon.1",
        "etc/init.d/peermon",
        "etc/cron.d/peermon-health",
        "etc/peermon/gossip.key",
    ] {
        assert!(files.contains(file), "{file}: {files:?}");
    }
    assert!(!files.iter().any(|file| file.contains("unfinished") || file.ends_with(".peermon-new")), "{files:?}");
    assert_eq!(machine.snapshot(INSTALL_DIRS), before);
    // Install again over the existing image.
    assert_eq!(install_to_destdir("--prefix /usr --cron --key-file /mnt/k --port 2288").code, Some(0));
    assert_eq!((machine.list_files("/mnt/build/my image"), machine.snapshot(INSTALL_DIRS)), (files, before));
}

#[test]
fn service_files_and_daemon_use_custom_prefix() {
    let Some(machine) = fresh_machine() else { return };
    machine.stdout_of("mount -t tmpfs tmpfs /opt");
    let Outcome { stdout, stderr, code } =
        install(&machine, "--prefix /opt/peermon --sysconfdir /opt/etc --client-port 2981 --new-key");
    assert_eq!(code, Some(0), "{stdout}{stderr}");
    let unit = machine.stdout_of("cat /etc/systemd/system/peermon.service");
    check_contains(
        &unit,
        &["\nExecStart=/opt/peermon/bin/peermon daemon\n", "\nEnvironment=PEERMON_CONFIG_DIR=/opt/etc/peermon\n"],
    );
    assert!(!unit.contains("/etc/peermon/peermon.toml") || unit.contains("/opt/etc/peermon/peermon.toml"), "{unit}");
    check_contains(
        &machine.stdout_of("cat /etc/init.d/peermon"),
        &["\nPEERMON=/opt/peermon/bin/peermon\nCONFIG=/opt/etc/peermon\n"],
    );
    machine.stdout_of("/etc/init.d/peermon restart");
    let status_command = "PEERMON_CONFIG_DIR=/opt/etc/peermon /opt/peermon/bin/peermon query --status --json";
    check_contains(&machine.stdout_of(status_command), &[r#""keyed":true"#]);
    assert!(machine.list_files("/run/peermon").contains("2981.sock"));
    assert!(!machine.path("/etc/peermon").exists() && !machine.path("/usr/local/bin/peermon").exists());
    assert_eq!(install(&machine, "--prefix /opt/peermon --sysconfdir /opt/etc --uninstall --purge").code, Some(0));
    assert_eq!(machine.list_files("/opt"), BTreeSet::new());
}

#[test]
fn upgrade_requires_recorded_sysconfdir() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("--sysconfdir /mnt/etc --no-start");
    let before = machine.snapshot(INSTALL_DIRS);

    let refusal = install(&machine, "--no-start");
    assert_eq!(refusal.code, Some(2), "{refusal:?}");
    check_contains(&refusal.stderr, &["hint: run ./install.sh --sysconfdir /mnt/etc"]);
    assert_eq!(machine.snapshot(INSTALL_DIRS), before);

    machine.install("--sysconfdir /mnt/etc --no-start");
    machine.install("--sysconfdir /etc --no-start");
    assert!(machine.path("/etc/peermon/gossip.key").exists(), "an explicit option wins");
}

#[test]
fn moved_or_linked_settings_need_no_sysconfdir() {
    for command in ["mv", "ln -s"] {
        let Some(machine) = fresh_machine() else { return };
        machine.install("--sysconfdir /mnt/etc --no-start");
        let key = machine.stdout_of("cat /mnt/etc/peermon/gossip.key");
        machine.stdout_of(&format!("{command} /mnt/etc/peermon /etc/peermon"));

        machine.install("--no-start");
        assert_eq!(machine.stdout_of("cat /etc/peermon/gossip.key"), key, "{command}");
    }
}

#[test]
fn reinstall_without_settings_gets_key() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("");
    for removal in ["rm -r /etc/peermon", "rm /etc/peermon/*"] {
        machine.stdout_of(removal);
        machine.install("");
        check_contains(&machine.stdout_of("peermon query --status --json"), &[r#""keyed":true"#]);
        assert_eq!(machine.stdout_of("ls -A /etc/peermon"), "gossip.key\nmachines.txt\npeermon.toml\nvalid_ips.txt\n");
    }
}

#[test]
fn host_with_shared_prefix_needs_invitation() {
    let Some(first) = fresh_machine() else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    first.install("");
    // This leaves the prefix as another host would have filled it.
    second.install("--no-start");
    second.stdout_of("rm -r /etc/peermon");

    for attempt in ["first", "repeated"] {
        let failure = install(&second, "--join 10.9.0.1");
        assert_ne!(failure.code, Some(0), "{attempt}: {failure:?}");
        assert_eq!(second.daemons(), Vec::<String>::new());
    }

    let code = start_invite(&first, "peermon invite");
    let outcome = second.install_with(&format!("echo {code} | PEERMON_BINARY=/mnt/peermon"), "--join 10.9.0.1");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(&outcome.stdout, &["\nada ", "\ngrace "]);
}

#[test]
fn uninstall_with_destdir_spares_live_host() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("--no-start");
    let before = machine.snapshot(INSTALL_DIRS);
    for options in ["--uninstall --purge", "--uninstall"] {
        let refusal = install(&machine, &format!("{options} --destdir /mnt/image"));
        assert_eq!(refusal.code, Some(2), "{refusal:?}");
        check_contains(&refusal.stderr, &["--destdir cannot be used with --uninstall"]);
    }
    assert_eq!(machine.snapshot(INSTALL_DIRS), before);
}

#[test]
fn installer_works_without_sbin_in_path() {
    let Some(machine) = fresh_machine() else { return };
    for (options, is_installed) in [("", true), ("--uninstall --purge", false)] {
        let outcome = machine.install_with("PATH=/usr/local/bin:/usr/bin:/bin PEERMON_BINARY=/mnt/peermon", options);
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        for check in ["id peermon", "ls /etc/rc2.d/*peermon"] {
            assert_eq!(machine.shell(check).code == Some(0), is_installed, "{check}");
        }
    }
}

/// A stub with the parts of `systemctl` that install.sh uses. It runs the unit's `ExecStart`.
const SYSTEMCTL_STUB: &str = r#"
echo "$*" >>/mnt/calls
unit=/usr/local/lib/systemd/system/peermon.service
stop() {
    [ ! -f /mnt/pid ] || kill_and_wait TERM "$(cat /mnt/pid)"
    rm -f /mnt/pid
}
case $1 in
is-active | is-enabled) exit 1 ;;
stop | disable) stop ;;
restart)
    stop
    install -d -o peermon -g peermon -m 755 /run/peermon
    setsid setpriv --reuid=peermon --regid=peermon --clear-groups $(sed -n 's/^ExecStart=//p' $unit) </dev/null >/mnt/log 2>&1 &
    echo $! >/mnt/pid
    ;;
esac
"#;

#[test]
fn unit_is_enabled_and_started_under_systemd() {
    let Some(machine) = fresh_machine() else { return };
    machine.install_stub("systemctl", &[KILL_AND_WAIT, SYSTEMCTL_STUB].concat());
    machine.stdout_of("mkdir -p /run/systemd/system");
    let outcome = install(&machine, "--cron");
    assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), ""), "{outcome:?}");
    assert_eq!(
        machine.stdout_of("grep -v ^is- /mnt/calls"),
        "daemon-reload\nenable --quiet peermon.service\nstop peermon.service\nrestart peermon.service\n"
    );
    assert!(!machine.path("/etc/init.d/peermon").exists(), "no init script is needed under systemd");
    assert!(!machine.path("/etc/cron.d/peermon-health").exists(), "systemd has a watchdog");
    assert_eq!(machine.stdout_of("stat -c %U /run/peermon/1981.sock"), "peermon\n");
    machine.stdout_of("rm /mnt/calls");
    assert_eq!(install(&machine, "").code, Some(0));
    assert_eq!(
        machine.stdout_of("cat /mnt/calls"),
        "daemon-reload\nenable --quiet peermon.service\n",
        "the daemon must not be restarted"
    );
    assert_eq!(install(&machine, "--uninstall --purge").code, Some(0));
    check_contains(
        &machine.stdout_of("cat /mnt/calls"),
        &["disable --now --quiet peermon.service peermon-dns.timer peermon-serve.service"],
    );
    assert_eq!(machine.daemons(), Vec::<String>::new());
}

#[test]
fn user_daemons_are_left_running() {
    let Some(machine) = fresh_machine() else { return };
    install(&machine, "");
    machine.stdout_of("mount -t tmpfs -o mode=755 tmpfs /home && useradd -m ben");
    machine.spawn_daemon(
        "setpriv --reuid=ben --regid=ben --clear-groups env HOME=/home/ben peermon daemon -u -p 3000 -l 3000",
    );
    assert_eq!(machine.daemons().len(), 2);
    machine.stdout_of("echo newer >>/mnt/peermon");
    assert_eq!(install(&machine, "").code, Some(0));
    assert_eq!(machine.daemons().len(), 2);
    assert_eq!(install(&machine, "--uninstall").code, Some(0));
    assert_eq!(machine.daemons().len(), 1);
}

/// Creates user ben with stubs of Rust and `extra_tools` in ~/.cargo/bin.
fn add_user_with_rust(machine: &Machine, extra_tools: &[(&str, &str)]) {
    machine.stdout_of(
        "useradd --create-home --home-dir /mnt/ben ben && mkdir -p /mnt/ben/.cargo/bin && mkdir -m 777 /mnt/built",
    );
    let rust_stubs = [
        ("rustc", "echo 'rustc 1.100.0 (0123456789 2025-01-01)'"),
        (
            "cargo",
            "case $1 in build) id -un >/mnt/built/by && mkdir -p /mnt/built/release && cp /mnt/peermon /mnt/built/release/ ;;
             metadata) echo '{\"target_directory\":\"/mnt/built\"}' ;; esac",
        ),
    ];
    for (name, lines) in rust_stubs.iter().chain(extra_tools) {
        machine.install_stub(name, lines);
        machine.stdout_of(&format!("mv /mnt/stand-ins/{name} /mnt/ben/.cargo/bin/"));
    }
    machine.install_stub("cc", "");
}

/// Runs install.sh as if ben had used sudo.
fn install_with_sudo(machine: &Machine) -> Outcome {
    machine.install_with("PATH=/mnt/stand-ins:/usr/sbin:/usr/bin:/sbin:/bin SUDO_USER=ben", "")
}

#[test]
fn sudo_install_builds_as_invoking_user() {
    let Some(machine) = fresh_machine() else { return };
    add_user_with_rust(&machine, &[]);
    let outcome = install_with_sudo(&machine);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.stdout_of("cat /mnt/built/by"), "ben\n");
    assert_eq!(machine.available_hosts(), "ada\n");
}

#[test]
fn sudo_install_finds_directory_account() {
    let Some(machine) = fresh_machine() else { return };
    add_user_with_rust(&machine, &[]);
    // As with LDAP, only the name service knows ben.
    machine.stdout_of("grep ^ben: /etc/passwd >/mnt/directory && sed -i /^ben:/d /etc/passwd");
    machine.install_stub("getent", r#"[ "$*" != "passwd ben" ] || exec cat /mnt/directory; exec /usr/bin/getent "$@""#);
    machine.install_stub("runuser", r#"echo "$2" >/mnt/builder; shift 3; exec "$@""#);

    let outcome = install_with_sudo(&machine);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.stdout_of("cat /mnt/builder"), "ben\n");
}

#[test]
fn old_system_rust_yields_to_rustup() {
    let Some(machine) = fresh_machine() else { return };
    add_user_with_rust(&machine, &[]);
    machine.install_stub("rustc", "echo 'rustc 1.85.0 (0123456789 2025-01-01)'");
    machine.install_stub("cargo", "exit 1");

    let outcome = install_with_sudo(&machine);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.stdout_of("cat /mnt/built/by"), "ben\n");
}

#[test]
fn upgrade_keeps_replaced_program() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("--no-start --prefix /mnt/shared");
    let inode = machine.stdout_of("stat -c %i /mnt/shared/bin/peermon");

    machine.stdout_of("echo newer >>/mnt/peermon");
    machine.install("--no-start --prefix /mnt/shared");
    assert_eq!(machine.stdout_of("stat -c %i /mnt/shared/bin/.peermon.replaced.*"), inode);

    machine.install("--uninstall --prefix /mnt/shared");
    assert!(!machine.path("/mnt/shared/bin").exists());
}

#[test]
fn sudo_hints_have_full_path() {
    let Some(machine) = fresh_machine() else { return };
    machine.install("");

    let refused = machine.shell("runuser -u nobody -- peermon invite");
    check_contains(&refused.stderr, &["sudo /usr/local/bin/peermon invite"]);
    let invitation = machine.shell("peermon invite --expire 1");
    check_contains(&invitation.stderr, &["sudo /usr/local/bin/peermon join 10.9.8.7"]);
}

#[test]
fn root_runs_no_tool_from_user_directories() {
    let Some(machine) = fresh_machine() else { return };
    let logging_wrapper =
        |name| format!("echo \"$(/usr/bin/id -un) {name}\" >>/mnt/built/ran\nexec /usr/bin/{name} \"$@\"");
    let names = ["install", "sed", "mktemp", "find", "sort", "id"];
    let extra_tools = names.map(logging_wrapper);
    add_user_with_rust(&machine, &std::array::from_fn::<_, 6, _>(|index| (names[index], &*extra_tools[index])));
    let outcome = install_with_sudo(&machine);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    // Only the build runs ben's tools, and it runs as ben.
    assert_eq!(machine.stdout_of("sort -u /mnt/built/ran"), "ben id\n");
}
