//! The records that keep a user on one host. Each line of sticky-hosts.txt has the options of `peermon connect`, the
//! directory that they select, the files in it and the contents of the file `host`.

use std::fs::{self, File};
use std::io::Write;
use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::thread;

use nix::fcntl::{Flock, FlockArg};

use crate::fixture;
use crate::host;
use crate::support::daemon::Host;

const DIRECTORY: &str = ".local/state/peermon/sticky-hosts";
const BANNER: &str = "SSH-2.0-test\r\n";

/// The directory's name is a hash of the options, so these cover each option's canonical spelling.
const OPTIONS: &[&str] = &[
    "",
    "--cpu",
    "--mem",
    "--random --seed 7",
    "--policy cpu --cpu-delta 0.25 --mem-delta 512M",
    "--exclude b,a --where cores>1 --pool big",
    "--gpu 1x24G --mem-free 1G --cores 1 --max-age 90 --min 1",
];

fn start() -> Host {
    let host = Host::running();
    host::install_recording_ssh(&host, "");
    host.write(".config/peermon/peermon.toml", "[pool.big]\nwhere = \"cores >= 2\"\n");
    host.wait_for("query --gpu 1", "node1");
    host
}

/// Runs `peermon connect`, which must reach a stand-in sshd on `address`.
fn connect(host: &Host, options: &str, address: IpAddr) {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || listener.accept().unwrap().0.write_all(BANNER.as_bytes()));
    let output = host.job_command(&format!("connect --ssh-port {port} {options}")).output().unwrap();
    assert_eq!(output.stdout, BANNER.as_bytes(), "{options}: {output:?}");
}

fn file_names(directory: &Path) -> String {
    let entries = fs::read_dir(directory).unwrap();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names.join(" ")
}

/// Connects with `options` and describes the new record, which is then deleted.
fn observe(host: &Host, options: &str) -> [String; 4] {
    connect(host, options, host.client().status().unwrap().address);
    let hash = file_names(&host.path(DIRECTORY));
    let directory = host.path(DIRECTORY).join(&hash);
    let (files, record) = (file_names(&directory), fixture::read(&directory.join("host")));
    fs::remove_dir_all(directory).unwrap();
    [options.to_owned(), hash, files, record.trim_end().to_owned()]
}

fn recorded() -> Vec<Vec<String>> {
    let read = |release: PathBuf| fixture::read(&release.join("sticky-hosts.txt"));
    let text: String = fixture::releases_since("3373d26").map(read).collect();
    text.lines().map(|line| line.split('\t').map(str::to_owned).collect()).collect()
}

#[test]
fn saved_host_file_format_matches_past_versions() {
    let host = start();
    let address = host.client().status().unwrap().address.to_string();
    for old in recorded() {
        let [options, hash, files, record] = observe(&host, &old[0]);
        assert_eq!(hash, old[1], "{options}");
        assert!(old[2].split(' ').all(|name| files.split(' ').any(|new| new == name)), "{files}");
        assert_eq!(record.split(' ').take(2).collect::<Vec<_>>(), ["node1", &address]);
    }
}

#[test]
fn connect_command_uses_host_saved_by_past_versions() {
    // The daemon does not know the recorded host, so only the record can lead to its address.
    let mut host = host::stopped();
    host.write(".config/peermon/peermon.toml", "[pool.big]\nwhere = \"cores >= 2\"\n");
    host.start("node2");
    host::install_recording_ssh(&host, "");
    for old in recorded() {
        let directory = format!("{DIRECTORY}/{}", old[1]);
        old[2].split(' ').for_each(|name| host.write(&format!("{directory}/{name}"), ""));
        host.write(&format!("{directory}/host"), format!("{}\n", old[3]));
        // A connection of the release holds this lock while it is open.
        let lease = File::open(host.path(&format!("{directory}/open.node1"))).unwrap();
        let _lease = Flock::lock(lease, FlockArg::LockShared).unwrap();
        connect(&host, &old[0], old[3].split(' ').nth(1).unwrap().parse().unwrap());
    }
}

pub fn record(directory: &Path) {
    let host = start();
    let lines = OPTIONS.iter().map(|options| observe(&host, options).join("\t"));
    fixture::write_lines(&directory.join("sticky-hosts.txt"), lines);
}
