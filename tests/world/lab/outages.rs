//! What the lab reports when a host loses its sshd, and when the watching host loses its network.

use std::net::TcpListener;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::harness::{Host, Lab};
use super::in_lab;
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

fn listen(host: &Host, address: &str) -> TcpListener {
    host.network.within(|| TcpListener::bind(address)).unwrap()
}

#[test]
fn lost_sshd_is_reported() {
    in_lab(|| {
        let mut lab = Lab::seeded(6, 2);
        let [never, stopped, rebooted, restarted, moved, off] = [0, 1, 2, 3, 4, 5];
        lab[off].write_config("peermon.toml", "[sense]\nchecks.sshd = 'off'\n");
        lab[never].set_load(3.0);
        let sshds = [stopped, rebooted, restarted, moved, off].map(|index| listen(&lab[index], "0.0.0.0:22"));
        let started = lab.start();
        lab.wait_until("the hosts converge", TIMEOUT, started, |lab| lab.all_see_available(&[0, 1, 2, 3, 4, 5]));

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
        wait_for_event(&lab[never], &warning(stopped));
        wait_for_event(&lab[never], &warning(rebooted));
        let logged = events(&lab[never]);
        assert_eq!(logged.iter().filter(|event| event.contains("sshd")).count(), 2, "{logged:?}");
        let ranking = stdout(&lab[never], "query");
        let mut last: Vec<&str> = ranking.lines().skip(4).collect();
        last.sort_unstable();
        assert_eq!(last, [&lab[stopped].name, &lab[rebooted].name], "{ranking}");

        let _repaired = listen(&lab[stopped], "0.0.0.0:22");
        eventually_within(TIMEOUT, || {
            let ranking = stdout(&lab[never], "query");
            ensure(ranking.lines().nth(4) == Some(&lab[never].name), ranking)
        });
    });
}

#[test]
fn unplugged_watcher_blames_only_itself() {
    in_lab(|| {
        let mut lab = Lab::converged(4, 2);
        lab.wait_until("the history knows all hosts", TIMEOUT, Instant::now(), |lab| {
            ensure(stdout(&lab[0], "query --at 0s").matches(" up ").count() == 4, "too few")
        });
        let (watcher, victim) = (lab[0].name.clone(), lab[3].name.clone());
        lab[0].network.ip("link set eth0 down\n");
        wait_for_event(&lab[0], "warning isolated");
        lab[3].kill();
        lab[0].network.ip("link set eth0 up\n");
        wait_for_event(&lab[0], "recovered isolated");
        wait_for_event(&lab[0], " dead");
        let mut logged: Vec<String> =
            events(&lab[0]).iter().map(|event| event.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();
        logged.sort_unstable();
        assert_eq!(logged, [format!("{watcher} recovered"), format!("{watcher} warning"), format!("{victim} dead")]);
    });
}
