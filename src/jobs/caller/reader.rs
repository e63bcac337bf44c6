//! The thread that reads from a job's supervisor, which runs the command on its host. It skips to the supervisor's
//! greeting, writes the job's output, and passes other messages to `RemoteJob` as events.

use std::io::{BufRead, BufReader, PipeReader, Read};
use std::sync::{Arc, Mutex};

use crossbeam::atomic::AtomicCell;
use crossbeam::channel::Sender;

use super::bootstrap::PEERMON_NOT_FOUND_MARKER;
use super::remote::{Event, JobNotice, JobOutcome};
use super::streams::{SharedWriter, lock_and_write};
use crate::jobs::frames::{self, PROTOCOL_VERSION, SUPERVISOR_BANNER, SupervisorMessage};
use crate::jobs::report::JobReport;
use crate::model::Timestamp;
use crate::os::clock;

/// Longest line of shell startup output that is searched for the greeting.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// What the reader did last. It is shared, because an event for each frame would wake another thread.
#[derive(Clone, Copy)]
pub(super) struct ReaderActivity {
    pub last_contact_time: Timestamp,
    /// A slow consumer of the output can block the reader for any length of time.
    pub is_writing: bool,
}

impl ReaderActivity {
    pub fn with_last_contact_now() -> Self {
        Self { last_contact_time: clock::now(), is_writing: false }
    }
}

/// The total resource usage of the ranks. It can be global, because a process coordinates at most one job with ranks.
static RANK_USAGE: Mutex<Option<JobReport>> = Mutex::new(None);

/// What the ranks that have ended have used, if their hosts report it.
pub(crate) fn rank_usage() -> Option<JobReport> {
    *RANK_USAGE.lock().expect("a panic ends the process")
}

pub(super) struct SupervisorMessageReader {
    pub activity: Arc<AtomicCell<ReaderActivity>>,
    pub events: Sender<Event>,
    pub input_request_sender: Sender<()>,
    pub output: SharedWriter,
    pub stderr_writer: SharedWriter,
}

impl SupervisorMessageReader {
    pub fn run(&self, mut ssh: BufReader<PipeReader>, on_start: impl FnOnce()) {
        let last_event = match self.wait_for_supervisor_banner(&mut ssh) {
            Ok(()) => Event::Finished(self.read_supervisor_messages(ssh, on_start)),
            Err(event) => event,
        };
        let _ = self.events.send(last_event);
    }

    fn read_supervisor_messages(&self, mut ssh: BufReader<PipeReader>, on_start: impl FnOnce()) -> JobOutcome {
        self.activity.store(ReaderActivity::with_last_contact_now());
        let _ = self.events.send(Event::BannerReceived);

        let mut on_start = Some(on_start);
        let notify = |notice| {
            let _ = self.events.send(Event::JobNotice(notice));
        };
        while let Ok(report) = frames::read(&mut ssh) {
            match report {
                SupervisorMessage::Heartbeat => {}
                SupervisorMessage::WantInput => {
                    let _ = self.input_request_sender.send(());
                }
                SupervisorMessage::Stdout(bytes) => self.write(&self.output, &bytes),
                SupervisorMessage::Stderr(bytes) => self.write(&self.stderr_writer, &bytes),
                SupervisorMessage::Warning(text) => notify(JobNotice::Warning(text)),
                SupervisorMessage::Ready(port) => notify(JobNotice::Ready(port)),
                SupervisorMessage::Owner(process) => notify(JobNotice::Owner(process)),
                SupervisorMessage::Detached => return JobOutcome::Detached,
                SupervisorMessage::Version(..PROTOCOL_VERSION) => return JobOutcome::NoSupervisor,
                SupervisorMessage::Version(_) => {}
                SupervisorMessage::Started => {
                    if let Some(on_start) = on_start.take() {
                        on_start();
                    }
                    notify(JobNotice::Started);
                }
                SupervisorMessage::Leaving(reason) => notify(JobNotice::Leaving(reason)),
                SupervisorMessage::HelperCommand(command) => notify(JobNotice::HelperCommand(command)),
                SupervisorMessage::StopStep(step) => notify(JobNotice::StopStep(step)),
                SupervisorMessage::Usage(usage) => {
                    let mut total = RANK_USAGE.lock().expect("a panic ends the process");
                    *total = Some(total.map_or(usage, |total| total.combine(usage)));
                }
                SupervisorMessage::Ended(end) => return JobOutcome::Ended(end),
            }
            self.activity.store(ReaderActivity::with_last_contact_now());
        }
        JobOutcome::Disconnected
    }

    /// Sends what the login shell prints to the error stream, so that it cannot corrupt the job's output.
    fn wait_for_supervisor_banner(&self, ssh: &mut impl BufRead) -> Result<(), Event> {
        loop {
            let mut line = Vec::new();
            if ssh.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).unwrap_or(0) == 0 {
                return Err(Event::LoginFailed);
            }
            if line.trim_ascii_end().ends_with(SUPERVISOR_BANNER.as_bytes()) {
                return Ok(());
            }
            if line.trim_ascii_end().ends_with(PEERMON_NOT_FOUND_MARKER.as_bytes()) {
                return Err(Event::Finished(JobOutcome::NoSupervisor));
            }
            let _ = lock_and_write(&self.stderr_writer, &line);
        }
    }

    fn write(&self, writer: &SharedWriter, bytes: &[u8]) {
        self.activity.store(ReaderActivity { is_writing: true, ..ReaderActivity::with_last_contact_now() });
        if let Err(error) = lock_and_write(writer, bytes) {
            let _ = self.events.send(Event::StreamFailed(error));
        }
    }
}
