//! Refuses to replace the addresses of a name that is known to have another purpose.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::dns::{DnsClient, OwnerName};
use crate::model::HostView;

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
