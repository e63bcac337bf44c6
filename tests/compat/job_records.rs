//! What `run --detach` stores. `jobs` has the records and the queue file as the release wrote them, and jobs.json is what
//! it printed for them.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use ciborium::Value;
use peermon::model::job::JobId;
use serde_json::Value as Json;

use crate::command::Outcome;
use crate::fixture::{self, cbor, extends, to_frame};
use crate::host::Host;
use crate::support::process::{Process, output_within_deadline};

pub const STORE: &str = ".local/state/peermon/jobs";

/// A directory in the store.
pub const CANCELLATION_LISTS: &str = "queue/.cancelled";

/// The directory of the attempts that may still be retried.
const RETRIES: &str = "retries";

/// The kernel's host name while recording.
pub const RECORDED_HOST: &str = "login1";

/// The keys whose values are Unix times.
const TIMES: &[&str] = &["at", "submitted_at", "started_at", "ended_at", "secs_since_epoch"];

/// The keys whose values are Unix times in microseconds.
const MICROSECOND_TIMES: &[&str] = &["at_micros", "loop_started_at_micros"];

/// The script of the job that waits, which shows whether its submitter's context was restored.
pub const WAITING_SCRIPT: &str = r#"echo "$NAME $INHERITED $CUDA_VISIBLE_DEVICES ${PWD##*/}"; exit 5"#;

pub fn start() -> Host {
    let host = Host::running();
    host.install_ssh([("node1", &host)]);
    host.install_sshd("");
    fs::create_dir(host.path("project")).unwrap();
    host.wait_for("query --gpu 1", "node1");
    host
}

pub fn run(host: &Host, arguments: &str) -> Outcome {
    output_within_deadline(&mut host.job_command(arguments))
}

/// The files below `directory`, relative to it.
fn files(directory: &Path) -> Vec<PathBuf> {
    let below = |entry: fs::DirEntry| {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files(&entry.path()).iter().map(|file| name.join(file)).collect()
        } else {
            vec![name]
        }
    };
    fs::read_dir(directory).unwrap().map(Result::unwrap).flat_map(below).collect()
}

/// Whether this file of the store is a queue file or a saved submission. Both are named after their job.
fn is_submission(file: &Path) -> bool {
    let directory = file.parent().unwrap();
    let has_job_name = file.file_name().unwrap().to_str().unwrap().parse::<JobId>().is_ok();
    has_job_name && (directory == Path::new("saved") || directory == Path::new("queue").join(RECORDED_HOST))
}

/// Moves a recording to the home directory and host name of a test, and to the present, because records expire.
struct Relocation {
    texts: [(String, String); 2],
    seconds: u64,
}

impl Relocation {
    fn apply(&self, value: &mut Value) {
        for (keys, shift) in [(TIMES, self.seconds), (MICROSECOND_TIMES, self.seconds * 1_000_000)] {
            fixture::visit(value, keys, &|time| {
                if let Ok(recorded) = time.deserialized::<u64>() {
                    *time = (recorded + shift).into();
                }
            });
        }
        fixture::visit(value, &["log", "directory", "origin", "host"], &|text| {
            *text = text.as_text().map_or(Value::Null, |text| self.replace(text).into());
        });
        // An `OsString` is an array of bytes.
        fixture::visit(value, &["Unix"], &|bytes| {
            let text = String::from_utf8(bytes.deserialized().unwrap()).unwrap();
            *bytes = Value::Array(self.replace(&text).bytes().map(Value::from).collect());
        });
    }

    fn replace(&self, text: &str) -> String {
        self.texts.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
    }
}

/// A job starts with its saved environment, which must not lead to the settings of a peermon installed on this machine.
fn hide_system_settings(submission: &mut Value, host: &Host) {
    let variable = [OsString::from("PEERMON_CONFIG_DIR"), host.sandbox.system_config_dir().into()];
    fixture::visit(submission, &["environment"], &|environment| {
        environment.as_array_mut().unwrap().push(Value::serialized(&variable).unwrap());
    });
}

/// Installs the release's files, with `suffix` after the name of the queue file. Returns the jobs that the release listed.
pub fn install(release: &Path, host: &Host, suffix: &str) -> Vec<Json> {
    let mut listed: Value = serde_json::from_str(&fixture::read(&release.join("jobs.json"))).unwrap();
    let jobs = |listed: &Value| listed.deserialized::<Json>().unwrap()["jobs"].as_array().unwrap().clone();
    let latest = jobs(&listed).iter().map(|job| job["submitted_at"].as_u64().unwrap()).max().unwrap();
    let old_home = jobs(&listed)[0]["log"].as_str().unwrap().split_once("/project/").unwrap().0.to_owned();
    let relocation = Relocation {
        texts: [
            (RECORDED_HOST.into(), nix::unistd::gethostname().unwrap().into_string().unwrap()),
            (old_home, host.sandbox.home.path().to_str().unwrap().into()),
        ],
        seconds: UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_sub(latest + 60),
    };
    for file in files(&release.join("jobs")) {
        let bytes = fs::read(release.join("jobs").join(&file)).unwrap();
        let path = format!("{STORE}/{}", relocation.replace(file.to_str().unwrap()));
        if file.starts_with(CANCELLATION_LISTS) || file.starts_with(RETRIES) {
            host.write(&path, relocation.replace(str::from_utf8(&bytes).unwrap()));
        } else if is_submission(&file) {
            let suffix = if file.starts_with("queue") { suffix } else { "" };
            let mut submission = cbor(&bytes[1..]);
            relocation.apply(&mut submission);
            hide_system_settings(&mut submission, host);
            host.write(&(path + suffix), [&bytes[..1], &to_frame(&submission)].concat());
        } else {
            let mut record = serde_json::from_slice(&bytes).unwrap();
            relocation.apply(&mut record);
            host.write(&path, serde_json::to_string(&record).unwrap());
        }
    }
    relocation.apply(&mut listed);
    jobs(&listed)
}

/// Checks that `jobs --json` still reports everything that the release did about the jobs that had ended.
pub fn check_listing(host: &Host, old_jobs: &[Json]) {
    let listed = run(host, "jobs --json");
    assert_eq!(listed.code, Some(0), "{listed:?}");
    let new_jobs = serde_json::from_str::<Json>(&listed.stdout).unwrap()["jobs"].as_array().unwrap().clone();
    assert_eq!(new_jobs.len(), old_jobs.len(), "{listed:?}");
    for old in old_jobs.iter().filter(|job| job["state"] != "waiting") {
        let new = new_jobs.iter().find(|new| new["id"] == old["id"]).unwrap();
        let [new, old] = [new, old].map(|job| {
            let mut job = Value::serialized(job).unwrap();
            fixture::mask(&mut job, &["age_seconds", "reason", "user"]);
            job
        });
        assert!(extends(&new, &old), "{old:?} became {new:?}");
    }
}

#[test]
fn released_records_keep_their_results() {
    for release in fixture::releases_since("9c0b05fd") {
        let host = start();
        let old_jobs = install(&release, &host, "");
        check_listing(&host, &old_jobs);
        for line in fixture::read(&release.join("wait.txt")).lines() {
            let (name, code) = line.split_once(' ').unwrap();
            assert_eq!(run(&host, &format!("wait {name}")).code, code.parse().ok(), "{name}");
        }
        // Nothing may outlive the test.
        run(&host, "wait queued");
    }
}

#[test]
fn released_queue_file_runs() {
    for release in fixture::releases_since("9c0b05fd") {
        for suffix in ["", ".stalled"] {
            let host = start();
            install(&release, &host, suffix);
            run(&host, "jobs");
            assert_eq!(Process(host.job_command("wait queued").spawn().unwrap()).wait(), Some(5), "{suffix}");
            let log = run(&host, "logs queued");
            assert!(log.stdout.contains("given inherited 0 project\n"), "{log:?}");
        }
    }
}

/// Submits a detached job, and returns its id.
pub fn submit(host: &Host, name: &str, options: &str, script: &str) -> String {
    let mut command = host.job_command(&format!("run --detach --no-probe --name {name} {options} -- sh -c"));
    // The queue file contains the environment, and this path is in the build directory.
    command.env_remove("LD_LIBRARY_PATH").env("INHERITED", "inherited");
    let output = command.arg(script).current_dir(host.path("project")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

pub fn record(directory: &Path) {
    assert_eq!(nix::unistd::gethostname().unwrap().as_bytes(), RECORDED_HOST.as_bytes());
    let host = start();
    let submit = |name: &str, options: &str, script: &str| submit(&host, name, options, script);
    let wait = |name: &str| format!("{name} {}", run(&host, &format!("wait {name}")).code.unwrap());
    submit("succeeds", "--gpu 1 --memory 1G --time 1h -o Compression=no", "true");
    submit("fails", "", "exit 3");
    submit("overruns", "--time 1s", "exec sleep 120");
    let mut codes = Vec::from(["succeeds", "fails", "overruns"].map(wait));
    submit("stopped", "", "exec sleep 120");
    host.wait_for("jobs", "running");
    run(&host, "cancel stopped");

    let mut blocker = host.job_command("run --no-probe --name blocker --gpu 1 -- cat");
    let mut blocker = Process(blocker.stdin(Stdio::piped()).spawn().unwrap());
    host.wait_until("jobs", |jobs| jobs.lines().any(|job| job.contains("blocker") && job.contains("running")));
    submit("withdrawn", "--gpu 1", "true");
    run(&host, "cancel withdrawn");
    codes.extend(["stopped", "withdrawn"].map(wait));
    fixture::write_lines(&directory.join("wait.txt"), codes);
    // The drain keeps the next job waiting.
    host.change_drain("drain test");
    blocker.0.stdin.take();
    blocker.wait();
    host.wait_until("jobs", |jobs| !jobs.contains("blocker"));
    submit("queued", "--gpu 1 --export all --env NAME=given", WAITING_SCRIPT);
    fs::write(directory.join("jobs.json"), run(&host, "jobs --json").stdout).unwrap();
    copy_store(&host, directory);
    run(&host, "cancel queued");
}

/// Copies the records and submissions to `jobs` in `directory`.
pub fn copy_store(host: &Host, directory: &Path) {
    let boot_id = fixture::read(Path::new("/proc/sys/kernel/random/boot_id"));
    for file in files(&host.path(STORE)) {
        let mut bytes = fs::read(host.path(STORE).join(&file)).unwrap();
        if file.extension().is_some_and(|extension| extension == "json") {
            let text = String::from_utf8(bytes).unwrap();
            bytes = text.replace(boot_id.trim(), "00000000-0000-4000-8000-000000000000").into();
        } else if !is_submission(&file) && !file.starts_with(RETRIES) {
            continue;
        }
        let copy = directory.join("jobs").join(file);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
}
