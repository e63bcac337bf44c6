//! The client protocol: framed requests and replies over a Unix socket or loopback TCP.
//!
//! A frame is a 4-byte big-endian length followed by the body, `[version, kind, fields…]`. Readers ignore unknown
//! trailing fields, so later versions can append to any array of fields.

use crate::facts::{AUTHOR_LEN_MAX, REASON_CHARS_MAX};
use crate::model::{
    BlockedOperation, Checkup, DaemonStatus, HistoryPeriod, HistoryQuery, HistoryReply, HistorySummary, HostName,
    HostView, NodeId, OptionalFacts, PLACEMENT_CANDIDATES_MAX, PlacementCandidate, UnobservedPeriod,
};

use serde::{Deserialize, Serialize};

use super::limits::{CLIENT_PROTOCOL_VERSION, PLACEMENTS_MAX, REFUSAL_REASON_LEN_MAX, REPLY_LEN_MAX, REQUEST_LEN_MAX};
pub use super::refusal::DRAIN_NOT_SAVED_MESSAGE;
use super::refusal::UNKNOWN_FRAME_PREFIX;
pub(crate) use super::refusal::{HISTORY_DISABLED_MESSAGE, NEEDS_PRIVILEGE_MESSAGE, PRIVATE_DAEMON_PREFIX, Refusal};
pub use super::table::{EncodedRow, TimeAdjustedRow};
use super::{hold, job_list, queue, table};
use crate::model::cbor::check_unique;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::gpu_id::GpuId;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::model::reservation::{GpuProcess, ProcessToken, QueueReply, QueueRequest, SubscriptionTopic};

/// The length of a frame's header.
pub const FRAME_HEADER_LEN: usize = 4;

/// A slight overestimate of the bytes before a table's rows.
const TABLE_HEADER_BUFFER_BYTES: usize = 64;

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The whole table.
    Hosts,
    /// A table of the last rows of the hosts that have gone down within four days.
    DownHosts,
    /// A table with the row with which this host last died within four days, even if it is back. It has one for each id.
    Deaths(HostName),
    /// The daemon's status.
    Status,
    /// Reports jobs that are about to start, which count as `pending` load on their hosts. At most [`PLACEMENTS_MAX`],
    /// each host once.
    Place(Vec<Placement>),
    /// Chooses one of these hosts for a job and records the placement. They are listed best first, and the daemon
    /// allows for the placements made since they were ranked.
    PlaceOnBest(Vec<PlacementCandidate>),
    /// The daemon's configuration and connectivity, for `peermon doctor`. Starts a test at most every two seconds and
    /// returns the results so far.
    Checkup,
    /// Submits facts about this host from a helper, by number, encoded as in [`HostFacts`](crate::facts::HostFacts).
    SubmitFacts(OptionalFacts),
    /// Drains this host, or undrains it if `None`.
    Drain(Option<DrainOrder>),
    /// Queries the history.
    History(HistoryQuery),
    /// The hourly history of one host or, without a name, the events of all hosts.
    HistoryPeriod(Option<HostName>, HistoryPeriod),
    /// The use of all hosts over a period.
    HistorySummary(HistoryPeriod),
    /// Only the gaps of a `HistorySummary`: the periods in which nothing is known about a host.
    HistoryGaps(HistoryPeriod),
    /// Ends the reservation with this request number.
    Release(u64),
    /// Asks for one [`Reply::Ack`] now and one for each later event.
    Subscribe(SubscriptionTopic),
    /// Replaces the list of processes that compute on this host's GPUs. Only the sensor may send it.
    SubmitGpuProcesses(Vec<GpuProcess>),
    /// The processes on this host's GPUs, without the uids of other users.
    GpuProcesses,
    /// The names under which this host's GPUs are marked for other networks.
    GpuIds,
    /// What distinguishes the daemon's machine or container from all others.
    MachineIdentity,
    /// Queues, reserves or holds a job.
    Queue(QueueRequest),
    /// Asks for the network's jobs. The client repeats it until the list is ready.
    Jobs {
        /// A random number that identifies the listing.
        ticket: u64,
        /// The jobs to list.
        scope: JobScope,
    },
}

/// A request to stop sending new work to a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainOrder {
    /// The name of the user who drains the host.
    pub by: String,
    /// The reason shown to other users.
    pub reason: String,
    /// When the drain expires, in seconds since the Unix epoch. `None` means never.
    pub until: Option<u64>,
}

/// Jobs that are about to start on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The target host.
    pub id: NodeId,
    /// The number of jobs.
    pub count: u32,
}

/// A snapshot of all hosts known to a daemon. Clients use the default row type, [`HostView`].
#[derive(Clone, Debug, PartialEq)]
pub struct HostTable<H = HostView> {
    /// The id of the daemon's own host.
    pub own: NodeId,
    /// The daemon's report interval, in hundredths of a second.
    pub interval_hundredths: u32,
    /// Whether the daemon has lost contact with all peers. Host states then depend only on the age of their reports.
    pub isolated: bool,
    /// Seconds since the daemon started.
    pub up_seconds: u64,
    /// All hosts, including unavailable ones, sorted by id.
    pub hosts: Vec<H>,
    /// Blocked operations in the daemon, oldest first. They can cause missing metrics for its own host.
    pub hanging: Vec<BlockedOperation>,
}

impl HostTable {
    /// The daemon's own host, which is missing until it has an address to advertise.
    pub(crate) fn own_host(&self) -> Option<&HostView> {
        self.hosts.iter().find(|host| host.id == self.own)
    }
}

/// A reply from the daemon.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// To [`Request::Hosts`], [`Request::DownHosts`] and [`Request::Deaths`].
    Hosts(HostTable),
    /// To [`Request::Status`].
    Status(Box<DaemonStatus>),
    /// To [`Request::Place`].
    Placed,
    /// To [`Request::PlaceOnBest`].
    PlacedOn(NodeId),
    /// To [`Request::Checkup`].
    Checkup(Box<Checkup>),
    /// To [`Request::SubmitFacts`] and other requests that return no data. It also signals a subscribed event.
    Ack,
    /// To [`Request::History`] and [`Request::HistoryPeriod`].
    History(Box<HistoryReply>),
    /// To [`Request::HistorySummary`].
    HistorySummary(Box<HistorySummary>),
    /// To [`Request::HistoryGaps`].
    HistoryGaps(Vec<UnobservedPeriod>),
    /// To [`Request::GpuProcesses`].
    GpuProcesses(Vec<GpuProcess>),
    /// To [`Request::Queue`], unless [`Reply::Ack`] is enough.
    Queue(QueueReply),
    /// To [`Request::GpuIds`].
    GpuIds(Vec<GpuId>),
    /// To [`Request::MachineIdentity`].
    MachineIdentity(Vec<u8>),
    /// To [`Request::Jobs`]; `None`: the list is not ready yet.
    Jobs(Option<Box<JobList>>),
    /// The request was not understood or not granted.
    Refused(String),
}

/// An error while decoding a request or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length is zero or over the limit. Other protocols, such as HTTP, cause this error.
    #[error("not the peermon client protocol")]
    Length,
    /// Another version of the client protocol.
    #[error("unsupported client protocol version {0} (expected {CLIENT_PROTOCOL_VERSION})")]
    Version(u64),
    /// A kind of request or reply that this version does not know.
    #[error("{UNKNOWN_FRAME_PREFIX}{0} from a newer version")]
    UnknownKind(u64),
    /// The body is not canonical CBOR of the expected shape, or has trailing bytes.
    #[error("malformed frame")]
    Malformed,
    /// A value is outside its range, or a list is longer than its limit.
    #[error("a value is out of range")]
    OutOfRange,
}

impl From<CborError> for FrameError {
    fn from(error: CborError) -> Self {
        match error {
            CborError::Malformed => Self::Malformed,
            CborError::OutOfRange => Self::OutOfRange,
        }
    }
}

/// The wire codes of the request types. They are never reused.
mod request {
    pub const HOSTS_CODE: u64 = 0;
    pub const STATUS_CODE: u64 = 1;
    pub const RECORD_PLACEMENTS_CODE: u64 = 2;
    pub const DIAGNOSTICS_CODE: u64 = 3;
    pub const SUBMIT_FACTS_CODE: u64 = 4;
    pub const DRAIN_CODE: u64 = 5;
    pub const UNDRAIN_CODE: u64 = 6;
    pub const HOST_HISTORY_CODE: u64 = 8;
    pub const HISTORY_SNAPSHOT_CODE: u64 = 9;
    pub const EVENTS_CODE: u64 = 10;
    pub const HOST_PERIOD_CODE: u64 = 38;
    pub const EVENTS_PERIOD_CODE: u64 = 39;
    pub const HISTORY_SUMMARY_CODE: u64 = 40;
    pub const HISTORY_GAPS_CODE: u64 = 43;
    pub const RELEASE_RESERVATION_CODE: u64 = 17;
    pub const SUBSCRIBE_GPU_SAMPLE_REQUESTS_CODE: u64 = 18;
    pub const SUBSCRIBE_QUEUE_WAKE_UPS_CODE: u64 = 19;
    pub const SUBMIT_GPU_PROCESSES_CODE: u64 = 20;
    pub const GPU_PROCESSES_CODE: u64 = 21;
    pub const SUBSCRIBE_ACTIVE_JOBS_CODE: u64 = 22;
    // `queue` defines 23 to 29.
    pub const JOBS_CODE: u64 = 30;
    pub const DOWN_HOSTS_CODE: u64 = 42;
    pub const DEATHS_CODE: u64 = 60;
    pub const PLACE_ON_BEST_HOST_CODE: u64 = 36;
    pub const MACHINE_IDENTITY_CODE: u64 = 37;
    pub const GPU_IDS_CODE: u64 = 34;
}

/// The wire codes of the reply types. In every version, a refusal has the same code, followed by its text.
mod reply {
    pub const REFUSED_CODE: u64 = 0;
    pub const HOSTS_CODE: u64 = 1;
    pub const STATUS_CODE: u64 = 2;
    pub const PLACEMENTS_RECORDED_CODE: u64 = 3;
    pub const DIAGNOSTICS_CODE: u64 = 4;
    pub const ACK_CODE: u64 = 5;
    pub const HISTORY_CODE: u64 = 7;
    pub const HISTORY_SUMMARY_CODE: u64 = 40;
    pub const HISTORY_GAPS_CODE: u64 = 43;
    pub const GPU_PROCESSES_CODE: u64 = 17;
    // `queue` defines 22 to 27.
    pub const JOBS_CODE: u64 = 30;
    pub const CHOSEN_HOST_CODE: u64 = 36;
    pub const MACHINE_IDENTITY_CODE: u64 = 37;
    pub const GPU_IDS_CODE: u64 = 34;
}

/// The body length in a request's header.
pub fn request_len(header: [u8; FRAME_HEADER_LEN]) -> Result<usize, FrameError> {
    frame_len(header, REQUEST_LEN_MAX)
}

/// The body length in a reply's header.
pub fn reply_len(header: [u8; FRAME_HEADER_LEN]) -> Result<usize, FrameError> {
    frame_len(header, REPLY_LEN_MAX)
}

fn frame_len(header: [u8; FRAME_HEADER_LEN], max: usize) -> Result<usize, FrameError> {
    let len = usize::try_from(u32::from_be_bytes(header)).map_err(|_| FrameError::Length)?;
    if (1..=max).contains(&len) { Ok(len) } else { Err(FrameError::Length) }
}

/// Encodes `request` as a frame. Only the first [`PLACEMENTS_MAX`] placements are sent.
#[must_use]
pub fn encode_request(request: &Request) -> Vec<u8> {
    match request {
        Request::Hosts => frame(0, request::HOSTS_CODE, |_| {}),
        Request::DownHosts => frame(0, request::DOWN_HOSTS_CODE, |_| {}),
        Request::Deaths(name) => frame(1, request::DEATHS_CODE, |out| out.text(name.as_str())),
        Request::Status => frame(0, request::STATUS_CODE, |_| {}),
        Request::Checkup => frame(0, request::DIAGNOSTICS_CODE, |_| {}),
        Request::SubmitFacts(facts) => {
            frame(1, request::SUBMIT_FACTS_CODE, |out| table::write_optional_facts(out, facts))
        }
        Request::Release(number) => frame(1, request::RELEASE_RESERVATION_CODE, |out| out.uint(*number)),
        Request::Subscribe(SubscriptionTopic::Sample) => frame(0, request::SUBSCRIBE_GPU_SAMPLE_REQUESTS_CODE, |_| {}),
        Request::Subscribe(SubscriptionTopic::Waiter(id)) => {
            frame(1, request::SUBSCRIBE_QUEUE_WAKE_UPS_CODE, |out| out.uint(*id))
        }
        Request::Subscribe(SubscriptionTopic::Queue(ProcessToken(token))) => {
            frame(1, request::SUBSCRIBE_ACTIVE_JOBS_CODE, |out| out.uint(*token))
        }
        Request::Jobs { ticket, scope } => frame(2, request::JOBS_CODE, |out| {
            out.uint(*ticket);
            job_list::write_scope(out, *scope);
        }),
        Request::Queue(request) => queue::encode_request(request),
        Request::SubmitGpuProcesses(processes) => {
            frame(1, request::SUBMIT_GPU_PROCESSES_CODE, |out| hold::write_processes(out, processes))
        }
        Request::GpuProcesses => frame(0, request::GPU_PROCESSES_CODE, |_| {}),
        Request::GpuIds => frame(0, request::GPU_IDS_CODE, |_| {}),
        Request::MachineIdentity => frame(0, request::MACHINE_IDENTITY_CODE, |_| {}),
        Request::Drain(None) => frame(0, request::UNDRAIN_CODE, |_| {}),
        Request::History(HistoryQuery::Host(name)) => {
            frame(1, request::HOST_HISTORY_CODE, |out| out.text(name.as_str()))
        }
        Request::History(HistoryQuery::Then(seconds_ago)) => {
            frame(1, request::HISTORY_SNAPSHOT_CODE, |out| out.uint(*seconds_ago))
        }
        Request::History(HistoryQuery::Events) => frame(0, request::EVENTS_CODE, |_| {}),
        Request::HistoryPeriod(Some(name), period) => frame(3, request::HOST_PERIOD_CODE, |out| {
            out.text(name.as_str());
            write_period(out, *period);
        }),
        Request::HistoryPeriod(None, period) => frame(2, request::EVENTS_PERIOD_CODE, |out| write_period(out, *period)),
        Request::HistorySummary(period) => frame(2, request::HISTORY_SUMMARY_CODE, |out| write_period(out, *period)),
        Request::HistoryGaps(period) => frame(2, request::HISTORY_GAPS_CODE, |out| write_period(out, *period)),
        Request::Drain(Some(order)) => {
            // The second field must be ASCII. Any other reason is repeated in a fourth, and the two must agree.
            let reason: String = order.reason.chars().take(REASON_CHARS_MAX).collect();
            frame(if reason.is_ascii() { 3 } else { 4 }, request::DRAIN_CODE, |out| {
                out.printable_ascii_text(&order.by, AUTHOR_LEN_MAX);
                out.printable_ascii_text(&reason, REASON_CHARS_MAX);
                out.uint(order.until.unwrap_or(0));
                if !reason.is_ascii() {
                    out.text(&reason);
                }
            })
        }
        Request::PlaceOnBest(candidates) => {
            frame(1, request::PLACE_ON_BEST_HOST_CODE, |out| write_candidates(out, candidates))
        }
        Request::Place(placements) => frame(1, request::RECORD_PLACEMENTS_CODE, |out| {
            let placements = &placements[..placements.len().min(PLACEMENTS_MAX)];
            out.array_header(placements.len());
            for placement in placements {
                out.array_header(2);
                out.id(placement.id);
                out.uint(placement.count);
            }
        }),
    }
}

/// Decodes the body of a request frame.
pub fn decode_request(body: &[u8]) -> Result<Request, FrameError> {
    if body.len() > REQUEST_LEN_MAX {
        return Err(FrameError::Length);
    }

    let (kind, fields) = parse_body_header(body)?;
    match kind {
        request::HOSTS_CODE => fields.read(0, |_| Ok(Request::Hosts)),
        request::DOWN_HOSTS_CODE => fields.read(0, |_| Ok(Request::DownHosts)),
        request::DEATHS_CODE => fields.read(1, |reader| Ok(Request::Deaths(reader.name()?))),
        request::STATUS_CODE => fields.read(0, |_| Ok(Request::Status)),
        request::DIAGNOSTICS_CODE => fields.read(0, |_| Ok(Request::Checkup)),
        request::SUBMIT_FACTS_CODE => {
            fields.read(1, |reader| Ok(Request::SubmitFacts(table::read_optional_facts(reader)?)))
        }
        request::RELEASE_RESERVATION_CODE => fields.read(1, |reader| reader.uint()).map(Request::Release),
        request::SUBSCRIBE_GPU_SAMPLE_REQUESTS_CODE => {
            fields.read(0, |_| Ok(Request::Subscribe(SubscriptionTopic::Sample)))
        }
        request::SUBSCRIBE_QUEUE_WAKE_UPS_CODE => {
            fields.read(1, |reader| Ok(Request::Subscribe(SubscriptionTopic::Waiter(reader.uint()?))))
        }
        request::SUBMIT_GPU_PROCESSES_CODE => fields.read(1, hold::read_processes).map(Request::SubmitGpuProcesses),
        request::GPU_PROCESSES_CODE => fields.read(0, |_| Ok(Request::GpuProcesses)),
        request::GPU_IDS_CODE => fields.read(0, |_| Ok(Request::GpuIds)),
        request::MACHINE_IDENTITY_CODE => fields.read(0, |_| Ok(Request::MachineIdentity)),
        request::UNDRAIN_CODE => fields.read(0, |_| Ok(Request::Drain(None))),
        request::HOST_HISTORY_CODE => fields.read(1, |reader| Ok(Request::History(HistoryQuery::Host(reader.name()?)))),
        request::HISTORY_SNAPSHOT_CODE => {
            fields.read(1, |reader| Ok(Request::History(HistoryQuery::Then(reader.uint()?))))
        }
        request::EVENTS_CODE => fields.read(0, |_| Ok(Request::History(HistoryQuery::Events))),
        request::HOST_PERIOD_CODE => {
            fields.read(3, |reader| Ok(Request::HistoryPeriod(Some(reader.name()?), read_period(reader)?)))
        }
        request::EVENTS_PERIOD_CODE => fields.read(2, |reader| Ok(Request::HistoryPeriod(None, read_period(reader)?))),
        request::HISTORY_SUMMARY_CODE => fields.read(2, read_period).map(Request::HistorySummary),
        request::HISTORY_GAPS_CODE => fields.read(2, read_period).map(Request::HistoryGaps),
        request::DRAIN_CODE => fields.read(3, |reader| Ok(Request::Drain(Some(read_drain(reader)?)))),
        request::PLACE_ON_BEST_HOST_CODE => fields.read(1, read_candidates).map(Request::PlaceOnBest),
        request::RECORD_PLACEMENTS_CODE => fields.read(1, |reader| Ok(Request::Place(read_placements(reader)?))),
        request::SUBSCRIBE_ACTIVE_JOBS_CODE => {
            fields.read(1, |reader| Ok(Request::Subscribe(SubscriptionTopic::Queue(ProcessToken(reader.uint()?)))))
        }
        request::JOBS_CODE => {
            fields.read(2, |reader| Ok(Request::Jobs { ticket: reader.uint()?, scope: job_list::read_scope(reader)? }))
        }
        kind => queue::decode_request(kind, fields).map(Request::Queue),
    }
}

/// Encodes `reply` as a frame.
#[must_use]
pub fn encode_reply(reply: &Reply) -> Vec<u8> {
    match reply {
        Reply::Refused(reason) => {
            frame(1, reply::REFUSED_CODE, |out| out.printable_ascii_text(reason, REFUSAL_REASON_LEN_MAX))
        }
        Reply::Hosts(hosts) => {
            frame(table::TABLE_FIELD_COUNT, reply::HOSTS_CODE, |out| table::write(out, hosts, table::write_row))
        }
        Reply::Status(status) => frame(1, reply::STATUS_CODE, |out| out.serde_value(status)),
        Reply::PlacedOn(host) => frame(1, reply::CHOSEN_HOST_CODE, |out| out.id(*host)),
        Reply::Placed => frame(0, reply::PLACEMENTS_RECORDED_CODE, |_| {}),
        Reply::GpuProcesses(processes) => {
            frame(1, reply::GPU_PROCESSES_CODE, |out| hold::write_processes(out, processes))
        }
        Reply::Jobs(list) => frame(1, reply::JOBS_CODE, |out| out.serde_value(list)),
        Reply::Queue(reply) => queue::encode_reply(reply),
        Reply::GpuIds(ids) => frame(1, reply::GPU_IDS_CODE, |out| out.bytes(&GpuId::encode_all(ids))),
        Reply::MachineIdentity(identity) => frame(1, reply::MACHINE_IDENTITY_CODE, |out| out.bytes(identity)),
        Reply::Ack => frame(0, reply::ACK_CODE, |_| {}),
        Reply::History(history) => frame(1, reply::HISTORY_CODE, |out| out.serde_value(history)),
        Reply::HistorySummary(summary) => frame(1, reply::HISTORY_SUMMARY_CODE, |out| out.serde_value(summary)),
        Reply::HistoryGaps(gaps) => frame(1, reply::HISTORY_GAPS_CODE, |out| out.serde_value(gaps)),
        Reply::Checkup(checkup) => frame(1, reply::DIAGNOSTICS_CODE, |out| out.serde_value(checkup)),
    }
}

/// Builds the frame of a [`Reply::Hosts`] from rows that are already encoded.
#[must_use]
pub fn encode_table(hosts: &HostTable<TimeAdjustedRow<'_>>) -> Vec<u8> {
    let capacity = hosts.hosts.iter().map(TimeAdjustedRow::max_len).sum::<usize>() + TABLE_HEADER_BUFFER_BYTES;
    encode_frame_into(Writer::with_capacity(capacity), table::TABLE_FIELD_COUNT, reply::HOSTS_CODE, |out| {
        table::write(out, hosts, |out, row| row.write(out));
    })
}

/// Decodes the body of a reply frame.
pub fn decode_reply(body: &[u8]) -> Result<Reply, FrameError> {
    if body.len() > REPLY_LEN_MAX {
        return Err(FrameError::Length);
    }

    let (kind, fields) = parse_body_header(body)?;
    match kind {
        reply::REFUSED_CODE => {
            fields.read(1, |reader| Ok(Reply::Refused(reader.printable_ascii_text(REFUSAL_REASON_LEN_MAX)?.to_owned())))
        }
        reply::HOSTS_CODE => fields.read(table::TABLE_FIELD_COUNT, |reader| Ok(Reply::Hosts(table::read(reader)?))),
        reply::STATUS_CODE => fields.read(1, |reader| Ok(Reply::Status(reader.serde_value()?))),
        reply::CHOSEN_HOST_CODE => fields.read(1, |reader| Ok(Reply::PlacedOn(reader.id()?))),
        reply::PLACEMENTS_RECORDED_CODE => fields.read(0, |_| Ok(Reply::Placed)),
        reply::GPU_PROCESSES_CODE => fields.read(1, hold::read_processes).map(Reply::GpuProcesses),
        reply::GPU_IDS_CODE => {
            fields.read(1, |reader| GpuId::decode_all(reader.bytes()?).ok_or(CborError::OutOfRange)).map(Reply::GpuIds)
        }
        reply::MACHINE_IDENTITY_CODE => fields.read(1, |reader| Ok(Reply::MachineIdentity(reader.bytes()?.to_vec()))),
        reply::ACK_CODE => fields.read(0, |_| Ok(Reply::Ack)),
        reply::HISTORY_SUMMARY_CODE => fields.read(1, |reader| Ok(Reply::HistorySummary(reader.serde_value()?))),
        reply::HISTORY_GAPS_CODE => fields.read(1, |reader| Ok(Reply::HistoryGaps(reader.serde_value()?))),
        reply::HISTORY_CODE => fields.read(1, |reader| Ok(Reply::History(reader.serde_value()?))),
        reply::DIAGNOSTICS_CODE => fields.read(1, |reader| Ok(Reply::Checkup(reader.serde_value()?))),
        reply::JOBS_CODE => fields.read(1, |reader| Ok(Reply::Jobs(reader.serde_value()?))),
        kind => queue::decode_reply(kind, fields).map(Reply::Queue),
    }
}

/// Builds a frame of this `kind`. `write` must write exactly `fields` items.
pub(super) fn frame(fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    encode_frame_into(Writer::default(), fields, kind, write)
}

/// Writes the frame into `out`.
fn encode_frame_into(mut out: Writer, fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    out.append_raw_bytes(&[0; FRAME_HEADER_LEN]);
    out.array_header(2 + fields);
    out.uint(CLIENT_PROTOCOL_VERSION);
    out.uint(kind);
    write(&mut out);
    let mut frame = out.into_bytes();
    let len = u32::try_from(frame.len() - FRAME_HEADER_LEN).unwrap_or(u32::MAX);
    frame[..FRAME_HEADER_LEN].copy_from_slice(&len.to_be_bytes());
    frame
}

/// The fields of a body after its version and type.
pub(super) struct FrameFieldReader<'a> {
    reader: Reader<'a>,
    pub count: usize,
}

impl<'a> FrameFieldReader<'a> {
    /// Reads the first `known_field_count` fields and skips the others, consuming the whole body.
    pub(super) fn read<T>(
        mut self,
        known_field_count: usize,
        read: impl FnOnce(&mut Reader<'a>) -> Result<T, CborError>,
    ) -> Result<T, FrameError> {
        let result = self.reader.read_extensible_array_elements(self.count, known_field_count, read)?;
        self.reader.expect_end()?;
        Ok(result)
    }
}

/// The type and fields of a body, if it has our version.
fn parse_body_header(body: &[u8]) -> Result<(u64, FrameFieldReader<'_>), FrameError> {
    let mut reader = Reader::new(body);
    let count = reader.array_header()?.checked_sub(2).ok_or(FrameError::Malformed)?;
    let version = reader.uint()?;
    if version != CLIENT_PROTOCOL_VERSION {
        return Err(FrameError::Version(version));
    }
    Ok((reader.uint()?, FrameFieldReader { reader, count }))
}

fn write_period(out: &mut Writer, period: HistoryPeriod) {
    out.uint(period.since_seconds);
    out.uint(period.until_seconds);
}

fn read_period(reader: &mut Reader<'_>) -> Result<HistoryPeriod, CborError> {
    Ok(HistoryPeriod { since_seconds: reader.uint()?, until_seconds: reader.uint()? })
}

fn read_drain(reader: &mut Reader<'_>) -> Result<DrainOrder, CborError> {
    let author = reader.printable_ascii_text(AUTHOR_LEN_MAX)?.to_owned();
    let ascii = reader.printable_ascii_text(REASON_CHARS_MAX)?.to_owned();
    let until = Some(reader.uint()?).filter(|until| *until > 0);

    // Peek at the optional fourth field. It counts only if the ASCII reason was derived from it.
    let mask_non_ascii = |char: char| if char == ' ' || char.is_ascii_graphic() { char } else { '?' };
    let unicode_reason = reader
        .clone()
        .text()
        .ok()
        .filter(|text| !text.is_ascii() && text.chars().map(mask_non_ascii).eq(ascii.chars()));
    Ok(DrainOrder { by: author, reason: unicode_reason.map_or(ascii, str::to_owned), until })
}

fn read_placements(reader: &mut Reader<'_>) -> Result<Vec<Placement>, CborError> {
    let read = |reader: &mut Reader<'_>| Ok(Placement { id: reader.id()?, count: reader.uint()? });
    let placements = reader.bounded_list(PLACEMENTS_MAX, |reader| reader.read_extensible_array(2, read))?;
    check_unique(placements.iter().map(|placement| placement.id))?;
    Ok(placements)
}

fn write_candidates(out: &mut Writer, candidates: &[PlacementCandidate]) {
    out.array_header(candidates.len());
    for PlacementCandidate { id, cost_thousandths, pending_hundredths, cores } in candidates {
        out.array_header(4);
        out.id(*id);
        out.uint(*cost_thousandths);
        out.uint(*pending_hundredths);
        out.uint(*cores);
    }
}

fn read_candidates(reader: &mut Reader<'_>) -> Result<Vec<PlacementCandidate>, CborError> {
    let read = |reader: &mut Reader<'_>| {
        Ok(PlacementCandidate {
            id: reader.id()?,
            cost_thousandths: reader.uint()?,
            pending_hundredths: reader.uint()?,
            cores: reader.uint()?,
        })
    };
    reader.bounded_list(PLACEMENT_CANDIDATES_MAX, |reader| reader.read_extensible_array(4, read))
}

#[cfg(test)]
mod tests {
    use super::super::datagram::check_metadata;
    use super::super::limits::{CORES_MAX, HOSTS_MAX, REPORT_LEN_MAX};
    use super::super::samples::{self, decode_hex, id};
    use super::*;
    use crate::facts::HostFacts;
    use crate::model::{HostMetadata, LABELS_MAX, OptionalFacts};

    #[test]
    fn invalid_frame_length_is_rejected() {
        for text in [*b"GET ", *b"POST", *b"SSH-", *b"\x16\x03\x01\x02", [0; 4], 4_097u32.to_be_bytes()] {
            assert_eq!(request_len(text), Err(FrameError::Length), "{text:?}");
        }
        assert_eq!(request_len(4_096u32.to_be_bytes()), Ok(4_096));
        let max_len = u32::try_from(REPLY_LEN_MAX).unwrap();
        assert_eq!(reply_len(max_len.to_be_bytes()), Ok(REPLY_LEN_MAX));
        assert_eq!(reply_len((max_len + 1).to_be_bytes()), Err(FrameError::Length));
        assert_eq!(decode_request(&[0; 4_097]), Err(FrameError::Length));
    }

    #[track_caller]
    fn assert_rejected(body: &str, error: FrameError) {
        assert_eq!(decode_request(&decode_hex(body)), Err(error), "{body}");
    }

    #[test]
    fn invalid_requests_give_specific_errors() {
        use FrameError::{Malformed, OutOfRange, UnknownKind, Version};
        assert_eq!(decode_request(&decode_hex("82 01 00")), Ok(Request::Hosts));
        assert_rejected("82 02 00", Version(2));
        assert_rejected("82 18 63 f9 7e00", Version(99)); // the rest is ignored
        assert_eq!(decode_request(&decode_hex("82 01 03")), Ok(Request::Checkup));
        assert_rejected("82 01 18 63", UnknownKind(99));
        assert_rejected("82 01 02", Malformed); // no placement list
        assert_rejected("82 01", Malformed);
        assert_rejected("81 01", Malformed);
        assert_rejected("82 01 00 00", Malformed); // trailing bytes
        assert_rejected("82 01 18 00", Malformed); // not the shortest integer
        assert_rejected("83 01 00 a0", Malformed); // a map in an added field
        assert_rejected("83 01 02 81 82 45 0000000000 01", Malformed); // an id of 5 bytes
        assert_rejected("83 01 02 82 82 46 000000000001 01 82 46 000000000001 01", OutOfRange); // one host twice
        assert_rejected("83 01 02 81 82 46 000000000001 1b 0000000100000000", OutOfRange);
        let version = FrameError::Version(2).to_string();
        assert_eq!(version, "unsupported client protocol version 2 (expected 1)");
    }

    #[test]
    fn drain_reason_keeps_unicode() {
        let drain =
            |reason: &str| Request::Drain(Some(DrainOrder { by: "a".into(), reason: reason.into(), until: None }));
        let body = decode_hex("86 01 05 6161 624c3f 00 634cc3bc");
        assert_eq!(encode_request(&drain("Lü"))[FRAME_HEADER_LEN..], body);
        assert_eq!(decode_request(&body), Ok(drain("Lü")));
        assert_eq!(decode_request(&decode_hex("86 01 05 6161 624c3f 00 6358c3bc")), Ok(drain("L?")));
        let long = encode_request(&drain(&"ü".repeat(5_000)));
        assert_eq!(decode_request(&long[FRAME_HEADER_LEN..]), Ok(drain(&"ü".repeat(REASON_CHARS_MAX))));
    }

    #[test]
    fn request_is_limited_to_300_placements() {
        let placements = |count| (0..count).map(|host| Placement { id: id(host), count: u32::MAX }).collect::<Vec<_>>();
        let frame = encode_request(&Request::Place(placements(301)));
        assert!(frame.len() - FRAME_HEADER_LEN <= REQUEST_LEN_MAX, "{} bytes", frame.len());
        assert_eq!(decode_request(&frame[FRAME_HEADER_LEN..]), Ok(Request::Place(placements(300))));
        // 301 placements, from an encoder that ignores the limit.
        let mut list = decode_hex("83 01 02 99 012d");
        (0..301u16)
            .for_each(|host| list.extend([decode_hex("82 46 00000000"), host.to_be_bytes().into(), vec![1]].concat()));
        assert_eq!(decode_request(&list), Err(FrameError::OutOfRange));
    }

    fn table_body(host: HostView) -> Vec<u8> {
        let table = HostTable {
            own: host.id,
            interval_hundredths: 1,
            isolated: true,
            up_seconds: 1,
            hosts: vec![host],
            hanging: Vec::new(),
        };
        encode_reply(&Reply::Hosts(table)).split_off(FRAME_HEADER_LEN)
    }

    #[test]
    fn duplicate_host_address_is_rejected() {
        let decode = |addresses: &[&str]| {
            let addresses: Vec<_> = addresses.iter().map(|address| address.parse().unwrap()).collect();
            let host = HostView { address: addresses[0], addresses, ..samples::host_view() };
            decode_reply(&table_body(host))
        };
        assert!(decode(&["192.0.2.1", "192.0.2.2", "2001:db8::1"]).is_ok());
        assert_eq!(decode(&["192.0.2.1", "192.0.2.2", "192.0.2.2"]), Err(FrameError::OutOfRange));
    }

    #[test]
    fn excessive_core_count_is_neither_sent_nor_accepted() {
        let body = |cores| {
            let host = HostView { cores: Some(cores), ..samples::host_view() };
            table_body(host)
        };
        let cores = |body: &[u8]| match decode_reply(body) {
            Ok(Reply::Hosts(table)) => Ok(table.hosts[0].cores),
            other => Err(other),
        };
        let max_cores_body = body(CORES_MAX);
        assert_eq!(cores(&max_cores_body), Ok(Some(CORES_MAX)));
        assert_eq!(cores(&body(CORES_MAX + 1)), Ok(None));
        // 65,536 is 1a 00010000; a faulty encoder writes one more.
        let offset = max_cores_body.windows(5).position(|window| window == [0x1a, 0, 1, 0, 0]).unwrap();
        let mut forged = max_cores_body;
        forged[offset + 4] = 1;
        assert_eq!(cores(&forged), Err(Err(FrameError::OutOfRange)));
    }

    #[test]
    fn refusal_message_is_sanitized_and_truncated() {
        let reply = Reply::Refused(format!("\x1b[31m ä {}", "x".repeat(1_000)));
        let Ok(Reply::Refused(text)) = decode_reply(&encode_reply(&reply)[FRAME_HEADER_LEN..]) else {
            panic!("expected a refusal")
        };
        assert_eq!((&text[..9], text.len()), ("?[31m ? x", REFUSAL_REASON_LEN_MAX));
    }

    #[test]
    fn largest_host_table_fits_in_reply_size_limit() {
        let mut host = HostView {
            name: "n".repeat(253).parse().unwrap(),
            software: "2".repeat(32).into(),
            age_hundredths: u64::MAX,
            load1_hundredths: Some(u32::MAX),
            pending_hundredths: u32::MAX,
            cores: Some(CORES_MAX),
            memory_available_mib: Some(u32::MAX),
            memory_total_mib: Some(u32::MAX),
            uptime_seconds: Some(u64::MAX),
            port: 65_534,
            ..samples::host_view()
        };
        // As many labels as its metadata has room for.
        let fits = |host: &HostView| {
            let (labels, software) = (host.labels.clone(), host.software.clone());
            let metadata_body = HostFacts { labels, software, ..samples::metadata_facts() }.encode_metadata();
            check_metadata(&HostMetadata { name: host.name.clone(), slow: metadata_body, ..samples::metadata() })
                .is_ok()
        };
        host.labels = Vec::new();
        while fits(&host) && host.labels.len() < LABELS_MAX {
            host.labels.push(format!("{}={}", host.labels.len(), "v".repeat(32)).parse().unwrap());
        }
        // Add a report that is full of other facts.
        let mut optional = OptionalFacts::default();
        (0..REPORT_LEN_MAX / 3).for_each(|number| optional.put(number as u32 + 24, &[]));
        let host = HostView { further: optional, ..host };
        let table = |hosts| {
            let local_id = id(0);
            Reply::Hosts(HostTable {
                own: local_id,
                interval_hundredths: 1,
                isolated: true,
                up_seconds: u64::MAX,
                hosts,
                hanging: Vec::new(),
            })
        };
        let row = encode_reply(&table(vec![host])).len() - encode_reply(&table(Vec::new())).len();
        let spare_bytes_per_host = REPLY_LEN_MAX / HOSTS_MAX - row;
        assert!(spare_bytes_per_host > 9, "{row} bytes a host");
    }
}
