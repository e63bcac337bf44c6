//! Whether a job could use a host's idle resources. Only then do views count them as free.

use super::{Pressure, drain_of, is_isolated};
use crate::model::HostView;

/// Why no job could start on `host`, or `None` if one could.
#[must_use]
pub fn unavailable_reason(host: &HostView) -> Option<&'static str> {
    if !host.state.is_available() {
        Some("host not responding")
    } else if host.not_offered && drain_of(host).is_some() {
        Some("host drained")
    } else if host.not_offered && is_isolated(host) {
        Some("host isolated")
    } else if !host.is_available() {
        Some("host accepts no work")
    } else if Pressure::from_host(host).is_some_and(Pressure::is_thrashing) {
        Some("host short of memory")
    } else {
        None
    }
}
