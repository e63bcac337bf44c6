//! `install.sh --user`, end to end. dash runs it in a fresh home on an isolated machine, where the default ports are
//! free or deliberately in use.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use crate::command::Outcome;
use crate::machine::{HOME, KILL_AND_WAIT, Machine, SOURCE, STUBS_DIR};
use crate::skip;
use crate::support::wait::{ensure, eventually, eventually_within};

/// Returns the command that install.sh suggests for the next machine.
#[track_caller]
fn join_command(install_output: &str) -> &str {
    let mut lines = install_output.lines().skip_while(|line| !line.starts_with("To add another host"));
    lines
        .find(|line| line.contains("install.sh"))
        .unwrap_or_else(|| panic!("no command for the next machine: {install_output}"))
        .trim()
}

#[track_caller]
fn check_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "expected '{part}', found:\n{text}");
    }
}

/// Lists the file names in the project directory `path`.
fn project_file_names(path: &str) -> Vec<String> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    let entries = fs::read_dir(dir).into_iter().flatten().map(Result::unwrap);
    entries.filter(|entry| entry.path().is_file()).map(|entry| entry.file_name().into_string().unwrap()).collect()
}

#[test]
fn user_install_starts_daemon_and_prints_next_steps() {
    let Some(machine) = Machine::new("ada") else { return };
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user");
    assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), ""), "no warnings");
    let install_output = outcome.stdout;
    let table: Vec<Vec<&str>> = install_output.lines().take(2).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!((table[0][0], table[1][0], table[1][1]), ("NAME", "ada", "up"), "{install_output}");
    assert_eq!(join_command(&install_output), "./install.sh --user --join 10.9.8.7:1288");
    check_contains(&install_output, &["get an invitation code here", "to your PATH:", "After a reboot"]);
    for link in ["smarterSSH", "autoMPIgen"] {
        assert_eq!(fs::read_link(machine.home_path(".local/bin").join(link)).unwrap(), Path::new("peermon"));
    }
    let files = machine.list_files(HOME);
    for page in project_file_names("packaging/man") {
        assert!(files.contains(&format!(".local/share/man/man1/{page}")), "{page}: {files:?}");
    }
    let completions: Vec<String> = project_file_names("completions");
    let installed = files.iter().filter(|file| completions.iter().any(|name| file.ends_with(&format!("/{name}"))));
    assert_eq!(installed.count(), completions.len(), "{files:?}");
    // Clients find the daemon both by discovery and over TCP.
    assert_eq!(machine.peermon("query"), "ada\n");
    assert_eq!(machine.peermon("query --socket 127.0.0.1:1981"), "ada\n");
    check_contains(&machine.daemon_status(), &[r#""port":1288"#, r#""keyed":true"#]);
}

/// Returns the commands that install.sh suggests for this machine.
fn suggested_commands(install_output: &str) -> Vec<&str> {
    let commands = install_output.lines().filter_map(|line| line.strip_prefix("    "));
    commands.filter(|line| !line.starts_with("./install.sh") && !line.starts_with("fpath=")).collect()
}

#[test]
fn commands_suggested_by_installer_work() {
    let Some(machine) = Machine::new("ada") else { return };
    let install_output = machine.install("--user --open");
    // install_first_use.rs runs the last three.
    let [keygen, set_path, start_daemon, _, _, _] = suggested_commands(&install_output)[..] else {
        panic!("{install_output}")
    };
    machine.stdout_of(keygen);
    assert_eq!(fs::metadata(machine.home_path(".config/peermon/gossip.key")).unwrap().mode() & 0o777, 0o600);
    check_contains(&machine.daemon_status(), &[r#""keyed":false"#]);
    let install_output = machine.install("--user");
    check_contains(&machine.daemon_status(), &[r#""keyed":true"#]);
    let [invite, _, _, _, _, _] = suggested_commands(&install_output)[..] else { panic!("{install_output}") };
    let invitation = machine.shell(&format!("{invite} --expire 1"));
    assert_eq!((invitation.stdout.len(), invitation.code), ("123-456-788\n".len(), Some(5)), "{invitation:?}");
    assert_eq!(machine.stdout_of(&format!("{set_path}\npeermon query")), "ada\n");
    machine.kill("$(cat ~/.local/state/peermon/*/1981.pid)");
    machine.stdout_of(start_daemon);
    assert_eq!(machine.peermon("query"), "ada\n");
}

/// Installs while another user's daemon runs with `other_daemon_options`, and checks which ports this user gets.
#[track_caller]
fn check_ports(other_daemon_options: &str, settings: &str, port: u16, client_port: u16) {
    let Some(machine) = Machine::new("ada") else { return };
    machine.stdout_of("mkdir -p /mnt/other/peermon /mnt/other/run");
    let variables = "XDG_CONFIG_HOME=/mnt/other XDG_RUNTIME_DIR=/mnt/other/run";
    machine.spawn_daemon(&format!("env {variables} /mnt/peermon daemon --user --name other {other_daemon_options}"));
    fs::create_dir_all(machine.home_path(".config/peermon")).unwrap();
    if !settings.is_empty() {
        fs::write(machine.home_path(".config/peermon/peermon.toml"), settings).unwrap();
    }
    assert_eq!(machine.daemons().len(), 1, "the other user's daemon with {other_daemon_options}");
    machine.install("--user");
    let saved_settings = fs::read_to_string(machine.home_path(".config/peermon/peermon.toml")).unwrap();
    check_contains(&saved_settings, &settings.lines().collect::<Vec<_>>());
    check_contains(&machine.daemon_status(), &[&format!(r#""port":{port}"#)]);
    assert_eq!(machine.peermon("query"), "ada\n");
    assert_eq!(machine.peermon(&format!("query --socket 127.0.0.1:{client_port}")), "ada\n");
    assert_eq!(machine.daemons().len(), 2, "the other user's daemon keeps running");
}

#[test]
fn busy_default_ports_fall_back_to_per_user_ports() {
    // The user on the test machine has uid 0.
    check_ports("-p 1288 -l 1981", "", 10000, 10002);
    check_ports("-p 1289 -l 3000", "", 10000, 1981);
    check_ports("-p 1287 -l 3000", "", 10000, 1981);
    check_ports("-p 3000 -l 1981", "", 1288, 10002);
    check_ports("-p 3000 -l 3000", "", 1288, 1981);
}

#[test]
fn configured_ports_are_kept() {
    check_ports("-p 1288 -l 1981", "[gossip]\nport = 4000 # mine\n\n[client]\nport = '4100'\n", 4000, 4100);
    check_ports("-p 3000 -l 3000", "gossip.port = 4000\nclient.port = 4100\n", 4000, 4100);
    check_ports("-p 1288 -l 1981", "log = \"warn\"\n[gossip]\ninterval = 5\n[client]\nport = 4100\n", 10000, 4100);
}

#[test]
fn busy_configured_port_is_reported() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.spawn_daemon("/mnt/peermon daemon --user --no-tcp");
    fs::create_dir_all(machine.home_path(".config/peermon")).unwrap();
    fs::write(machine.home_path(".config/peermon/peermon.toml"), "[gossip]\nport = 1288\n").unwrap();
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user");
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    check_contains(&outcome.stderr, &["UDP port 1288 or 1289 is in use", "\nhint: ", "peermon.toml"]);
}

#[test]
fn reinstall_upgrades_and_restarts() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.install("--user");
    let settings = || fs::read_to_string(machine.home_path(".config/peermon/peermon.toml")).unwrap();
    // Ignore the daemon's state directory, which gains the previous log.
    let installed_files = || machine.list_files(HOME).into_iter().filter(|file| !file.starts_with(".local/state"));
    let (mut files, saved_settings, daemons) =
        (installed_files().collect::<BTreeSet<_>>(), settings(), machine.daemons());
    let executable_metadata = || fs::metadata(machine.home_path(".local/bin/peermon")).unwrap();
    let before = executable_metadata();
    machine.stdout_of("echo newer >>/mnt/peermon");
    machine.install("--user");
    // Hosts that share this home may still run the old executable.
    let replaced = format!(".local/bin/.peermon.replaced.{}", before.ino());
    assert_eq!(fs::metadata(machine.home_path(&replaced)).unwrap().ino(), before.ino());
    files.insert(replaced);
    assert_eq!((installed_files().collect(), settings()), (files, saved_settings));
    assert_ne!((executable_metadata().ino(), executable_metadata().len()), (before.ino(), before.len()));
    let after = machine.daemons();
    assert!(after.len() == 1 && after != daemons, "{daemons:?}, then {after:?}");
    // The manifest has no duplicate entries.
    let manifest = fs::read_to_string(machine.home_path(".local/share/peermon/installed")).unwrap();
    assert_eq!(manifest.lines().count(), manifest.lines().collect::<BTreeSet<_>>().len(), "{manifest}");
}

#[test]
fn user_install_stays_open_only_with_settings() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.install("--user --open");
    // Early releases did not record that choice.
    machine.stdout_of("sed -i /^require_key/d ~/.config/peermon/peermon.toml");
    check_contains(
        &machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user").stderr,
        &["require_key = false was written"],
    );
    check_contains(&machine.peermon("query --status --json"), &[r#""keyed":false"#]);

    machine.stdout_of("rm -r ~/.config/peermon");
    machine.install("--user");
    check_contains(&machine.peermon("query --status --json"), &[r#""keyed":true"#]);
}

#[test]
fn uninstall_keeps_only_key_settings_and_state() {
    let Some(machine) = Machine::new("ada") else { return };
    fs::create_dir_all(machine.home_path(".local/bin")).unwrap();
    fs::write(machine.home_path(".local/bin/mine"), "").unwrap();
    let before = machine.list_files(HOME);
    machine.install("--user --open --join 127.0.0.1:1299");
    machine.stdout_of("'/mnt/home of ada/.local/bin/peermon' keygen ~/.config/peermon/gossip.key");
    let outcome = machine.install_with("", "--uninstall --user");
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), ""), "{outcome:?}");
    check_contains(&outcome.stderr, &["kept your key and settings in /mnt/home of ada/.config/peermon"]);
    let kept_paths = ["", "/peermon"].into_iter().map(str::to_owned);
    let files = ["gossip.key", "machines.txt", "peermon.toml", "valid_ips.txt"].map(|file| format!("/peermon/{file}"));
    let kept_paths = kept_paths.chain(files).map(|path| format!(".config{path}"));
    let (state, others): (BTreeSet<_>, BTreeSet<_>) =
        machine.list_files(HOME).into_iter().partition(|file| file.starts_with(".local/state"));
    assert_eq!(others, before.into_iter().chain(kept_paths).collect());
    let mut extensions = state.iter().filter_map(|file| Some(file.split_once("/1981.")?.1));
    assert!(extensions.all(|extension| ["history", "sshd"].contains(&extension)), "{state:?}");
    assert_eq!((machine.daemons().len(), machine.list_files("/tmp")), (0, BTreeSet::new()));
    let outcome = machine.install_with("", "--uninstall --user");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    check_contains(&outcome.stderr, &["peermon is not installed for you", "\nhint: "]);
}

#[test]
fn installer_does_not_overwrite_unrelated_file() {
    let Some(machine) = Machine::new("ada") else { return };
    for name in ["peermon", "autoMPIgen"] {
        let path = machine.home_path(".local/bin").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "mine").unwrap();
        let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user");
        assert_eq!(outcome.code, Some(1), "{outcome:?}");
        check_contains(
            &outcome.stderr,
            &[name, "exists and was not installed by this script", "\nhint: move it aside"],
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
        fs::remove_file(path).unwrap();
    }
    machine.install("--user");
}

/// Starts `line`, a `peermon invite` command, in the background and returns its code.
#[track_caller]
pub fn start_invite(machine: &Machine, line: &str) -> String {
    machine.stdout_of(&format!("{line} >/tmp/code 2>/dev/null &"));
    eventually(|| {
        let output = fs::read_to_string(machine.path("/tmp/code")).unwrap_or_default();
        output.strip_suffix('\n').map(str::to_owned).ok_or_else(|| "no code".to_owned())
    })
}

#[track_caller]
fn wait_for_two_hosts(machine: &Machine) {
    eventually_within(Duration::from_secs(15), || {
        ensure(machine.peermon("query --count") == "2\n", machine.peermon("query --all --output table"))
    });
}

#[test]
fn second_machine_joins_with_printed_command_and_invite_code() {
    let Some(first) = Machine::new("ada") else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    let install_output = first.install("--user");
    assert_eq!(join_command(&install_output), "./install.sh --user --join 10.9.0.1:1288");
    let code = start_invite(&first, suggested_commands(&install_output)[0]);
    let arguments = join_command(&install_output).strip_prefix("./install.sh ").unwrap();
    let join_outcome = second.install_with(&format!("echo {code} | PEERMON_BINARY=/mnt/peermon"), arguments);
    assert_eq!(join_outcome.code, Some(0), "{join_outcome:?}");
    check_contains(&join_outcome.stdout, &["\nada ", "\ngrace "]);
    assert_eq!(join_command(&join_outcome.stdout), "./install.sh --user --join 10.9.0.2:1288");
    wait_for_two_hosts(&first);
    for machine in [&first, &second] {
        check_contains(&machine.daemon_status(), &[r#""keyed":true"#]);
    }
}

#[test]
fn keyless_install_accepts_only_current_local_subnets() {
    let Some(first) = Machine::new("ada") else { return };
    let second = first.new_sibling("grace");
    first.connect(&second);
    // Install before the machine has an address. The allowlist must follow later changes.
    first.stdout_of("ip address flush dev eth0");
    first.install("--user --open");
    first.stdout_of("ip address add 10.9.0.1/24 dev eth0 && ip route add 10.7.0.2 dev eth0");
    let use_foreign_address = "ip address add 10.7.0.2/32 dev lo && ip route change 10.9.0.0/24 dev eth0 src 10.7.0.2";
    second.stdout_of(use_foreign_address);
    second.install("--user --open --join 10.9.0.1");
    let has_rejected = || first.daemon_status().contains(r#""reason":"address""#);
    eventually_within(Duration::from_secs(15), || ensure(has_rejected(), first.daemon_status()));
    assert_eq!(first.peermon("query --all --count"), "1\n");
    second.stdout_of("ip route change 10.9.0.0/24 dev eth0 src 10.9.0.2 && ip address del 10.7.0.2/32 dev lo");
    wait_for_two_hosts(&first);
}

#[test]
fn unresolvable_seed_fails_and_is_not_saved() {
    let Some(machine) = Machine::new("ada") else { return };
    let check_refused = |options: &str| {
        let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", options);
        assert_eq!(outcome.code, Some(2), "{outcome:?}");
        check_contains(&outcome.stderr, &["cannot resolve nosuch.invalid", "\nhint: check the spelling"]);
    };
    check_refused("--user --open --join 127.0.0.1 --join=nosuch.invalid:1299");
    assert!(!machine.home_path(".config/peermon").exists() && machine.daemons().is_empty());
    machine.install("--user");
    let read = |name: &str| fs::read_to_string(machine.home_path(&format!(".config/peermon/{name}"))).unwrap();
    assert!(read("peermon.toml").starts_with("# Settings"));
    let before = (read("machines.txt"), machine.daemons());
    check_refused("--user --join nosuch.invalid");
    assert_eq!((read("machines.txt"), machine.daemons()), before);
}

#[test]
fn invalid_settings_leave_daemon_running() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.install("--user");
    let (settings, daemons) = (machine.home_path(".config/peermon/peermon.toml"), machine.daemons());
    let valid_settings = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, format!("{valid_settings}\n[gossip]\nport = 'x'\n")).unwrap();
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user");
    assert_eq!((outcome.code, machine.daemons()), (Some(2), daemons.clone()), "{outcome:?}");
    check_contains(&outcome.stderr, &["peermon.toml:", "nothing was stopped", "\nhint: fix them"]);
    fs::write(&settings, valid_settings).unwrap();
    machine.install("--user");
    assert_ne!(machine.daemons(), daemons);
}

#[test]
fn zsh_users_get_fpath_hint() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.stdout_of(r#"! zsh=$(command -v zsh) || mount --bind /dev/null "$zsh""#);
    assert!(!machine.install("--user").contains("fpath"));
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon SHELL=/usr/bin/zsh", "--user");
    check_contains(&outcome.stdout, &["\n    fpath=('/mnt/home of ada/.local/share/zsh/site-functions' $fpath)\n"]);
    assert!(machine.home_path(".local/share/zsh/site-functions/_peermon").is_file());

    machine.install_stub("zsh", "");
    assert!(machine.install("--user").contains("fpath"));
}

#[test]
fn fish_hint_loads_completions() {
    if crate::skip::unless_installed(&["/usr/bin/fish"]) {
        return;
    }
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    let output = machine.install("");
    let line = output.lines().find(|line| line.contains("fish_complete_path")).expect(&output);

    machine.stdout_of(&format!("echo '{line}' >>/etc/fish/config.fish"));
    check_contains(&machine.stdout_of(r#"fish -c 'complete -C "peermon que"'"#), &["query"]);
}

#[test]
fn member_of_another_network_joins_or_fails() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.install("--user");
    let start = |home: &str, options: &str| {
        machine.stdout_of(&format!("{home} /mnt/peermon daemon --user --detach --no-discovery {options}"))
    };
    machine.stdout_of("echo 127.0.0.1:1288 >/mnt/seeds");
    start("", "--name peer -p 1300 -l 1982 -f /mnt/seeds");
    start("HOME=/mnt/other", "--name stranger -p 1310 -l 1983");
    let join =
        |port: u16| machine.install_with("PEERMON_BINARY=/mnt/peermon", &format!("--user --join 127.0.0.1:{port}"));

    // A peer, the same peer again, this host, and a host that is off.
    for (port, is_warned) in [(1300, false), (1300, false), (1288, false), (1320, true)] {
        let outcome = join(port);
        assert_eq!((outcome.code, outcome.stderr.contains("no response yet")), (Some(0), is_warned), "{outcome:?}");
    }

    // A daemon that does not admit this host stays silent.
    machine.stdout_of("echo 192.0.2.0/24 >/mnt/networks");
    start("HOME=/mnt/third", "--name exclusive -p 1330 -l 1984 -i /mnt/networks");
    let outcome = join(1330);
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    check_contains(&outcome.stderr, &["has not joined 127.0.0.1:1330", "valid_ips.txt"]);

    let outcome = join(1310);
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    check_contains(&outcome.stderr, &["has not joined 127.0.0.1:1310", "--replace 127.0.0.1:1310"]);

    let (_, commands) = outcome.stderr.split_once(" and run: ").expect(&outcome.stderr);
    let (reload, _) = commands.split_once(';').unwrap();
    let asks_stranger = || machine.shell("~/.local/bin/peermon doctor").stdout.contains("127.0.0.1:1310");
    assert!(asks_stranger());
    machine.stdout_of(&format!("sed -i /:1310/d ~/.config/peermon/machines.txt && {reload}"));
    eventually(|| ensure(!asks_stranger(), "the daemon still has that seed"));

    // One line for all hosts, repeated on the first seed while the second is off.
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user --join 127.0.0.1:1288 --join 10.9.8.77");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
}

#[test]
fn install_succeeds_with_warning_if_seed_is_unreachable() {
    let Some(machine) = Machine::new("ada") else { return };
    // A host that already has the key file needs no invitation code.
    machine.stdout_of("mkdir -p ~/.config/peermon && /mnt/peermon keygen ~/.config/peermon/gossip.key");
    let outcome = machine.install_with("PEERMON_BINARY=/mnt/peermon", "--user --join=127.0.0.1:1299");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    check_contains(&outcome.stderr, &["no response yet from 127.0.0.1:1299", "\nhint: "]);
    let read_seeds = || fs::read_to_string(machine.home_path(".config/peermon/machines.txt")).unwrap();
    machine.install("--user --join 127.0.0.1:1299");
    assert_eq!(read_seeds().lines().filter(|line| *line == "127.0.0.1:1299").count(), 1, "{}", read_seeds());
}

#[test]
fn xdg_directories_are_honoured() {
    let Some(machine) = Machine::new("ada") else { return };
    fs::create_dir(machine.path("/mnt/runtime")).unwrap();
    let variables = "XDG_CONFIG_HOME='/mnt/my config' XDG_DATA_HOME=/mnt/data XDG_STATE_HOME=/mnt/state XDG_RUNTIME_DIR=/mnt/runtime";
    let outcome = machine.install_with(&format!("{variables} PEERMON_BINARY=/mnt/peermon"), "--user");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let expected =
        ["", "/bin", "/bin/autoMPIgen", "/bin/peermon", "/bin/smarterSSH"].map(|path| format!(".local{path}"));
    // Python ignores these variables.
    let mut files = machine.list_files(HOME);
    files.retain(|file| !file.starts_with(".local/lib"));
    assert_eq!(files, expected.into_iter().collect());
    assert!(machine.list_files("/mnt/my config").contains("peermon/peermon.toml"));
    assert!(machine.list_files("/mnt/data").contains("peermon/installed"));
    let start_command = outcome.stdout.lines().skip_while(|line| !line.starts_with("After a reboot")).nth(1).unwrap();
    assert!(start_command.starts_with("    XDG_CONFIG_HOME='/mnt/my config' "), "{start_command}");
    let outcome = machine.install_with(variables, "--uninstall --user");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.list_files(HOME), BTreeSet::new());
    // Relative paths are ignored, as the XDG specification requires.
    machine.stdout_of(&format!(
        "cd /mnt && XDG_CONFIG_HOME=here PEERMON_BINARY=/mnt/peermon dash '{SOURCE}/install.sh' --user"
    ));
    assert!(machine.list_files(HOME).contains(".config/peermon/peermon.toml"));
}

/// A stub with the parts of `systemctl --user` that install.sh uses.
const SYSTEMCTL_STUB: &str = r#"
shift
echo "$*" >>/mnt/calls
stop() {
    [ -f /mnt/pid ] || return 0
    kill_and_wait TERM "$(cat /mnt/pid)"
    rm -f /mnt/pid
}
case $1 in
stop | disable) stop ;;
restart)
    unit="$HOME/.local/share/systemd/user/peermon.service"
    stop
    eval "export $(sed -n 's/^Environment=//p' "$unit")"
    eval "setsid $(sed -n 's/^ExecStart=//p' "$unit") </dev/null >/mnt/log 2>&1 &"
    echo $! >/mnt/pid
    ;;
esac
"#;

#[test]
fn user_install_uses_systemd_if_available() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.install_stub("systemctl", &[KILL_AND_WAIT, SYSTEMCTL_STUB].concat());
    fs::create_dir_all(machine.path("/run/user/0")).unwrap();
    let variables = "XDG_RUNTIME_DIR=/run/user/0 PEERMON_BINARY=/mnt/peermon";
    for result in ["\nada ", "This host runs peermon "] {
        let outcome = machine.install_with(variables, "--user");
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        check_contains(&outcome.stdout, &[result]);
        assert!(!outcome.stdout.contains("After a reboot"), "{outcome:?}");
        assert_eq!(machine.daemons().len(), 1);
    }
    let calls = fs::read_to_string(machine.path("/mnt/calls")).unwrap();
    check_contains(
        &calls,
        &["daemon-reload\nenable --quiet /mnt/home of ada/.local/share/systemd/user/peermon.service\n"],
    );
    assert!(machine.list_files("/run/user/0").contains("peermon/1981.sock"));
    let outcome = machine.install_with(variables, "--uninstall --user");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(machine.daemons().len(), 0);
    assert!(!machine.list_files(HOME).iter().any(|file| file.ends_with(".service")));
}

#[test]
fn user_unit_passes_systemd_verify() {
    let Some(machine) = Machine::new("ada") else { return };
    if machine.shell("command -v systemd-analyze").code != Some(0) {
        return skip::because("systemd-analyze is not installed");
    }
    machine.install_stub("systemctl", &[KILL_AND_WAIT, SYSTEMCTL_STUB].concat());
    fs::create_dir_all(machine.path("/run/user/0")).unwrap();
    machine.install_with("XDG_RUNTIME_DIR=/run/user/0 PEERMON_BINARY=/mnt/peermon", "--user");
    let unit = "~/.local/share/systemd/user/peermon.service";
    let outcome = machine.shell(&format!("XDG_RUNTIME_DIR=/run/user/0 systemd-analyze verify --man=no --user {unit}"));
    let complaints: Vec<&str> = outcome.stderr.lines().filter(|line| line.contains("peermon")).collect();
    assert_eq!((outcome.code, complaints), (Some(0), vec![]), "{outcome:?}");
}

/// A stub with the parts of cargo that install.sh uses. Its build copies the tested executable.
const CARGO_STUB: &str = r#"
echo "$PWD: cargo $*" >>/mnt/calls
target=${CARGO_TARGET_DIR:-$PWD/target}
case $1 in
build) mkdir -p "$target/release" && cp /mnt/peermon "$target/release/peermon" ;;
metadata) printf '{"packages":[],"target_directory":"%s","version":1}\n' "$target" ;;
esac
"#;

#[test]
fn build_uses_lock_file_and_honours_cargo_variables() {
    let Some(machine) = Machine::new("ada") else { return };
    let cargo_home = machine.path("/mnt/my cargo/bin");
    fs::create_dir_all(&cargo_home).unwrap();
    for (name, lines) in [("cargo", CARGO_STUB), ("rustc", "echo 'rustc 1.100.0 (0123456789 2025-01-01)'")] {
        machine.install_stub(name, lines);
        fs::rename(machine.path(STUBS_DIR).join(name), cargo_home.join(name)).unwrap();
    }
    // cargo and rustc exist only in CARGO_HOME.
    machine.install_stub("cc", "");
    let path = format!("PATH={STUBS_DIR}:/usr/sbin:/usr/bin:/sbin:/bin");
    let check_builds_with = |variables: &str| {
        let outcome = machine.install_with(&format!("{path} CARGO_HOME='/mnt/my cargo' {variables}"), "--user");
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        check_contains(&outcome.stderr, &["building peermon"]);
    };
    check_builds_with("");
    assert!(machine.list_files(SOURCE).contains("target/release/peermon"));
    fs::remove_dir_all(machine.path(SOURCE).join("target")).unwrap();
    check_builds_with("CARGO_TARGET_DIR='/mnt/my target'");
    assert!(
        machine.list_files("/mnt/my target").contains("release/peermon")
            && !machine.list_files(SOURCE).contains("target")
    );
    let calls = fs::read_to_string(machine.path("/mnt/calls")).unwrap();
    check_contains(&calls, &["/mnt/the source: cargo build --release --locked --bin peermon\n"]);
}

/// Runs install.sh with invalid arguments and checks the error.
#[track_caller]
fn check_usage_error(arguments: &str, code: i32, message: &str) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("install.sh");
    let home = tempfile::tempdir().unwrap();
    let output: Output =
        Command::new("dash").arg(script).args(arguments.split(' ')).env("HOME", home.path()).output().unwrap();
    let Outcome { stdout, stderr, code: actual_code } = output.into();
    assert_eq!((stdout.as_str(), actual_code), ("", Some(code)), "{arguments}: {stderr}");
    assert!(stderr.lines().count() == 2 && stderr.contains(message) && stderr.contains("\nhint: "), "{stderr}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
}

#[test]
fn invalid_arguments_are_reported() {
    check_usage_error("--usr", 2, "unknown option '--usr'");
    check_usage_error("--user --join", 2, "--join requires HOST[:PORT]");
    check_usage_error("--user --join -x", 2, "--join requires a host, not '-x'");
    check_usage_error("--user --join a;b", 2, "--join requires a host, not 'a;b'");
    check_usage_error("--join n1:65535", 2, "--join requires a host, not 'n1:65535'");
    check_usage_error("--user --port 2288", 2, "--port cannot be used with --user");
    check_usage_error("--port", 2, "--port requires PORT");
    check_usage_error("--port 65535", 2, "--port requires a port, not '65535'");
    check_usage_error("--client-port=http", 2, "--client-port requires a port, not 'http'");
    check_usage_error("--interval 0.1", 2, "--interval requires 0.2 to 300 seconds, not '0.1'");
    check_usage_error("--collector=yes", 2, "--collector takes no value");
    check_usage_error(
        "--prefix opt",
        2,
        "--prefix requires an absolute path without spaces or special characters, not 'opt'",
    );
    check_usage_error(
        "--sysconfdir /a;b",
        2,
        "--sysconfdir requires an absolute path without spaces or special characters, not '/a;b'",
    );
    check_usage_error("--destdir image", 2, "--destdir requires an absolute path, not 'image'");
    check_usage_error("--key-file k --new-key", 2, "--key-file cannot be used with --new-key");
    check_usage_error("--new-key --open", 2, "--new-key cannot be used with --open");
    check_usage_error("--purge", 2, "--purge requires --uninstall");
}

#[test]
fn help_lists_options_and_variables() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("install.sh");
    let Outcome { stdout, stderr, code } = Command::new("dash").arg(script).arg("--help").output().unwrap().into();
    assert_eq!((stderr.as_str(), code), ("", Some(0)));
    check_contains(&stdout, &["--user", "--join HOST[:PORT]", "--uninstall", "CARGO_TARGET_DIR", "PEERMON_BINARY"]);
}

#[test]
fn user_install_avoids_ports_of_net_up() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.stdout_of(
        r#"HOME=/mnt/other /mnt/peermon daemon --user --detach &&
           mkdir -p ~/.local/share/peermon/net &&
           echo '{"hosts":["node1"],"port":10000,"client_port":10002,"ssh_args":[]}' >~/.local/share/peermon/net/network.json"#,
    );
    machine.install("--user");
    check_contains(&machine.daemon_status(), &[r#""port":12991"#]);
}

#[test]
fn user_install_hides_no_other_hosts_system_daemon() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.stdout_of("mkdir /mnt/etc && HOME=/mnt/other /mnt/peermon daemon --user --detach --name system");
    machine.install("--user");
    let query = "PEERMON_CONFIG_DIR=/mnt/etc /mnt/peermon query";
    assert_eq!(machine.stdout_of(query), "ada\n");
    machine.peermon("daemon --user --stop");
    assert_eq!(machine.shell(query).code, Some(3), "this host was meant to have a private daemon");
    machine.stdout_of("hostname grace");
    assert_eq!(machine.stdout_of(query), "system\n");
    machine.peermon("settings set --user client.port 4100");
    assert_eq!(machine.shell(query).code, Some(3), "the user's own choice applies everywhere");
    check_contains(&machine.install_with("", "--uninstall --user").stderr, &["may still run on ada"]);
}

#[test]
fn hint_offers_only_demo_that_still_runs() {
    let Some(machine) = Machine::new("ada") else { return };
    let query_beside = |socket_call: &str| {
        machine.shell(&format!(
            "mkdir -p /tmp/peermon-demo-1/peermon; cd /tmp/peermon-demo-1; touch simulated-hosts; rm -f peermon/1.sock
            python3 -c 'import socket, subprocess, sys
demo = socket.socket(socket.AF_UNIX)
demo.bind(\"peermon/1.sock\")
demo.{socket_call}()
sys.exit(subprocess.call(sys.argv[1:]))' /mnt/peermon query"
        ))
    };

    for (socket_call, is_offered) in [("listen", true), ("close", false)] {
        let outcome = query_beside(socket_call);
        assert_eq!((outcome.code, outcome.stderr.contains("running demo")), (Some(3), is_offered), "{outcome:?}");
    }
}
