//! Job records of format 1, written as a submission on another host would write them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::{Value, json};

/// The records in a home directory.
pub struct Records(PathBuf);

/// The directory of one record.
pub struct Record(pub PathBuf);

fn seconds_ago(seconds: u64) -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() - seconds
}

impl Records {
    pub fn in_home(home: &Path) -> Self {
        Self(home.to_owned())
    }

    /// Adds a job that waits on login1. Its log is `ID.out` in the home directory.
    pub fn add(&self, id: &str, name: &str) -> Record {
        let record = Record(self.0.join(".local/state/peermon/jobs").join(id));
        fs::create_dir_all(&record.0).unwrap();
        let job = json!({
            "id": id, "name": name, "origin": "login1", "submitted_at": seconds_ago(60), "host_count": 1,
            "resources": {"gpus": 1, "cpus": 0, "memory_mib": 0}, "time_limit_seconds": null, "command": ["train"],
            "log": self.0.join(format!("{id}.out")), "ssh": {"login": null, "options": [], "config": null},
        });
        record.write("job.json", job)
    }
}

impl Record {
    pub fn start(self, host: &str) -> Self {
        self.start_on_machine(host, host)
    }

    /// `host` is the name that the daemon advertises, and `machine` the kernel's host name.
    pub fn start_on_machine(self, host: &str, machine: &str) -> Self {
        let owner = json!({"host": machine, "boot_id": "another", "pid_namespace": 1, "pid": 4242, "start_ticks": 1});
        self.write("start.json", json!({"event": "started", "at": seconds_ago(50), "hosts": [host], "owner": owner}))
    }

    pub fn end(self, state: &str, exit_code: Option<i32>, age_seconds: u64) -> Self {
        self.write("end.json", json!({"at": seconds_ago(age_seconds), "state": state, "exit_code": exit_code}))
    }

    fn write(self, name: &str, mut contents: Value) -> Self {
        contents["version"] = 1.into();
        fs::write(self.0.join(name), contents.to_string()).unwrap();
        self
    }
}
