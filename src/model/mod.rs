//! Data types shared by the client and the daemon.
//!
//! Client programs mainly use [`HostView`], [`DaemonStatus`], [`Checkup`] and [`LabPast`]. Most other types belong to
//! the gossip protocol. This module does no I/O.
//!
//! Values are validated on construction: a [`HostName`], for example, is safe to pass to `ssh`. A [`Report`] or
//! [`Card`] keeps its metrics as opaque bytes, so relays preserve fields that they do not know. [`Timestamp`]s are
//! local to a host. Hosts exchange only [`Age`]s, so their clocks need not agree.

mod address;
mod card;
#[doc(hidden)]
pub mod cbor;
mod checkup;
mod claim;
mod dice;
mod id_map;
mod message;
mod networks;
mod node;
#[doc(hidden)]
pub mod parse;
mod past;
mod record;
#[doc(hidden)]
pub mod reservation;
mod row;
mod time;
mod told;
mod view;

pub use address::{Family, can_be_told};
pub use card::{Card, Endpoint, LABELS_MAX, Label, LabelError, NETWORK_ADDRESSES_MAX, Signed};
pub use checkup::{Checkup, Examination, FileInUse, Given, IntervalInUse, PeerFinding, Reach, SeedFinding, SeedState};
pub use claim::{Claim, ClaimAnswer};
pub(crate) use dice::Dice;
pub(crate) use id_map::IdMap;
pub use message::{Destination, Inquiry, Known, Member, Message, Sender, Urgency, Verdict};
pub use networks::{INTERFACES, NetworkList, NetworkListError};
pub use node::{HOST_NAME_MAX, HostName, HostNameError, NodeId, PublicKey, SessionId, Version};
pub use past::{HostPast, LabEvent, LabPast, PastHearsay, PastQuestion, PastSeries, PastSpan, PastTalk};
pub use record::{
    Body, ChainLink, Departure, Further, HashLink, Record, RecordKind, Report, Signature, Statement, Suspicion,
    UnknownRecord,
};
pub use row::Row;
pub use time::{Age, Aged, Timestamp};
pub use view::{DaemonStatus, Hanging, HostState, HostView, RejectCount, StateCounts};

pub(crate) use told::is_unprintable;
