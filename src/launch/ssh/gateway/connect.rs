//! `peermon connect`, which a laptop's `ProxyCommand` runs on the gateway. It connects stdin and stdout to the sshd of
//! the user's sticky host: the previous one if it is still usable, and otherwise the best.

use std::net::{IpAddr, SocketAddr, TcpStream};

use super::{GatewayOptions, relay};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::launch::ssh::banner;
use crate::launch::ssh::candidates::ProbeResults;
use crate::launch::ssh::effective::EffectiveConfig;
use crate::launch::ssh::route::{LOOKUP_TIMEOUT, address_in_family};
use crate::launch::ssh::sticky::HostChooser;
use crate::model::HostView;
use crate::os::net::probe::{ProbeResult, ProbeTarget};
use crate::os::net::resolver::PendingNameLookups;

/// Returns when the connection has ended.
pub(crate) fn run(options: &GatewayOptions, should_reselect_host: bool, console: &Console) -> Result<Exit, Failure> {
    let query = options.host_query(console)?;
    options.print_gpu_notice(console);

    let mut chooser = HostChooser::sticky(&query, &options.choose, console);
    chooser.should_reselect_host = should_reselect_host;
    let connect_result = chooser.choose(None, |hosts| connect_to_first_reachable(options, &query, hosts, console));
    let (host, connection) = connect_result.map_err(|failure| options.add_port_hint(failure))?;

    let result = match chooser.record_chosen_host(&host) {
        Some(lease) => lease.hold_while(|| relay::run(&connection)),
        None => relay::run(&connection),
    };
    result
        .map(|()| Exit::Success)
        .map_err(|error| Failure::new(Exit::Network, format_args!("connection to {} failed ({error})", host.name), ""))
}

fn connect_to_first_reachable(
    options: &GatewayOptions,
    query: &HostQuery,
    candidates: &[&HostView],
    console: &Console,
) -> Result<(HostView, TcpStream), Failure> {
    let mut ports = vec![0; candidates.len()];
    let target = |index: usize| {
        let effective = options.effective_config(query, candidates[index]);
        ports[index] = effective.port;
        let addresses = resolve_addresses(candidates[index], &effective);
        if addresses.is_empty() {
            return ProbeTarget::Unreachable;
        }
        ProbeTarget::Addresses(addresses.into_iter().map(|address| SocketAddr::new(address, effective.port)).collect())
    };
    let outcome = banner::first_host_with_ssh_banner(candidates, target, console);

    let chosen = ProbeResults { candidates, ports, results: &outcome.results }.chosen_index(console).map_err(
        |mut failure| {
            if !outcome.results.iter().any(|result| matches!(result, ProbeResult::Closed(_))) {
                failure.hint = "check that sshd is running, or use --ssh-port for another port".to_owned();
            }
            failure
        },
    )?;
    Ok((candidates[chosen].clone(), outcome.connection.expect("every target is probed")))
}

/// The addresses of a configured `HostName` if it resolves, otherwise the advertised address.
fn resolve_addresses(host: &HostView, effective: &EffectiveConfig) -> Vec<IpAddr> {
    let configured_name = effective.hostname.as_ref().filter(|name| !name.eq_ignore_ascii_case(host.name.as_str()));
    let mut addresses =
        configured_name.map(|name| PendingNameLookups::start([name]).addresses(LOOKUP_TIMEOUT)).unwrap_or_default();
    addresses.retain(|address| effective.family.contains(address));
    if addresses.is_empty() {
        addresses.extend(address_in_family(host, effective.family));
    }
    addresses
}
