//! `peermon inventory`, which Ansible calls as `peermon-inventory`.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::inventory;
use crate::scheduler::placement::find_hosts_by_name;
use args::InventoryArgs;

/// Prints what Ansible asks for.
pub fn run(args: &InventoryArgs, console: &Console) -> Result<Exit, Failure> {
    let query = HostQuery::with_defaults(&args.client, console)?;
    let hosts = query.fetch_and_print_warnings(console)?.table.hosts;
    for host in hosts.iter().filter(|host| inventory::has_ansible_reserved_keys(host)) {
        console.warn(format_args!("{}: omitting keys that start with __ansible, which Ansible reserves", host.name));
    }

    let text = match &args.host {
        Some(name) => inventory::host(find_hosts_by_name(&hosts, name).first().copied()),
        None => inventory::format_inventory_json(&hosts),
    };
    console.print(&text).map(|()| Exit::Success)
}
