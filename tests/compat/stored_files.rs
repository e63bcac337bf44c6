//! Files written by a release: settings, cluster key, host lists, drain, history and the state of `peermon net`.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use peermon::client::Port;
use peermon::config::{AllowedFileTypes, Environment, seeds, valid_ips};
use serde_json::{Value, json};

use crate::command::Outcome;
use crate::fixture;
use crate::host;
use crate::support::daemon::Host;
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

/// A fixture's name, and where the release stores the file in the home directory.
type StoredFile = (&'static str, &'static str);

const SETTINGS: StoredFile = ("peermon.toml", ".config/peermon/peermon.toml");
const KEY: StoredFile = ("test-key.txt", ".config/peermon/gossip.key");
const SEEDS: StoredFile = ("machines.txt", ".config/peermon/machines.txt");
const VALID_IPS: StoredFile = ("valid_ips.txt", ".config/peermon/valid_ips.txt");
const DRAIN: StoredFile = ("drain.json", "STATE/28883.drained");
const HISTORY: StoredFile = ("history.cbor", "STATE/28883.history");
const RECENT_LOGINS: StoredFile = ("recent-logins.txt", ".local/state/peermon/recent-logins");
const NETWORK: StoredFile = ("network.json", ".local/share/peermon/net/network.json");
const JOINED: StoredFile = ("joined.toml", SETTINGS.1);

/// A value for each setting, used when recording.
const VALUES: &str = "log=warn gossip.port=1300 gossip.interval=2.5 gossip.machines=seeds.txt gossip.valid_ips=ips.txt
    gossip.key_file=gossip.key gossip.network=lab gossip.max_datagram=1100 gossip.require_key=true gossip.authentic=true
    gossip.discovery=false host.collector=false host.name=node1 host.advertise=127.0.0.1 host.interface=lo host.cores=4
    host.memory=16GiB host.labels=rack=7 host.console=exclude host.share_presence=true host.share_users=true
    sense.gpu_idle_memory=10 sense.gpu_idle_processes=1 history.hours=12 history.people=true
    client.port=1990 client.tcp=false client.legacy_port=1991 client.socket=/run/lab.sock choose.policy=cpu
    choose.cpu_delta=0.2 choose.mem_delta=512M choose.max_age=120 choose.exclude=login ssh.program=/usr/bin/ssh
    ssh.probe=false ssh.tries=2 ssh.names=node* ssh.sticky=true ssh.gpu_idle_timeout=10m
    ssh.reuse=false ssh.export=all host.max_gpus_per_user=2 host.max_job_time=2d sense.gpu_integrated=true
    ssh.keep_environment=false ssh.keep_kerberos_ticket=false mpigen.format=mpich dns.zone=cs.example.edu dns.name=lab
    dns.count=3 dns.ttl=60 dns.server=127.0.0.1 dns.key_file=dns.key dns.hysteresis=20 dns.min=2
    host.share_programs=true host.min_job_nice=10 host.kill_jobs_first=true sense.disk_warning=90 ssh.always=true";

/// The tables that `settings set` cannot write.
const TABLES: &str = "[pool.gpu]\nwhere = \"gpus_free >= 1 && !console\"\n\n[sense]\npaths = { scratch = \"/scratch\" }\nchecks = { swap = \"warn\", sshd = \"off\" }\n";

/// Expands `STATE`, which depends on this machine's name. A machine without a name uses its runtime directory.
fn resolve(path: &str) -> String {
    match Environment::of_process().host_state_folder {
        Some(directory) => {
            path.replace("STATE", &format!(".local/state/peermon/{}", directory.file_name().unwrap().display()))
        }
        None => path.replace("STATE", "run/peermon"),
    }
}

fn host_with(release: &Path, files: &[StoredFile]) -> Host {
    let host = host::stopped();
    for (name, path) in files {
        host.write(&resolve(path), fs::read(release.join(name)).unwrap());
    }
    host
}

#[test]
fn settings_of_past_versions_load() {
    for release in fixture::releases_since("e0050a6") {
        let host = host_with(&release, &[SETTINGS]);
        host.stdout("settings check --user");
        for line in fixture::read(&release.join("settings.txt")).lines() {
            let (key, value) = line.split_once(' ').unwrap();
            assert_eq!(host.stdout(&format!("settings get --user {key}")).trim_end(), value, "{key}");
        }
    }
}

#[test]
fn released_key_loads() {
    for release in fixture::releases_since("e0050a6") {
        let mut host = host_with(&release, &[KEY]);
        host.start("node1");
        host.wait_for("query --status --json", r#""keyed":true"#);
    }
}

#[test]
fn released_host_lists_load() {
    for release in fixture::releases_since("9469f4a2").chain([fixture::directory("e0050a6")]) {
        let (seeds, warnings) = seeds::read(&release.join(SEEDS.0), AllowedFileTypes::Any, Port::GOSSIP).unwrap();
        let seeds: Vec<String> = seeds.iter().map(ToString::to_string).collect();
        assert_eq!(seeds, ["192.0.2.2:1300", "192.0.2.3:1288"]);
        assert_eq!(warnings, []);

        let (networks, warnings) = valid_ips::read(&release.join(VALID_IPS.0), AllowedFileTypes::Any).unwrap();
        assert!(networks.accepts([192, 0, 2, 7].into()) && networks.accepts([10, 1, 2, 3].into()));
        assert!(!networks.accepts([192, 0, 3, 7].into()));
        assert_eq!(warnings, []);
    }
}

#[test]
fn released_drain_loads() {
    for release in fixture::releases_since("11a464b") {
        let mut host = host_with(&release, &[DRAIN]);
        host.start("node1");
        host.wait_for("query --all --output csv --fields drained,drained_by,drain_reason", "true,root,maintenance");
    }
}

/// The snapshot in a history file, followed by the complete entries of its journal.
fn history_records(mut file: &[u8]) -> Vec<ciborium::Value> {
    std::iter::from_fn(|| ciborium::from_reader(&mut file).ok()).collect()
}

fn start_with_history(path: &Path) -> Host {
    // History expires, so set each record's timestamp to now. The payloads are unchanged.
    let mut bytes = Vec::new();
    for mut record in history_records(&fs::read(path).unwrap()) {
        fixture::replace(&mut record, "wall_seconds", &UNIX_EPOCH.elapsed().unwrap().as_secs().into());
        ciborium::into_writer(&record, &mut bytes).unwrap();
    }

    let mut host = host::stopped();
    host.write(&resolve(HISTORY.1), bytes);
    host.start("node1");
    host
}

#[test]
fn history_files_of_past_versions_load() {
    for release in fixture::releases_since("11a464b") {
        let host = start_with_history(&release.join(HISTORY.0));

        let old = history(&fixture::read(&release.join("history.json")), "recent");
        let new = history(&host.stdout("history recorded --json"), "recent");
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

/// The library of 3ec7c9e7 recorded these 30 hours. node2 joined in the second, which is archived, and node3 in the 28th.
#[test]
fn conversion_keeps_archived_joins() {
    let host = start_with_history(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/history/joins.cbor"));

    for name in ["node2", "node3"] {
        let output: Value = serde_json::from_str(&host.stdout(&format!("history {name} --since 2d --json"))).unwrap();
        assert_eq!(output["events"][0]["what"], "joined", "{name}");
    }
}

/// A journal has no single samples, so this asks for hourly means.
const JOURNAL_COMMAND: &str = "history recorded --since 2d --json";

#[test]
fn released_journal_is_replayed() {
    for release in fixture::releases_since("c744625e") {
        let host = start_with_history(&release.join("journal.cbor"));

        let old = history(&fixture::read(&release.join("journal.json")), "day");
        let new = history(&host.stdout(JOURNAL_COMMAND), "day");
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

/// The demo's host that was down for a weekend, without the first hours, which expire during the test.
const MONTH_COMMAND: &str = "history node3 --since 41790m --until 1530m --json";

#[test]
fn released_month_loads() {
    for release in fixture::releases_since("3ec7c9e7") {
        let host = start_with_history(&release.join("month.cbor"));

        let old = history(&fixture::read(&release.join("month.json")), "day");
        let new = history(&host.stdout(MONTH_COMMAND), "day");
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

#[test]
fn released_recent_logins_load() {
    for release in fixture::releases_since("3ec7c9e7") {
        let listed = host_with(&release, &[RECENT_LOGINS]).stdout("ssh --recent");

        let hosts: Vec<&str> = listed.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(hosts, ["node2", "node1"]);
    }
}

/// The samples and events in the output of `history --json`, without the times and gaps that change as it ages.
fn history(output: &str, period: &str) -> String {
    let output: Value = serde_json::from_str(output).unwrap();
    let list = |value: &Value| value.as_array().filter(|list| !list.is_empty()).unwrap().clone().into_iter();
    let samples = list(&output["hosts"][0][period]["figures"])
        .map(|series| (series["figure"].clone(), list(&series["mean"]).filter(Value::is_number).collect::<Value>()));
    let events = list(&output["events"]).map(|event| (event["what"].clone(), event["reason"].clone()));
    serde_json::to_string(&(samples.collect::<Vec<_>>(), events.collect::<Vec<_>>())).unwrap()
}

#[test]
fn network_state_of_past_versions_loads() {
    for release in fixture::releases_since("e0050a6") {
        let host = host_with(&release, &[NETWORK]);
        assert_eq!(host.stdout("net hosts"), "192.0.2.1\n");
        with_ssh(&host, r#"echo "$@" >>"$HOME/ssh.log"; exit 255"#, "net status");
        let arguments = fixture::read(&host.path("ssh.log"));
        assert!(arguments.contains("-oPort=2222") && arguments.contains("student"), "{arguments}");
    }
}

#[test]
fn shared_network_records_load() {
    for release in fixture::releases_since("9c0b05fd") {
        let host = host_with(&release, &[NETWORK, JOINED]);
        // A new ssh argument makes the command save what it has read.
        with_ssh(&host, "exit 255", "net up --ssh-arg=-4");
        let saved: Value = serde_json::from_slice(&host.read(NETWORK.1)).unwrap();
        assert_eq!([&saved["ssh_args"], &saved["share"]], [&json!(["-4"]), &json!(["bob", "@lab"])]);
        let left = host.run("net leave");
        assert!(left.stderr.contains("network of root"), "{left:?}");
    }
}

/// Runs peermon with `script` in place of ssh.
fn with_ssh(host: &Host, script: &str, arguments: &str) -> Outcome {
    host.sandbox.write_script("ssh", script);
    let mut command = host.command(arguments);
    command.env("PATH", format!("{}:/usr/bin:/bin", host.path("").display()));
    command.env_remove("PEERMON_SOCKET").env_remove("PEERMON_CLIENT_PORT").output().unwrap().into()
}

pub fn record(directory: &Path) {
    let save = |host: &Host, (name, path): StoredFile| {
        fs::write(directory.join(name), fs::read(host.path(&resolve(path))).expect(path)).unwrap();
    };

    let host = host::stopped();
    host.write(SETTINGS.1, TABLES);
    let settings = VALUES.split_whitespace().map(|setting| {
        let (key, value) = setting.split_once('=').unwrap();
        host.stdout(&format!("settings set --user {key} {value}"));
        format!("{key} {}", host.stdout(&format!("settings get --user {key}")).trim_end())
    });
    fixture::write_lines(&directory.join("settings.txt"), settings);
    save(&host, SETTINGS);
    host.stdout(&format!("keygen {}", KEY.1));
    save(&host, KEY);

    let mut host = host::stopped();
    host.start("recorded");
    host.wait_for("history recorded --json", "gpus_busy_percent");
    host.change_drain("drain maintenance");
    host.wait_for("events", "maintenance");
    fs::write(directory.join("history.json"), host.stdout("history recorded --json")).unwrap();
    host.stop();
    save(&host, DRAIN);
    save(&host, HISTORY);

    let host = host::stopped();
    let local_shell = r#"for last; do :; done; SSH_CONNECTION="192.0.2.2 1 192.0.2.1 22" exec sh -c "$last""#;
    let options = "-p 28891 -l 28893 --ssh-arg=-oPort=2222 --share bob,@lab";
    let up = with_ssh(&host, local_shell, &format!("net up student@192.0.2.1 {options}"));
    let sockets = fixture::read(Path::new("/proc/net/unix"));
    let down = with_ssh(&host, local_shell, "net down");
    assert_eq!((up.code, down.code), (Some(0), Some(0)), "{up:?} {down:?}");
    save(&host, NETWORK);

    // `net join` needs a second account. All that it stores is this setting.
    let socket = sockets.split_whitespace().find(|name| name.starts_with("@peermon/net/")).unwrap();
    host.stdout(&format!("settings set --user client.socket {socket}"));
    save(&host, JOINED);
}

/// peermon appends the seeds to their list. The prefixes are as an administrator writes them.
pub fn record_host_lists(directory: &Path) {
    let host = host::stopped();
    host.write(VALID_IPS.1, "192.0.2\n10.0.0.0/8\n");
    host.stdout("setup network --user --open -- 192.0.2.2:1300 192.0.2.3");

    for (name, path) in [SEEDS, VALID_IPS] {
        fs::write(directory.join(name), host.read(path)).unwrap();
    }
}

/// Records the file that a crash would leave. Only its journal has the drain and the higher use of memory.
pub fn record_journal(directory: &Path) {
    let path = resolve(HISTORY.1);
    let mut host = host::stopped();
    host.start("recorded");
    eventually(|| ensure(host.path(&path).exists(), "no snapshot"));

    host.write("proc/meminfo", "MemTotal: 16777216 kB\nMemFree: 4194304 kB\nMemAvailable: 4194304 kB\n");
    host.wait_for("history recorded --since 5m --csv", ",75,0,");
    host.change_drain("drain maintenance");
    eventually(|| ensure(host.read_text(&path).contains("maintenance"), "the drain is not stored"));
    let file = host.read(&path);
    assert!(history_records(&file).len() > 1, "the file has no journal");

    let copy = directory.join("journal.cbor");
    fs::write(&copy, file).unwrap();
    fs::write(directory.join("journal.json"), start_with_history(&copy).stdout(JOURNAL_COMMAND)).unwrap();
}

/// Only the demo can write a month without running for one.
pub fn record_month(directory: &Path) {
    let host = Host::new();
    let _demo = Process(host.sandbox.peermon("demo 4").env("TMPDIR", host.path("")).spawn().unwrap());
    let pattern = format!("{}/peermon-demo-*/**/*.history", host.sandbox.home.path().display());
    let file = eventually(|| glob::glob(&pattern).unwrap().flatten().next().ok_or(format!("no {pattern}")));

    let copy = directory.join("month.cbor");
    fs::write(&copy, fs::read(file).unwrap()).unwrap();
    fs::write(directory.join("month.json"), start_with_history(&copy).stdout(MONTH_COMMAND)).unwrap();
}

pub fn record_recent_logins(directory: &Path) {
    let mut host = host::stopped();
    host.write(SETTINGS.1, "[ssh]\nprogram = \"/bin/true\"\nprobe = false\nalways = true\n");
    for name in ["node1", "node2"] {
        host.start(name);
        host.stdout("ssh -t");
    }
    fs::write(directory.join(RECENT_LOGINS.0), host.read(RECENT_LOGINS.1)).unwrap();
}
