//! Tests of the store and its format, and sample records for other tests.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::*;
use crate::model::job::{JobId, JobState, Resources};
use crate::os::clock;

const DAY: u64 = 24 * 3600;

pub(crate) fn sample_record(id: &str) -> JobRecord {
    JobRecord {
        submission: None,
        id: id.parse().unwrap(),
        name: "bert".to_owned(),
        origin: "login1".to_owned(),
        submitted_at: 1_800_000_000,
        resources: Resources { gpus: 1, cpus: 4, memory_mib: 8192, gpu_share_mib: 0 },
        host_count: 1,
        time_limit_seconds: Some(28_800),
        command: vec!["python".to_owned(), "train.py".to_owned()],
        log: format!("/home/ada/peermon-{id}.out").into(),
        ssh: SshArgs { options: vec!["Port=2222".into()], ..SshArgs::default() },
    }
}

pub(crate) fn sample_start() -> StartRecord {
    let owner = HostProcess {
        host: "node3.example.org".to_owned(),
        boot_id: "0b6c1e0e-58a4-4f0c-9d0b-3f6f0a1c2d3e".to_owned(),
        pid_namespace: 4_026_531_836,
        pid: 4242,
        start_ticks: 900_000,
    };
    StartRecord { at: 1_800_000_060, hosts: vec!["node3".parse().unwrap()], owner, address: None }
}

fn failure() -> EndRecord {
    EndRecord { at: 1_800_003_660, ..EndRecord::now(JobState::Failed, Some(3), None) }
}

fn store_with_job() -> (tempfile::TempDir, JobStore, JobId) {
    let dir = tempfile::tempdir().unwrap();
    let (store, record) = (JobStore::at(dir.path().join("jobs")), sample_record("kq3vx7ab"));
    store.create(&record, None).unwrap();
    (dir, store, record.id)
}

#[test]
fn version_1_files_match_golden_fixtures() {
    let golden = JobStore::at(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/job-records"));
    let (_dir, store, failed) = store_with_job();
    assert!(store.start(failed, &sample_start()).unwrap());
    store.end(failed, &failure()).unwrap();
    let cancelled = JobRecord {
        name: String::new(),
        time_limit_seconds: None,
        log: OsString::from_vec(b"/\xe9".to_vec()).into(),
        ssh: SshArgs { login: Some("ada".into()), options: Vec::new(), config: Some("/home/ada/ssh".into()) },
        ..sample_record("mz2hd5rt")
    };
    let message = Some("cancelled before it started".to_owned());
    let end = EndRecord { at: 1_800_000_030, ..EndRecord::now(JobState::Cancelled, None, message) };
    store.create(&cancelled, None).unwrap();
    assert!(store.end_before_start(cancelled.id, &end).unwrap());

    assert_eq!(golden.read(failed).unwrap(), sample_record("kq3vx7ab"));
    assert_eq!(golden.progress(failed).unwrap(), JobProgress::Ended(Some(sample_start()), failure()));
    assert_eq!(golden.read(cancelled.id).unwrap(), cancelled);
    assert_eq!(golden.progress(cancelled.id).unwrap(), JobProgress::Ended(None, end));
    for id in [failed, cancelled.id] {
        for name in ["job.json", "start.json", "end.json"] {
            let read = |store: &JobStore| fs::read_to_string(store.dir(id).join(name)).ok();
            assert_eq!(read(&store), read(&golden), "{id}/{name}");
        }
    }
}

#[test]
fn records_are_private_and_never_overwritten() {
    let (_dir, store, id) = store_with_job();
    let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
    assert_eq!([store.path(), &store.dir(id), &store.dir(id).join("job.json")].map(mode), [0o700, 0o700, 0o600]);
    assert!(store.create(&JobRecord { name: "other".to_owned(), ..sample_record("kq3vx7ab") }, None).is_err());
    assert_eq!(store.read(id).unwrap().name, "bert");
    assert_eq!(fs::read_dir(store.path()).unwrap().count(), 1);
}

#[test]
fn job_start_and_cancellation_are_mutually_exclusive() {
    let (_dir, store, id) = store_with_job();
    assert_eq!(store.progress(id).unwrap(), JobProgress::Waiting);
    assert!(store.start(id, &sample_start()).unwrap());
    assert!(!store.start(id, &StartRecord { at: 1, ..sample_start() }).unwrap());
    assert!(!store.end_before_start(id, &failure()).unwrap());
    assert_eq!(store.progress(id).unwrap(), JobProgress::Started(sample_start()));

    let (_dir, store, id) = store_with_job();
    assert!(store.end_before_start(id, &failure()).unwrap());
    assert!(!store.start(id, &sample_start()).unwrap());
    assert_eq!(store.progress(id).unwrap(), JobProgress::Ended(None, failure()));
}

#[test]
fn cancellation_in_place_excludes_start() {
    let (_dir, store, id) = store_with_job();
    assert!(store.cancel_in_place(id).unwrap());
    assert!(!store.start(id, &sample_start()).unwrap());
    assert!(matches!(store.progress(id).unwrap(), JobProgress::Ended(None, end) if end.state == JobState::Cancelled));

    let (_dir, store, id) = store_with_job();
    assert!(store.start(id, &sample_start()).unwrap());
    assert!(!store.cancel_in_place(id).unwrap());
    assert_eq!(store.load(id).unwrap().progress, JobProgress::Started(sample_start()));
}

#[test]
fn only_lost_job_can_change_its_final_state() {
    let (_dir, store, id) = store_with_job();
    store.start(id, &sample_start()).unwrap();
    let [lost, done] = [JobState::Lost, JobState::Done].map(|state| EndRecord::now(state, None, None));
    for end in [&lost, &failure(), &lost, &done] {
        store.end(id, end).unwrap();
    }
    assert_eq!(store.progress(id).unwrap(), JobProgress::Ended(Some(sample_start()), failure()));
}

#[test]
fn unusable_records_are_reported_and_kept() {
    for (name, text, expected) in [
        ("job.json", "", "is damaged"),
        ("job.json", r#"{"version": 1, "id": "kq3v"#, "is damaged"),
        ("job.json", r#"{"version": 2, "id": 7}"#, "newer peermon (format 2)"),
        ("start.json", r#"{"version": 9}"#, "newer peermon (format 9)"),
        ("start.json", r#"{"version": 1, "event": "ended", "at": 1, "state": "running"}"#, "cannot end as running"),
    ] {
        let (_dir, store, id) = store_with_job();
        let path = store.dir(id).join(name);
        fs::write(&path, text).unwrap();
        set_age(&store.dir(id), 99 * DAY);
        store.prune();
        let message = store.load_all().unwrap().remove(0).1.unwrap_err().to_string();
        assert!(message.contains(expected) && message.contains(name), "{message}");
        assert_eq!(fs::read_to_string(path).unwrap(), text);
    }
}

fn set_age(path: &Path, seconds: u64) {
    fs::File::open(path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(seconds)).unwrap();
}

#[test]
fn pruning_removes_only_expired_records() {
    let (dir, store, waiting) = store_with_job();
    let (outside, inside) = (dir.path().join("log"), store.path().join("dddddddd/log"));
    for (id, days, log) in [("bbbbbbbb", 29, &outside), ("cccccccc", 31, &outside), ("dddddddd", 31, &inside)] {
        let record = JobRecord { log: log.clone(), ..sample_record(id) };
        store.create(&record, Some(&sample_start())).unwrap();
        store.end(record.id, &EndRecord { at: clock::wall_seconds() - days * DAY, ..failure() }).unwrap();
        set_age(&store.dir(record.id).join("end.json"), days * DAY);
        fs::write(log, "output").unwrap();
        set_age(&store.dir(record.id), 99 * DAY);
    }
    set_age(&store.dir(waiting), 99 * DAY);
    for (name, age) in [(".scratch-old", 2 * DAY), (".scratch-new", 0), ("queue", 99 * DAY)] {
        fs::create_dir(store.path().join(name)).unwrap();
        set_age(&store.path().join(name), age);
    }
    store.prune();
    let mut names: Vec<OsString> =
        fs::read_dir(store.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, [".scratch-new", "bbbbbbbb", "dddddddd", "kq3vx7ab", "last-use", "queue"]);
    assert!(outside.exists() && inside.exists());
    assert_eq!(store.load_all().unwrap().len(), 3);
}
