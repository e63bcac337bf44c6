//! Relays the job's output, and deals with the processes that keep it open after the command has ended.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::phases::JobPhase;
use super::{STOP_POLL_INTERVAL, Supervisor};
use crate::config::Environment;
use crate::jobs::execution::channel::{self, spawn_event_thread};
use crate::jobs::frames::SupervisorMessage;
use crate::jobs::log;
use crate::jobs::records::JobStore;
use crate::model::job::JobId;
use crate::os::clock;
use crate::os::process::background;

/// Time for the job's output to close by itself, for example while a `tee` writes its last lines.
pub(super) const OUTPUT_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for a slow reader to take a terminal's last output. A background process may never stop writing.
const TERMINAL_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How often the list of processes that keep a job open is updated.
pub(super) const OUTPUT_WRITERS_SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The output that the remaining processes of an ended job may still deliver to a slow reader: several times what their
/// pipes hold.
const OUTPUT_AFTER_END_BYTES_MAX: usize = 1 << 20;

impl Supervisor {
    pub(super) fn spawn_output_relay(
        &mut self,
        output: Option<impl Read + Send + 'static>,
        to_message: fn(ByteBuf) -> SupervisorMessage,
    ) {
        if let Some(output) = output {
            spawn_event_thread(&self.sender, move |_| channel::forward_output_to_caller(output, to_message));
            self.open_output_count += 1;
        }
    }

    pub(super) fn wait_for_output_to_close(&mut self) {
        let output_limit = channel::relayed_bytes().saturating_add(OUTPUT_AFTER_END_BYTES_MAX);
        self.phase = JobPhase::Closing { deadline: clock::now().after(OUTPUT_CLOSE_TIMEOUT), output_limit };
    }

    /// Names the processes that keep the job running: once in its output, and each time in the note that `peermon jobs`
    /// shows.
    pub(super) fn report_output_writers(&mut self) {
        let Some(names) = self.descendants.name_output_writers() else { return };
        let note = format!("the command has finished, but its output is held open by {names}");
        if !self.has_named_output_writers {
            self.has_named_output_writers = true;
            self.warn(note.clone());
        }

        if let Some((store, id)) = self.note_location() {
            // If this fails, the next scan tries again.
            self.write_in_order(move || {
                let _ = store.set_note(id, &note);
            });
        }
    }

    pub(super) fn note_location(&self) -> Option<(JobStore, JobId)> {
        let id = self.job_id()?;
        Some((self.store.clone().or_else(|| JobStore::open(&Environment::of_process()).ok())?, id))
    }

    /// Ends a job that only its open output keeps running. No process is signalled.
    pub(super) fn end_after_idle_timeout(&mut self) {
        if self.phase != JobPhase::Running || self.end.is_none() {
            return;
        }

        if let Some(names) = self.descendants.name_output_writers() {
            let discarded = if log::file().is_some() { "" } else { "; further output is discarded" };
            self.warn(format!("the job ends because its GPUs are idle, and leaves {names} running{discarded}"));
        }

        self.idle_output_limit = Some(channel::relayed_bytes().saturating_add(OUTPUT_AFTER_END_BYTES_MAX));
        self.phase = JobPhase::Done;
    }

    /// Relays the last output, for as long as a slow reader needs. A process outside the job may keep the output open.
    pub(super) fn drain_output(&mut self) {
        let started = clock::now();
        let mut deadline = started.after(OUTPUT_CLOSE_TIMEOUT);
        while self.open_output_count > 0 && self.last_caller_frame_time.is_some() && clock::now() < deadline {
            self.handle_next_event(STOP_POLL_INTERVAL);
            let may_keep_draining = self.terminal.is_none() || clock::now().since(started) < TERMINAL_DRAIN_TIMEOUT;
            let is_below_limit = self.idle_output_limit.is_none_or(|limit| channel::relayed_bytes() < limit);
            if may_keep_draining && is_below_limit && channel::is_output_blocked() {
                deadline = clock::now().after(OUTPUT_CLOSE_TIMEOUT);
            }
        }
    }
}

/// Leaves a reader on the job's output, so that its writers get no `SIGPIPE`. It copies to the log for as long as it can.
pub(super) fn spawn_output_reader(output: File) -> io::Result<()> {
    let destination = log::file().map(File::try_clone).transpose()?.map_or_else(Stdio::null, Stdio::from);
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "cat || exec cat >/dev/null"]).current_dir("/").process_group(0);
    background::set_background_process_env(&mut shell);
    shell.stdin(output).stdout(destination).stderr(Stdio::null()).spawn().map(drop)
}
