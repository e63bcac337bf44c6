//! Lets `peermon demo` give its daemons the last row of the host that died in its simulated history. Such rows are never
//! stored, so this one is passed in the environment, encoded as a reply to a client.

use std::env;
use std::time::Duration;

use crate::model::{HostName, HostView};
use crate::wire::client::{FRAME_HEADER_LEN, HostTable, Reply, decode_reply, encode_reply};

/// Only the demo sets it, for the daemons that it starts.
pub const DEMO_DEATH_VAR: &str = "PEERMON_DEMO_DEATH";

/// The value of [`DEMO_DEATH_VAR`] for this row.
#[must_use]
pub fn encode_demo_death(row: HostView) -> String {
    let table = HostTable {
        own: row.id,
        interval_hundredths: 0,
        isolated: false,
        up_seconds: 0,
        hosts: vec![row],
        hanging: Vec::new(),
    };
    hex::encode(&encode_reply(&Reply::Hosts(table))[FRAME_HEADER_LEN..])
}

/// The simulated row, if it is that of the host `name`. It has aged by the daemon's `uptime`.
pub(super) fn row(name: &HostName, uptime: Duration) -> Option<HostView> {
    let bytes = hex::decode(env::var(DEMO_DEATH_VAR).ok()?).ok()?;
    let Ok(Reply::Hosts(table)) = decode_reply(&bytes) else { return None };
    let mut row = table.hosts.into_iter().find(|row| row.name == *name)?;
    row.age_hundredths += uptime.as_secs() * 100;
    Some(row)
}
