//! Exit codes and hints for DNS errors.

use std::net::IpAddr;

use super::MAX_MESSAGE_LENGTH;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::excerpt;
use crate::dns::{AddressChange, DnsError, OwnerName};
use crate::os::services;

/// The default of `max-records-per-type`, since BIND 9.18.28.
const BIND_RECORDS_PER_TYPE_MAX: usize = 100;

pub(super) const OTHER_NETWORKS_HINT: &str =
    "to publish hosts in other networks, list all of the lab's subnets with --only-network";

/// Like [`dns_failure`], for the query that precedes an update. Servers refuse queries for zones that they do not serve.
pub(super) fn lookup_failure(error: &DnsError, owner: &OwnerName) -> Failure {
    let failure = dns_failure(error);
    let zone_hint = format!("check the spelling of --zone, and that --server answers queries for {owner}");
    match error {
        DnsError::Refused { code: "REFUSED", .. } => Failure { hint: zone_hint, ..failure },
        DnsError::Unsigned { code, .. } if code == "REFUSED" || code == "NOTAUTH" => {
            Failure { hint: format!("{zone_hint}; if so, {}", failure.hint), ..failure }
        }
        DnsError::NoAnswer { .. } => {
            Failure { hint: format!("{}; --dry-run shows the records without a server", failure.hint), ..failure }
        }
        _ => failure,
    }
}

/// Like [`dns_failure`], for an update. A key may be limited to one record type, and a name to a number of records.
pub(super) fn update_failure(error: &DnsError, change: &AddressChange) -> Failure {
    let mut failure = dns_failure(error);
    if matches!(error, DnsError::Refused { code: "REFUSED", .. }) && change.addresses().any(IpAddr::is_ipv6) {
        failure.hint += "; the grant must include AAAA";
        if !change.old_addresses.iter().any(IpAddr::is_ipv6) {
            failure.hint += ", unless you pass --family 4";
        }
    }

    if matches!(error, DnsError::Refused { code: "REFUSED", .. }) && change.owner.as_str().contains('_') {
        failure.hint = format!(
            "BIND's check-names refuses an underscore, so use a name without one, or add 'check-names warn;' to the \
             zone; besides, {}",
            failure.hint
        );
    }

    if matches!(error, DnsError::NotAuthoritative { .. }) {
        failure.hint += "; Knot also needs a key in --key-file that its acl allows to update the name";
    }

    let ipv4_count = change.new_addresses.iter().filter(|address| address.is_ipv4()).count();
    let ipv6_count = change.new_addresses.len() - ipv4_count;
    if matches!(error, DnsError::ServerFailed { .. }) && ipv4_count.max(ipv6_count) > BIND_RECORDS_PER_TYPE_MAX {
        failure.hint = format!(
            "publish at most {BIND_RECORDS_PER_TYPE_MAX} hosts (--n), or raise BIND's max-records-per-type; with another server, check its log"
        );
    }
    failure
}

/// Maps a DNS error to an exit code and a hint.
pub(super) fn dns_failure(error: &DnsError) -> Failure {
    let (exit, hint) = match error {
        DnsError::UnresolvedServerName { .. } => (Exit::Network, "check the name, or pass an IP address to --server"),
        DnsError::NoAnswer { .. } => {
            (Exit::Network, "check that the zone's primary server is running, or specify it with --server")
        }
        DnsError::UnverifiableReply { .. } => (
            Exit::Network,
            "check that both clocks agree within 300 seconds, that --server is the primary itself, not a proxy, and \
             that it has the key",
        ),
        DnsError::Unsigned { code, .. } => match code.as_str() {
            "NOTAUTH" | "REFUSED" => (
                Exit::Refused,
                "configure the same key name and secret for this zone on the server (PowerDNS: pdnsutil \
                 import-tsig-key)",
            ),
            "NOTIMP" => {
                (Exit::Refused, "check that --server is the zone's primary and supports signed dynamic updates")
            }
            "NOTZONE" => (Exit::Usage, "check that --zone matches a zone on the server and contains the name"),
            "SERVFAIL" => (Exit::Network, "check the server's log"),
            _ => (Exit::Failed, "check the server's log and that it supports TSIG"),
        },
        DnsError::Truncated { .. } | DnsError::TcpFailed { .. } => {
            (Exit::Network, "allow TCP connections from this host to the server's DNS port")
        }
        DnsError::ServerFailed { .. } => {
            (Exit::Network, "check the server's log and that it can write to the zone's directory")
        }
        DnsError::Refused { code: "NOTIMP", .. } => {
            (Exit::Refused, "check that --server is the zone's primary and supports dynamic updates")
        }
        DnsError::Refused { .. } => (
            Exit::Refused,
            "updates usually need --key-file; check that the zone grants this name to that key (update-policy or \
             allow-update in named.conf), and is not frozen",
        ),
        DnsError::NotAuthoritative { .. } => (Exit::Refused, "check --zone, and that --server is its primary"),
        DnsError::Delegated { name, child_zone, .. } if name == child_zone => (
            Exit::Refused,
            "if you made a zone for peermon, pass it as --zone and omit --name; otherwise use a different --name, \
             or remove the name's NS records and any zone of that name",
        ),
        DnsError::Delegated { name, child_zone, .. } => {
            let hint = format!("use --zone {child_zone} --name {name}, with that zone's primary as --server");
            return Failure::new(Exit::Refused, error, hint);
        }
        DnsError::WrongZone { name, actual_zone, .. } => {
            return Failure::new(Exit::Refused, error, format!("use --zone {actual_zone} --name {name}"));
        }
        DnsError::BadKey { .. } => (
            Exit::Refused,
            "configure the same key on the server; with Knot, also check that the acl allows it to update the \
             name",
        ),
        DnsError::BadSignature { .. } => (Exit::Refused, "copy the key file from the server again"),
        DnsError::BadTime { .. } => {
            let hint = format!("synchronise both clocks with NTP ({})", services::service_command("status", "chrony"));
            return Failure::new(Exit::Refused, error, hint);
        }
        DnsError::NotZone { .. } | DnsError::NoSuchName { .. } => {
            (Exit::Usage, "check that --zone matches a zone on the server and contains the name")
        }
        DnsError::Alias { .. } => (
            Exit::Usage,
            "if you made a zone for peermon, pass it as --zone and omit --name; otherwise use a different --name, \
             or remove the CNAME record",
        ),
        DnsError::BelowDname { .. } => (Exit::Usage, "use a --name outside the DNAME's subtree"),
        DnsError::TooLarge(_) => (Exit::Failed, "delete the existing records with nsupdate, then try again"),
        DnsError::Other { .. } => (Exit::Failed, "check the server's log"),
    };
    // The message can quote an alias target from the server.
    Failure::new(exit, excerpt(&error.to_string(), MAX_MESSAGE_LENGTH), hint)
}
