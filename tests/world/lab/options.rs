//! One test per option of `peermon daemon`. Each checks the flag, the key in peermon.toml, and that the default
//! behavior differs.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU64, Ordering};

use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, Session};
use peermon::model::{NetworkList, SessionId, Timestamp};

use super::harness::{Host, Lab, TIMEOUT, key_file_text, retry_on_eintr};
use super::{in_lab, in_lab_with_nft};

/// Starts two hosts, of which the first is the second's seed. Checks that `condition` holds only if the first host
/// has `flags` on its command line or `settings` in its peermon.toml.
fn check_option(flags: &[&str], settings: &str, condition: impl Fn(&Lab) -> bool) {
    check_option_with_setup(|_| {}, flags, settings, condition);
}

fn check_option_with_setup(
    prepare: impl Fn(&mut Lab),
    flags: &[&str],
    settings: &str,
    condition: impl Fn(&Lab) -> bool,
) {
    let lab_with = |flags: &[&str], settings: &str| {
        let mut lab = Lab::new(2);
        let first_address = lab[0].address;
        lab[1].write_config("machines.txt", &format!("{first_address}\n"));
        prepare(&mut lab);
        lab[0].add_args(flags);
        lab[0].write_config("peermon.toml", settings);
        lab[1].start();
        lab[0].start();
        lab
    };
    let responds = |lab: &Lab| lab[0].run(&["query", "--status"]).status.success();
    let wait = |lab: &Lab, description: &str, predicate: &dyn Fn(&Lab) -> bool| {
        lab.wait_for(description, |lab| if predicate(lab) { Ok(()) } else { Err("the condition is false".to_owned()) });
    };
    let with_flags = lab_with(flags, "");
    wait(&with_flags, &format!("with {flags:?}"), &condition);
    let with_settings = lab_with(&[], settings);
    wait(&with_settings, settings, &condition);
    let with_defaults = lab_with(&[], "");
    wait(&with_defaults, "the daemon responds", &responds);
    with_defaults.wait_for_log(0, "started: ");
    assert!(!condition(&with_defaults), "the condition also holds without {flags:?}");
}

/// The listening addresses in `/proc/net/PROTOCOL`, in the kernel's format: `0100007F:07BD`.
fn listening_addresses(host: &Host, protocol: &str) -> BTreeSet<String> {
    let text = host.network.within(|| fs::read_to_string(format!("/proc/thread-self/net/{protocol}"))).unwrap();
    let rows = text.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    // 07: an unconnected UDP socket. 0A: a listening TCP socket.
    rows.filter(|row| ["07", "0A"].contains(&row[3])).map(|row| row[1].to_owned()).collect()
}

fn string_set(texts: &[&str]) -> BTreeSet<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn option_port_sets_listening_and_source_ports() {
    in_lab(|| {
        check_option(&["-p", "1300"], "[gossip]\nport = 1300\n", |lab| {
            listening_addresses(&lab[0], "udp") == string_set(&["00000000:0514", "00000000:0515"])
                && lab[0].status().is_ok_and(|status| status.port == 1300)
        });
        // Peers reach the daemon on that port and learn it from its metadata.
        let mut lab = Lab::new(2);
        let (first_address, second_address) = (lab[0].address, lab[1].address);
        lab[1].write_config("machines.txt", &format!("{first_address}:1300\n"));
        lab[0].add_args(&["--port", "1300"]);
        lab.converge();
        assert_eq!(lab[1].view_of("host-1").map(|view| view.port), Some(1300));

        // The daemon replies to a hello from the contacted port, and sends its own hellos from the next port.
        let socket = lab[1].network.within(|| UdpSocket::bind((second_address, 4000))).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let reply_source = send_hello(&socket, &format!("{first_address}:1300"));
        assert_eq!(reply_source.port(), 1300);
        lab[0].write_config("machines.txt", &format!("{second_address}:4000\n"));
        lab[0].kill();
        lab[0].start();
        let (_, source) = retry_on_eintr(|| socket.recv_from(&mut [0; 2000])).unwrap();
        assert_eq!(source.port(), 1301);
    });
}

/// Sends a hello to `target` and returns the source address of the welcome.
pub fn send_hello(socket: &UdpSocket, target: &str) -> SocketAddr {
    // Use a new session each time, because a repeated hello is rejected.
    static NEXT_SESSION: AtomicU64 = AtomicU64::new(4711);
    let (now, id) = (Timestamp::default(), SessionId::from_entropy(NEXT_SESSION.fetch_add(1, Ordering::Relaxed)));
    let keyring = Keyring::for_open_network("default");
    let mut session = Session::new(now, "default", keyring, NetworkList::default(), DATAGRAM_LEN_DEFAULT, id);
    for datagram in session.hello(now, target.parse().unwrap()).datagrams {
        socket.send_to(&datagram, target).unwrap();
    }
    let mut bytes = [0; 2000];
    let (length, source) = retry_on_eintr(|| socket.recv_from(&mut bytes)).unwrap();
    let opened = session.decrypt_incoming(now, source, &bytes[..length]);
    assert_matches!(opened, Ok(DecryptedDatagram::Welcome { .. }));
    source
}

#[test]
fn option_collector_marks_host_as_monitor_only() {
    in_lab(|| {
        for flag in ["-c", "--collector"] {
            check_option(&[flag], "[host]\ncollector = true\n", |lab| {
                lab[1].view_of("host-1").is_some_and(|view| view.collector)
            });
        }
    });
}

#[test]
fn option_machines_sets_seed_file() {
    in_lab(|| {
        for flag in ["-f", "--machines"] {
            let prepare = |lab: &mut Lab| {
                lab[1].write_config("machines.txt", "");
                lab[0].write_config("peers", "10.77.0.2 # the other one\n");
            };
            check_option_with_setup(
                prepare,
                &[flag, "config/peermon/peers"],
                "[gossip]\nmachines = \"peers\"\n",
                |lab| lab.all_see_available(&[0, 1]).is_ok(),
            );
        }
    });
}

#[test]
fn option_valid_ips_sets_accepted_prefixes() {
    in_lab(|| {
        for flag in ["-i", "--valid-ips"] {
            let prepare = |lab: &mut Lab| lab[0].write_config("prefixes", "10.77.0.1\n");
            check_option_with_setup(
                prepare,
                &[flag, "config/peermon/prefixes"],
                "[gossip]\nvalid_ips = \"prefixes\"\n",
                |lab| lab[0].last_rejected_sender("address") == Some(lab[1].address),
            );
        }
    });
}

#[test]
fn option_client_port_sets_socket_and_tcp_port() {
    in_lab(|| {
        for flag in ["-l", "--client-port"] {
            check_option(&[flag, "1990"], "[client]\nport = 1990\n", |lab| {
                lab[0].run(&["query", "-p", "1990"]).status.success()
                    && lab[0].socket().with_file_name("1990.sock").exists()
                    && listening_addresses(&lab[0], "tcp") == string_set(&["0100007F:07C6"])
            });
        }
    });
}

#[test]
fn option_no_tcp_serves_only_unix_socket() {
    in_lab(|| {
        check_option(&["--no-tcp"], "[client]\ntcp = false\n", |lab| {
            lab[0].status().is_ok() && listening_addresses(&lab[0], "tcp").is_empty()
        });
    });
}

/// Reads the PeerMon 1.1 table dump: an address and six 32-bit words per host.
fn read_legacy_dump(host: &Host, port: u16) -> Option<Vec<(Ipv4Addr, [u32; 6])>> {
    let mut stream = host.network.within(|| TcpStream::connect(("127.0.0.1", port))).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    let parse_u32 = |bytes: &[u8]| u32::from_ne_bytes(bytes.try_into().unwrap());
    let (length, rows) = bytes.split_at(4);
    assert_eq!(parse_u32(length) as usize, rows.len());
    let rows = rows.as_chunks::<28>().0.iter().map(|row| {
        let mut fields = row.as_chunks::<4>().0.iter();
        let address = *fields.next().unwrap();
        (address.into(), std::array::from_fn(|_| parse_u32(fields.next().unwrap())))
    });
    Some(rows.collect())
}

#[test]
fn option_legacy_clients_serves_old_host_table_format() {
    in_lab(|| {
        let serves_dump =
            |lab: &Lab| lab[0].status().is_ok() && read_legacy_dump(&lab[0], 1990).is_some_and(|rows| !rows.is_empty());
        check_option(&["--legacy-clients", "1990"], "[client]\nlegacy_port = 1990\n", serves_dump);

        let mut lab = Lab::seeded(3, 1);
        lab[0].add_args(&["--legacy-clients", "1990"]);
        lab[1].add_args(&["-c"]);
        lab.start();
        lab.wait_for("the dump lists all hosts", |lab| match read_legacy_dump(&lab[0], 1990) {
            Some(rows) if rows.len() == 3 => Ok(()),
            other => Err(format!("{other:?}")),
        });
        let rows = read_legacy_dump(&lab[0], 1990).unwrap();
        let IpAddr::V4(collector) = lab[1].address else { unreachable!("the lab uses IPv4") };
        let table = lab[0].table().unwrap();
        for (address, [port, ttl, in_degree, cores, memory, load]) in rows {
            assert_eq!((port, in_degree), (1288, 0));
            assert!((1..=10).contains(&ttl), "{ttl}");
            match address == collector {
                true => assert_eq!((cores, memory), (0, 1)),
                false => {
                    let host = table.hosts.iter().find(|host| host.address == address).unwrap();
                    assert_eq!((Some(cores), Some(memory / 1024)), (host.cores, host.memory_available_mib));
                    assert_eq!(Some(load / 10), host.load1_hundredths);
                }
            }
        }
    });
}

#[test]
fn option_interval_sets_report_interval() {
    in_lab(|| {
        let remove_interval = |lab: &mut Lab| lab[0].remove_option("-n");
        let has_interval =
            |hundredths| move |lab: &Lab| lab[0].table().is_ok_and(|table| table.interval_hundredths == hundredths);
        check_option_with_setup(remove_interval, &["-n", "0.25"], "[gossip]\ninterval = 0.25\n", has_interval(25));
        check_option_with_setup(
            remove_interval,
            &["--interval", "300"],
            "[gossip]\ninterval = 300\n",
            has_interval(30_000),
        );
    });
}

#[test]
fn user_mode_daemon_creates_private_socket() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        assert_eq!(lab[0].arguments.remove(0), "-u");
        lab[0].add_args(&["--user"]);
        lab.converge();
        let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&lab[0].socket()), 0o600);
        assert_eq!(mode(lab[0].socket().parent().unwrap()), 0o700);
    });
}

#[test]
fn option_check_validates_files_without_starting() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab[0].write_config("machines.txt", "nobody:1\n");
        lab[0].write_config("gossip.key", &key_file_text(1));
        fs::set_permissions(lab[0].config_path("gossip.key"), PermissionsExt::from_mode(0o600)).unwrap();
        lab[0].start();
        let responds = |lab: &Lab| match lab[0].run(&["query", "--status"]).status.success() {
            true => Ok(()),
            false => Err("no response".to_owned()),
        };
        lab.wait_for("the daemon responds", responds);
        // `--check` works alongside a running daemon, because it binds no port or socket.
        lab[0].add_args(&["--check"]);
        let output = lab[0].run_daemon();
        assert!(output.status.success() && output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
        responds(&lab).unwrap();

        for (file, text) in
            [("peermon.toml", "[gossip]\nprot = 1\n"), ("valid_ips.txt", "256.256.256\n"), ("gossip.key", "short\n")]
        {
            let run_with = |flags: &[&str]| {
                let mut lab = Lab::new(1);
                lab[0].write_config("machines.txt", "");
                lab[0].write_config(file, text);
                fs::set_permissions(lab[0].config_path(file), PermissionsExt::from_mode(0o600)).unwrap();
                lab[0].add_args(flags);
                let output = lab[0].run_daemon();
                let stderr = String::from_utf8(output.stderr).unwrap();
                let dir = lab[0].config_path("").display().to_string();
                let errors: Vec<String> =
                    stderr.lines().filter(|line| !line.contains("WARN")).map(|line| line.replace(&dir, "")).collect();
                (output.status.code(), errors)
            };
            assert_eq!(run_with(&["--check"]), run_with(&[]), "{file}");
            assert_eq!(run_with(&["--check"]).0, Some(2), "{file}");
        }
    });
}

#[test]
fn help_and_version_print_to_stdout() {
    in_lab(|| {
        let lab = Lab::new(1);
        for args in [&["daemon", "-h"][..], &["daemon", "--help"]] {
            let output = lab[0].run(args);
            let stdout = String::from_utf8(output.stdout).unwrap();
            assert!(output.status.success() && output.stderr.is_empty());
            for option in [
                "--port",
                "--collector",
                "--machines",
                "--valid-ips",
                "--client-port",
                "--no-discovery",
                "--no-tcp",
                "--legacy-clients",
                "--interval",
                "--user",
                "--advertise",
                "--interface",
                "--name",
                "--label",
                "--key-file",
                "--network",
                "--max-datagram",
                "--detach",
                "--check",
                "--proc-root",
                "--log",
                "--version",
            ] {
                let advanced_options =
                    "--no-discovery --no-tcp --legacy-clients --interface --name --network --max-datagram --proc-root";
                let is_shown = args[1] == "--help" || !advanced_options.split(' ').any(|advanced| advanced == option);
                assert_eq!(stdout.contains(option), is_shown, "{option} in\n{stdout}");
            }
        }
        for args in [&["daemon", "-v"][..], &["daemon", "--version"], &["--version"], &["-v"], &["-V"]] {
            let output = lab[0].run(args);
            let stdout = String::from_utf8(output.stdout).unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{args:?}");
            assert!(
                stdout.starts_with("peermon") && stdout.split_whitespace().nth(1) == Some(env!("CARGO_PKG_VERSION")),
                "{stdout}"
            );
        }
    });
}

#[test]
fn options_without_subcommand_start_daemon() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        for host in lab.hosts_mut() {
            host.subcommand = None;
        }
        lab[1].add_args(&["-c"]);
        lab.start();
        lab.wait_for("the hosts converge", |lab| lab.all_see_available(&[0]));
        lab.wait_for("the collector is known", |lab| {
            lab[0].view_of("host-2").filter(|view| view.collector).map(|_| ()).ok_or("is not known".to_owned())
        });
    });
}

#[test]
fn option_advertise_sets_advertised_address() {
    in_lab(|| {
        let add_address = |lab: &mut Lab| lab[0].network.ip("address add 10.77.9.1/16 dev eth0\n");
        let flags = ["--advertise", "10.77.9.1"];
        check_option_with_setup(add_address, &flags, "[host]\nadvertise = \"10.77.9.1\"\n", |lab| {
            lab[1].view_of("host-1").is_some_and(|view| view.address.to_string() == "10.77.9.1")
        });
        // With a loopback address, the daemon binds only that address.
        check_option(&["--advertise", "127.0.0.5"], "[host]\nadvertise = \"127.0.0.5\"\n", |lab| {
            listening_addresses(&lab[0], "udp") == string_set(&["0500007F:0508", "0500007F:0509"])
        });
    });
}

#[test]
fn option_interface_selects_advertised_address() {
    in_lab(|| {
        let add_interface = |lab: &mut Lab| lab.add_interface(0, "10.78.0.1/16");
        check_option_with_setup(add_interface, &["--interface", "eth1"], "[host]\ninterface = \"eth1\"\n", |lab| {
            lab[0].view_of("host-1").is_some_and(|view| view.address.to_string() == "10.78.0.1")
        });
    });
}

#[test]
fn option_name_overrides_host_name() {
    in_lab(|| {
        let remove_name = |lab: &mut Lab| lab[0].remove_option("--name");
        check_option_with_setup(remove_name, &["--name", "walter"], "[host]\nname = \"walter\"\n", |lab| {
            lab[1].view_of("walter").is_some()
        });
        // The default is the machine's host name.
        let mut lab = Lab::new(1);
        lab[0].remove_option("--name");
        lab.start();
        let name = nix::unistd::gethostname().unwrap().into_string().unwrap();
        lab.wait_for("the host name is used", |lab| {
            lab[0].view_of(&name).map(|_| ()).ok_or(format!("no host is named {name}"))
        });
    });
}

#[test]
fn option_label_is_advertised_to_peers() {
    in_lab(|| {
        let flags = ["--label", "rack=7", "--label", "gpu=a100"];
        check_option(&flags, "[host]\nlabels = [\"rack=7\", \"gpu=a100\"]\n", |lab| {
            let labels = lab[1].view_of("host-1").map(|view| view.labels);
            labels.is_some_and(|labels| labels == ["gpu=a100", "rack=7"].map(|label| label.parse().unwrap()))
        });
    });
}

#[test]
fn option_key_file_enables_encryption() {
    in_lab(|| {
        let write_key = |lab: &mut Lab| lab[0].write_secret("other.key", &key_file_text(7));
        let flags = ["--key-file", "config/peermon/other.key"];
        check_option_with_setup(write_key, &flags, "[gossip]\nkey_file = \"other.key\"\n", |lab| {
            lab[0].status().is_ok_and(|status| status.keyed)
        });
    });
}

#[test]
fn option_network_rejects_peers_with_another_network_name() {
    in_lab(|| {
        check_option(&["--network", "lab-7"], "[gossip]\nnetwork = \"lab-7\"\n", |lab| {
            lab[0].status().is_ok_and(|status| status.network == "lab-7")
                && lab[0].last_rejected_sender("unknown_key").is_some()
        });
    });
}

#[test]
fn timing_option_max_datagram_limits_payload_size() {
    in_lab_with_nft(|| {
        // Two such metadata records with their reports exceed 1,000 bytes, but fit in a default datagram.
        let labels: Vec<String> = (0..6).map(|number| format!("another-label-{number}={}", "x".repeat(32))).collect();
        let count_large_datagrams = |settings: &str, flags: &[&str]| {
            let mut lab = Lab::seeded(10, 1);
            lab.add_nft_rule("ether type ip udp length > 1008 counter");
            for host in lab.hosts_mut() {
                labels.iter().for_each(|label| host.add_args(&["--label", label]));
                host.add_args(flags);
                host.write_config("peermon.toml", settings);
            }
            lab.converge();
            lab.counted_packets()
        };
        assert_eq!(count_large_datagrams("", &["--max-datagram", "1000"]), 0);
        assert_eq!(count_large_datagrams("[gossip]\nmax_datagram = 1000\n", &[]), 0);
        assert_ne!(count_large_datagrams("", &[]), 0);
    });
}

#[test]
fn option_proc_root_sets_metrics_directory() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].set_load(123.45);
        lab.start();
        lab.wait_for("the load from that directory is reported", |lab| {
            let load = lab[0].view_of("host-1").and_then(|view| view.load1_hundredths);
            if load == Some(12_345) { Ok(()) } else { Err(format!("{load:?}")) }
        });
    });
}

#[test]
fn log_level_is_set_by_option_or_environment() {
    in_lab(|| {
        let is_quiet = |lab: &Lab| lab[0].status().is_ok() && !lab[0].log().contains("started: host-1");
        check_option(&["--log", "error"], "log = \"error\"\n", is_quiet);
        let mut lab = Lab::new(1);
        lab[0].env_vars.push(("PEERMON_LOG".to_owned(), "warn".to_owned()));
        lab.converge();
        // The warning is logged after the threads start, so a client may get its reply first.
        lab.wait_for("the warning is logged", |lab| lab[0].has_logged("this network is open"));
        assert!(is_quiet(&lab), "{}", lab[0].log());
    });
}
