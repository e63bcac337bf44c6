//! Root cancels a job while the daemon is still looking up its user's name.

use std::process::Command;

use peermon::model::job::{JobId, JobList, JobState, JobSummary, Resources};

use crate::command::{Sandbox, binary};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};
use crate::{rows, skip};

/// More than `cancel` needs to select the job, identify its process and decide on the signal.
const LISTINGS_WITHOUT_NAME: u64 = 7;

fn listing(jobs: Vec<JobSummary>) -> Behavior {
    Behavior::WithJobs((table(vec![rows::host("node1")]), JobList { jobs, ..JobList::default() }).into())
}

#[test]
fn root_waits_for_user_name() {
    if skip::unless_root("cancel another user's job") {
        return;
    }
    let mut holder = Process(Command::new("sleep").arg("300").spawn().unwrap());
    let job = JobSummary {
        id: JobId::from_random(1),
        user: None,
        is_own: false,
        label: None,
        state: JobState::Running,
        origin: None,
        hosts: vec!["node1".parse().unwrap()],
        host_count: 1,
        resources: Resources::default(),
        age_seconds: 0,
        gpu_idle_seconds: None,
        reason: None,
        time_limit_seconds: None,
        pids: vec![("node1".parse().unwrap(), holder.0.id())],
    };
    let daemon = FakeDaemon::with_behavior(listing(vec![job.clone()]));

    // Root leaves its request in /run.
    let sandbox = Sandbox::new();
    let mut command = sandbox.program("unshare", "--mount sh -c");
    command.arg(format!("mount -t tmpfs tmpfs /run && exec \"$0\" cancel {}", job.id)).arg(binary());
    let mut cancel = Process(command.env("PEERMON_SOCKET", daemon.socket()).spawn().unwrap());
    eventually(|| ensure(daemon.job_listings() >= LISTINGS_WITHOUT_NAME, "cancel gave up"));
    assert_eq!(holder.0.try_wait().unwrap(), None);

    daemon.set_behavior(listing(vec![JobSummary { user: Some("root".to_owned()), ..job }]));
    eventually(|| ensure(holder.0.try_wait().unwrap().is_some(), "the job was not signalled"));
    daemon.set_behavior(listing(Vec::new()));
    assert!(cancel.0.wait().unwrap().success());
}
