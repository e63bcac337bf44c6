//! Submits a detached job (`run --detach`), and prints its id.
//!
//! Normally the job is checked and saved in the queue, whose background process, the *runner*, starts it later. The
//! command instead stays until the job has started (an *attended* launch) in three cases:
//!
//! - The job may not wait.
//! - Its login needs the user.
//! - ssh cannot find the host or account.
//!
//! With `--retries` or `--max-running` these cases are errors, because only the queue applies those options.
//!
//! A job on several hosts has a *coordinator*: the process that launches it, which keeps running on this host.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{self, Path};
use std::process::Stdio;

use super::kerberos::{check_ticket_lifetime, pass_ticket_to_runner};
use super::precheck::{self, PrecheckOutcome};
use super::queue::{QUEUED_JOBS_MAX, Queue, WAKE_SIGNAL};
use super::{Submission, crontab, report_resumed_jobs, requeue_stalled_jobs, runner};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::isolation_warning;
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::execution::containers;
use crate::jobs::records::{Attempt, EndRecord, JobRecord, JobStore, SshArgs, SubmissionDetails, local_hostname};
use crate::launch::launcher::Launcher;
use crate::launch::local::Access;
use crate::launch::reserve::ReservationRequester;
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::unattended::SshAgentState;
use crate::model::job::{JobId, JobState};
use crate::os::fs::nfs;
use crate::os::process::context::ProcessContext;
use crate::os::{clock, logind};
use crate::scheduler::reservation::waiter::WaitLimit;

/// How often to try to replace a runner. The old one stays if it registers itself again before the new one does.
const RUNNER_REPLACEMENTS_MAX: usize = 5;

pub(crate) struct SubmitOptions<'a> {
    /// All arguments of `peermon run`, beginning with the program.
    pub arguments: Vec<OsString>,
    pub log: Option<&'a Path>,
    pub rerun_of: Option<JobId>,
    pub attempt: Option<Attempt>,
    pub max_running: Option<u32>,
}

/// Checks the job, and queues or starts it. Returns the exit code.
pub(crate) fn submit(
    mut plan: JobPlan,
    mut launcher: Launcher<'_>,
    mut requester: ReservationRequester,
    wait_limit: WaitLimit,
    submit_options: SubmitOptions<'_>,
) -> Result<i32, Failure> {
    let console = plan.console.clone();
    let store =
        JobStore::open(&launcher.query().settings.environment).map_err(io_error_mapper("find the job records"))?;
    let record = build_record(&plan, &launcher.login().options, &submit_options, &store);
    let keeps_environment = launcher.query().settings.files.ssh.keep_environment.unwrap_or(true);
    let queue = Queue::of_host(&store, &record.origin);

    let table = requester.check_request(launcher.query(), &console)?.table;
    if console.is_stderr_terminal()
        && let Some(warning) = isolation_warning(&table)
    {
        plan.warn_once(warning);
    }

    let limit = if let WaitLimit::For(limit) = wait_limit { Some(limit) } else { None };
    let mut submission = Submission::capture(submit_options.arguments, record, &plan, limit, &store);
    submission.apply_saved_script(&mut plan);
    plan.note_submitted_scripts();
    submission.script_versions.clone_from(&plan.submitted_scripts);
    check_ticket_lifetime(&submission, &queue, &console);
    if submission.has_coordinator() {
        precheck::check_coordinator_log(&submission.record.log).map_err(|(failure, _)| failure)?;
    }

    // A job that may not wait would expire in the queue before its first attempt.
    if wait_limit != WaitLimit::None && limit.is_none_or(|limit| !limit.is_zero()) {
        launcher.set_runner_pid(runner_pid(&queue));
        let local = launcher.local().clone();
        match precheck::check(&submission.record, &mut plan, launcher, requester, &table, &queue)? {
            PrecheckOutcome::Unattended => {
                let submission = submission.into_unattended();
                let may_start_locally = local.id_if_ssh_is_optional().is_some();
                if runner_pid(&queue).is_some_and(|pid| needs_new_runner(pid, &submission, may_start_locally)) {
                    replace_runner(&store, &queue)?;
                }
                enqueue(&submission, keeps_environment, &store, &queue, &console)?;

                if may_start_locally && let Some(warning) = context_warning(&submission, &queue) {
                    plan.warn_once(warning);
                }
                let JobRecord { command, resources, .. } = &submission.record;
                if let Some(warning) = containers::check_submission(&command.join("\0"), resources.gpus) {
                    plan.warn_once(warning);
                }
                return announce(&submission, &console).map(|()| 0);
            }
            PrecheckOutcome::LookupFailed(failure) if submission.record.queue_option().is_some() => {
                return Err(failure);
            }
            PrecheckOutcome::LookupFailed(Failure { message, .. }) => {
                console.info(format_args!("{message}, so this command waits until the job has started"));
            }
            PrecheckOutcome::NeedsInteractiveLogin(host) => {
                if let Some(option) = submission.record.queue_option() {
                    let message = format!("{option} needs unattended logins, which {host} refuses");
                    let hint = "'peermon ssh-config prepare' shows how to allow them";
                    return Err(Failure::new(Exit::Failed, message, hint));
                }
                explain_attended_login(&host, local.access(table.own), &console);
            }
        }
    }

    // The job was not queued, so its launch is attended.
    queue.check_writable().map_err(queue.failure("write to"))?;
    super::restart_stalled_jobs(&store, &queue, &console);

    save_for_rerun(&submission, keeps_environment, &console).map_err(queue.failure("write to"))?;
    let result = launch_interactively(&submission, &console);
    discard_unless_recorded(&submission.record, &store, &queue);
    if matches!(result, Ok(0)) {
        store.expire_saved_submissions_if_due();
    }
    result
}

fn explain_attended_login(host: &str, local_access: Option<Access>, console: &Console) {
    let is_forwarded = SshAgentState::detect() == SshAgentState::Forwarded;
    let login_requirement_text =
        if is_forwarded { "your forwarded ssh agent or a password" } else { "a password or an answer" };
    console.info(format_args!(
        "the login to {host} needs {login_requirement_text}, so this command waits until the job has started; \
         'peermon ssh-config prepare' shows how to allow unattended logins"
    ));

    if local_access == Some(Access::SshIfPossible) {
        console.info("after 'loginctl enable-linger', a detached job on this host needs no login");
    }
}

fn runner_pid(queue: &Queue) -> Option<i32> {
    queue.runner().filter(|runner| runner.is_running() == Some(true)).map(|runner| runner.pid)
}

fn build_record(plan: &JobPlan, ssh: &SshOptions, submit_options: &SubmitOptions, store: &JobStore) -> JobRecord {
    let request = &plan.request;
    let now_micros = clock::unix_micros();
    let SubmitOptions { arguments, log, rerun_of, attempt, max_running } = submit_options;
    let to_text = |word: &OsString| word.to_string_lossy().into_owned();
    // The options are the words between `peermon run` and the job's command.
    let options = arguments.iter().take(arguments.len() - plan.spec.command.len()).skip(2);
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
        command: plan.spec.command.iter().map(to_text).collect(),
        log: Path::new(&plan.spec.directory).join(log.unwrap_or(default_log.as_ref())),
        ssh: SshArgs {
            login: ssh.login.clone(),
            options: ssh.options.clone(),
            config: config_file.map(Into::into).or_else(|| ssh.config.clone()),
        },
        submission: Some(SubmissionDetails {
            at_micros: now_micros,
            store_time_micros: store.read_clock().unwrap_or_default().as_micros().try_into().ok(),
            // Only earlier releases need this field.
            loop_started_at_micros: 0,
            rerun_of: *rerun_of,
            attempt: attempt.clone(),
            max_running: *max_running,
            is_first: request.is_first,
            directory: to_text(&plan.spec.directory),
            options: options.filter(|word| *word != "--" && *word != "--detach").map(to_text).collect(),
        }),
    }
}

/// Queues the job, or fails and leaves nothing of it. It is accepted once its record exists.
fn enqueue(
    submission: &Submission,
    keeps_environment: bool,
    store: &JobStore,
    queue: &Queue,
    console: &Console,
) -> Result<(), Failure> {
    let id = submission.record.id;
    let listing = queue.list_for_submission().map_err(queue.failure("read"))?;
    if listing.waiting.len() + listing.stalled.len() >= QUEUED_JOBS_MAX {
        super::restart_stalled_jobs(store, queue, console);
        let message = format!("you already have {QUEUED_JOBS_MAX} jobs waiting on this host, which is the limit");
        return Err(Failure::new(Exit::Failed, message, "submit more when some have started, or use 'peermon cancel'"));
    }

    pass_ticket_to_runner(queue, true, console);
    let resumed_count = requeue_stalled_jobs(store, queue, &listing)?;

    save_for_rerun(submission, keeps_environment, console).map_err(queue.failure("write to"))?;
    store_job(submission, store, queue).map_err(queue.failure("write to"))?;

    if let Err(failure) = runner::wake_or_start_runner(store, queue) {
        // Withdraw the job, unless a runner that another submission started has launched it already.
        if store.end_before_start(id, &EndRecord::now(JobState::Failed, None, None)).unwrap_or(true) {
            let _ = store.remove(id);
            queue.remove(id);
            return Err(failure);
        }
    }

    // A new runner copies the Kerberos ticket itself, but only logs a failure. Copy it again, to warn the user.
    pass_ticket_to_runner(queue, true, console);
    store.expire_saved_submissions_if_due();
    report_resumed_jobs(resumed_count, console);
    crontab::suggest_for_long_queue(queue, listing.waiting.len() + 1, console);
    Ok(())
}

/// Whether to replace the runner `pid` with one that this process starts.
///
/// A job that starts on this host without ssh inherits the runner's limits, priority and groups (its *context*). The
/// runner is therefore replaced if this process's context allows more. With equal contexts, only a runner with another
/// executable is replaced.
fn needs_new_runner(pid: i32, submission: &Submission, may_start_locally: bool) -> bool {
    // The runner of an earlier release may not know the job's options.
    let is_other_release = runs_other_executable(pid);
    let is_gpu_share = submission.record.resources.gpu_share_mib > 0;
    if is_other_release && (is_gpu_share || submission.request.is_first || submission.record.queue_option().is_some()) {
        return true;
    }
    if !may_start_locally {
        return false;
    }

    let Some((own, runner)) = ProcessContext::current().zip(ProcessContext::of_process(pid)) else { return false };
    if !own.includes(&runner) || runner.includes(&own) && !is_other_release {
        return false;
    }
    // Keep the old runner if it would survive longer. A runner that cannot leave its systemd unit (a desktop or
    // service) ends with that unit.
    !logind::is_in_unit("self") || logind::is_in_unit(&pid.to_string()) || logind::can_leave_unit()
}

/// The old runner exits when it finds that another has registered itself.
pub(super) fn replace_runner(store: &JobStore, queue: &Queue) -> Result<(), Failure> {
    let Some(old) = queue.runner() else { return Ok(()) };
    for _ in 0..RUNNER_REPLACEMENTS_MAX {
        queue.clear_runner();
        runner::wake_or_start_runner(store, queue)?;
        if runner_pid(queue) != Some(old.pid) {
            break;
        }
    }
    old.signal(WAKE_SIGNAL);
    Ok(())
}

fn context_warning(submission: &Submission, queue: &Queue) -> Option<String> {
    let runner = ProcessContext::of_process(runner_pid(queue)?)?;
    let parts = runner.describe_shortfall(submission.local_context.as_ref()?)?;
    Some(format!(
        "if the job runs on this host, it gets these from the shell that started your queue: {parts}; \
         --no-wait starts a job without the queue"
    ))
}

pub(super) fn runs_other_executable(pid: i32) -> bool {
    let identify = |path: &str| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    identify(&format!("/proc/{pid}/exe")).is_some_and(|file| Some(file) != identify("/proc/self/exe"))
}

/// Keeps what a rerun needs. Only a job with retries cannot do without it.
fn save_for_rerun(submission: &Submission, keeps_environment: bool, console: &Console) -> io::Result<()> {
    let store = submission.store();
    if keeps_environment && let Err(error) = store.save_submission(&submission.record, &submission.encode()?) {
        if submission.record.has_retries_left() {
            return Err(error);
        }
        console.warn(format_args!("cannot keep the job's environment for 'peermon rerun': {error}"));
    }
    Ok(())
}

/// Writes the files of a waiting job. The record comes last, and the others mean nothing without it, so an interruption
/// leaves a whole job or none.
pub(super) fn store_job(submission: &Submission, store: &JobStore, queue: &Queue) -> io::Result<()> {
    let record = &submission.record;
    let write = || {
        queue.add(submission)?;
        if record.has_retries_left() {
            store.add_retry_mark(record)?;
        }
        store.create(record, None)
    };

    let result = write();
    if result.is_err() {
        discard_unless_recorded(record, store, queue);
    }
    result
}

/// Removes the files of a failed submission. They stay if the job has a record, which a simultaneous `peermon rerun`
/// may have created under the same id.
fn discard_unless_recorded(record: &JobRecord, store: &JobStore, queue: &Queue) {
    if !nfs::exists(&store.dir(record.id)) {
        queue.remove(record.id);
        store.remove_retry_mark(&record.origin, record.id);
        store.remove_saved_submission(record.id);
    }
}

fn announce(submission: &Submission, console: &Console) -> Result<(), Failure> {
    let store = submission.store();
    let id = submission.record.id;
    if !submission.is_attended || submission.has_coordinator() {
        let runner_pid = runner_pid(&Queue::of_host(&store, &submission.record.origin));
        if let Some(remedy) = logind::desktop_logout_warning(runner_pid) {
            console.warn(format_args!(
                "when you log out of this host, waiting jobs will stall and jobs on several hosts will end; {remedy}"
            ));
        }
    }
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

    // The child prints the job's id once the job has started. A coordinator keeps running, so it is not awaited.
    let mut id = String::new();
    child.stdout.take().expect("stdout is piped").read_to_string(&mut id).map_err(io_error_mapper("launch the job"))?;
    if !id.is_empty() {
        announce(submission, console)?;
        if submission.has_coordinator() {
            return Ok(0);
        }
    }

    // Keep the child's input open. `wait` would close it, which aborts the launch.
    let _child_stdin = child.stdin.take();
    let status = child.wait().map_err(io_error_mapper("launch the job"))?;
    Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
}
