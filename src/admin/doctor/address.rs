//! The check of `peermon doctor` for the address that this host advertises to its peers, or would advertise if its
//! daemon ran.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::check::DoctorCheck;
use super::files::{ConfigFiles, KeyStatus};
use super::input::DoctorInput;
use crate::cli::daemon_commands::LOOPBACK_ADVICE;
use crate::cli::demo;
use crate::cli::render::doctor::Finding;
use crate::config::DaemonSettings;
use crate::daemon;
use crate::model::{NetworkList, SeedState};
use crate::os::net::addresses::{self, AddressRequirements, LocalAddress};
use crate::os::net::links::LinkState;
use crate::os::shell;

/// An address and its context on this host.
struct AdvertisedAddressInfo<'a> {
    address: IpAddr,
    /// The user explicitly chose this loopback address.
    is_address_configured: bool,
    /// The interface that has the address.
    interface: Option<LocalAddress>,
    allowed_networks: Option<&'a NetworkList>,
}

/// Timeout for resolving seed hosts. The `seeds` check reports resolver problems.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The start of the fix for an address on a host-internal bridge or a disconnected link. The restart command follows.
const BRIDGE_ADDRESS_FIX: &str = "set interface = \"NAME\" under [host] in peermon.toml (see ip address), then";

/// The address that the daemon advertises or would advertise; `None` if the settings are unreadable.
pub(crate) fn advertised_address(input: &DoctorInput, config_files: &ConfigFiles) -> Option<Result<IpAddr, String>> {
    match (&input.running_daemon, &input.settings) {
        (Ok(running_daemon), _) => Some(Ok(running_daemon.status.address)),
        (Err(_), Ok(settings)) => Some(predict_advertised_address(settings, config_files)),
        (Err(_), Err(_)) => None,
    }
}

pub(crate) fn check_address(input: &DoctorInput, config_files: &ConfigFiles) -> Finding {
    if let Ok(running_daemon) = &input.running_daemon
        && let Some(reason) = &running_daemon.status.waits_for
    {
        // The daemon has no address yet. That is harmless if it serves this host, and no seed names another one.
        let mut seeds = running_daemon.checkup.iter().flat_map(|checkup| &checkup.seeds);
        let is_on_loopback = running_daemon.table.own_host().is_some_and(|host| host.address.is_loopback());
        // An interface that the settings name may be mistyped.
        let names_interface = input.settings.as_ref().is_ok_and(|settings| settings.interface.is_some());
        if is_on_loopback && !names_interface && seeds.all(|seed| seed.state == SeedState::Own) {
            return DoctorCheck::Address
                .ok(format!("{reason}, so the daemon serves only this host; {LOOPBACK_ADVICE}"));
        }
        return DoctorCheck::Address.fail(
            format!("no address is advertised yet: {reason}"),
            format!(
                "check that the network is up (ip address), or set advertise or interface under [host] in \
                 peermon.toml; {LOOPBACK_ADVICE}"
            ),
        );
    }

    let address = match advertised_address(input, config_files) {
        Some(Ok(address)) => address,
        Some(Err(reason)) => {
            return DoctorCheck::Address
                .fail(reason, "set advertise or interface under [host] in peermon.toml (see ip address)");
        }
        None => return DoctorCheck::Address.skip("cannot read the settings (see files)"),
    };
    if demo::is_demo(&input.selected_daemon) {
        return DoctorCheck::Address.ok(format!("{address}, a loopback address of the demo"));
    }
    if address.is_loopback() && addresses::has_only_loopback() {
        return DoctorCheck::Address.ok(format!("{address}; this machine has no network"));
    }

    // Find the loopback address that the daemon is or would be bound to. It distinguishes a configured loopback address
    // from one that the daemon fell back on.
    let bound_address = match (&input.running_daemon, &input.settings) {
        (Ok(running_daemon), _) => running_daemon.checkup.as_ref().and_then(|checkup| checkup.bound),
        (Err(_), Ok(settings)) => settings.advertise.filter(IpAddr::is_loopback),
        (Err(_), Err(_)) => None,
    };
    let interface = addresses::find_local_address(|local| local == address);
    let allowed_networks = config_files.valid_ips.as_ref().ok().map(|(list, _)| list);

    let address_info = AdvertisedAddressInfo {
        address,
        is_address_configured: bound_address == Some(address),
        interface,
        allowed_networks,
    };
    evaluate_address(
        &address_info,
        input.files.valid_ips.path(),
        input.sudo_prefix(),
        &input.reload_command(),
        &input.restart_command(),
    )
}

/// The address that a daemon would choose if it started now.
fn predict_advertised_address(settings: &DaemonSettings, config_files: &ConfigFiles) -> Result<IpAddr, String> {
    let seeds = config_files.seeds.as_ref().ok().and_then(|(seeds, _)| seeds.as_deref()).unwrap_or_default();
    let (peers, is_unresolved) = daemon::resolve_with_timeout(seeds.to_vec(), RESOLVE_TIMEOUT);
    let allowed_networks = config_files.valid_ips.as_ref().map(|(list, _)| list.clone()).unwrap_or_default();
    let address_requirements = AddressRequirements {
        peers: &peers,
        has_unresolved_seeds: is_unresolved,
        allowlist: allowed_networks,
        may_leave_loopback: matches!(config_files.key, Ok(KeyStatus::Keys(_))),
        ..AddressRequirements::default()
    };

    let chosen_addresses = addresses::choose_advertised_addresses(
        &daemon::address_preference(settings),
        &address_requirements,
        settings.port.get(),
    );
    let chosen_addresses = chosen_addresses.map_err(|error| error.to_string())?;
    Ok(chosen_addresses.address)
}

fn evaluate_address(
    address_info: &AdvertisedAddressInfo<'_>,
    valid_ips_path: &Path,
    sudo: &str,
    reload_command: &str,
    restart_command: &str,
) -> Finding {
    let AdvertisedAddressInfo { address, is_address_configured, interface, allowed_networks } = address_info;
    if address.is_unspecified() {
        return DoctorCheck::Address.skip("no address is advertised yet");
    }
    if address.is_loopback() && *is_address_configured {
        return DoctorCheck::Address.warn(
            format!("configured to use loopback address {address}: other hosts cannot connect"),
            format!("to reach other hosts, remove the advertise setting or option, then {restart_command}"),
        );
    }
    if address.is_loopback() {
        return DoctorCheck::Address.warn(
            format!("advertises loopback address {address} because its seeds or allowed addresses are all on loopback"),
            format!("to reach other hosts, use a key and set advertise = \"IP\" under [host] in peermon.toml, then {restart_command}"),
        );
    }

    let Some(interface) = interface else {
        return DoctorCheck::Address.fail(
            format!("advertises {address}, but no interface of this host has it"),
            format!("correct --advertise, or advertise under [host] in peermon.toml (see ip address), then {restart_command}"),
        );
    };
    if allowed_networks.is_some_and(|list| !list.accepts(*address)) {
        let append = shell::append_command(&address.to_string(), valid_ips_path, sudo);
        let valid_ips_path = shell::quote_path(valid_ips_path);
        return DoctorCheck::Address.fail(
            format!(
                "this host's own address {address} is not in {valid_ips_path}, so peers with the same file reject it"
            ),
            format!("{append} && {reload_command}; repeat on the other hosts"),
        );
    }

    let name = &interface.interface;
    let link_problem = match interface.link_state {
        LinkState::External => None,
        LinkState::HostInternal => Some("a bridge for containers or virtual machines"),
        LinkState::Disconnected => Some("which has no carrier or no attached devices"),
    };
    if let Some(link_problem) = link_problem {
        return DoctorCheck::Address.warn(
            format!("{address} is on {name}, {link_problem}; peers may be unable to reach it"),
            format!("{BRIDGE_ADDRESS_FIX} {restart_command}"),
        );
    }

    let allowlist_note = match allowed_networks {
        Some(list) if list.is_empty() => ", all addresses are accepted",
        Some(_) => ", accepted by valid_ips",
        None => "",
    };
    DoctorCheck::Address.ok(format!("{address} on {name}{allowlist_note}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;

    #[track_caller]
    fn assert_finding(
        address: &str,
        is_configured: bool,
        interface: Option<&str>,
        prefix: Option<&str>,
        verdict: CheckVerdict,
        expected_text: &str,
    ) {
        let list = NetworkList::new(prefix.map(|line| NetworkList::parse_line(line).unwrap()).into_iter().collect());
        let address_info = AdvertisedAddressInfo {
            address: address.parse().unwrap(),
            is_address_configured: is_configured,
            interface: interface.map(|name| LocalAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
                link_state: match name {
                    "docker0" => LinkState::Disconnected,
                    "virbr0" => LinkState::HostInternal,
                    _ => LinkState::External,
                },
            }),
            allowed_networks: Some(&list),
        };
        let finding = evaluate_address(&address_info, Path::new("v; x"), "", "reload", "restart");
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        assert!(finding.message.contains(expected_text), "{finding:?}");
    }

    #[test]
    fn address_check_fails_for_disallowed_or_unassigned_address() {
        assert_finding("192.0.2.1", false, Some("eth0"), None, CheckVerdict::Ok, "192.0.2.1 on eth0, all addresses");
        assert_finding("192.0.2.1", false, Some("eth0"), Some("192.0.2"), CheckVerdict::Ok, "accepted by valid_ips");
        assert_finding("192.0.2.1", false, Some("eth0"), Some("192.0.3"), CheckVerdict::Fail, "is not in 'v; x'");
        assert_finding(
            "172.17.0.1",
            false,
            Some("docker0"),
            None,
            CheckVerdict::Warn,
            "172.17.0.1 is on docker0, which has no",
        );
        assert_finding(
            "192.168.122.1",
            false,
            Some("virbr0"),
            None,
            CheckVerdict::Warn,
            "on virbr0, a bridge for containers",
        );
        assert_finding("192.0.2.1", false, None, None, CheckVerdict::Fail, "no interface of this host has it");
        assert_finding("127.0.0.1", false, Some("lo"), None, CheckVerdict::Warn, "all on loopback");
        assert_finding("127.0.0.3", true, None, None, CheckVerdict::Warn, "configured to use loopback");
        assert_finding("0.0.0.0", false, None, None, CheckVerdict::Skip, "no address is advertised");
    }
}
