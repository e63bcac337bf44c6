//! Command times, including process start, compared with `ssh -V`.

use std::error::Error;
use std::fs::{self, Permissions};
use std::io::Write;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Instant;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::synthetic_hosts::{Daemon, RecordSigning, binary, fill_table};

const RUNS: usize = 60;

/// A command that waits for a timeout varies little, so fewer runs suffice.
const STALLED_RUNS: usize = 10;

/// The standard tmpfs mount on Linux.
const TMPFS: &str = "/dev/shm";

/// Starts a server that sends an SSH banner and disconnects, and returns its port. It serves every loopback address.
fn start_banner_server() -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|mut stream| drop(stream.write_all(b"SSH-2.0-x\r\n")))
    });
    port
}

/// A stand-in for ssh that exits immediately. It passes `-G` (print the configuration) to the real ssh.
const SSH_STUB_SCRIPT: &str = "#!/bin/sh\n[ \"$1\" != -G ] || exec ssh \"$@\"\n";

/// A command to time, and its goal in milliseconds.
struct Row<'a> {
    label: &'a str,
    program: &'a Path,
    arguments: Vec<&'a str>,
    goal: Option<f64>,
}

/// Gives this thread a private network whose name server is 127.0.0.1, so that the machine's DNS does not affect the
/// times.
fn isolate() -> Result<(), Box<dyn Error>> {
    const NONE: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    for (path, text) in [("/etc/resolv.conf", "nameserver 127.0.0.1\n"), ("/etc/nsswitch.conf", "hosts: files dns\n")] {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, text)?;
        mount(Some(file.path()), path, NONE, MsFlags::MS_BIND, NONE)?;
    }
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status()?.success());
    Ok(())
}

pub fn time_commands() -> bool {
    let isolated = thread::spawn(|| match isolate() {
        Ok(()) => time_all_table_sizes(),
        Err(error) => println!("skipped: command times require root, namespaces and iproute2: {error}\n"),
    });
    isolated.join().is_ok()
}

fn time_all_table_sizes() {
    println!(
        "{:<58} {:>9} {:>9} {:>9} {:>6}  goal",
        "command, including process start", "minimum", "median", "p90", "ratio"
    );
    let port = start_banner_server();
    for (hosts, goal) in [(100, 10.0), (2_000, 20.0)] {
        let daemon = Daemon::start("");
        fill_table(hosts - 1, RecordSigning::Plain);
        daemon.wait_for_hosts(hosts);
        println!("N={hosts}");
        time_with_daemon(&daemon, port, goal);
    }
    println!();
}

fn time_with_daemon(daemon: &Daemon, port: u16, goal: f64) {
    let home = tempfile::tempdir_in(TMPFS).unwrap();
    let mut install = Command::new(binary());
    install.args(["ssh-config", "install", "--exclude-self"]).env("HOME", home.path());
    assert!(install.status().unwrap().success());
    let config = home.path().join(".ssh/config");
    let text = fs::read_to_string(&config).unwrap() + "Host *\n    BatchMode yes\n";
    fs::write(&config, text).unwrap();

    let (ssh, peermon, file) = (Path::new("ssh"), binary(), home.path().join("hosts"));
    let (config, file) = (config.to_str().unwrap(), file.to_str().unwrap());
    let (port_arg, port_option) = (port.to_string(), format!("Port={port}"));
    let ssh_args_for = |host| vec!["-F", config, "-p", &port_arg, host];
    let ssh_stub = home.path().join("ends");
    fs::write(&ssh_stub, SSH_STUB_SCRIPT).unwrap();
    fs::set_permissions(&ssh_stub, Permissions::from_mode(0o755)).unwrap();
    // This command queries the daemon, reads ssh's settings, waits for a host's banner and hands over the connection.
    let by_name = vec!["ssh", "--exclude-self", "-F", "none", "-o", &port_option];
    let by_address = [&by_name[..], &["-I"]].concat();
    let mpigen = vec!["mpigen", "-n", "100", "-q", file];
    let mpigen_by_address = [&mpigen[..], &["-I"]].concat();
    let row = |label, program, arguments, goal| Row { label, program, arguments, goal };
    let rows = [
        row("ssh -V (reference)", ssh, vec!["-V"], None),
        row("ssh -G node1", ssh, vec!["-F", "none", "-G", "node1"], None),
        row("stand-in for ssh (a shell script)", &ssh_stub, vec!["x"], None),
        row("smarterSSH -I, with the stand-in", &peermon, by_address, None),
        row("smarterSSH, with the stand-in and a failed name lookup", &peermon, by_name, None),
        row("mpigen -n 100 onto a tmpfs", &peermon, mpigen, Some(10.0)),
        row("ssh 127.7.0.1, until the server's banner", ssh, ssh_args_for("127.7.0.1"), None),
        row("ssh lab, until the server's banner", ssh, ssh_args_for("lab"), None),
        row("mpigen -n 100 -I, which looks up no name", &peermon, mpigen_by_address, None),
    ];
    let run = |row: &Row<'_>| {
        let mut command = Command::new(row.program);
        command
            .args(&row.arguments)
            .env("PEERMON_SOCKET", daemon.socket())
            .env("HOME", home.path())
            .env("PEERMON_SSH", &ssh_stub);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let start = Instant::now();
        let output = command.output().unwrap();
        let elapsed = start.elapsed();
        // The stand-in server disconnects after its banner. Any other failure would make the time meaningless.
        let stderr = String::from_utf8_lossy(&output.stderr);
        let disconnected =
            ["Connection closed", "Connection reset", "Broken pipe"].iter().any(|text| stderr.contains(text))
                && !stderr.contains("exchange");
        assert!(output.status.success() || row.program == ssh && disconnected, "{}: {stderr}", row.label);
        elapsed.as_secs_f64() * 1e3
    };
    // Interleave the commands so that background noise affects them equally.
    let rounds: Vec<Vec<f64>> = (0..RUNS).map(|_| rows.iter().map(run).collect()).collect();
    let sorted_times = |select: &dyn Fn(&[f64]) -> f64| {
        let mut times: Vec<f64> = rounds.iter().map(|round| select(round)).collect();
        times.sort_by(f64::total_cmp);
        times
    };
    let baseline = sorted_times(&|round| round[0])[RUNS / 2];
    for (index, row) in rows.iter().enumerate() {
        print_row(row.label, &sorted_times(&|round| round[index]), baseline, row.goal);
    }
    // Subtract two runs of the stand-in script: one for `ssh -G` and one for the final exec.
    let exec = sorted_times(&|round| round[3] - 2.0 * round[2]);
    print_row("smarterSSH -I, until it executes ssh", &exec, baseline, Some(goal));
    let alias_overhead = sorted_times(&|round| round[7] - round[6]);
    print_row("overhead of ssh lab", &alias_overhead, baseline, Some(20.0));

    let _silent_name_server = UdpSocket::bind((Ipv4Addr::LOCALHOST, 53)).unwrap();
    let mut stalled: Vec<f64> = (0..STALLED_RUNS).map(|_| run(&rows[5])).collect();
    stalled.sort_by(f64::total_cmp);
    print_row("mpigen -n 100 with unresponsive DNS", &stalled, baseline, None);
}

fn print_row(label: &str, times: &[f64], baseline: f64, goal: Option<f64>) {
    let (min, median, p90) = (times[0], times[times.len() / 2], times[times.len() * 9 / 10]);
    let goal =
        goal.map_or(String::new(), |goal| format!("{goal} ms: {}", if median <= goal { "met" } else { "MISSED" }));
    println!("{label:<58} {min:>6.2} ms {median:>6.2} ms {p90:>6.2} ms {:>6.1}  {goal}", median / baseline);
}
