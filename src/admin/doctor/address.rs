//! Checks the address that this host advertises.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::check::DoctorCheck;
use super::files::ConfigFiles;
use super::input::CheckInput;
use crate::cli::render::doctor::Finding;
use crate::config::DaemonSettings;
use crate::daemon;
use crate::model::NetworkList;
use crate::os::net::addresses::{self, AddressNeeds, LocalAddress};
use crate::os::net::links::LinkState;
use crate::os::shell;

/// An address and its context on this host.
struct AddressState<'a> {
    address: IpAddr,
    /// The user explicitly chose this loopback address.
    is_wanted_loopback: bool,
    /// The interface that has the address.
    interface: Option<LocalAddress>,
    valid: Option<&'a NetworkList>,
}

/// Timeout for resolving seed hosts. The `seeds` check reports resolver problems.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The fix for an address on a host-internal bridge.
const FIX_BRIDGE: &str = "set interface = \"NAME\" under [host] in peermon.toml (see ip address), then";

/// The address that the daemon advertises or would advertise; `None` if the settings are unreadable.
pub(crate) fn own(facts: &CheckInput, read: &ConfigFiles) -> Option<Result<IpAddr, String>> {
    match (&facts.running, &facts.settings) {
        (Ok(running), _) => Some(Ok(running.status.address)),
        (Err(_), Ok(settings)) => Some(would_advertise(settings, read)),
        (Err(_), Err(_)) => None,
    }
}

pub(crate) fn judge(facts: &CheckInput, read: &ConfigFiles) -> Finding {
    if let Ok(running) = &facts.running
        && let Some(why) = &running.status.waits_for
    {
        return DoctorCheck::Address.fail(
            format!("no address is advertised yet: {why}"),
            "check that the network is up (ip address), or set advertise or interface under [host] in \
             peermon.toml",
        );
    }
    let address = match own(facts, read) {
        Some(Ok(address)) => address,
        Some(Err(why)) => {
            return DoctorCheck::Address
                .fail(why, "set advertise or interface under [host] in peermon.toml (see ip address)");
        }
        None => return DoctorCheck::Address.skip("cannot read the settings (see files)"),
    };
    let bound = match (&facts.running, &facts.settings) {
        (Ok(running), _) => running.checkup.as_ref().and_then(|checkup| checkup.bound),
        (Err(_), Ok(settings)) => settings.advertise.filter(IpAddr::is_loopback),
        (Err(_), Err(_)) => None,
    };
    let locals = addresses::local();
    let interface = locals.iter().find(|local| local.address == address).cloned();
    let valid = read.valid_ips.as_ref().ok().map(|(list, _)| list);
    let seen = AddressState { address, is_wanted_loopback: bound == Some(address), interface, valid };
    judge_address(&seen, facts.files.valid_ips.path(), &facts.reload(), &facts.restart())
}

/// The address that a daemon would choose if it started now.
fn would_advertise(settings: &DaemonSettings, read: &ConfigFiles) -> Result<IpAddr, String> {
    let machines = read.machines.as_ref().ok().and_then(|(machines, _)| machines.as_deref()).unwrap_or_default();
    let (peers, is_unresolved) = daemon::look_up_within(machines.to_vec(), RESOLVE_TIMEOUT);
    let valid = read.valid_ips.as_ref().map(|(list, _)| list.clone()).unwrap_or_default();
    let purpose = AddressNeeds { peers: &peers, is_unresolved, valid, ..AddressNeeds::default() };
    let told = addresses::choose(&daemon::wish(settings), &purpose, settings.port.get());
    let told = told.map_err(|error| error.to_string())?;
    Ok(told.address)
}

fn judge_address(seen: &AddressState<'_>, valid_ips: &Path, reload: &str, restart: &str) -> Finding {
    let AddressState { address, is_wanted_loopback, interface, valid } = seen;
    if address.is_unspecified() {
        return DoctorCheck::Address.skip("no address is advertised yet");
    }
    if address.is_loopback() && *is_wanted_loopback {
        return DoctorCheck::Address.warn(
            format!("configured to use loopback address {address}: other hosts cannot connect"),
            format!("to reach other hosts, remove the advertise setting or option, then {restart}"),
        );
    }
    if address.is_loopback() {
        return DoctorCheck::Address.fail(
            format!("advertises loopback address {address} because no other address was available at startup"),
            format!("set advertise = \"IP\" under [host] in peermon.toml (see ip address), then {restart}"),
        );
    }
    let Some(interface) = interface else {
        return DoctorCheck::Address.fail(
            format!("advertises {address}, but no interface of this host has it"),
            format!("correct --advertise, or advertise under [host] in peermon.toml (see ip address), then {restart}"),
        );
    };
    if valid.is_some_and(|list| !list.accepts(*address)) {
        let valid_ips = shell::path(valid_ips);
        return DoctorCheck::Address.fail(
            format!("this host's own address {address} is not in {valid_ips}, so peers with the same file reject it"),
            format!("echo {address} >> {valid_ips} && {reload}; repeat on the other hosts"),
        );
    }
    let name = &interface.interface;
    let inner = match interface.standing {
        LinkState::Outward => None,
        LinkState::Inward => Some("a bridge for containers or virtual machines"),
        LinkState::Idle => Some("which has no carrier or no attached devices"),
    };
    if let Some(inner) = inner {
        return DoctorCheck::Address.warn(
            format!("{address} is on {name}, {inner}; peers may be unable to reach it"),
            format!("{FIX_BRIDGE} {restart}"),
        );
    }
    let accepted = match valid {
        Some(list) if list.is_empty() => ", all addresses are accepted",
        Some(_) => ", accepted by valid_ips",
        None => "",
    };
    DoctorCheck::Address.ok(format!("{address} on {name}{accepted}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;

    #[track_caller]
    fn check(
        address: &str,
        wanted: bool,
        interface: Option<&str>,
        prefix: Option<&str>,
        verdict: CheckVerdict,
        says: &str,
    ) {
        let list = NetworkList::new(prefix.map(|line| NetworkList::parse_line(line).unwrap()).into_iter().collect());
        let seen = AddressState {
            address: address.parse().unwrap(),
            is_wanted_loopback: wanted,
            interface: interface.map(|name| LocalAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
                standing: match name {
                    "docker0" => LinkState::Idle,
                    "virbr0" => LinkState::Inward,
                    _ => LinkState::Outward,
                },
            }),
            valid: Some(&list),
        };
        let found = judge_address(&seen, Path::new("v; x"), "reload", "restart");
        assert_eq!(found.verdict, verdict, "{found:?}");
        assert!(found.says.contains(says), "{found:?}");
    }

    #[test]
    fn an_address_is_real_on_an_interface_and_accepted() {
        check("192.0.2.1", false, Some("eth0"), None, CheckVerdict::Ok, "192.0.2.1 on eth0, all addresses");
        check("192.0.2.1", false, Some("eth0"), Some("192.0.2"), CheckVerdict::Ok, "accepted by valid_ips");
        check("192.0.2.1", false, Some("eth0"), Some("192.0.3"), CheckVerdict::Fail, "is not in 'v; x'");
        check("172.17.0.1", false, Some("docker0"), None, CheckVerdict::Warn, "172.17.0.1 is on docker0, which has no");
        check("192.168.122.1", false, Some("virbr0"), None, CheckVerdict::Warn, "on virbr0, a bridge for containers");
        check("192.0.2.1", false, None, None, CheckVerdict::Fail, "no interface of this host has it");
        check("127.0.0.1", false, Some("lo"), None, CheckVerdict::Fail, "no other address was available");
        check("127.0.0.3", true, None, None, CheckVerdict::Warn, "configured to use loopback");
        check("0.0.0.0", false, None, None, CheckVerdict::Skip, "no address is advertised");
    }
}
