//! A daemon's metrics match the kernel's, and are unknown if they cannot be read.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::harness::Lab;
use super::in_lab;

const SECOND: Duration = Duration::from_secs(1);

/// The number after `field` in a file such as `/proc/meminfo`.
fn read_number(file: &str, field: &str) -> f64 {
    let text = fs::read_to_string(file).unwrap();
    let rest = text.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn reported_metrics_match_kernel() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].remove_option("--proc-root");
        lab.converge();
        let view = lab[0].view_of("host-1").unwrap();
        // A cgroup may allow less than the machine has.
        let cores = f64::from(view.cores.unwrap());
        let processors = fs::read_to_string("/proc/cpuinfo").unwrap().matches("processor\t").count();
        assert!((1.0..=processors as f64).contains(&cores), "{cores} of {processors}");
        let total = f64::from(view.memory_total_mib.unwrap());
        assert!(total > 0.0 && total <= read_number("/proc/meminfo", "MemTotal:") / 1024.0, "{total}");
        let available = f64::from(view.memory_available_mib.unwrap());
        assert!(available > 0.0 && available <= total, "{available} of {total}");
        let uptime = view.uptime_seconds.unwrap() as f64;
        assert!((uptime - read_number("/proc/uptime", "")).abs() < 10.0, "{uptime}");
        // The kernel updates the load every 5 s, and the host reports it within one interval.
        lab.wait_until("the load matches the kernel's", SECOND * 10, Instant::now(), |lab| {
            let reported = lab[0].view_of("host-1").and_then(|view| view.load1_hundredths).ok_or("no load")?;
            let kernel_load = (read_number("/proc/loadavg", "") * 100.0).round();
            if f64::from(reported) == kernel_load { Ok(()) } else { Err(format!("{reported} and {kernel_load}")) }
        });
    });
}

#[test]
fn without_cgroup_limits_all_memory_is_reported() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        let empty = lab[0].dir.join("no-cgroups");
        fs::create_dir(&empty).unwrap();
        lab[0].remove_option("--proc-root");
        lab[0].mount(&empty, "/sys/fs/cgroup");
        lab.converge();
        let total = lab[0].view_of("host-1").unwrap().memory_total_mib.unwrap();
        assert_eq!(f64::from(total), (read_number("/proc/meminfo", "MemTotal:") / 1024.0).floor());
    });
}

#[test]
fn load_change_reaches_peers_promptly() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        let loadavg = lab[0].dir.join("loadavg");
        fs::write(&loadavg, "05.00 0.00 0.00 1/100 1\n").unwrap();
        lab[0].remove_option("--proc-root");
        lab[0].mount(&loadavg, "/proc/loadavg");
        lab.start();
        let peer_sees_load = |lab: &Lab, hundredths| {
            let load = lab[1].view_of("host-1").and_then(|view| view.load1_hundredths);
            if load == Some(hundredths) { Ok(()) } else { Err(format!("{load:?}")) }
        };
        lab.wait_for("the load is known", |lab| peer_sees_load(lab, 500));
        // Overwrite in place, because the mount refers to the inode. The length is unchanged, so no read is partial.
        let mut file = OpenOptions::new().write(true).open(&loadavg).unwrap();
        file.write_all(b"62.00").unwrap();
        lab.wait_for("the new load is known", |lab| peer_sees_load(lab, 6200));
    });
}

#[test]
fn host_is_excluded_while_metrics_are_unreadable() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 1);
        let root = lab[0].proc_root();
        for file in ["loadavg", "meminfo", "cpuinfo", "uptime"] {
            fs::remove_file(root.join(file)).unwrap();
        }
        lab.start();
        lab.wait_for("only the second host is available", |lab| lab.all_see_available(&[1]));
        lab.wait_for("the first host is known", |lab| {
            lab[1].view_of("host-1").map(|_| ()).ok_or("is not known".to_owned())
        });
        let output = lab[1].run(&["query", "--json", "--all"]);
        let reply: Value = serde_json::from_slice(&output.stdout).unwrap();
        let node = reply["nodes"].as_array().unwrap().iter().find(|node| node["name"] == "host-1").unwrap();
        for metric in ["load1", "cores", "memory_total_bytes", "memory_available_bytes", "uptime_seconds"] {
            assert_eq!(node.get(metric), Some(&Value::Null), "{metric}");
        }
        let metrics = lab[0].metrics;
        lab[0].set_metrics(metrics);
        lab.wait_for("the first host is available", |lab| lab.all_see_available(&[0, 1]));
    });
}

#[test]
fn sampling_stays_within_its_system_call_budget() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        let log = lab[0].dir.join("calls").display().to_string();
        lab[0].remove_option("--proc-root");
        lab[0].remove_option("-n");
        lab[0].add_args(&["-n", "5"]);
        let wrapper = ["unshare", "--mount", "strace", "-D", "-f", "-qq", "-y", "-s", "0", "-o", &log];
        lab[0].wrapper = wrapper.map(str::to_owned).to_vec();
        let started = lab.start();
        lab.wait_until("the daemon starts", SECOND * 5, started, |lab| lab.all_see_available(&[0]));
        let (start, startup_lines) = (Instant::now(), fs::read_to_string(&log).unwrap().lines().count());
        thread::sleep(SECOND * 13);
        let (text, seconds) = (fs::read_to_string(&log).unwrap(), start.elapsed().as_secs() as usize);

        // The thread that opened loadavg does all sampling except for the reads that cannot block.
        let thread = text.lines().find(|line| line.contains("/proc/loadavg")).unwrap().split(' ').next();
        let is_sampling =
            |line: &&str| line.split(' ').next() == thread || line.contains("/loadavg") || line.contains("/meminfo");
        // The search for consumers is not periodic sampling, and has its own thread.
        let scanner = text.lines().find(|line| line.contains("\"/proc\",") && line.contains("O_DIRECTORY"));
        let scanner = scanner.and_then(|line| line.split(' ').next());
        let calls: Vec<&str> = text
            .lines()
            .skip(startup_lines)
            .filter(is_sampling)
            .filter(|line| line.split(' ').next() != scanner)
            .filter(|line| !line.contains("resumed>"))
            .collect();
        assert_ne!(scanner, thread, "a scan could block the samples");
        let count = |pattern: &str| calls.iter().filter(|line| line.contains(pattern)).count();
        assert!(count("/loadavg") >= 4, "{calls:#?}");
        assert_eq!(count("\"/proc/") + count("\"/sys/"), 0, "no kernel file is opened again: {calls:#?}");
        assert_eq!(count("/cpuinfo"), 0, "{calls:#?}");
        // A memory limit or ZFS adds reads and a thread switch to every sample.
        let per_second = if count("memory.stat") + count("arcstats") > 0 { 12 } else { 5 };
        assert!(calls.len() <= per_second * seconds, "{} in {seconds} s: {calls:#?}", calls.len());
    });
}

#[test]
fn metric_files_are_reopened_after_mount_changes() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].remove_option("--proc-root");
        lab[0].wrapper = ["unshare", "--mount"].map(str::to_owned).to_vec();
        lab.converge();
        let pid = lab[0].daemon().pid().to_string();
        fs::write(lab[0].dir.join("loadavg"), "987.00 0.00 0.00 1/100 1\n").unwrap();
        let steps = [("mount --bind \"$0/loadavg\" /proc/loadavg", true), ("umount -l /proc/loadavg", false)];
        for (script, is_mounted) in steps {
            let status = Command::new("nsenter").args(["-m", "-t", &pid, "sh", "-c", script]).arg(&lab[0].dir).status();
            assert!(status.unwrap().success());
            lab.wait_until(script, SECOND * 6, Instant::now(), |lab| {
                let load = lab[0].view_of("host-1").and_then(|view| view.load1_hundredths).ok_or("no load")?;
                if (load == 98_700) == is_mounted { Ok(()) } else { Err(format!("{load}")) }
            });
        }
    });
}
