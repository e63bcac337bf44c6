//! Joining the cluster, and rejoining it after a restart or partition. `discovery` contacts the `seeds` until a peer
//! answers, and `initial_sync` then fetches the table. `reconnect` keeps contacting hosts that have disappeared.

pub(super) mod discovery;
pub(super) mod initial_sync;
pub(super) mod reconnect;
mod seeds;
