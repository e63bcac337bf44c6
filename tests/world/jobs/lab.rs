//! Runs a bash script in a lab of real daemons and sshds. Scripts can use the functions of `lab.bash` and
//! `../hosts.bash`.

use std::fs;

use crate::machine::{HOSTS_SCRIPT, Machine};
use crate::skip;

/// The default key exchange of OpenSSH 9.2 takes most of a login's CPU time, so a burst of jobs would starve other tests.
/// A test of the default settings assigns `SSHD` itself.
const FAST_KEY_EXCHANGE: &str = "SSHD+=(-o KexAlgorithms=curve25519-sha256)";

/// Returns the script's output, or `None` if this machine cannot host the lab. Panics if a command fails.
#[track_caller]
pub fn run(script: &str) -> Option<String> {
    let tools = ["/usr/bin/ssh", "/usr/sbin/sshd", "/usr/bin/parallel", "/usr/bin/python3"];
    if skip::unless_installed(&tools) || skip::unless_root("can start an sshd that accepts root") {
        return None;
    }
    let machine = Machine::new("lab")?;
    let script = [HOSTS_SCRIPT, FAST_KEY_EXCHANGE, include_str!("lab.bash"), script].join("\n");
    fs::write(machine.path("/tmp/script"), script).unwrap();
    // The cgroup namespace hides the desktop or service that runs the tests. The output goes to files, because background
    // processes would keep a pipe open.
    let status = machine.shell("timeout 600 unshare --cgroup bash /tmp/script >/tmp/stdout 2>/tmp/stderr").code;
    assert_eq!(status, Some(0), "{}", machine.stdout_of("cat /tmp/stdout /tmp/stderr"));

    // A pipeline hides the status of all but its last command.
    let panics = machine.stdout_of("grep -a -A 2 -e 'internal error: ' -e ' panicked at ' /tmp/stderr || true");
    assert_eq!(panics, "");
    Some(machine.stdout_of("cat /tmp/stdout"))
}

/// Like [`run`], but each host has its own network namespace. `network.bash` has more functions.
#[track_caller]
#[allow(dead_code, reason = "benchmarks include this file too")]
pub fn run_on_network(script: &str) -> Option<String> {
    run(&format!("{}\n{script}", include_str!("network.bash")))
}
