//! The time of a login with smarterSSH, compared with plain ssh to the same real sshd.

use std::time::Instant;

use super::ssh_lab::{Homes, SshLab};
use super::support::wait::{ensure, eventually};

const RUNS: usize = 60;

/// The goal for smarterSSH's time divided by ssh's, with the cheap key exchange.
const RATIO_GOAL: f64 = 0.78;

/// The default of OpenSSH 9.2 takes longer than all the rest of a login.
const KEY_EXCHANGES: [(&str, &str); 2] = [("curve25519", "-o KexAlgorithms=curve25519-sha256"), ("default", "")];

pub fn time_logins() -> bool {
    let Some(lab) = SshLab::new(1, Homes::Separate) else {
        println!("skipped: logins require root, namespaces, ssh and sshd\n");
        return true;
    };
    // Each daemon has the other as its seed.
    lab.stdout_as("ada", "mkdir -p ~/.config/peermon && echo node1 >~/.config/peermon/machines.txt");
    lab.stdout_as("ada", "peermon daemon --user --detach");
    lab.stdout_as("ada", "ssh node1 'mkdir -p .config/peermon && echo desk >.config/peermon/machines.txt'");
    lab.stdout_as("ada", "ssh node1 'umask 077; cat >.config/peermon/gossip.key' <~/.config/peermon/gossip.key");
    lab.stdout_as("ada", "ssh node1 /mnt/peermon daemon --user --detach");
    eventually(|| {
        let outcome = lab.run_as("ada", "peermon ssh --exclude-self -- hostname");
        ensure(outcome.stdout == "node1\n", format_args!("{outcome:?}"))
    });

    let time_command = |line: &str| {
        let start = Instant::now();
        lab.stdout_as("ada", line);
        start.elapsed().as_secs_f64() * 1e3
    };

    println!("{:<16} {:>9} {:>12} {:>6}", "key exchange", "ssh", "smarterSSH", "ratio");
    for (name, options) in KEY_EXCHANGES {
        let lines = [
            "true".to_owned(),
            format!("ssh {options} node1 true"),
            format!("SHELL=/bin/sh peermon ssh --exclude-self {options} -- true"),
        ];
        // Interleave the commands so that background noise affects them equally.
        let rounds: Vec<_> = (0..RUNS).map(|_| lines.each_ref().map(|line| time_command(line))).collect();
        let [entering_lab, ssh, smarter_ssh] = [0, 1, 2].map(|index| median(rounds.iter().map(|round| round[index])));

        let ssh = ssh - entering_lab;
        let smarter_ssh = smarter_ssh - entering_lab;
        let ratio = smarter_ssh / ssh;
        let goal = match options {
            "" => String::new(),
            _ => format!("  goal {RATIO_GOAL}: {}", if ratio <= RATIO_GOAL { "met" } else { "MISSED" }),
        };
        println!("{name:<16} {ssh:>6.0} ms {smarter_ssh:>9.0} ms {ratio:>6.2}{goal}");
    }
    println!();
    true
}

fn median(times: impl Iterator<Item = f64>) -> f64 {
    let mut times: Vec<f64> = times.collect();
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}
