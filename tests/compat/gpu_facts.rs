//! Facts 29 to 34: GPU status, layout, exact models, temperatures, durations and user names.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon};
use crate::fixture::{self, from_hex, to_hex};
use crate::frames;
use crate::host;
use crate::support::daemon::Host;
use crate::support::process::Process;
use crate::support::wait::eventually;

/// One idle GPU, which a job reserves, then a busy one, a broken one and one with two MIG instances.
const GPUS: &str = "gpu NVIDIA_H100_80GB_HBM3 81559 0 0 0 0
gpu NVIDIA_H100_80GB_HBM3 81559 20000 80 1 0
broken
gpu NVIDIA_A100-SXM4-40GB 40960 0 0 0 0
mig NVIDIA_A100-SXM4-40GB_MIG_3g.20gb 19968 9 0 1 0
mig NVIDIA_A100-SXM4-40GB_MIG_1g.5gb 4864 9 0 1 0
";

/// Starts a daemon with those GPUs, and a job that holds the idle one.
fn start() -> (Process, Host) {
    let mut host = host::stopped();
    host.write("proc/nvml", GPUS);
    host.write(".config/peermon/peermon.toml", "[host]\nshare_users = true\n");
    host.start("node1");
    host::install_recording_ssh(&host, "");
    // A job on a host with MIG instances looks up the UUID of its GPU.
    host.sandbox.write_script("bin/nvidia-smi", "echo 'GPU 0: NVIDIA H100 80GB HBM3 (UUID: GPU-0)'");
    host.wait_for("query --gpu 1", "node1");
    let job = Process(host.job_command("run --no-probe --gpu 1 -- cat").stdin(Stdio::piped()).spawn().unwrap());
    eventually(|| host::has_sent(&host, "reports", "Started").then_some(()).ok_or("the job did not start".into()));
    host.wait_for("gpus", "reserved");
    (job, host)
}

/// One line per fact. Durations and user names vary, so their bytes are checked only by decoding the recorded table.
fn encodings(host: &Host) -> Result<Vec<String>, String> {
    let facts = host.client().hosts().unwrap().hosts.remove(0).further;
    let line = |number| match (number, facts.get(number)) {
        (_, None) => Err(format!("fact {number} is missing")),
        (33 | 34, Some(_)) => Ok(format!("{number} present")),
        (_, Some(bytes)) => Ok(format!("{number} {}", to_hex(bytes))),
    };
    (29..=34).map(line).collect()
}

#[test]
fn daemon_encodes_gpu_facts_like_past_versions() {
    let (_job, host) = start();
    for release in fixture::compatible_releases() {
        let old = fixture::read(&release.join("gpu-facts.txt"));
        eventually(|| {
            let new = encodings(&host)?;
            if old.lines().eq(&new) { Ok(()) } else { Err(format!("{old} became {new:?}")) }
        });
    }
}

#[test]
fn client_decodes_gpu_facts_of_past_versions() {
    for release in fixture::compatible_releases() {
        let table = from_hex(&fixture::read(&release.join("gpu-table.hex")));
        let new = run_against(&FakeDaemon::with_behavior(Behavior::Bytes(table)), "gpus --json");
        assert_eq!(new.code, Some(0), "{new:?}");
        let old = fixture::read(&release.join("gpus.json"));
        assert!(fixture::json_extends(&new.stdout, &old), "{old} became {}", new.stdout);
    }
}

pub fn record(directory: &Path) {
    let (_job, host) = start();
    fixture::write_lines(&directory.join("gpu-facts.txt"), eventually(|| encodings(&host)));
    let table = frames::send(&host.socket(), frames::HOSTS_REQUEST);
    fixture::write_lines(&directory.join("gpu-table.hex"), [to_hex(&table)]);
    let printed = run_against(&FakeDaemon::with_behavior(Behavior::Bytes(table)), "gpus --json");
    assert_eq!(printed.code, Some(0), "{printed:?}");
    fs::write(directory.join("gpus.json"), printed.stdout).unwrap();
}
