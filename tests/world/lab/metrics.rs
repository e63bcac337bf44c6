//! What a daemon measures: as the kernel shows it, and unknown where it shows nothing.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::harness::Lab;
use super::in_a_lab;

const SECOND: Duration = Duration::from_secs(1);

/// The number behind `field` in a file like `/proc/meminfo`.
fn number_in(file: &str, field: &str) -> f64 {
    let text = fs::read_to_string(file).unwrap();
    let rest = text.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn a_host_tells_what_its_kernel_shows() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].take("--proc-root");
        lab.settle();
        let view = lab[0].view_of("host-1").unwrap();
        // A control group may leave less than the machine has.
        let cores = f64::from(view.cores.unwrap());
        let processors = fs::read_to_string("/proc/cpuinfo").unwrap().matches("processor\t").count();
        assert!((1.0..=processors as f64).contains(&cores), "{cores} of {processors}");
        let total = f64::from(view.memory_total_mib.unwrap());
        assert!(total > 0.0 && total <= number_in("/proc/meminfo", "MemTotal:") / 1024.0, "{total}");
        let available = f64::from(view.memory_available_mib.unwrap());
        assert!(available > 0.0 && available <= total, "{available} of {total}");
        let up = view.uptime_seconds.unwrap() as f64;
        assert!((up - number_in("/proc/uptime", "")).abs() < 10.0, "{up}");
        // The kernel counts anew each 5 s, and the host tells it within its interval.
        lab.expect("its load is the kernel's", SECOND * 10, Instant::now(), |lab| {
            let told = lab[0].view_of("host-1").and_then(|view| view.load1_hundredths).ok_or("no load")?;
            let shown = (number_in("/proc/loadavg", "") * 100.0).round();
            if f64::from(told) == shown { Ok(()) } else { Err(format!("{told} and {shown}")) }
        });
    });
}

#[test]
fn without_cgroup_limits_all_memory_is_reported() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        let empty = lab[0].folder.join("no-cgroups");
        fs::create_dir(&empty).unwrap();
        lab[0].take("--proc-root");
        lab[0].mount(&empty, "/sys/fs/cgroup");
        lab.settle();
        let total = lab[0].view_of("host-1").unwrap().memory_total_mib.unwrap();
        assert_eq!(f64::from(total), (number_in("/proc/meminfo", "MemTotal:") / 1024.0).floor());
    });
}

#[test]
fn a_load_that_changes_in_proc_is_known_elsewhere_within_one_and_a_half_seconds() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        let loadavg = lab[0].folder.join("loadavg");
        fs::write(&loadavg, "05.00 0.00 0.00 1/100 1\n").unwrap();
        lab[0].take("--proc-root");
        lab[0].mount(&loadavg, "/proc/loadavg");
        let started = lab.start();
        let second_knows = |lab: &Lab, hundredths| {
            let load = lab[1].view_of("host-1").and_then(|view| view.load1_hundredths);
            if load == Some(hundredths) { Ok(()) } else { Err(format!("{load:?}")) }
        };
        lab.expect("the load is known", SECOND, started, |lab| second_knows(lab, 500));
        // In place: the mount holds on to the file. As long as before, so that nobody reads half of it.
        let mut file = OpenOptions::new().write(true).open(&loadavg).unwrap();
        file.write_all(b"62.00").unwrap();
        lab.expect("the new load is known", SECOND * 3 / 2, Instant::now(), |lab| second_knows(lab, 6200));
    });
}

#[test]
fn what_cannot_be_read_is_unknown_and_such_a_host_is_not_offered_until_it_can() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        let root = lab[0].proc_root();
        for file in ["loadavg", "meminfo", "cpuinfo", "uptime"] {
            fs::remove_file(root.join(file)).unwrap();
        }
        let started = lab.start();
        lab.expect("only the other one is offered", SECOND, started, |lab| lab.all_offer(&[1]));
        lab.expect("it is known", SECOND, started, |lab| {
            lab[1].view_of("host-1").map(|_| ()).ok_or("is not known".to_owned())
        });
        let output = lab[1].run(&["query", "--json", "--all"]);
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
        let node = answer["nodes"].as_array().unwrap().iter().find(|node| node["name"] == "host-1").unwrap();
        for figure in ["load1", "cores", "memory_total_bytes", "memory_available_bytes", "uptime_seconds"] {
            assert_eq!(node.get(figure), Some(&Value::Null), "{figure}");
        }
        let figures = lab[0].figures;
        lab[0].set(figures);
        lab.expect("it is offered", SECOND * 3 / 2, Instant::now(), |lab| lab.all_offer(&[0, 1]));
    });
}

#[test]
fn sampling_stays_within_its_system_call_budget() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        let log = lab[0].folder.join("calls").display().to_string();
        lab[0].take("--proc-root");
        lab[0].take("-n");
        lab[0].give(&["-n", "5"]);
        let wrapper = ["unshare", "--mount", "strace", "-D", "-f", "-qq", "-y", "-s", "0", "-o", &log];
        lab[0].wrapper = wrapper.map(str::to_owned).to_vec();
        let started = lab.start();
        lab.expect("the daemon starts", SECOND * 5, started, |lab| lab.all_offer(&[0]));
        let (began, startup) = (Instant::now(), fs::read_to_string(&log).unwrap().lines().count());
        thread::sleep(SECOND * 13);
        let (text, seconds) = (fs::read_to_string(&log).unwrap(), began.elapsed().as_secs() as usize);

        // The thread that opened loadavg does all sampling except for the reads that cannot block.
        let thread = text.lines().find(|line| line.contains("/proc/loadavg")).unwrap().split(' ').next();
        let is_sampling =
            |line: &&str| line.split(' ').next() == thread || line.contains("/loadavg") || line.contains("/meminfo");
        let calls: Vec<&str> =
            text.lines().skip(startup).filter(is_sampling).filter(|line| !line.contains("resumed>")).collect();
        let count = |word: &str| calls.iter().filter(|line| line.contains(word)).count();
        assert!(count("/loadavg") >= 4, "{calls:#?}");
        assert_eq!(count("\"/proc/") + count("\"/sys/"), 0, "no kernel file is opened again: {calls:#?}");
        assert_eq!(count("/cpuinfo"), 0, "{calls:#?}");
        // A memory limit or ZFS adds reads and a thread switch to every sample.
        let per_second = if count("memory.stat") + count("arcstats") > 0 { 12 } else { 5 };
        assert!(calls.len() <= per_second * seconds, "{} in {seconds} s: {calls:#?}", calls.len());
    });
}

#[test]
fn open_files_follow_mounts() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].take("--proc-root");
        lab[0].wrapper = ["unshare", "--mount"].map(str::to_owned).to_vec();
        lab.settle();
        let pid = lab[0].daemon().pid().to_string();
        fs::write(lab[0].folder.join("loadavg"), "987.00 0.00 0.00 1/100 1\n").unwrap();
        let steps = [("mount --bind \"$0/loadavg\" /proc/loadavg", true), ("umount -l /proc/loadavg", false)];
        for (script, is_mounted) in steps {
            let status =
                Command::new("nsenter").args(["-m", "-t", &pid, "sh", "-c", script]).arg(&lab[0].folder).status();
            assert!(status.unwrap().success());
            lab.expect(script, SECOND * 6, Instant::now(), |lab| {
                let load = lab[0].view_of("host-1").and_then(|view| view.load1_hundredths).ok_or("no load")?;
                if (load == 98_700) == is_mounted { Ok(()) } else { Err(format!("{load}")) }
            });
        }
    });
}
