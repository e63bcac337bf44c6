//! Detects an update that the lab cannot see. BIND chooses a *view* of its zones by the client's address, so the default
//! server, 127.0.0.1, may be the view for the outside world.

use super::DEFAULT_SERVER;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::local_host;
use crate::client::HostTable;
use crate::dns::{AddressChange, DnsClient};
use crate::os::net::addresses;

/// Fails if the name server at this host's lab address has none of the addresses that the name was just given.
///
/// It then applies `undo`. Otherwise the next run would have nothing to change, and would succeed without this check.
pub(super) fn check_lab_sees(
    undo: &AddressChange,
    table: &HostTable,
    dns_client: &mut DnsClient,
) -> Result<(), Failure> {
    let AddressChange { owner, old_addresses: published, .. } = undo;
    let Ok(host) = local_host(table) else { return Ok(()) };
    let address = host.address;
    // A daemon in a container has an address that says nothing about this host's name server.
    if !addresses::is_local(address) || !dns_client.is_missing_at(address, owner, published) {
        return Ok(());
    }

    // Another updater may have replaced the addresses since.
    if dns_client.read_addresses(owner).is_ok_and(|records| records.addresses != *published) {
        return Ok(());
    }

    let outcome = match dns_client.apply_address_change(undo) {
        Ok(_) => "was undone".to_owned(),
        Err(error) => format!("could not be undone: {error}"),
    };
    let message =
        format!("the lab gets another view of {owner} at {address}; the change at {DEFAULT_SERVER} {outcome}");
    let hint = format!(
        "pass --server {address}, or set it as dns.server, and allow the update in the lab's view; if you meant the other \
         view, pass --server {DEFAULT_SERVER}"
    );
    Err(Failure::new(Exit::Usage, message, hint))
}
