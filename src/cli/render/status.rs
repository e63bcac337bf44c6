//! The text of `peermon query --status`: problems and their fixes first, then the counters.

use super::table::{Cell, Side, Tone, lines};
use super::{Style, safe, units};
use crate::model::{DaemonStatus, RejectCount, StateCounts};

/// The commands that secure a network which has no cluster key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HowToClose {
    /// Generates the key.
    pub make_key: String,
    /// Reloads the daemon.
    pub read_key: String,
}

/// Renders the status. `explain` describes a rejection reason, given its name.
#[must_use]
pub fn status(
    status: &DaemonStatus,
    how_to_close: &HowToClose,
    explain: impl Fn(&str) -> Option<&'static str>,
    style: Style,
) -> String {
    let mut rows = vec![row(
        &format!("{}:", status.name),
        &format!("peermon {}, process {}, up {}", safe(&status.software), status.pid, units::span(status.up_seconds)),
    )];
    for warning in warnings(status) {
        rows.push(vec![
            Cell { text: warning.name.to_owned(), tone: Tone::Alarm },
            Cell::from(format!("{} {}", warning.what, warning.hint)),
        ]);
    }
    rows.extend(network(status, how_to_close));
    let address = match &status.waits_for {
        Some(_) => "none yet".to_owned(),
        None => status.address.to_string(),
    };
    rows.push(row(
        "address",
        &format!(
            "{address}, UDP ports {} and {}; reports every {} s",
            status.port,
            u32::from(status.port) + 1,
            f64::from(status.interval_hundredths) / 100.0
        ),
    ));
    rows.push(row("hosts", &hosts(status.hosts)));
    rows.push(row("last heard", &last_heard(status)));
    let traffic = |datagrams: u64, bytes: u64| format!("{datagrams} datagrams, {}", units::data(bytes));
    rows.push(row("received", &traffic(status.datagrams_in, status.bytes_in)));
    rows.push(row("sent", &traffic(status.datagrams_out, status.bytes_out)));
    let count =
        |count: u64, zero: &str, more: &str| if count == 0 { zero.to_owned() } else { format!("{count} {more}") };
    rows.push(row(
        "lost",
        &format!(
            "{}; {}",
            count(
                status.kernel_drops,
                "nothing dropped by the kernel",
                "dropped by the kernel, because this daemon did not read in time (is the host short of CPU?)"
            ),
            count(status.send_errors, "no send errors", "send errors (check this host's routes and firewall)")
        ),
    ));
    if status.log_lines_dropped > 0 {
        rows.push(row(
            "log",
            &format!("{} lines dropped because the log output was blocked", status.log_lines_dropped),
        ));
    }
    rows.extend(refused(&status.rejects, explain));
    lines(&rows, &[Side::Left, Side::Left], style)
}

/// Something that an administrator should fix.
struct StatusWarning {
    name: &'static str,
    what: String,
    hint: &'static str,
}

fn warnings(status: &DaemonStatus) -> Vec<StatusWarning> {
    let mut warnings = Vec::new();
    if status.core_has_stopped() {
        warnings.push(StatusWarning {
            name: "STALLED",
            what: format!(
                "the gossip loop has not run for {}: peers consider this host dead.",
                units::age(status.core_moved_hundredths)
            ),
            hint: "Restart the daemon.",
        });
    }
    for hanging in &status.hanging {
        warnings.push(StatusWarning {
            name: "BLOCKED",
            what: format!("{}, for {}.", safe(&hanging.what), units::age(hanging.since_hundredths)),
            hint: "Some metrics may be missing. Check the file server, lxcfs or terminal involved.",
        });
    }
    if let Some(why) = &status.waits_for {
        warnings.push(StatusWarning {
            name: "NO ADDRESS",
            what: format!("this host is not advertised yet: {}.", safe(why)),
            hint: "Check that the network is up, or set the address with --advertise, --interface or [host] in peermon.toml.",
        });
    }
    if let Some(family) = &status.silent_family {
        warnings.push(StatusWarning {
            name: "NO ANSWER",
            what: format!("no peer answers over {}, so this host advertises {}.", safe(family), status.address),
            hint: "Check routes and firewalls.",
        });
    }
    if status.isolated && status.waits_for.is_none() {
        warnings.push(StatusWarning {
            name: "ISOLATED",
            what: format!("no contact with peers (last heard: {}); the host list is going stale.", last_heard(status)),
            hint: "Check that the UDP ports are open, that the key and network name match, and that machines.txt lists a running host.",
        });
    }
    if status.twin {
        warnings.push(StatusWarning {
            name: "DUPLICATE",
            what: "another daemon appears to use this host's address and port.".to_owned(),
            hint: "If the machine was cloned, give the clone its own address.",
        });
    }
    if status.lacking_first_key > 0 {
        warnings.push(StatusWarning {
            name: "KEY MISSING",
            what: format!("{} peers do not have this host's primary key.", status.lacking_first_key),
            hint: "Copy the key file to them before you remove an older key.",
        });
    }
    warnings
}

fn network(status: &DaemonStatus, how_to_close: &HowToClose) -> Vec<Vec<Cell>> {
    let name = safe(&status.network);
    if status.keyed {
        return vec![row("network", &format!("{name}, protected by a cluster key"))];
    }
    vec![
        vec![
            Cell::from("network".to_owned()),
            Cell {
                text: format!(
                    "{name}, OPEN: anyone who can reach UDP port {} can join, read metrics and send false ones. To secure it:",
                    status.port
                ),
                tone: Tone::Caution,
            },
        ],
        row("", &format!("  {}    run once, then copy the file to every host", how_to_close.make_key)),
        row("", &format!("  {}    reload the daemon; repeat on every host", how_to_close.read_key)),
    ]
}

fn hosts(counts: StateCounts) -> String {
    let StateCounts { fresh, late, suspect, left, dead } = counts;
    format!("{fresh} fresh, {late} late, {suspect} suspect, {left} left, {dead} dead")
}

fn last_heard(status: &DaemonStatus) -> String {
    let heard = |hundredths| format!("{} ago", units::age(hundredths));
    status.last_heard_hundredths.map_or("never".to_owned(), heard)
}

fn refused(rejects: &[RejectCount], explain: impl Fn(&str) -> Option<&'static str>) -> Vec<Vec<Cell>> {
    if rejects.is_empty() {
        return vec![row("refused", "nothing")];
    }
    let mut rows = Vec::new();
    for RejectCount { reason, count, last_sender } in rejects {
        let first = if rows.is_empty() { "refused" } else { "" };
        let sender = last_sender.map_or(String::new(), |sender| format!(", last from {sender}"));
        let why = explain(reason).map_or(String::new(), |why| format!(": {why}"));
        rows.push(row(first, &format!("{count} {}{sender}{why}", safe(reason))));
    }
    rows
}

fn row(name: &str, what: &str) -> Vec<Cell> {
    vec![name.to_owned().into(), what.to_owned().into()]
}
