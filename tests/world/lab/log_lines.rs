//! The contents of the daemon's log.

use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::harness::Lab;
use super::in_lab;

const SECOND: Duration = Duration::from_secs(1);

/// Checks that the log of host `index` contains all of `parts`, in this order and on separate lines.
fn logs_in_order(lab: &Lab, index: usize, parts: &[&str]) -> Result<(), String> {
    let log = lab[index].log();
    let mut lines = log.lines();
    for part in parts {
        if !lines.any(|line| line.contains(part)) {
            return Err(format!("missing or out of order: {part}"));
        }
    }
    Ok(())
}

#[test]
fn logs_membership_changes_isolation_and_shutdown() {
    in_lab(|| {
        let mut lab = Lab::seeded(4, 1);
        lab.converge();
        let mut lines = vec![" INFO started: host-1 at 10.77.0.1:1288, network default, interval 1 s, open"];
        lab.wait_for("joined", |lab| {
            ["host-2 (10.77.0.2:1288)", "host-3 (10.77.0.3:1288)", "host-4 (10.77.0.4:1288)"]
                .iter()
                .try_for_each(|peer| logs_in_order(lab, 0, &[lines[0], &format!(" INFO joined: {peer}")]))
        });
        thread::sleep(SECOND);

        lab[1].daemon().signal(Signal::SIGTERM);
        lines.push(" INFO left: host-2 (10.77.0.2:1288)");
        lab.wait_until("left", SECOND * 2, Instant::now(), |lab| logs_in_order(lab, 0, &lines));

        lab[2].kill();
        lines.push(" INFO suspected: host-3 (10.77.0.3:1288)");
        lab.wait_until("suspected", SECOND * 6, Instant::now(), |lab| logs_in_order(lab, 0, &lines));
        lines.push(" INFO lost: host-3 (10.77.0.3:1288)");
        lab.wait_until("lost", SECOND * 7, Instant::now(), |lab| logs_in_order(lab, 0, &lines));

        lab.partition(&[&[0]]);
        lines.push(" WARN isolated: ");
        lab.wait_until("isolated", SECOND * 12, Instant::now(), |lab| logs_in_order(lab, 0, &lines));
        assert!(lab[0].status().unwrap().isolated);
        lab.heal_partition(1);
        lines.push(" INFO reconnected: ");
        lab.wait_until("reconnected", SECOND * 7, Instant::now(), |lab| logs_in_order(lab, 0, &lines));

        lab[0].daemon().signal(Signal::SIGTERM);
        lines.push(" INFO stopping");
        lab.wait_for("stopping", |lab| logs_in_order(lab, 0, &lines));
        assert!(lab[0].log().lines().count() < 25, "the log is too long");
        assert_eq!(lab[0].stdout(), "");
    });
}

#[test]
fn rejected_datagrams_are_summarized_once_a_minute() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        lab[0].write_config("machines.txt", "");
        lab[0].start();
        let started = Instant::now();
        lab.wait_for("the daemon responds", |lab| lab.all_see_available(&[0]));
        // The last line of the start-up is the warning about the open network.
        lab.wait_until("the start is logged", SECOND * 30, started, |lab| {
            logs_in_order(lab, 0, &["started:", " WARN "])
        });
        let initial_lines = lab[0].log().lines().count();
        let sender = lab[1].network.within(|| UdpSocket::bind(("0.0.0.0", 0))).unwrap();
        let mut sent = 0;
        // Slightly longer than the interval between two summaries.
        while started.elapsed() < SECOND * 62 {
            sender.send_to(b"GET / HTTP/1.1\r\n\r\n", (lab[0].address, 1288)).unwrap();
            sent += 1;
            thread::sleep(Duration::from_millis(5));
        }
        let log = lab.wait_for_log(0, "rejected datagrams");
        let lines: Vec<&str> = log.lines().skip(initial_lines).collect();
        assert_eq!(lines.len(), 1, "{sent} datagrams: {lines:?}");
        let [line] = lines[..] else { unreachable!() };
        assert!(line.contains(" INFO rejected datagrams in the last minute: "), "{line}");
        assert!(line.contains(" not_ours (last from 10.77.0.2)"), "{line}");
        let (_, counted) = line.split_once("minute: ").unwrap();
        let counted: u32 = counted.split(' ').next().unwrap().parse().unwrap();
        assert!((1_000..=sent).contains(&counted), "{counted} of {sent}");
        assert!(lab[0].status().unwrap().rejects[0].count >= u64::from(counted));
    });
}
