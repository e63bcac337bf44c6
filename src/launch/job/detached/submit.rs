//! Submits a detached job.

use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::path::{self, Path};
use std::process::Stdio;

use super::logins::LoginHistory;
use super::precheck::{self, PrecheckOutcome};
use super::queue::Queue;
use super::{Submission, report_resumed_jobs, requeue_stalled_jobs, runner};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::caller::plan::JobPlan;
use crate::launch::job::caller::status::io_error_mapper;
use crate::launch::job::records::{EndRecord, JobRecord, JobStore, SshArgs, local_hostname};
use crate::launch::launcher::Launcher;
use crate::launch::reserve::ReservationRequester;
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::unattended::SshAgentState;
use crate::model::job::JobState;
use crate::os::clock;
use crate::scheduler::reservation::waiter::WaitLimit;

/// The most jobs that a user may queue on one host. The daemon allows more, which leaves room for foreground jobs.
const QUEUED_JOBS_MAX: usize = 10_000;

/// Checks the job, queues or starts it, and prints its id. Returns the exit code.
pub(crate) fn submit(
    mut plan: JobPlan,
    launcher: Launcher<'_>,
    mut requester: ReservationRequester,
    wait_limit: WaitLimit,
    log: Option<&Path>,
) -> Result<i32, Failure> {
    let console = plan.console.clone();
    let store =
        JobStore::open(&launcher.query.settings.environment).map_err(io_error_mapper("find the job records"))?;
    let record = build_record(&plan, &launcher.login.options, log);
    let queue = Queue::of_host(&store, &record.origin);
    let table = requester.check_request(&launcher.query, &console)?.table;
    let limit = if let WaitLimit::For(limit) = wait_limit { Some(limit) } else { None };
    let submission = Submission::capture(record, &plan, limit, &store);
    if submission.has_coordinator() {
        precheck::check_coordinator_log(&submission.record.log).map_err(|(failure, _)| failure)?;
    }
    // A job that may not wait would expire in the queue before its first attempt.
    if wait_limit != WaitLimit::None && limit.is_none_or(|limit| !limit.is_zero()) {
        match precheck::check(
            &submission.record,
            &mut plan,
            launcher,
            requester,
            &table,
            &LoginHistory::for_queue(&queue),
        )? {
            PrecheckOutcome::Unattended => {
                return enqueue(&submission.into_unattended(), &store, &queue, &console).map(|()| 0);
            }
            PrecheckOutcome::NeedsInteractiveLogin(host) => {
                let is_forwarded = SshAgentState::detect() == SshAgentState::Forwarded;
                let login_requirement_text =
                    if is_forwarded { "your forwarded ssh agent or a password" } else { "a password or an answer" };
                console.info(format_args!(
                    "the login to {host} needs {login_requirement_text}, so this command waits until the job has started; \
                     'peermon ssh-config prepare' shows how to allow unattended logins"
                ));
            }
        }
    }
    queue.check_writable().map_err(queue.failure("write to"))?;
    super::resume_local_jobs(&store, &console);
    launch_interactively(&submission, &console)
}

fn build_record(plan: &JobPlan, ssh: &SshOptions, log: Option<&Path>) -> JobRecord {
    let request = &plan.request;
    let default_log = format!("peermon-{}.out", request.id);
    // `-F none` names no file.
    let config_file = ssh.config.as_ref().filter(|file| *file != "none").and_then(|file| path::absolute(file).ok());
    JobRecord {
        id: request.id,
        name: request.label.clone(),
        origin: local_hostname(),
        submitted_at: clock::wall_seconds(),
        resources: request.resources,
        host_count: request.hosts,
        time_limit_seconds: request.time_limit_seconds,
        command: plan.spec.command.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
        log: Path::new(&plan.spec.directory).join(log.unwrap_or(default_log.as_ref())),
        ssh: SshArgs {
            login: ssh.login.clone(),
            options: ssh.options.clone(),
            config: config_file.map(Into::into).or_else(|| ssh.config.clone()),
        },
    }
}

/// Queues the job, or fails and leaves nothing of it. It is accepted once its record exists.
fn enqueue(submission: &Submission, store: &JobStore, queue: &Queue, console: &Console) -> Result<(), Failure> {
    let (id, listing) = (submission.record.id, queue.list().map_err(queue.failure("read"))?);
    if listing.waiting.len() + listing.stalled.len() >= QUEUED_JOBS_MAX {
        super::resume_local_jobs(store, console);
        let message = format!("you already have {QUEUED_JOBS_MAX} jobs waiting on this host, which is the limit");
        return Err(Failure::new(Exit::Failed, message, "submit more when some have started, or use 'peermon cancel'"));
    }
    let resumed_count = requeue_stalled_jobs(store, queue, &listing)?;
    queue.add(submission).map_err(queue.failure("write to"))?;
    store.create(&submission.record, None).map_err(queue.failure("write to")).inspect_err(|_| queue.remove(id))?;
    if let Err(failure) = runner::wake_or_start_runner(store, queue) {
        // Another submission's runner may have started the job.
        if store.end_before_start(id, &EndRecord::now(JobState::Failed, None, None)).unwrap_or(true) {
            let _ = store.remove(id);
            queue.remove(id);
            return Err(failure);
        }
    }
    report_resumed_jobs(resumed_count, console);
    console.print(&format!("{id}\n"))
}

/// Launches the job while the user can still answer ssh, and returns once it has started.
fn launch_interactively(submission: &Submission, console: &Console) -> Result<i32, Failure> {
    let mut command = if submission.has_coordinator() {
        runner::command_surviving_logout(submission.program())?
    } else {
        submission.command()
    };
    let mut child =
        submission.spawn_launch_process(command.stdout(Stdio::piped())).map_err(io_error_mapper("launch the job"))?;
    let mut id = String::new();
    child.stdout.take().expect("stdout is piped").read_to_string(&mut id).map_err(io_error_mapper("launch the job"))?;
    console.print(&id)?;
    if submission.has_coordinator() && !id.is_empty() {
        return Ok(0);
    }
    // `wait` would close it, which stops the child.
    let _child_stdin = child.stdin.take();
    let status = child.wait().map_err(io_error_mapper("launch the job"))?;
    Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
}
