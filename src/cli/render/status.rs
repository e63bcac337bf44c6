//! The text of `peermon query --status`: problems and their fixes first, then the counters.

use super::table::{Alignment, Cell, Emphasis, format_rows};
use super::{ColourStyle, escape_to_ascii, units};
use crate::model::{DaemonStatus, RejectCount, StateCounts};

/// The commands that secure a network which has no cluster key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySetupCommands {
    /// Generates the key.
    pub generate_key_command: String,
    /// Reloads the daemon.
    pub reload_daemon_command: String,
}

/// Renders the status. `explain_rejection` describes a rejection reason, given its name.
#[must_use]
pub fn status(
    status: &DaemonStatus,
    key_setup: &KeySetupCommands,
    explain_rejection: impl Fn(&str) -> Option<&'static str>,
    style: ColourStyle,
) -> String {
    let mut rows = vec![row(
        &format!("{}:", status.name),
        &format!(
            "peermon {}, process {}, up {}",
            escape_to_ascii(&status.software),
            status.pid,
            units::format_duration(status.up_seconds)
        ),
    )];
    for warning in warnings(status) {
        rows.push(vec![
            Cell { text: warning.name.to_owned(), emphasis: Emphasis::Error },
            Cell::from(format!("{} {}", warning.message, warning.hint)),
        ]);
    }

    rows.extend(network_rows(status, key_setup));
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
    rows.push(row("hosts", &format_state_counts(status.hosts)));
    rows.push(row("last heard", &describe_last_contact(status)));

    let format_traffic = |datagrams: u64, bytes: u64| format!("{datagrams} datagrams, {}", units::format_bytes(bytes));
    rows.push(row("received", &format_traffic(status.datagrams_in, status.bytes_in)));
    rows.push(row("sent", &format_traffic(status.datagrams_out, status.bytes_out)));

    let describe_count = |count: u64, if_zero: &str, suffix: &str| {
        if count == 0 { if_zero.to_owned() } else { format!("{count} {suffix}") }
    };
    rows.push(row(
        "lost",
        &format!(
            "{}; {}",
            describe_count(
                status.kernel_drops,
                "nothing dropped by the kernel",
                "dropped by the kernel, because this daemon did not read in time (is the host short of CPU?)"
            ),
            describe_count(status.send_errors, "no send errors", "send errors (check this host's routes and firewall)")
        ),
    ));

    if status.log_lines_dropped > 0 {
        rows.push(row(
            "log",
            &format!("{} lines dropped because the log output was blocked", status.log_lines_dropped),
        ));
    }
    rows.extend(rejected_datagram_rows(&status.rejects, explain_rejection));

    format_rows(&rows, &[Alignment::Left, Alignment::Left], style)
}

/// Something that an administrator should fix.
struct StatusWarning {
    name: &'static str,
    message: String,
    hint: &'static str,
}

fn warnings(status: &DaemonStatus) -> Vec<StatusWarning> {
    let mut warnings = Vec::new();
    if status.is_gossip_stalled() {
        warnings.push(StatusWarning {
            name: "STALLED",
            message: format!(
                "the gossip loop has not run for {}: peers consider this host dead.",
                units::format_age(status.core_moved_hundredths)
            ),
            hint: "Restart the daemon.",
        });
    }

    for stall in &status.hanging {
        warnings.push(StatusWarning {
            name: "BLOCKED",
            message: format!("{}, for {}.", escape_to_ascii(&stall.what), units::format_age(stall.since_hundredths)),
            hint: "Some metrics may be missing. Check the file server, lxcfs or terminal involved.",
        });
    }

    if let Some(reason) = &status.waits_for {
        warnings.push(StatusWarning {
            name: "NO ADDRESS",
            message: format!("this host is not advertised yet: {}.", escape_to_ascii(reason)),
            hint: "Check that the network is up, or set the address with --advertise, --interface or [host] in peermon.toml.",
        });
    }

    if let Some(family) = &status.silent_family {
        warnings.push(StatusWarning {
            name: "NO ANSWER",
            message: format!(
                "no peer answers over {}, so this host advertises {}.",
                escape_to_ascii(family),
                status.address
            ),
            hint: "Check routes and firewalls.",
        });
    }

    if status.isolated && status.waits_for.is_none() {
        warnings.push(StatusWarning {
            name: "ISOLATED",
            message: format!("no contact with peers (last heard: {}); the host list is going stale.", describe_last_contact(status)),
            hint: "Check that the UDP ports are open, that the key and network name match, and that machines.txt lists a running host. Peers send this host no work until it hears from them.",
        });
    }

    if status.twin {
        warnings.push(StatusWarning {
            name: "DUPLICATE",
            message: "another daemon appears to use this host's address and port.".to_owned(),
            hint: "If the machine was cloned, give the clone its own address.",
        });
    }

    if status.lacking_first_key > 0 {
        warnings.push(StatusWarning {
            name: "KEY MISSING",
            message: format!("{} peers do not have this host's primary key.", status.lacking_first_key),
            hint: "Copy the key file to them before you remove an older key.",
        });
    }
    warnings
}

fn network_rows(status: &DaemonStatus, key_setup: &KeySetupCommands) -> Vec<Vec<Cell>> {
    let name = escape_to_ascii(&status.network);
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
                emphasis: Emphasis::Warning,
            },
        ],
        row("", &format!("  {}    run once, then copy the file to every host", key_setup.generate_key_command)),
        row("", &format!("  {}    reload the daemon; repeat on every host", key_setup.reload_daemon_command)),
    ]
}

fn format_state_counts(counts: StateCounts) -> String {
    let StateCounts { fresh, late, suspect, left, dead } = counts;
    format!("{fresh} fresh, {late} late, {suspect} suspect, {left} left, {dead} dead")
}

fn describe_last_contact(status: &DaemonStatus) -> String {
    let format_ago = |hundredths| format!("{} ago", units::format_age(hundredths));
    status.last_heard_hundredths.map_or("never".to_owned(), format_ago)
}

fn rejected_datagram_rows(
    rejects: &[RejectCount],
    explain_rejection: impl Fn(&str) -> Option<&'static str>,
) -> Vec<Vec<Cell>> {
    if rejects.is_empty() {
        return vec![row("refused", "nothing")];
    }

    let mut rows = Vec::new();
    for RejectCount { reason, count, last_sender } in rejects {
        let label = if rows.is_empty() { "refused" } else { "" };
        let sender = last_sender.map_or_default(|sender| format!(", last from {sender}"));
        let explanation = explain_rejection(reason).map_or_default(|explanation| format!(": {explanation}"));
        rows.push(row(label, &format!("{count} {}{sender}{explanation}", escape_to_ascii(reason))));
    }
    rows
}

fn row(name: &str, value: &str) -> Vec<Cell> {
    vec![name.to_owned().into(), value.to_owned().into()]
}
