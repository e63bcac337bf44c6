//! Refuses to replace the addresses of a name that has another purpose.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::MAX_MESSAGE_LENGTH;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::excerpt;
use crate::client::HostTable;
use crate::dns::{AddressRecordSets, DnsClient, OwnerName};
use crate::model::HostView;

/// The longest TTL that marks records as an updater's. PeerMon 1.1's script writes this one.
const UPDATER_TTL_MAX: u32 = 30;

/// Whether `records` are the lab's: their TTL is short or equals `ttl`, or they are a round robin of members.
///
/// A TXT record cannot mark the name instead, because a key may be limited to A and AAAA records.
pub(super) fn may_replace(records: &AddressRecordSets, ttl: u32, query: &HostQuery, table: &HostTable) -> bool {
    if records.ttls.iter().all(|record_ttl| *record_ttl <= UPDATER_TTL_MAX || *record_ttl == ttl) {
        return true;
    }

    let members = query.known_hosts(table).hosts;
    let is_of_member = |address| members.iter().any(|host| host.addresses.contains(address));
    let has_all = |host: &HostView| records.addresses.iter().all(|address| host.addresses.contains(address));
    records.addresses.iter().all(is_of_member) && !members.iter().any(has_all)
}

/// The error for a name whose `records` must not be replaced.
pub(super) fn in_use_error(owner: &OwnerName, records: &AddressRecordSets) -> Failure {
    let addresses: Vec<String> = records.addresses.iter().map(IpAddr::to_string).collect();
    let ttl = records.ttls.last().copied().unwrap_or_default();
    let message = format!("{owner} is in use, with a TTL of {ttl} s and these addresses: {}", addresses.join(", "));
    let hint = "use a different --name; if this name should go to the lab, delete its A and AAAA records with nsupdate";
    Failure::new(Exit::Usage, excerpt(&message, MAX_MESSAGE_LENGTH), hint)
}

/// Fails if `owner`, which has the addresses `published`, belongs to a name server of the zone or to a collector.
/// This sends a query, so only a run that changes the name calls it.
pub(super) fn check(
    owner: &OwnerName,
    published: &BTreeSet<IpAddr>,
    table: &HostTable,
    dns_client: &mut DnsClient,
    console: &Console,
) -> Result<(), Failure> {
    match dns_client.is_name_server(owner) {
        Ok(false) => {}
        Ok(true) => {
            let message = format!("{owner} is a name server of the zone {}", owner.zone());
            let hint = "use a different --name (--server selects the server); also check that name's addresses, because \
                        an earlier run may have replaced them";
            return Err(Failure::new(Exit::Usage, message, hint));
        }
        Err(error) => console.warn(format_args!("could not check the zone's name servers: {error}")),
    }

    let mut collectors = table.hosts.iter().filter(|host| host.collector && has_name(host, owner));
    if collectors.any(|host| host.addresses.iter().any(|address| published.contains(address))) {
        let message = format!("{owner} is the name of a collector, which would lose its address");
        let hint = "use a different --name, or delete the record if it is no longer needed";
        return Err(Failure::new(Exit::Usage, message, hint));
    }
    Ok(())
}

/// A host name without a dot is taken to be in `owner`'s zone.
fn has_name(host: &HostView, owner: &OwnerName) -> bool {
    OwnerName::parse(host.name.as_str(), owner.zone()).is_ok_and(|name| name == *owner)
}
