//! Keeps a detached job running after its ssh login has ended.
//!
//! The *supervisor* runs the job on its host. The *caller*, on the submitting host, starts the supervisor and permits
//! the job's start. The supervisor then leaves the login, writes the job's log and records the job's end.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use nix::sys::signal::Signal;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{AccessFlags, access, setsid};

use super::channel::{self, send_to_caller};
use super::job_pipe;
use crate::config::Environment;
use crate::jobs::frames::{JobEnd, JobSpec, SUPERVISOR_BANNER, SupervisorMessage, TIME_LIMIT_EXIT_CODE};
use crate::jobs::log;
use crate::jobs::paths;
use crate::jobs::records::{self, EndRecord, HostProcess, JobProgress, JobRecord, JobStore, StartRecord};
use crate::jobs::report::JobReport;
use crate::model::HostName;
use crate::model::job::JobState;
use crate::os::fs::nfs;
use crate::os::{clock, logind, threads};

/// The job's resources are released if recording its end takes longer than this.
const RECORD_END_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts a supervisor that can survive the logout, and returns when it has detached or ended. The ssh session ends with this
/// process.
pub(crate) fn start_supervisor() -> io::Result<()> {
    let Some(command) = logind::command_surviving_logout(&env::current_exe()?) else {
        writeln!(io::stdout(), "{SUPERVISOR_BANNER}")?;
        return send_to_caller(&SupervisorMessage::Ended(JobEnd::KilledAtLogout));
    };

    // At shutdown, systemd sends a login's processes HUP right after TERM, which would leave the job no grace period.
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"trap '' HUP; exec "$@""#, "sh"]).arg(command.get_program()).args(command.get_args());
    shell.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));

    let mut supervisor = shell.args(["hold", "supervise"]).stderr(Stdio::piped()).spawn()?;
    // This copy is the wait. The pipe closes when the supervisor ends, or detaches and sends its errors to the log.
    io::copy(&mut supervisor.stderr.take().expect("stderr is piped"), &mut io::stderr()).map(drop)
}

/// Whether the user or the system has ended a job by signalling its supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Termination {
    Unsignalled,
    Cancelled,
    /// Another signal has arrived, as when the host shuts down.
    Signalled(Signal),
}

/// Whether the caller learns why a job was not started.
#[derive(Clone, Copy)]
pub(super) enum StartFailureReport {
    Send,
    Withhold,
}

/// Where a job's record is.
enum RecordLocation {
    /// The command has not started, or the record could not be written.
    Unknown,
    In(JobStore),
}

/// A job that this supervisor owns once the caller has permitted its start.
pub(super) struct DetachedJob {
    record: JobRecord,
    start: StartRecord,
    caller_store: JobStore,
    record_location: RecordLocation,
    /// Written only once the start is permitted. Until then the job may move to a host to which it does not apply.
    log_warning: Option<String>,
}

impl DetachedJob {
    /// Leaves the login's session, opens the log, and tells the caller which process will own the job.
    pub fn prepare(spec: &JobSpec, record: &JobRecord, host: &HostName, caller_store: &Path) -> Result<Self, JobEnd> {
        let to_setup_error = |error: io::Error| JobEnd::SetupFailed(format!("cannot detach the job: {error}"));
        setsid().map_err(|error| to_setup_error(error.into()))?;
        if let Some(settings) = spec.process {
            umask(Mode::from_bits_truncate(settings.umask));
        }

        paths::check(spec, Some(&record.log))?;
        log::set(paths::open_log(&record.log).map_err(JobEnd::SetupFailed)?, &record.log);

        let owner = HostProcess::this_process().map_err(to_setup_error)?;
        let _ = send_to_caller(&SupervisorMessage::Owner(owner.clone()));
        let start = StartRecord { at: clock::wall_seconds(), hosts: vec![host.clone()], owner, address: None };
        Ok(Self {
            record: record.clone(),
            start,
            caller_store: JobStore::at(caller_store.to_owned()),
            record_location: RecordLocation::Unknown,
            log_warning: spec.log_warning.clone(),
        })
    }

    fn write_log_warning(&self) {
        if let Some(warning) = &self.log_warning {
            log::write_notice(warning);
        }
    }

    /// Lets the caller go, now that the command has started.
    pub fn detach_from_caller(&mut self) {
        log::mark_start();
        self.write_log_warning();

        // The record must exist on this host before anyone sees the job running.
        if let Err(error) = self.find_store() {
            channel::warn(&format!("cannot write the job's record: {error}"));
        }
        channel::detach();
        if let Some(store) = self.store() {
            store.watch_cancel_request(self.record.id);
        }
    }

    /// The store that has the job's record, unless that could not be created.
    pub fn store(&self) -> Option<JobStore> {
        match &self.record_location {
            RecordLocation::Unknown => None,
            RecordLocation::In(store) => Some(store.clone()),
        }
    }

    /// Handles a job whose command was not started, and returns whether to report `end` to the caller.
    ///
    /// Once the caller has permitted the start, or recorded this supervisor as the job's owner, the job cannot move to
    /// another host. Only then is the end recorded.
    ///
    /// Before the permission, a signal other than a cancellation is not reported, because it is not the job's fault.
    /// The caller sees a broken connection instead, which it may retry.
    pub fn handle_failed_start(self, end: &JobEnd, termination: Termination) -> StartFailureReport {
        if channel::is_start_permitted() {
            self.write_log_warning();
            let end = self.describe_end(end, termination);
            self.write_end(end);
            return StartFailureReport::Send;
        }

        let is_started_by_this_supervisor =
            |progress| matches!(progress, JobProgress::Started(start) if start.owner == self.start.owner);
        let is_recorded = self.caller_store.progress(self.record.id).is_ok_and(is_started_by_this_supervisor);
        if is_recorded && termination != Termination::Unsignalled {
            let end = self.describe_end(end, termination);
            self.write_end(end);
        } else if is_recorded {
            let message = "its launch was interrupted, and the command never ran";
            self.write_end(EndRecord::now(JobState::Lost, None, Some(message.to_owned())));
        }

        if channel::is_caller_disconnected() || matches!(termination, Termination::Signalled(_)) {
            StartFailureReport::Withhold
        } else {
            StartFailureReport::Send
        }
    }

    /// Records the end of a command that has run.
    pub fn record_end(self, end: &JobEnd, termination: Termination, report: Option<JobReport>) {
        let mut end = EndRecord { last_line: log::last_own_line(), ..self.describe_end(end, termination) };
        if let Some(report) = report {
            report.add_to(&mut end);
        }
        self.write_end(end);
    }

    /// Blocks for as long as the record or the log cannot be written.
    fn write_end(mut self, mut end: EndRecord) {
        // Closing the job's pipe allows the reservation to end, even while the writes below are blocked.
        threads::spawn(|| {
            thread::sleep(RECORD_END_TIMEOUT);
            job_pipe::close();
        });

        // The record may never be written, so the log gets the reason for the end too.
        if let (Some(message), RecordLocation::Unknown) = (&end.message, &self.record_location) {
            log::write_notice(message);
        }
        log::finish(&mut end);

        let mut is_first_attempt = true;
        // The first failure is written to the log, so the result is not needed.
        let _ = records::retry_saving_end(&end, || {
            // If output has been lost (a *gap*), say so in the log.
            let _ = log::mark_gap();
            let result = self.find_store().and_then(|store| store.end(self.record.id, &end));
            if let (true, Err(error)) = (std::mem::take(&mut is_first_attempt), &result) {
                let code = end.exit_code.map_or_default(|code| format!(", exit status {code}"));
                log::write_notice(&format!("cannot record the job's end ({}{code}) now: {error}", end.state.name()));
            }
            result
        });

        log::mark_gap_persistently();
    }

    /// The caller's store if it is shared, and otherwise this host's, which gets a copy of the record.
    fn find_store(&mut self) -> io::Result<JobStore> {
        if let Some(store) = self.store() {
            return Ok(store);
        }

        let has_record = |store: &JobStore| {
            nfs::confirm_missing(&store.dir(self.record.id), |dir| Ok(access(dir, AccessFlags::W_OK)?)).is_ok()
        };
        let store = if has_record(&self.caller_store) {
            self.caller_store.clone()
        } else {
            let local_store = JobStore::open(&Environment::of_process())?;
            if !has_record(&local_store) {
                local_store.create(&self.record, Some(&self.start))?;
                local_store.prune();
            }
            local_store
        };
        self.record_location = RecordLocation::In(store.clone());
        Ok(store)
    }

    fn describe_end(&self, end: &JobEnd, termination: Termination) -> EndRecord {
        let program = self.record.command.first().map_or("", String::as_str);
        let (code, message) = match end {
            JobEnd::Exited(code) => (*code, None),
            JobEnd::Signalled(number) => {
                let name =
                    Signal::try_from(*number).map_or_else(|_| format!("signal {number}"), |name| name.to_string());
                (number.saturating_add(128), Some(format!("{program} was killed by {name}")))
            }
            JobEnd::TimeLimit => return EndRecord::now(JobState::Timeout, Some(TIME_LIMIT_EXIT_CODE), None),
            JobEnd::NotFound => (127, Some(format!("{program}: command not found"))),
            JobEnd::NotExecutable(reason) => (126, Some(format!("cannot execute {program}: {reason}"))),
            JobEnd::NoInterpreter(reason) => (127, Some(format!("cannot execute {program}: {reason}"))),
            JobEnd::NoDirectory(reason)
            | JobEnd::NoLog { message: reason, .. }
            | JobEnd::OtherProgram(reason)
            | JobEnd::SetupFailed(reason)
            | JobEnd::MpiFailed(reason)
            | JobEnd::NotReserved(reason)
            | JobEnd::ResourcesTaken(reason) => (125, Some(reason.clone())),
            JobEnd::Declined(_) | JobEnd::KilledAtLogout | JobEnd::FailingHost { .. } => (125, None),
        };

        match termination {
            Termination::Cancelled => EndRecord::now(JobState::Cancelled, Some(code), None),
            Termination::Signalled(signal) => {
                let message = format!("its supervisor received {signal}, as it does when the host shuts down");
                EndRecord::now(JobState::Lost, None, Some(message))
            }
            Termination::Unsignalled => {
                EndRecord::now(if code == 0 { JobState::Done } else { JobState::Failed }, Some(code), message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::jobs::frames::{JobRole, PROTOCOL_VERSION};
    use crate::model::job::{JobId, Resources};

    const DIRECTORY_VAR: &str = "DETACH_TEST_DIRECTORY";

    fn abandon_attempt(dir: &Path) {
        let spec = JobSpec {
            mpi: None,
            command: vec!["/bin/sh".into()],
            directory: dir.into(),
            variables: Vec::new(),
            ticket: None,
            lost_after: Duration::ZERO,
            grace: Duration::ZERO,
            nice: 0,
            role: JobRole::Single,
            version: PROTOCOL_VERSION,
            process: None,
            terminal: None,
            hide_gpus: None,
            ticket_without_gpus: None,
            detachment: None,
            sweep: None,
            program_files: Vec::new(),
            forbids_kerberos_copy: true,
            log_warning: Some("minimal environment".to_owned()),
        };
        let record = JobRecord {
            id: JobId::from_random(1),
            name: String::new(),
            origin: "login1".to_owned(),
            submitted_at: 0,
            resources: Resources::default(),
            host_count: 1,
            time_limit_seconds: None,
            command: Vec::new(),
            log: dir.join("log"),
            ssh: Default::default(),
            submission: None,
        };

        let job = DetachedJob::prepare(&spec, &record, &"node1".parse().unwrap(), dir).unwrap();
        job.handle_failed_start(&JobEnd::ResourcesTaken("expired".to_owned()), Termination::Unsignalled);
    }

    #[test]
    fn abandoned_attempt_leaves_log_empty() {
        if let Some(dir) = env::var_os(DIRECTORY_VAR) {
            abandon_attempt(Path::new(&dir));
            return;
        }

        // The attempt changes the session and the log of its whole process.
        let dir = tempfile::tempdir().unwrap();
        let output = Command::new(env::current_exe().unwrap())
            .arg("abandoned_attempt_leaves_log_empty")
            .env(DIRECTORY_VAR, dir.path())
            .output()
            .unwrap();

        assert!(output.status.success(), "{output:?}");
        assert_eq!(fs::read_to_string(dir.path().join("log")).unwrap(), "");
    }
}
