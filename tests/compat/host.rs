//! The loopback host on which the fixtures were recorded.

use std::fs;
use std::os::unix::fs::symlink;

use crate::support::c_programs;
pub use crate::support::daemon::Host;

const PRESSURE: &str =
    "some avg10=20.00 avg60=20.00 avg300=20.00 total=1\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";

/// The contents of `--proc-root`, chosen so that optional fields and metrics have values.
const PROC_FILES: &[(&str, &str)] = &[
    ("loadavg", "1.50 1.50 1.50 2/100 4242\n"),
    ("stat", "cpu  2 0 2 2 0 0 0 0 0 0\ncpu0 1 0 1 1 0 0 0 0 0 0\ncpu1 1 0 1 1 0 0 0 0 0 0\n"),
    (
        "meminfo",
        "MemTotal: 16777216 kB\nMemFree: 4194304 kB\nMemAvailable: 8388608 kB\nSwapTotal: 2097152 kB\nSwapFree: 1048576 kB\n",
    ),
    ("pressure/cpu", PRESSURE),
    ("pressure/memory", PRESSURE),
    ("pressure/io", PRESSURE),
    ("run/systemd/sessions/1", "UID=1000\nUSER=student\nREMOTE=1\n"),
    ("run/reboot-required", ""),
];

/// Runs at login. Copies the first connection's command and both streams into the home directory. Later connections fail.
const RECORDING_LOGIN: &str = r#"mkdir connected 2>/dev/null || exit 255
printf %s "$1" >command
LOGIN
exec < <(./copy-stream orders 2>/dev/null)
exec > >(./copy-stream reports 2>/dev/null)
"#;

/// A host with one GPU, whose daemon is not running yet.
pub fn stopped() -> Host {
    let mut host = Host::new().with_gpus(1);
    host.daemon_options = "--label rack=7".into();
    for (name, text) in PROC_FILES {
        host.write(&format!("proc/{name}"), text);
    }
    host
}

impl Host {
    /// A host called node1 whose daemon is ready.
    pub fn running() -> Self {
        let mut host = stopped();
        host.start("node1");
        host
    }
}

/// Installs the stand-in ssh with `host` as node1. It runs the shell commands `login` first.
pub fn install_recording_ssh(host: &Host, login: &str) {
    host.install_ssh([("node1", host)]);
    symlink(c_programs::copy_stream(), host.path("copy-stream")).unwrap();
    host.install_sshd(&RECORDING_LOGIN.replace("LOGIN", login));
}

/// Makes the stand-in ssh find `script` instead of peermon, which is renamed to `bin/original`.
pub fn install_peermon(host: &Host, script: &str) {
    fs::rename(host.path("bin/peermon"), host.path("bin/original")).unwrap();
    host.sandbox.write_script("bin/peermon", script);
}

/// Whether the stand-in ssh has seen a job message with this name in `stream`, which is "orders" or "reports".
pub fn has_sent(host: &Host, stream: &str, name: &str) -> bool {
    host.read_text(stream).contains(name)
}
