//! The names that earlier releases gave to public items. They stay available; new code uses the current names.

use super::{Attempt, Client, ClientError, Port};
pub use super::{
    DRAIN_NOT_SAVED_MESSAGE as NOT_REMEMBERED, DaemonEndpoint as Candidate, DaemonLocation as Place,
    DaemonSelector as Daemon, EXCHANGE_TIMEOUT as EXCHANGE_PATIENCE, SkipReason as PassedOver,
};
use crate::config::client::{DaemonPortOrSocket, EnvVariableError};
use crate::config::{Environment, file};
use crate::model::{HistoryQuery, HistoryReply};

#[doc(hidden)]
impl Client {
    pub fn past(&mut self, query: &HistoryQuery) -> Result<HistoryReply, ClientError> {
        self.history(query)
    }

    pub fn process(&self) -> Option<i32> {
        self.daemon_pid()
    }

    pub fn passed_over(&self) -> &[Attempt] {
        self.skipped_listeners()
    }
}

#[doc(hidden)]
impl Daemon {
    pub fn settle(
        flags: DaemonPortOrSocket,
        environment: &Environment,
        files: &file::Client,
    ) -> Result<Self, EnvVariableError> {
        Self::resolve(flags, environment, files)
    }
}

#[doc(hidden)]
impl Port {
    pub const fn above(self) -> u16 {
        self.next_port()
    }
}
