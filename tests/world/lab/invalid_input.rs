//! A daemon's stdout, stderr and exit code for invalid options and files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::harness::{Host, Lab, key_file_text};
use super::in_lab;

/// Checks that a daemon set up by `prepare` exits with this code and stderr, and prints nothing on stdout. `FOLDER`
/// stands for its config directory.
#[track_caller]
fn check_exits_with(exit_code: i32, prepare: impl FnOnce(&mut Host), expected: &str) {
    let mut lab = Lab::new(1);
    lab[0].write_config("machines.txt", "");
    prepare(&mut lab[0]);
    let output = lab[0].run_daemon();
    let dir = lab[0].config_path("").display().to_string();
    let stderr = String::from_utf8(output.stderr).unwrap().replace(dir.trim_end_matches('/'), "FOLDER");
    assert_eq!(strip_timestamps(&stderr), expected);
    assert_eq!(output.stdout, b"");
    assert_eq!(output.status.code(), Some(exit_code));
}

#[track_caller]
fn check_rejected(prepare: impl FnOnce(&mut Host), expected: &str) {
    check_exits_with(2, prepare, expected);
}

/// Checks that a daemon set up by `prepare` starts and responds, prints nothing on stdout, and logs these warnings.
#[track_caller]
fn check_starts(prepare: impl FnOnce(&mut Host), expected: &[&str]) -> Lab {
    let mut lab = Lab::new(1);
    lab[0].write_config("machines.txt", "");
    prepare(&mut lab[0]);
    lab.start();
    lab.wait_for("the daemon responds", |lab| {
        if lab[0].run(&["query"]).status.success() { Ok(()) } else { Err("no response".to_owned()) }
    });
    let dir = lab[0].config_path("").display().to_string();
    let log = strip_timestamps(&lab.wait_for_log(0, "started: ").replace(dir.trim_end_matches('/'), "FOLDER"));
    let is_problem =
        |line: &&str| line.starts_with("WARN ") && !line.contains("this network is open") || line.starts_with("ERROR ");
    let problems: Vec<&str> = log.lines().filter(is_problem).collect();
    assert_eq!(problems, expected);
    assert_eq!(lab[0].stdout(), "");
    lab
}

/// Strips the timestamp from each log line.
fn strip_timestamps(log: &str) -> String {
    let level = |line: &str| ["ERROR ", "WARN ", "INFO "].iter().find_map(|level| line.find(level));
    log.lines().map(|line| format!("{}\n", &line[level(line).filter(|offset| *offset < 40).unwrap_or(0)..])).collect()
}

#[test]
fn settings_errors_show_location_and_suggestion() {
    in_lab(|| {
        let hint = "hint: fix that line; man peermon-daemon lists the keys\n";
        let cases = [
            (
                "[gossip]\nprot = 1300\n",
                "FOLDER/peermon.toml:2: unknown key 'prot' in [gossip] (did you mean 'port'?)\n",
            ),
            ("\n\n[hots]\nname = \"a\"\n", "FOLDER/peermon.toml:3: unknown table [hots] (did you mean 'host'?)\n"),
            ("[gossip]\nport = 70000\n", "FOLDER/peermon.toml:2: '70000' is not a port (1 to 65534)\n"),
        ];
        for (settings, expected) in cases {
            let expected = format!("peermon daemon: {expected}{hint}");
            check_rejected(|host| host.write_config("peermon.toml", settings), &expected);
        }
    });
}

#[test]
fn invalid_seed_lines_are_skipped_with_warning() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab[1].start();
        lab[0].write_config(
            "machines.txt",
            "256.256.256.256:1288\n# fine\n-oProxyCommand=x\n10.77.0.2:1288\n10.77.0.2:99999\n",
        );
        lab[0].start();
        lab.wait_for("the valid line is used", |lab| lab.all_see_available(&[0, 1]));
        let log = lab.wait_for_log(0, "started: ");
        let file = lab[0].config_path("machines.txt").display().to_string();
        for expected in [
            ":1: '256.256.256.256:1288' is neither an address nor a host name; line ignored",
            ":3: '-oProxyCommand=x' is neither an address nor a host name; line ignored",
            ":5: '99999' is not a port (1 to 65534); line ignored",
        ] {
            assert!(log.contains(&format!(" WARN {file}{expected}\n")), "{expected} is not in\n{log}");
        }
        assert_eq!(lab[0].stdout(), "");
    });
}

#[test]
fn invalid_ip_prefix_lines_are_skipped_with_warning() {
    in_lab(|| {
        let text = "10.77\n256.256.256\n";
        check_starts(
            |host| host.write_config("valid_ips.txt", text),
            &[
                "WARN FOLDER/valid_ips.txt:2: '256.256.256' is neither an address, a prefix like 130.58.68, nor CIDR like 10.0.0.0/8; line ignored",
            ],
        );
    });
}

#[test]
fn prefix_file_without_valid_line_is_rejected() {
    in_lab(|| {
        check_rejected(
            |host| host.write_config("valid_ips.txt", "# the lab\n256.256.256\n"),
            "WARN FOLDER/valid_ips.txt:2: '256.256.256' is neither an address, a prefix like 130.58.68, nor CIDR like 10.0.0.0/8; line ignored\n\
             peermon daemon: FOLDER/valid_ips.txt contains no valid address prefix\n\
             hint: write one prefix (130.58.68) or CIDR block (10.0.0.0/8) per line\n",
        );
    });
}

/// Drops the capabilities that let root bypass file permissions.
const WITHOUT_DAC_OVERRIDE: [&str; 2] = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"];

#[test]
fn unusable_key_file_is_rejected_with_hint() {
    in_lab(|| {
        let write = |host: &mut Host, text: &str, mode: u32| {
            host.write_config("gossip.key", text);
            fs::set_permissions(host.config_path("gossip.key"), Permissions::from_mode(mode)).unwrap();
        };
        check_rejected(
            |host| {
                write(host, &key_file_text(1), 0o000);
                host.wrapper = WITHOUT_DAC_OVERRIDE.map(str::to_owned).to_vec();
            },
            "peermon daemon: cannot read FOLDER/gossip.key: Permission denied (os error 13)\n\
             hint: chmod 600 FOLDER/gossip.key\n",
        );
        check_rejected(
            |host| write(host, &key_file_text(1), 0o644),
            "peermon daemon: FOLDER/gossip.key is accessible to other users (mode 0644)\nhint: chmod 600 FOLDER/gossip.key\n",
        );
        check_rejected(
            |host| write(host, "0123456789abcdef\n", 0o600),
            "peermon daemon: FOLDER/gossip.key: line 1: expected 64 hex digits, found 16 characters\n\
             hint: copy another host's key; only for a new network: peermon keygen FILE\n",
        );
        check_rejected(
            |host| fs::create_dir(host.config_path("gossip.key")).unwrap(),
            "peermon daemon: FOLDER/gossip.key is not a regular file\nhint: create a key file with peermon keygen FILE\n",
        );
        check_rejected(
            |host| host.add_args(&["--key-file", "config/peermon/none.key"]),
            "peermon daemon: there is no key file FOLDER/none.key\n\
             hint: copy another host's key: install -m 600 FILE FOLDER/none.key; \
             only for a new network: peermon keygen FOLDER/none.key\n",
        );
        check_rejected(
            |host| host.write_config("peermon.toml", "[gossip]\nrequire_key = true\n"),
            "peermon daemon: require_key is set, but FOLDER/gossip.key does not exist\n\
             hint: run peermon join --user HOST, or copy another host's key: install -m 600 FILE FOLDER/gossip.key; \
             only for a new network: peermon keygen FOLDER/gossip.key\n",
        );
    });
}

/// The error output for an invalid value of `option`.
fn usage_error(message: &str, option: &str) -> String {
    format!("peermon daemon: {message} ({option})\nhint: see 'peermon daemon --help'\n")
}

#[test]
fn port_must_be_between_1_and_65534() {
    in_lab(|| {
        for (short_option, option) in [("-p", "--port"), ("-l", "--client-port")] {
            for value in ["0", "65535", "70000", "x", "-1", ""] {
                let expected = usage_error(&format!("'{value}' is not a port (1 to 65534)"), option);
                check_rejected(|host| host.add_args(&[short_option, value]), &expected);
            }
        }
        check_starts(|host| host.add_args(&["-p", "65534"]), &[]);
    });
}

#[test]
fn invalid_interval_is_rejected_but_zero_means_default() {
    in_lab(|| {
        for value in ["abc", "86400", "0.1", "300.5", "NaN", ""] {
            let message = format!("'{value}' is not an interval between 0.2 and 300 seconds");
            let prepare = |host: &mut Host| {
                host.remove_option("-n");
                host.add_args(&["-n", value]);
            };
            check_rejected(prepare, &usage_error(&message, "--interval"));
        }
        for value in ["-5", "0"] {
            let prepare = |host: &mut Host| {
                host.remove_option("-n");
                host.add_args(&["-n", value]);
            };
            let lab = check_starts(prepare, &[]);
            assert_eq!(lab[0].status().unwrap().interval_hundredths, 2_000);
        }
    });
}

#[test]
fn missing_seed_file_is_fatal_only_if_specified() {
    in_lab(|| {
        check_rejected(
            |host| host.add_args(&["-f", "config/peermon/none"]),
            "peermon daemon: cannot read FOLDER/none: No such file or directory (os error 2)\n\
             hint: create the file with one name or IP:PORT per line, or choose another with -f FILE\n",
        );
        check_starts(
            |host| fs::remove_file(host.config_path("machines.txt")).unwrap(),
            &["WARN no seed hosts: FOLDER/machines.txt does not exist; waiting for a peer to contact this host"],
        );
    });
}

#[test]
fn clients_use_tcp_if_runtime_dir_is_unwritable() {
    in_lab(|| {
        let make_read_only = |host: &mut Host| {
            fs::set_permissions(host.dir.join("run"), Permissions::from_mode(0o500)).unwrap();
            host.wrapper = WITHOUT_DAC_OVERRIDE.map(str::to_owned).to_vec();
        };
        let mut lab = Lab::new(1);
        lab[0].write_config("machines.txt", "");
        make_read_only(&mut lab[0]);
        let dir = lab[0].dir.join("run/peermon").display().to_string();
        // Avoid the default port: /tmp is the real machine's, and may hold the socket of the user's own daemon.
        lab[0].add_args(&["-l", "1990"]);
        lab[0].start();
        lab.wait_for("clients connect over TCP", |lab| {
            let output = lab[0].run(&["query", "-p", "1990"]);
            if output.stdout == b"host-1\n" {
                Ok(())
            } else {
                Err(String::from_utf8_lossy(&output.stderr).into_owned())
            }
        });
        let expected = format!(
            "WARN no client socket (cannot create {dir}: Permission denied (os error 13)): clients use 127.0.0.1:1990\n"
        );
        lab.wait_for_log(0, &expected);
        lab[0].kill();
        lab[0].add_args(&["--no-tcp"]);
        let output = lab[0].run_daemon();
        let expected = format!(
            "peermon daemon: cannot create {dir}: Permission denied (os error 13)\n\
             hint: omit --no-tcp so that clients can use TCP instead\n"
        );
        assert_eq!(String::from_utf8(output.stderr).unwrap(), expected);
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]));
    });
}

#[test]
fn datagram_size_must_be_between_1000_and_1400() {
    in_lab(|| {
        for value in ["100", "999", "1401", "-1", "big"] {
            let expected =
                usage_error(&format!("'{value}' is not a datagram size in bytes (1000 to 1400)"), "--max-datagram");
            check_rejected(|host| host.add_args(&["--max-datagram", value]), &expected);
        }
        check_starts(|host| host.add_args(&["--max-datagram", "1000"]), &[]);
        check_starts(|host| host.add_args(&["--max-datagram", "1400"]), &[]);
    });
}

#[test]
fn nonexistent_address_or_interface_is_rejected() {
    in_lab(|| {
        let hint = "hint: run ip address to list the interfaces and their addresses\n";
        check_rejected(
            |host| host.add_args(&["--advertise", "192.0.2.7"]),
            &format!("peermon daemon: no interface has the address 192.0.2.7\n{hint}"),
        );
        check_rejected(
            |host| host.add_args(&["--interface", "eth7"]),
            &format!("peermon daemon: interface 'eth7' does not exist or is down\n{hint}"),
        );
    });
}

#[test]
fn missing_interface_in_settings_causes_warning() {
    in_lab(|| {
        let settings = "[host]\ninterface = \"eth9\"\n";
        let expected =
            "WARN waiting for an address before joining the network: interface 'eth9' does not exist or is down";
        let mut lab = Lab::new(1);
        lab[0].write_config("machines.txt", "");
        lab[0].write_config("peermon.toml", settings);
        lab.start();
        lab.wait_for("the warning is logged", |lab| lab[0].has_logged(expected));
        let check_output = lab[0].run(&["daemon", "-u", "--check"]);
        assert_eq!(
            (check_output.status.code(), String::from_utf8(check_output.stderr).unwrap().trim()),
            (Some(0), expected)
        );
    });
}
