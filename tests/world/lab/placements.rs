//! How a real daemon counts pending placements.

use std::time::{Duration, Instant};

use super::harness::Lab;
use super::in_lab;

/// The first two hosts of a lab.
const LOCAL_HOST: &str = "host-1";
const REMOTE_HOST: &str = "host-2";

/// The pending placements on `name` and its load, both in hundredths, according to the daemon of host `index`.
fn pending(lab: &Lab, index: usize, name: &str) -> (u32, Option<u32>) {
    let view = lab[index].view_of(name).expect("the host is missing");
    (view.pending_hundredths, view.load1_hundredths)
}

/// A lower bound on what remains of `hundredths` placed after `start`. Placements decay within minutes.
fn min_after_decay(hundredths: u32, start: Instant) -> u32 {
    (f64::from(hundredths) * (-start.elapsed().as_secs_f64() / 60.0).exp()) as u32 - 1
}

#[track_caller]
fn run(lab: &Lab, args: &str) {
    let output = lab[0].run(&args.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{args}: {output:?}");
}

#[test]
fn pending_jobs_are_counted_separately_from_load() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        lab[0].env_vars.push(("PEERMON_SSH".into(), "true".into()));
        let started = lab.start();
        lab.wait_until("the hosts converge", Duration::from_secs(2), started, |lab| lab.all_see_available(&[0, 1]));
        let load = pending(&lab, 0, REMOTE_HOST).1;

        for read_only_command in [
            "ssh -i",
            "ssh --print --no-probe",
            "ssh --no-probe --no-pending",
            "query",
            "mpigen -i",
            "mpigen --no-pending -",
        ] {
            run(&lab, read_only_command);
        }
        for command in ["ssh --min 3", "ssh -n 3 --strict", "run --no-wait --min 3 -- true"] {
            let output = lab[0].run(&command.split(' ').collect::<Vec<_>>());
            assert!(String::from_utf8_lossy(&output.stderr).contains("fewer than"), "{command}: {output:?}");
        }
        assert_eq!((pending(&lab, 0, LOCAL_HOST).0, pending(&lab, 0, REMOTE_HOST)), (0, (0, load)));

        let start = Instant::now();
        for _ in 0..3 {
            run(&lab, "ssh --no-probe --exclude host-1");
        }
        let (counted, reported_load) = pending(&lab, 0, REMOTE_HOST);
        assert!((min_after_decay(300, start)..=300).contains(&counted), "expected three recent placements: {counted}");
        assert_eq!(reported_load, load);
        assert_eq!(pending(&lab, 0, LOCAL_HOST).0, 0);
        lab.wait_until("the peer learns of the placements", Duration::from_secs(2), Instant::now(), |lab| {
            let (peer_count, reported_load) = pending(lab, 1, REMOTE_HOST);
            assert_eq!(reported_load, load);
            if (min_after_decay(300, start)..=300).contains(&peer_count) {
                Ok(())
            } else {
                Err(format!("the peer counts {peer_count}"))
            }
        });

        // The count is capped at four per core, and the host has 16 cores.
        let start = Instant::now();
        run(&lab, "mpigen -s 65536 --exclude host-1 -");
        let (counted, reported_load) = pending(&lab, 0, REMOTE_HOST);
        assert!((min_after_decay(6_400, start)..=6_400).contains(&counted), "{counted}");
        assert_eq!(reported_load, load);
    });
}
