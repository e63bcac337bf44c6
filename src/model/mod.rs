//! Data types shared by the client and the daemon.
//!
//! Client programs mainly use [`HostView`], [`DaemonStatus`], [`Checkup`] and [`HistoryReply`]. The types of
//! the gossip protocol are hidden, and may change at any time. This module does no I/O.
//!
//! Values are validated on construction: a [`HostName`], for example, is safe to pass to `ssh`. A `Report` or
//! `HostMetadata` keeps its metrics as opaque bytes, so relays preserve fields that they do not know. `Timestamp`s are
//! local to a host. Hosts exchange only `Age`s, so their clocks need not agree.

mod address;
#[doc(hidden)]
pub mod cbor;
mod checkup;
mod claim;
#[doc(hidden)]
pub mod gpu_id;
pub mod gpu_share;
mod history;
mod history_summary;
mod id_map;
#[doc(hidden)]
pub mod job;
#[doc(hidden)]
pub mod job_list;
mod message;
mod metadata;
mod networks;
mod node;
#[doc(hidden)]
pub mod parse;
mod placement;
mod record;
#[doc(hidden)]
pub mod reservation;
pub(crate) mod rng;
mod row;
pub(crate) mod serde_adapters;
mod time;
mod view;

#[doc(hidden)]
pub use address::{Family, is_advertisable};
pub use checkup::{
    Checkup, ConfiguredProperties, ConnectivityTest, FileInUse, IntervalInUse, PeerFinding, Reachability, SeedFinding,
    SeedState,
};
#[doc(hidden)]
pub use claim::{Claim, ClaimAnswer, ClaimOrder, Submission, SubmissionKey};
#[doc(hidden)]
pub use history::BackfillMessage;
pub use history::{
    BackfilledPeriod, HistoryPeriod, HistoryQuery, HistoryReply, HistorySpan, HostHistory, LabEvent, MetricSeries,
};
pub(crate) use history::{EventDetail, PastState};
pub use history_summary::{HistorySummary, HostCapacity, HostUsage, UnobservedPeriod, UsageSummary};
pub(crate) use id_map::IdMap;
#[doc(hidden)]
pub use message::{Destination, Inquiry, KnownVersion, Member, Message, Sender, Urgency, Verdict};
#[doc(hidden)]
pub use metadata::{Endpoint, HostMetadata, OriginProof};
pub use metadata::{LABELS_MAX, Label, LabelError, NETWORK_ADDRESSES_MAX};
#[doc(hidden)]
pub use networks::{INTERFACES, NetworkList, NetworkListError};
pub use node::{HOST_NAME_MAX, HostName, HostNameError, NodeId};
#[doc(hidden)]
pub use node::{PublicKey, SessionId, Version};
#[doc(hidden)]
pub use placement::{PLACEMENT_CANDIDATES_MAX, PlacementCandidate};
pub use record::OptionalFacts;
#[doc(hidden)]
pub use record::{
    Body, ChainLink, Departure, HashLink, LocalSample, Record, RecordKind, Report, Signature, Suspicion, UnknownRecord,
};
pub(crate) use rng::SeededRng;
#[doc(hidden)]
pub use row::Row;
#[doc(hidden)]
pub use time::{Age, Aged, Timestamp};
pub use view::{BlockedOperation, DaemonStatus, HostState, HostView, RejectCount, StateCounts};

pub(crate) use serde_adapters::is_unprintable;
