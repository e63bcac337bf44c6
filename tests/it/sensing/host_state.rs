//! Stored state, custom facts and CPU topology, with a real daemon on loopback.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use peermon::facts::UserPresence;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::command::{Outcome, binary, check_failure, write_executable};
use crate::skip;
use crate::support::daemon::{CLIENT_PORT, GOSSIP_PORT, Host};
use crate::support::kernel::{self, Feature};
use crate::support::trusted;
use crate::support::wait::{ensure, eventually};

/// A host with two cores of two threads each, booted 100 seconds ago.
fn new_host() -> Host {
    let host = Host::new();
    host.write("proc/uptime", "100.00 100.00\n");
    host.write("proc/cpuinfo", "processor : 0\n".repeat(4));
    for (cpu, siblings) in ["0,2", "1,3", "0,2", "1,3"].into_iter().enumerate() {
        host.write(&format!("proc/sysfs/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"), siblings);
    }
    host
}

/// A host with one program in facts.d, and its configuration directory. `None` means that the test is skipped.
fn host_with_fact_script(name: &str, script: &str) -> Option<(Host, TempDir)> {
    let config = trusted::trusted_tempdir()?;
    let directory = config.path().join("peermon/facts.d");
    DirBuilder::new().mode(0o700).recursive(true).create(&directory).unwrap();
    write_executable(&directory.join(name), script);
    let mut host = new_host();
    host.environment.push(("XDG_CONFIG_HOME", config.path().to_owned()));
    Some((host, config))
}

fn state_file(host: &Host, extension: &str) -> PathBuf {
    let directory = match peermon::config::Environment::of_process().host_state_folder {
        Some(state_dir) => host.path(".local/state/peermon").join(state_dir.file_name().unwrap()),
        None => host.path("run/peermon"),
    };
    let path = directory.join(format!("{CLIENT_PORT}.{extension}"));
    peermon::os::fs::atomic_file::create_parent_dirs(&path).unwrap();
    path
}

#[track_caller]
fn restart(host: &mut Host) {
    host.start("n1");
    wait_for_field(host, "cores", json!(4));
}

fn run_json(host: &Host, arguments: &str) -> Value {
    serde_json::from_str(&host.run(arguments).stdout).unwrap_or_default()
}

fn local_row(host: &Host) -> Value {
    run_json(host, "query --all --json")["nodes"][0].clone()
}

#[track_caller]
fn wait_until(host: &Host, is_done: impl Fn() -> bool) {
    eventually(|| ensure(is_done(), host.log()));
}

#[track_caller]
fn wait_for_field(host: &Host, field: &str, value: Value) {
    eventually(|| {
        let row = local_row(host);
        ensure(row[field] == value, format_args!("{field} is not {value} in {row}\n{}", host.log()))
    });
}

/// A running host with these `[host]` settings, at whose console ada is logged in.
fn host_with_session(settings: &str) -> Host {
    let mut host = Host::new();
    host.write("proc/run/systemd/sessions/2", "UID=1000\nUSER=ada\nACTIVE=1\nSTATE=active\nCLASS=user\nSEAT=seat0\n");
    host.write(".config/peermon/peermon.toml", format!("[host]\n{settings}\n"));
    host.start("node1");
    host
}

#[test]
fn logged_in_users_are_published_as_configured() {
    let query = "query --all --output csv --fields users,user_names";
    for (settings, expected) in [("", "1,"), ("share_users = true", "1,ada")] {
        host_with_session(settings).wait_until(query, |stdout| stdout.lines().last() == Some(expected));
    }

    // The fields are also empty before the session has been read. The host's refusal of work shows that it has been.
    let host = host_with_session("share_users = true\nshare_presence = false\nconsole = \"exclude\"");
    let row = eventually(|| {
        let row = host.client().hosts().unwrap().hosts.remove(0);
        ensure(row.not_offered, "the console user is not noticed")?;
        Ok(row)
    });
    assert!(UserPresence::names(&row).is_empty(), "{row:?}");
    assert_eq!(host.stdout(query).lines().last(), Some(","));
}

#[test]
fn damaged_drain_file_keeps_host_drained() {
    let (mut host, truncated) = (new_host(), r#"{"by":"root","reason":"new disk","since":1,"until":"#);
    fs::write(state_file(&host, "drained"), truncated).unwrap();
    for _ in 0..2 {
        restart(&mut host);
        assert_eq!(local_row(&host)["drained"], true);
        host.wait_for_log("stays drained");
    }
    host.change_drain("undrain");
    wait_for_field(&host, "drained", json!(false));
    assert_eq!(fs::read_to_string(state_file(&host, "drained.unreadable.1")).unwrap(), truncated);
}

#[test]
fn drain_times_and_reason_are_preserved() {
    let (mut host, now) = (new_host(), peermon::os::clock::wall_seconds());
    let saved = json!({ "by": "ada", "reason": "disk", "since": now - 5_000, "until": now + 900 });
    fs::write(state_file(&host, "drained"), saved.to_string()).unwrap();
    restart(&mut host);
    let row = local_row(&host);
    assert!((5_000..5_100).contains(&row["drained_seconds"].as_u64().unwrap()), "{row}");
    assert_eq!(row["drained_until"], now + 900);
    wait_until(&host, || run_json(&host, "history n1 --json")["hosts"][0]["state"] == "drained");
    host.change_drain("drain --reason Lüfter故障");
    wait_for_field(&host, "drain_reason", json!("Lüfter故障"));
    for args in ["query --all --output csv", "drain --list", "events"] {
        wait_until(&host, || host.run(args).stdout.contains("Lüfter故障"));
    }
}

#[test]
fn stop_ends_only_the_selected_private_daemon() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let mut host = new_host();
    restart(&mut host);
    let stop =
        |host: &Host, args: &str| Outcome::from(host.command(args).env_remove("PEERMON_SOCKET").output().unwrap());
    let stop_own = format!("daemon --user --stop -l {CLIENT_PORT}");
    assert_eq!(stop(&host, "daemon --stop -l 9").code, Some(2), "--user is required beside a system installation");
    let other = stop(&host, "daemon --user --stop -l 8");
    assert!(other.code == Some(0) && other.stderr.contains("no private daemon with client port 8"), "{other:?}");
    assert_eq!(host.run("query --health").code, Some(0));
    host.signal(Signal::SIGSTOP);
    let stopped = stop(&host, &stop_own);
    assert!(stopped.code == Some(0) && stopped.stderr.contains("stopped"), "{stopped:?}");
    assert_eq!(host.daemon.take().unwrap().wait(), Some(0));
    assert!(stop(&host, &stop_own).stderr.contains("no private daemon"));
}

#[test]
fn stop_refuses_another_gossip_port() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let mut host = new_host();
    host.write(".config/peermon/peermon.toml", format!("[client]\nport = {CLIENT_PORT}\n"));
    let stop = |host: &Host, options: &str| {
        let mut command = host.command(&format!("daemon --user --stop {options}"));
        Outcome::from(command.env_remove("PEERMON_SOCKET").env_remove("PEERMON_CLIENT_PORT").output().unwrap())
    };

    for options in [format!("-p {GOSSIP_PORT}"), format!("-p 1300 -l {CLIENT_PORT}")] {
        restart(&mut host);
        check_failure(&stop(&host, "-p 1300"), 2, "not 1300", "-l PORT");
        host.run("query --health").expect_success();

        stop(&host, &options).expect_success();
        assert_eq!(host.daemon.take().unwrap().wait(), Some(0));
    }
}

#[test]
fn corrupt_history_file_is_moved_aside() {
    let mut host = new_host();
    fs::write(state_file(&host, "history.unreadable.1"), "earlier").unwrap();
    fs::write(state_file(&host, "history"), "cut").unwrap();
    restart(&mut host);
    host.wait_for_log("damaged");
    host.stop();
    let preserved =
        [1, 2].map(|number| fs::read_to_string(state_file(&host, &format!("history.unreadable.{number}"))).unwrap());
    assert_eq!(preserved, ["earlier", "cut"]);
}

#[test]
fn failed_history_save_is_logged() {
    let mut host = new_host();
    restart(&mut host);
    wait_until(&host, || state_file(&host, "history").exists());
    fs::remove_file(state_file(&host, "history")).unwrap();
    fs::create_dir(state_file(&host, "history")).unwrap();
    host.stop();
    host.wait_for_log("cannot save history");
}

#[test]
fn history_survives_clock_set_back() {
    let (mut host, start) = (new_host(), peermon::model::Timestamp::ZERO);
    let mut history = peermon::history::History::new(start, 12, false);
    history.record_host_samples(start, [crate::rows::host_with_load("old", 1.0, 4, 8)].into_iter());
    let file = ciborium::Value::Map(vec![
        ("wall_seconds".into(), (peermon::os::clock::wall_seconds() + 300).into()),
        ("past".into(), history.save().into()),
    ]);
    ciborium::into_writer(&file, File::create(state_file(&host, "history")).unwrap()).unwrap();
    restart(&mut host);
    assert_eq!(run_json(&host, "history old --json")["hosts"][0]["name"], "old");
    host.wait_for_log("behind");
}

#[test]
fn reload_lists_settings_that_need_a_restart() {
    let mut host = new_host();
    restart(&mut host);
    host.write(".config/peermon/peermon.toml", "[host]\ncollector = true\ncores = 1\n");
    host.signal(Signal::SIGHUP);
    host.wait_for_log("[host] collector");
    wait_for_field(&host, "physical_cores", json!(1));
}

#[test]
fn custom_facts_keep_valid_lines_verbatim() {
    let script = "#!/bin/sh\nprintf '%s\\n' os=22.04 MATLAB=3 cuda=12.10 room=3d 'desk=\"B12\"' id=123456789012\n";
    let Some((mut host, _config)) = host_with_fact_script("site", script) else { return };
    restart(&mut host);
    wait_for_field(
        &host,
        "facts_text",
        json!({ "os": "22.04", "cuda": "12.10", "room": "3d", "desk": "B12", "id": "123456789012" }),
    );
    assert_eq!(
        local_row(&host)["facts"],
        json!({ "os": 22.04, "cuda": 12.1, "room": 259_200.0, "desk": "B12", "id": 123_456_789_012.0 })
    );
    assert_eq!(host.run("query --where fact.os<=22.04").code, Some(0));
    host.wait_for_log("facts.d/site: line 2");
    assert!(host.run("doctor").stdout.contains("site: line 2"));
}

#[test]
fn long_fact_output_is_truncated_at_line_boundary() {
    let script = "#!/bin/sh\n#Every : soon\nprintf 'a=1\\n#%04080d\\nseats=123456\\n' 0\n";
    let Some((mut host, _config)) = host_with_fact_script("long", script) else { return };
    restart(&mut host);
    wait_for_field(&host, "facts", json!({ "a": 1.0 }));
    host.wait_for_log("long: output beyond 4096 bytes");
    host.wait_for_log("long: invalid '# every:' line");
}

#[test]
fn custom_facts_over_limit_are_dropped_and_logged() {
    let script = "#!/bin/sh\nprintf 'k%s=1\\n' 1 2 3 4 5 6 7 8 9\n";
    let Some((mut host, _config)) = host_with_fact_script("many", script) else { return };
    restart(&mut host);
    host.wait_for_log("many: 'k9' is dropped");
    wait_until(&host, || local_row(&host)["facts"]["k8"] == 1.0);
}

#[test]
fn mpigen_counts_physical_cores_or_warns_about_hyperthreads() {
    let mut host = new_host();
    // The default fixture has a running task, which would take one of the cores.
    host.write("proc/loadavg", "0.00 0.00 0.00 1/100 4242\n");
    restart(&mut host);
    for (options, slots, warns) in [
        ("-s cores", "slots=2", false),
        ("-s cores -x -n 1", "slots=2", false),
        ("-q", "slots=4", true),
        ("-q --format mpich", ":4", false),
    ] {
        let outcome = host.run(&format!("mpigen -I --no-pending {options} -"));
        assert!(outcome.stdout.trim_end().ends_with(slots), "{outcome:?}");
        assert_eq!(outcome.stderr.contains("hardware threads"), warns, "{outcome:?}");
    }
}

#[test]
fn ansible_inventory_keeps_empty_groups_and_omits_reserved_keys() {
    let mut host = new_host();
    host.write(".config/peermon/peermon.toml", "[host]\nlabels = ['__ansible_unsafe=x', 'rack=3']\n");
    restart(&mut host);
    let inventory = run_json(&host, "inventory");
    assert_eq!(inventory["drained"]["hosts"], json!([]));
    assert_eq!(inventory["_meta"]["hostvars"]["n1"]["peermon_labels"], json!({ "rack": { "__ansible_unsafe": "3" } }));
    assert!(host.run("inventory").stderr.contains("__ansible"));
}

#[test]
fn explain_option_notes_load_from_blocked_tasks() {
    let mut host = new_host();
    for (running, is_blocked) in [(1, true), (10, false)] {
        host.write("proc/loadavg", format!("9.10 9.00 9.00 {running}/100 7\n"));
        restart(&mut host);
        let outcome = host.run("query --explain");
        assert_eq!((outcome.stdout + &outcome.stderr).contains("blocked tasks"), is_blocked);
    }
}

#[test]
fn killed_daemon_keeps_events_and_notices_oom_kills() {
    let mut host = new_host();
    host.write("proc/vmstat", "pgfault 0\noom_kill 3\n");
    restart(&mut host);
    host.wait_for("history n1", "LOAD");
    host.change_drain("drain fan-change");
    wait_until(&host, || {
        String::from_utf8_lossy(&fs::read(state_file(&host, "history")).unwrap_or_default()).contains("fan-change")
    });
    host.change_drain("undrain");
    assert!(!host.stdout("events").contains("oom"));

    host.signal(Signal::SIGKILL);
    host.stop();
    host.write("proc/vmstat", "pgfault 0\noom_kill 4\n");
    restart(&mut host);
    for text in ["fan-change", "crashed or lost power", "oom: "] {
        host.wait_for("events", text);
    }
}

/// Ends the daemon as a service manager would.
fn shut_down(host: &mut Host) {
    host.signal(Signal::SIGTERM);
    wait_until(host, || !host.socket().exists());
    host.stop();
}

#[test]
fn restart_invents_no_undrained_event() {
    let mut host = new_host();
    restart(&mut host);
    host.wait_for("history n1", "LOAD");
    host.change_drain("drain fan-change");
    host.wait_for("events", "fan-change");

    // After this pause, a sample is due as soon as the daemon starts.
    shut_down(&mut host);
    std::thread::sleep(peermon::history::STEP_DURATION);
    restart(&mut host);

    let events = host.stdout("events");
    assert!(events.contains("fan-change") && !events.contains("undrained"), "{events}");
}

#[test]
fn final_save_outlasts_slow_disk() {
    let mut host = new_host();
    let mut traced = host.sandbox.program("strace", "-D -f -o /dev/null -e inject=write:delay_enter=600000");
    for extension in ["history", "history.new"] {
        traced.arg("-P").arg(state_file(&host, extension));
    }
    if !Command::new("strace").args(traced.get_args()).arg("true").status().is_ok_and(|status| status.success()) {
        return skip::because("needs strace");
    }

    let options = format!("daemon --user --no-tcp --no-discovery -p {GOSSIP_PORT} -l {CLIENT_PORT} --name n1");
    traced.arg(binary()).args(options.split(' ')).args(["--advertise", &host.address.to_string(), "--proc-root"]);
    host.spawn(traced.arg(host.path("proc")));
    host.wait_for("history n1", "LOAD");
    shut_down(&mut host);
    assert!(!host.log().contains("timed out"), "{}", host.log());

    restart(&mut host);
    assert!(!host.stdout("events").contains("crashed or lost power"));
}
