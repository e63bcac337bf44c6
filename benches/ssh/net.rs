//! Times `peermon net` on twenty hosts, each with its own sshd and `/tmp`, with separate and shared home directories.

use std::time::Instant;

use super::ssh_lab::{Homes, SshLab};

const HOSTS: usize = 20;

/// The goal for `peermon net up`, including the time to copy the executable.
const GOAL_SECONDS: f64 = 15.0;

pub fn time_net_commands() -> bool {
    println!("peermon net over {HOSTS} hosts with an sshd each, all on this machine: seconds");
    println!("{:<52} {:>9} {:>9}", "home directories", "separate", "shared");
    let mut columns = Vec::new();
    for homes in [Homes::Separate, Homes::Shared] {
        let Some(lab) = SshLab::new(HOSTS, homes) else {
            println!("skipped: requires root, namespaces, ssh and sshd\n");
            return true;
        };
        let time_command = |line: &str| {
            let start = Instant::now();
            lab.stdout_as("ada", line);
            start.elapsed().as_secs_f64()
        };
        let up_command = format!("peermon net up {}", lab.host_names());
        columns.push([
            time_command(&up_command),
            time_command(&up_command),
            time_command("peermon net status"),
            time_command("peermon net down"),
        ]);
    }
    let rows = ["up, including the copy and convergence", "up again: nothing to do", "status", "down"];
    for (row, name) in rows.iter().enumerate() {
        let goal = match (row, columns[0][0].max(columns[1][0]) <= GOAL_SECONDS) {
            (0, true) => "   goal 15: met",
            (0, false) => "   goal 15: MISSED",
            (_, _) => "",
        };
        println!("{name:<52} {:>9.2} {:>9.2}{goal}", columns[0][row], columns[1][row]);
    }
    println!();
    true
}
