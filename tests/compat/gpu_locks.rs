//! The abstract sockets by which separate networks on one machine share its GPUs. Each line of gpu-locks.txt has the
//! location of `/proc` and the name of a lock on the stand-in GPU.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;
use std::process::Stdio;

use sha2::{Digest, Sha256};

use crate::fixture;
use crate::host::{self, Host};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

const KINDS: [&str; 3] = ["grant", "job", "next"];

/// A name depends on a temporary path, so the test computes it. The fixture shows that the release did the same.
fn lock_name(proc_root: &str, kind: &str) -> String {
    let digest = Sha256::digest(format!("{proc_root}\0GPU-NVIDIA A100-0/0"));
    format!("peermon/gpu/{}/{kind}", fixture::to_hex(&digest[..8]))
}

/// Checks that the program takes each kind of lock and respects that of another network. Returns the location of `/proc`.
fn exercise_locks() -> String {
    let host = Host::running();
    host::install_recording_ssh(&host, "");
    host.wait_for("query --gpu 1", "node1");
    let proc_root = host.path("proc").canonicalize().unwrap().to_str().unwrap().to_owned();
    let wait_for_lock = |kind| {
        let name = format!("@{}\n", lock_name(&proc_root, kind));
        eventually(|| {
            let sockets = std::fs::read("/proc/net/unix").unwrap();
            ensure(String::from_utf8_lossy(&sockets).contains(&name), format_args!("no {name}"))
        });
    };
    let address = SocketAddr::from_abstract_name(lock_name(&proc_root, "job")).unwrap();
    let other_network = eventually(|| UnixListener::bind_addr(&address).map_err(|error| error.to_string()));
    let _job = Process(host.job_command("run --no-probe --gpu 1 -- cat").stdin(Stdio::piped()).spawn().unwrap());
    wait_for_lock("next");
    assert!(!host::has_sent(&host, "reports", "Started"));
    drop(other_network);
    eventually(|| ensure(host::has_sent(&host, "reports", "Started"), "the job did not start"));
    wait_for_lock("grant");
    wait_for_lock("job");
    proc_root
}

#[test]
fn gpu_locks_keep_their_names() {
    for release in fixture::compatible_releases() {
        for line in fixture::read(&release.join("gpu-locks.txt")).lines() {
            let (proc_root, name) = line.split_once('\t').unwrap();
            assert!(KINDS.iter().any(|kind| lock_name(proc_root, kind) == name), "{line}");
        }
    }
    exercise_locks();
}

pub fn record(directory: &Path) {
    let proc_root = exercise_locks();
    let lines = KINDS.map(|kind| format!("{proc_root}\t{}", lock_name(&proc_root, kind)));
    fixture::write_lines(&directory.join("gpu-locks.txt"), lines);
}
