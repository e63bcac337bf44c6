//! Connects stdin and stdout to the sshd of the user's sticky host.

use std::net::{IpAddr, SocketAddr, TcpStream};

use super::{GatewayOptions, relay};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::launch::ssh::banner;
use crate::launch::ssh::candidates::ProbeResults;
use crate::launch::ssh::effective::Effective;
use crate::launch::ssh::resolve::Lookup;
use crate::launch::ssh::route::address_of;
use crate::launch::ssh::sticky::Chooser;
use crate::model::HostView;
use crate::os::net::probe::{ProbeResult, ProbeTarget};

/// Returns when the connection has ended.
pub(crate) fn run(options: &GatewayOptions, chooses_again: bool, console: &Console) -> Result<Exit, Failure> {
    let question = options.question(console)?;
    options.explain_gpu(console);
    let mut chooser = Chooser::sticky(&question, &options.choose, console);
    chooser.chooses_again = chooses_again;
    let reached = chooser.choose(None, |hosts| reach(options, &question, hosts, console));
    let (host, connection) = reached.map_err(|failure| options.explain_port(failure))?;
    let result = match chooser.commit(&host) {
        Some(lease) => lease.hold(|| relay::run(&connection)),
        None => relay::run(&connection),
    };
    result
        .map(|()| Exit::Done)
        .map_err(|error| Failure::new(Exit::Network, format_args!("connection to {} failed ({error})", host.name), ""))
}

fn reach(
    options: &GatewayOptions,
    question: &Question,
    candidates: &[&HostView],
    console: &Console,
) -> Result<(HostView, TcpStream), Failure> {
    let mut ports = vec![0; candidates.len()];
    let target = |index: usize| {
        let effective = options.effective(question, candidates[index]);
        ports[index] = effective.port;
        let addresses = addresses(candidates[index], &effective);
        if addresses.is_empty() {
            return ProbeTarget::Nowhere;
        }
        ProbeTarget::At(addresses.into_iter().map(|address| SocketAddr::new(address, effective.port)).collect())
    };
    let outcome = banner::first(candidates, target, console);
    let taken =
        ProbeResults { candidates, ports, answers: &outcome.answers }.taken(console).map_err(|mut failure| {
            if !outcome.answers.iter().any(|answer| matches!(answer, ProbeResult::HungUp(_))) {
                failure.hint = "check that sshd is running, or use --ssh-port for another port".to_owned();
            }
            failure
        })?;
    Ok((candidates[taken].clone(), outcome.connection.expect("every target is probed")))
}

/// The addresses of a configured `HostName` if it resolves, otherwise the advertised address.
fn addresses(host: &HostView, effective: &Effective) -> Vec<IpAddr> {
    let mapped = effective.hostname.as_ref().filter(|name| !name.eq_ignore_ascii_case(host.name.as_str()));
    let mut addresses = mapped.map(|name| Lookup::of(name).addresses()).unwrap_or_default();
    addresses.retain(|address| effective.family.has(address));
    if addresses.is_empty() {
        addresses.extend(address_of(host, effective.family));
    }
    addresses
}
