//! The messages between a *caller*, which submits a job, and the *supervisor* that runs it on the target host. They
//! travel over ssh's standard input and output.
//!
//! The caller sends a `JobSpec`, the supervisor answers `Ready`, and the caller permits the `Start`. Streams and
//! heartbeats follow until `Ended` or `Detached`. A frame is a four-byte big-endian length followed by CBOR.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::find_daemon::DaemonLocator;
use super::mpi::{HelperCommand, HelperStatus, MpiLayout, StopStep};
use super::program_files::ProgramFile;
use super::records::{HostProcess, JobRecord};
use super::report::JobReport;
use super::ticket::ReservationTicket;
use crate::model::HostName;
use crate::scheduler::dispatch::streak::{Blame, SweepJob};

/// The supervisor's first line. Anything before it comes from the user's shell startup files.
pub(super) const SUPERVISOR_BANNER: &str = "peermon-supervisor-1";

/// The version of this build's frames. Each side announces its version, and refuses a lower one.
pub(crate) const PROTOCOL_VERSION: u8 = 3;

/// The exit code of a job that reached its time limit, as with timeout(1).
pub(crate) const TIME_LIMIT_EXIT_CODE: i32 = 124;

/// The exit code of a job that was stopped on its host, as a shell reports `TERM`.
pub(super) const STOPPED_EXIT_CODE: i32 = 128 + Signal::SIGTERM as i32;

/// Asks the owner of a detached job to cancel it. `TERM` cannot, because a host that shuts down sends it too.
pub(crate) const CANCEL_SIGNAL: Signal = Signal::SIGUSR1;

/// Both sides send a frame at least this often.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Number of unacknowledged input frames. The supervisor buffers them, so unread input never delays a signal or heartbeat.
pub(super) const UNACKED_INPUT_CHUNKS_MAX: usize = 16;

/// Bytes of input or output in one frame.
const CHUNK_BYTES: usize = 32 << 10;

/// What a pipe holds, so that one read empties it.
const OUTPUT_CHUNK_BYTES: usize = 64 << 10;

/// Room for the largest argument list that Linux accepts.
const FRAME_BYTES_MAX: u32 = 32 << 20;

/// What to run, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobSpec {
    pub command: Vec<OsString>,
    pub directory: OsString,
    pub variables: Vec<(OsString, OsString)>,
    /// The reservation of a job with GPUs, which the supervisor takes over.
    pub ticket: Option<ReservationTicket>,
    /// The job ends after this long without contact.
    pub lost_after: Duration,
    /// Time from the first signal to `KILL`.
    pub grace: Duration,
    pub nice: u8,
    pub role: JobRole,
    /// The caller's [`PROTOCOL_VERSION`].
    pub version: u8,
    pub process: Option<ProcessSettings>,
    pub terminal: Option<TerminalSpec>,
    /// The daemon to ask for the host's GPUs, which are then hidden from the job.
    #[serde(rename = "hide_reserved_gpus")]
    pub hide_gpus: Option<DaemonLocator>,
    /// The reservation of a job without GPUs. One field would do for both tickets, but released versions send two.
    pub ticket_without_gpus: Option<ReservationTicket>,
    pub detachment: Option<Detachment>,
    /// Set if a quick failure of the job counts against its host.
    pub sweep: Option<SweepJob>,
    /// What the command would run on the caller's host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub program_files: Vec<ProgramFile>,
    /// Set if the caller's settings forbid copies of a Kerberos ticket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forbids_kerberos_copy: bool,
    /// A warning for the log of a detached job, whose caller may have no terminal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_warning: Option<String>,
    /// Set for `run --mpi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mpi: Option<MpiLayout>,
}

/// What a supervisor does for `run --detach`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Detachment {
    /// Only test the job, and report exit status 0 if it could start here. With a `log`, also test that the supervisor
    /// could detach and write that file.
    Check { log: Option<OsString> },
    /// Keep the job once it has started. `store` is the path of the caller's records, and `host` the name of the chosen host.
    Job { record: Box<JobRecord>, store: OsString, host: Option<HostName> },
}

impl JobSpec {
    /// The owner of the job's network, if that is another user.
    pub fn shared_network_owner(&self) -> Option<&str> {
        self.ticket.as_ref().or(self.ticket_without_gpus.as_ref())?.daemon.shared_network_owner()
    }

    /// The log that the supervisor writes, if it keeps the job.
    pub fn log(&self) -> Option<&Path> {
        match self.detachment.as_ref()? {
            Detachment::Check { log } => log.as_deref().map(Path::new),
            Detachment::Job { record, .. } => Some(&record.log),
        }
    }

    /// Whether this host runs MPI's helper in place of the command.
    pub fn runs_mpi_helper(&self) -> bool {
        self.mpi.is_some() && matches!(self.role, JobRole::Rank { is_first: false, .. })
    }

    /// The longest time from a stop to the last `KILL`. MPI's ranks have a grace period before the script has its own.
    pub fn total_grace(&self) -> Duration {
        if self.mpi.is_some() { self.grace.saturating_mul(2) } else { self.grace }
    }

    /// Whether the job is the user's interactive shell.
    pub fn is_shell(&self) -> bool {
        self.terminal.is_some_and(|terminal| terminal.is_shell)
    }
}

/// The umask and soft resource limits of the caller, or of `mpirun`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessSettings {
    pub umask: u32,
    pub stack: u64,
    pub open_files: u64,
    pub core: u64,
}

/// The terminal to allocate for the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TerminalSpec {
    pub size: WindowSize,
    /// The character that the backspace key sends.
    pub erase: u8,
    pub is_utf8: bool,
    pub is_shell: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WindowSize {
    pub rows: u16,
    pub columns: u16,
}

/// The job's part in the caller's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JobRole {
    Single,
    /// One of several copies that start together, on the host with this address.
    Rank {
        address: IpAddr,
        is_first: bool,
    },
    /// A job of `peermon workers`, which runs until it is *withdrawn* for a `WorkerStopReason`. The supervisor polls
    /// `daemon` for a drain or console user. It runs the shell command `retire` before it signals a running worker,
    /// unless the reason is `Shutdown`. A cancellation skips `retire` too.
    Worker {
        daemon: DaemonLocator,
        retire: Option<OsString>,
    },
}

/// Why a worker is withdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WorkerStopReason {
    Console,
    Drained,
    Scaled,
    Shutdown,
    TimeLimit,
}

impl WorkerStopReason {
    /// The name in JSON events and `PEERMON_REASON`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Console => "console",
            Self::Drained => "drained",
            Self::Scaled => "scaled",
            Self::Shutdown => "shutdown",
            Self::TimeLimit => "time_limit",
        }
    }

    pub fn explanation(self) -> &'static str {
        match self {
            Self::Console => "a user is at the console",
            Self::Drained => "the host is drained",
            Self::Scaled => "fewer workers are needed",
            Self::Shutdown => "shutting down",
            Self::TimeLimit => "it has reached the time limit",
        }
    }
}

/// From the caller, after the [`JobSpec`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ControlMessage {
    Heartbeat,
    Input(ByteBuf),
    EndOfInput,
    /// End the job, starting with this signal.
    Stop(i32),
    /// Start the command. Ranks will meet at this port; other jobs ignore the port.
    Start(u16),
    /// Withdraw the worker, because it is no longer needed.
    Retire,
    Resize(WindowSize),
    /// Answers a [`SupervisorMessage::HelperCommand`].
    HelperStatus(HelperStatus),
    /// Every host of an MPI job has reported this step, or has ended.
    StopStep(StopStep),
}

/// From the supervisor.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SupervisorMessage {
    Heartbeat,
    /// The job can take one more input frame.
    WantInput,
    Stdout(ByteBuf),
    Stderr(ByteBuf),
    Warning(String),
    /// The first report.
    Version(u8),
    /// The supervisor awaits [`ControlMessage::Start`]. The first rank offers a free port.
    Ready(Option<u16>),
    /// The process that will own a detached job. It precedes [`SupervisorMessage::Ready`].
    Owner(HostProcess),
    Started,
    /// The last report about a detached job.
    Detached,
    /// The worker's withdrawal has begun.
    Leaving(WorkerStopReason),
    /// What a rank has used. It precedes [`SupervisorMessage::Ended`].
    Usage(JobReport),
    Ended(JobEnd),
    /// Only from the first host of an MPI job.
    HelperCommand(HelperCommand),
    /// Only in an MPI job.
    StopStep(StopStep),
}

/// How a job ended on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JobEnd {
    Exited(i32),
    Signalled(i32),
    /// The job was ended at its time limit.
    TimeLimit,
    NoDirectory(String),
    SetupFailed(String),
    /// The host's daemon did not answer or hold the GPUs, but another attempt may succeed.
    NotReserved(String),
    /// Another job got the granted resources first, so this one should queue again.
    ResourcesTaken(String),
    /// The worker was not started, because it would have been withdrawn at once.
    Declined(WorkerStopReason),
    /// The job was not started, because logind would end it at logout. Only for a [`Detachment`].
    KilledAtLogout,
    NotFound,
    NotExecutable(String),
    /// The program is a script whose interpreter is missing.
    NoInterpreter(String),
    /// The job would run another script or interpreter than the submitted one. Only for a caller whose
    /// [`JobSpec::program_files`] require that.
    OtherProgram(String),
    /// The log, or its directory if the log does not exist, is missing or not writable.
    NoLog {
        message: String,
        exists: bool,
    },
    /// The job was ended, because MPI could not start its ranks, or its script did not wait for them.
    MpiFailed(String),
    /// The job was declined, because the user's latest jobs here have failed quickly. Only for a [`SweepJob`].
    FailingHost {
        /// How the last of them failed, or empty.
        cause: String,
        retry_in: Duration,
        blame: Blame,
    },
}

pub(super) fn write(mut writer: impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut frame = vec![0; 4];
    ciborium::into_writer(message, &mut frame).map_err(io::Error::other)?;
    let length = u32::try_from(frame.len() - 4).map_err(io::Error::other)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());

    writer.write_all(&frame)?;
    writer.flush()
}

pub(super) fn read<T: DeserializeOwned>(mut reader: impl Read) -> io::Result<T> {
    let mut header = [0; 4];
    reader.read_exact(&mut header)?;
    let length = u32::from_be_bytes(header);
    if length > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut body = vec![0; length as usize];
    reader.read_exact(&mut body)?;
    ciborium::from_reader(&body[..]).map_err(|_| io::ErrorKind::InvalidData.into())
}

/// Reads the payload of one frame. Returns `None` at the end of the stream.
pub(crate) fn read_chunk(reader: impl Read) -> io::Result<Option<ByteBuf>> {
    read_at_most(reader, CHUNK_BYTES)
}

/// Like [`read_chunk`], for the job's output.
pub(super) fn read_output_chunk(reader: impl Read) -> io::Result<Option<ByteBuf>> {
    read_at_most(reader, OUTPUT_CHUNK_BYTES)
}

fn read_at_most(mut reader: impl Read, limit: usize) -> io::Result<Option<ByteBuf>> {
    let mut bytes = vec![0; limit];
    let length = loop {
        match reader.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => break result?,
        }
    };

    bytes.truncate(length);
    Ok((length > 0).then(|| ByteBuf::from(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_reader_rejects_plain_text_and_truncated_frames() {
        let (report, mut frame) = (SupervisorMessage::Stdout(ByteBuf::from(vec![0xff; CHUNK_BYTES])), Vec::new());
        write(&mut frame, &report).unwrap();
        assert_eq!(read::<SupervisorMessage>(&frame[..]).unwrap(), report);
        assert!(read::<SupervisorMessage>(&frame[..100]).is_err());
        assert_eq!(read::<SupervisorMessage>(&b"You have mail."[..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
