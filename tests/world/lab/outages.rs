//! What the lab reports when a host loses its sshd, when the watching host loses its network, and after a power cut.

use std::net::TcpListener;
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal;
use peermon::facts::lacks_sshd;

use super::harness::{Host, Lab, binary, key_file_text};
use super::{in_lab, in_lab_with_nft};
use crate::dns::server::Server;
use crate::serve::prometheus::Prometheus;
use crate::skip;
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually_within};

const TIMEOUT: Duration = Duration::from_secs(120);

fn stdout(host: &Host, arguments: &str) -> String {
    String::from_utf8(host.run(&arguments.split(' ').collect::<Vec<_>>()).stdout).unwrap()
}

/// The events that `host` has logged, as `NAME WHAT REASON`.
fn events(host: &Host) -> Vec<String> {
    let log: serde_json::Value = serde_json::from_str(&stdout(host, "events --json")).unwrap();
    let format =
        |event: &serde_json::Value| ["name", "what", "reason"].map(|key| event[key].as_str().unwrap()).join(" ");
    log["events"].as_array().unwrap().iter().map(format).collect()
}

#[track_caller]
fn wait_for_event(host: &Host, text: &str) {
    eventually_within(TIMEOUT, || {
        let events = events(host);
        ensure(events.iter().any(|event| event.contains(text)), format_args!("{text}: {events:?}"))
    });
}

/// Starts hosts that report every `interval` seconds, and waits until all are in the first one's history.
fn recorded_lab(count: usize, seeds: usize, interval: &str) -> Lab {
    let mut lab = Lab::seeded(count, seeds);
    for host in lab.hosts_mut() {
        host.remove_option("-n");
        host.add_args(&["-n", interval]);
    }
    let started = lab.start();
    lab.wait_until("the history knows all hosts", TIMEOUT, started, |lab| {
        ensure(stdout(&lab[0], "query --at 0s").matches(" up ").count() == count, "too few")
    });
    lab
}

fn shut_down(host: &mut Host) {
    host.daemon().signal(Signal::SIGTERM);
    assert!(host.daemon().wait_timeout(TIMEOUT).unwrap().success());
    host.kill();
}

/// Waits until Nagios reports `line`, `query --all` lists exactly these hosts as down, and exactly these alerts are raised.
#[track_caller]
fn wait_for_reports(host: &Host, line: &str, down: &[&str], alerts: &[&str]) {
    eventually_within(TIMEOUT, || {
        let nagios = stdout(host, "query --output nagios");
        let listing = stdout(host, "query --all --sort name --fields name,state --output csv");
        let listed: Vec<&str> = listing.lines().filter_map(|row| row.strip_suffix(",dead")).collect();
        ensure(nagios.contains(line) && listed == down, format_args!("{nagios}{listing}"))
    });
    if skip::unless_installed(&["/usr/bin/prometheus"]) {
        return;
    }

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("alerts.yml"), include_str!("../../../packaging/prometheus/alerts.yml")).unwrap();
    let config = "rule_files: [alerts.yml]\n\
        scrape_configs: [{ job_name: peermon, honor_labels: true, params: { all: ['1'] }, \
        static_configs: [{ targets: ['127.0.0.1:9180'] }] }]";
    host.network.within(|| {
        let _server = Process(host.program(&binary()).arg("serve").spawn().unwrap());
        let prometheus = Prometheus::start(dir.path(), config);
        eventually_within(TIMEOUT, || {
            ensure(!prometheus.query("count_over_time(peermon_isolated[1m]) > 3").is_empty(), "too few scrapes")?;
            let raised = prometheus.query("ALERTS{alertname=~'PeermonHostDown|PeermonIsolated'}");
            let mut raised: Vec<String> = raised
                .iter()
                .map(|alert| ["alertname", "instance"].map(|label| alert["metric"][label].as_str().unwrap()).join(" "))
                .collect();
            raised.sort_unstable();
            ensure(raised == alerts, format_args!("{raised:?}"))
        });
    });
}

/// Four hosts at the default interval, of which the first has outlasted the others, shut down and booted again.
fn lab_after_power_cut(seeds: usize) -> Lab {
    let mut lab = recorded_lab(4, seeds, "20");
    lab.partition(&[&[0]]);
    lab.hosts_mut()[1..].iter_mut().for_each(Host::kill);
    wait_for_event(&lab[0], "warning isolated");
    shut_down(&mut lab[0]);
    lab.heal_partition(1);
    lab[0].start();
    lab
}

fn listen(host: &Host, address: &str) -> TcpListener {
    host.network.within(|| TcpListener::bind(address)).unwrap()
}

#[test]
fn lost_sshd_is_reported() {
    in_lab(|| {
        let mut lab = Lab::seeded(6, 2);
        let [busy, stopped, rebooted, restarted, moved, off] = [0, 1, 2, 3, 4, 5];
        lab[off].write_config("peermon.toml", "[sense]\nchecks.sshd = 'off'\n");
        lab[busy].set_load(3.0);
        for index in stopped..=off {
            lab[index].remove_sshd_pid_file();
        }
        let sshds = [stopped, rebooted, restarted, moved, off].map(|index| listen(&lab[index], "0.0.0.0:22"));
        let started = lab.start();
        lab.wait_until("the hosts converge", TIMEOUT, started, |lab| lab.all_see_available(&[0, 1, 2, 3, 4, 5]));

        // A background thread records that the host has an sshd.
        lab.wait_for("sshd is recorded", |lab| {
            let dirs = fs::read_dir(lab[rebooted].dir.join("state/peermon")).map_err(|error| error.to_string())?;
            ensure(dirs.flatten().any(|dir| dir.path().join("1981.sshd").exists()), "no marker")
        });
        lab[rebooted].kill();
        drop(sshds);
        lab[rebooted].start();
        let drop_ins = lab[moved].proc_root().join("etc/ssh/sshd_config.d");
        fs::create_dir_all(&drop_ins).unwrap();
        fs::write(drop_ins.join("port.conf"), "Port 2222\n").unwrap();
        let _moved = listen(&lab[moved], "[::]:2222");
        thread::sleep(Duration::from_secs(3));
        let _restarted = listen(&lab[restarted], &format!("{}:22", lab[restarted].address));

        let warning = |index: usize| format!("{} warning sshd: is down", lab[index].name);
        wait_for_event(&lab[busy], &warning(stopped));
        wait_for_event(&lab[busy], &warning(rebooted));
        let logged = events(&lab[busy]);
        assert_eq!(logged.iter().filter(|event| event.contains("sshd")).count(), 2, "{logged:?}");
        let ranking = stdout(&lab[busy], "query");
        let mut last: Vec<&str> = ranking.lines().skip(4).collect();
        last.sort_unstable();
        assert_eq!(last, [&lab[stopped].name, &lab[rebooted].name], "{ranking}");

        let _repaired = listen(&lab[stopped], "0.0.0.0:22");
        eventually_within(TIMEOUT, || {
            let ranking = stdout(&lab[busy], "query");
            ensure(ranking.lines().nth(4) == Some(&lab[busy].name), ranking)
        });
    });
}

#[test]
fn host_that_never_had_sshd_is_reported() {
    in_lab(|| {
        let mut lab = Lab::seeded(8, 2);
        let [watcher, uninstalled, disabled, second_address, hidden_port, activated, collector, alone] =
            [0, 1, 2, 3, 4, 5, 6, 7];
        // The port of `hidden_port` is in no readable file, so only its pid file reveals the sshd.
        for index in [uninstalled, disabled, second_address, activated, collector, alone] {
            lab[index].remove_sshd_pid_file();
        }
        fs::write(lab[disabled].proc_root().join("run/sshd.pid"), format!("{}\n", i32::MAX)).unwrap();
        lab[second_address].network.ip("address add 192.0.2.7/32 dev eth0\n");
        lab[collector].write_config("peermon.toml", "[host]\ncollector = true\n");
        lab.partition(&[&[0, 1, 2, 3, 4, 5, 6], &[alone]]);
        let _listeners = [
            listen(&lab[disabled], "0.0.0.0:111"),
            listen(&lab[second_address], "192.0.2.7:22"),
            listen(&lab[hidden_port], "0.0.0.0:2222"),
            listen(&lab[activated], "[::]:22"),
        ];
        lab.start();

        for index in [uninstalled, disabled] {
            wait_for_event(&lab[watcher], &format!("{} warning sshd: is down", lab[index].name));
        }
        // The other hosts started at the same time, so one more reading would reveal a warning of theirs.
        thread::sleep(Duration::from_secs(6));
        let logged = events(&lab[watcher]);
        assert_eq!(logged.iter().filter(|event| event.contains("sshd")).count(), 2, "{logged:?}");
        assert!(!lacks_sshd(&lab[alone].view_of(&lab[alone].name).unwrap()));
    });
}

#[test]
fn unplugged_watcher_blames_only_itself() {
    in_lab(|| {
        let mut lab = recorded_lab(4, 2, "1");
        let (watcher, victim) = (lab[0].name.clone(), lab[3].name.clone());
        let output = tempfile::NamedTempFile::new().unwrap();
        let mut follow = lab[0].program(&binary());
        follow.args(["events", "--follow"]).stdout(output.reopen().unwrap());
        let _follower = Process(lab[0].network.within(|| follow.spawn()).unwrap());

        lab[0].network.ip("link set eth0 down\n");
        wait_for_event(&lab[0], "warning isolated");
        lab[3].kill();
        lab[0].network.ip("link set eth0 up\n");
        wait_for_event(&lab[0], "recovered isolated");
        eventually_within(TIMEOUT, || {
            let followed = fs::read_to_string(output.path()).unwrap();
            ensure(followed.contains(&format!("{victim}  dead")), followed)
        });
        let mut logged: Vec<String> =
            events(&lab[0]).iter().map(|event| event.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();
        // The peer that reports the death may have sampled the suspicion before it.
        logged.retain(|event| *event != format!("{victim} suspected"));
        logged.sort_unstable();
        assert_eq!(logged, [format!("{watcher} recovered"), format!("{watcher} warning"), format!("{victim} dead")]);
    });
}

#[test]
fn host_lost_in_power_cut_is_reported() {
    in_lab(|| {
        let mut lab = lab_after_power_cut(1);
        lab.hosts_mut()[1..3].iter_mut().for_each(Host::start);

        let line = "WARNING - 3 of 4 hosts fresh; down: host-4";
        wait_for_reports(&lab[0], line, &["host-4"], &["PeermonHostDown host-4"]);
        wait_for_event(&lab[0], "host-4 dead");

        lab[3].start();
        wait_for_reports(&lab[0], "OK - 4 of 4", &[], &[]);
        wait_for_event(&lab[0], "host-4 back");
    });
}

#[test]
fn only_seed_reports_all_lost_hosts() {
    in_lab(|| {
        let lab = lab_after_power_cut(1);
        let down = ["host-2", "host-3", "host-4"];
        let alerts = ["PeermonHostDown host-2", "PeermonHostDown host-3", "PeermonHostDown host-4"];
        wait_for_reports(&lab[0], "CRITICAL - 1 of 4", &down, &alerts);
        for name in down {
            wait_for_event(&lab[0], &format!("{name} dead"));
        }
    });
}

#[test]
fn survivor_with_silent_seed_stays_isolated() {
    in_lab(|| {
        let lab = lab_after_power_cut(2);
        wait_for_reports(&lab[0], "CRITICAL", &["host-2", "host-3", "host-4"], &["PeermonIsolated 127.0.0.1:9180"]);
        let logged = events(&lab[0]);
        assert!(logged.iter().rfind(|event| event.contains("isolated")).unwrap().contains("warning"), "{logged:?}");
    });
}

#[test]
fn shutdown_of_only_peer_raises_no_alarm() {
    in_lab(|| {
        let mut lab = recorded_lab(2, 2, "1");
        let zone = "zone \"open.test\" { type primary; file \"{D}/open.test.db\"; allow-update { 127.0.0.1; }; };";
        let Some(server) = lab[0].network.within(|| Server::bind(zone, &["open.test"])) else {
            return skip::because("named is not installed");
        };
        let publish = |host: &Host| {
            host.run(&["dns-update", "--zone", "open.test", "--server", &server.address()]);
            host.network.within(|| server.dig("peermon.open.test A"))
        };
        eventually_within(TIMEOUT, || ensure(publish(&lab[0]).len() == 2, "both hosts are published"));

        shut_down(&mut lab[1]);
        eventually_within(TIMEOUT, || lab[0].check_status(|status| status.last_heard_hundredths > Some(1_500)));
        assert_eq!(publish(&lab[0]), [lab[0].address.to_string()]);
        let doctor = stdout(&lab[0], "doctor");
        assert!(doctor.contains("has shut down") && !doctor.contains("isolated"), "{doctor}");
        wait_for_reports(&lab[0], "OK - 1 of 1", &[], &[]);
        assert_eq!(events(&lab[0]), ["host-2 left "]);

        // After a restart, a silent seed may as well be behind a closed port.
        shut_down(&mut lab[0]);
        lab[0].start();
        eventually_within(TIMEOUT, || lab[0].check_status(|status| status.up_seconds > 15));
        wait_for_reports(&lab[0], "CRITICAL", &[], &["PeermonIsolated 127.0.0.1:9180"]);

        lab[1].start();
        wait_for_event(&lab[0], "host-2 back");
        lab.partition(&[&[0]]);
        wait_for_reports(&lab[0], "CRITICAL", &["host-2"], &["PeermonIsolated 127.0.0.1:9180"]);
    });
}

#[test]
fn missed_key_change_is_isolation() {
    in_lab(|| {
        let mut lab = recorded_lab(3, 1, "1");
        for host in &mut lab.hosts_mut()[1..] {
            shut_down(host);
            host.write_secret("gossip.key", &key_file_text(2));
            host.start();
        }

        wait_for_reports(&lab[0], "CRITICAL", &[], &["PeermonIsolated 127.0.0.1:9180"]);
        assert!(!lab[0].run(&["doctor"]).status.success());
        let update = lab[0].run(&["dns-update", "--zone", "open.test", "--server", "127.0.0.1", "--dry-run"]);
        assert!(String::from_utf8_lossy(&update.stderr).contains("no contact with any peer"), "{update:?}");
    });
}

#[test]
fn seed_with_new_key_isolates_host() {
    in_lab(|| {
        let mut lab = recorded_lab(2, 1, "1");
        lab.wait_for("both hosts meet", |lab| lab.all_see_available(&[0, 1]));
        shut_down(&mut lab[0]);
        lab[0].write_secret("gossip.key", &key_file_text(2));
        lab[0].start();

        eventually_within(TIMEOUT / 2, || lab[1].check_status(|status| status.isolated));
        let doctor = stdout(&lab[1], "doctor");
        assert!(doctor.contains("a different key") && !doctor.contains("the last datagram"), "{doctor}");
    });
}

/// Stops the first host's daemon for long enough that its peers look dead, and runs `meanwhile` before it continues.
fn pause_first_host(lab: &mut Lab, meanwhile: impl FnOnce(&mut Lab)) {
    lab[0].daemon().signal(Signal::SIGSTOP);
    meanwhile(lab);
    thread::sleep(Duration::from_secs(9));
    lab[0].daemon().signal(Signal::SIGCONT);
}

#[test]
fn resumed_host_publishes_nothing_before_network_returns() {
    in_lab_with_nft(|| {
        let mut lab = recorded_lab(3, 1, "1");
        pause_first_host(&mut lab, |lab| lab.add_nft_rule("ip protocol udp drop"));

        let update = lab[0].run(&["dns-update", "--zone", "open.test", "--server", "127.0.0.1", "--dry-run"]);
        assert!(String::from_utf8_lossy(&update.stderr).contains("no contact with any peer"), "{update:?}");
        assert!(stdout(&lab[0], "query --output nagios").contains("lost contact"));
    });
}

#[test]
fn pause_logs_only_real_deaths() {
    in_lab(|| {
        let mut lab = recorded_lab(4, 1, "1");
        pause_first_host(&mut lab, |lab| lab[3].kill());

        wait_for_event(&lab[0], "host-4 dead");
        let events = events(&lab[0]);
        let is_alarm = |event: &&String| event.contains(" dead") || event.contains("isolated");
        assert_eq!(events.iter().filter(is_alarm).count(), 1, "{events:?}");
    });
}

#[test]
fn goodbye_just_before_shutdown_is_kept() {
    in_lab(|| {
        let mut lab = recorded_lab(2, 1, "1");
        shut_down(&mut lab[1]);
        eventually_within(TIMEOUT, || lab[0].check_status(|status| status.hosts.left == 1));
        shut_down(&mut lab[0]);

        lab[0].start();
        eventually_within(TIMEOUT, || lab[0].check_status(|status| status.up_seconds > 5));
        assert!(events(&lab[0]).contains(&"host-2 left ".to_owned()));
        wait_for_reports(&lab[0], "OK - 1 of 1", &[], &[]);
    });
}

#[test]
fn night_without_icmp_errors_raises_no_alarm() {
    in_lab(|| {
        let mut lab = recorded_lab(2, 1, "1");
        lab.wait_for("both hosts meet", |lab| lab.all_see_available(&[0, 1]));
        lab.add_nft_rule("ip protocol icmp drop");

        // The host that remains is no seed.
        shut_down(&mut lab[0]);
        eventually_within(TIMEOUT, || lab[1].check_status(|status| status.last_heard_hundredths > Some(1_500)));
        wait_for_reports(&lab[1], "OK - 1 of 1", &[], &[]);
    });
}
