//! Which hosts need attention. `top`, the dashboard and the monitoring output share this definition.

use super::down_hosts::is_down;
use super::host_table::is_loopback_only_host;
use crate::client::HostTable;
use crate::facts::{Problem, Severity};
use crate::model::{HostState, HostView};

/// Whether `host` stopped without announcing it.
pub(crate) fn is_missing(host: &HostView, table: &HostTable) -> bool {
    host.state != HostState::Left && is_down(host, table)
}

/// The severity and name of each reason why `host` needs attention.
pub(crate) fn reasons(host: &HostView, table: &HostTable) -> Vec<(Severity, String)> {
    let mut reasons: Vec<_> = Problem::list(host).into_iter().map(|problem| (problem.severity, problem.name)).collect();
    if is_missing(host, table) {
        reasons.push((Severity::Failing, "down".to_owned()));
    }
    if host.id == table.own && table.isolated && !is_loopback_only_host(table) {
        reasons.push((Severity::Failing, "isolated".to_owned()));
    }
    reasons
}
