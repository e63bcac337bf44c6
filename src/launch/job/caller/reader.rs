//! Reads the supervisor's greeting and reports, writes the job's output, and passes the rest on as events.

use std::io::{BufRead, BufReader, Read};
use std::process::ChildStdout;

use crossbeam::channel::Sender;

use super::bootstrap::NOT_FOUND_MARKER;
use super::remote::{Event, JobNotice, JobOutcome};
use super::streams::{SharedWriter, write_shared};
use crate::launch::job::frames::{self, GREETING, Report};

/// Longest line of shell startup output that is searched for the greeting.
const MAX_LINE_BYTES: u64 = 1 << 20;

pub(super) struct ReportReader {
    pub events: Sender<Event>,
    pub input_credit_sender: Sender<()>,
    pub output: SharedWriter,
    pub errors: SharedWriter,
}

impl ReportReader {
    /// `on_start` gets the supervisor's version.
    pub fn run(&self, mut ssh: BufReader<ChildStdout>, on_start: impl FnOnce(u8)) {
        let last_event = self.await_greeting(&mut ssh).err();
        let _ = self.events.send(last_event.unwrap_or_else(|| Event::Finished(self.read_reports(ssh, on_start))));
    }

    fn read_reports(&self, mut ssh: BufReader<ChildStdout>, on_start: impl FnOnce(u8)) -> JobOutcome {
        let _ = self.events.send(Event::Greeted);
        let (mut version, mut on_start) = (1, Some(on_start));
        let notify = |notice| drop(self.events.send(Event::JobNotice(notice)));
        while let Ok(report) = frames::read(&mut ssh) {
            match report {
                Report::Heartbeat => {}
                Report::WantInput => drop(self.input_credit_sender.send(())),
                Report::Stdout(bytes) => self.write(&self.output, &bytes),
                Report::Stderr(bytes) => self.write(&self.errors, &bytes),
                Report::Warning(text) => notify(JobNotice::Warning(text)),
                Report::Ready(port) => notify(JobNotice::Ready(port)),
                Report::Version(announced) => {
                    version = announced;
                    let _ = self.events.send(Event::AwaitsPermission);
                }
                Report::Started => {
                    if let Some(on_start) = on_start.take() {
                        on_start(version);
                    }
                    notify(JobNotice::Started);
                }
                Report::Leaving(reason) => notify(JobNotice::Leaving(reason)),
                Report::Ended(end) => return JobOutcome::Ended(end),
            }
            let _ = self.events.send(Event::Contact);
        }
        JobOutcome::Disconnected
    }

    /// Sends what the login shell prints to the error stream, so that it cannot corrupt the job's output.
    fn await_greeting(&self, ssh: &mut impl BufRead) -> Result<(), Event> {
        loop {
            let mut line = Vec::new();
            if ssh.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).unwrap_or(0) == 0 {
                return Err(Event::LoginFailed);
            }
            if line.trim_ascii_end().ends_with(GREETING.as_bytes()) {
                return Ok(());
            }
            if line.trim_ascii_end().ends_with(NOT_FOUND_MARKER.as_bytes()) {
                return Err(Event::Finished(JobOutcome::NoSupervisor));
            }
            let _ = write_shared(&self.errors, &line);
        }
    }

    fn write(&self, writer: &SharedWriter, bytes: &[u8]) {
        let _ = self.events.send(Event::Writing);
        if let Err(error) = write_shared(writer, bytes) {
            let _ = self.events.send(Event::StreamFailed(error));
        }
    }
}
