//! Works out the destination, options and addresses with which ssh reaches a host.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::command::{LoginSettings, SshCommand, passthrough_args};
use super::effective::{AddressFamily, EffectiveConfig};
use crate::cli::render::names::HostNamingMode;
use crate::model::HostView;
use crate::os::net::probe::ProbeTarget;
use crate::os::net::resolver::PendingNameLookups;

/// If a name does not resolve within this time, the host's advertised address is used.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// How ssh reaches one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// Options that set the host's address and key alias.
    pub options: Vec<OsString>,
    /// The argument after `--`.
    pub destination: String,
    /// The port that ssh uses.
    pub port: u16,
    /// Whether TCP keep-alive is enabled.
    pub keep_alive: bool,
    /// Whether the name resolves to the host, or the ssh configuration maps it.
    pub is_name_verified: bool,
    /// The forwardings configured for a host whose name could not be verified.
    pub forwardings_to_unverified_host: Vec<&'static str>,
    /// The addresses to probe, or why ssh must connect by itself.
    pub probe_addresses: Result<Vec<IpAddr>, String>,
    /// The configuration for this destination and these options, if ssh has been asked for it.
    pub config: Option<EffectiveConfig>,
}

impl Route {
    /// Uses the name if it resolves to an advertised address or ssh_config maps it. Otherwise uses the address, with
    /// the name as host key alias.
    pub fn resolve(login: &LoginSettings, host: &HostView) -> Self {
        let name = host.name.as_str();
        if login.host_naming == HostNamingMode::Addresses {
            return Self::by_address(login, host);
        }

        let lookup = PendingNameLookups::start([name]);
        let effective = effective_config(login, passthrough_args(&login.options), name);
        match effective.mapped_hostname(name).map(str::to_owned) {
            Some(hostname) => {
                let literal_addresses = hostname.parse().ok().map(|address: IpAddr| vec![address.to_canonical()]);
                let addresses = literal_addresses
                    .unwrap_or_else(|| PendingNameLookups::start([hostname]).addresses(LOOKUP_TIMEOUT));
                Self::from_config(login, name, effective, addresses)
            }
            None => Self::by_name(login, host, effective, lookup.addresses(LOOKUP_TIMEOUT)),
        }
    }

    /// The route without a probe. It skips `ssh -G` if the name resolves to the host.
    pub fn without_probing(login: &LoginSettings, host: &HostView) -> Self {
        let name = host.name.as_str();
        let is_advertised = |address: &IpAddr| host.addresses.contains(address);
        if login.host_naming == HostNamingMode::Addresses
            || PendingNameLookups::start([name]).addresses(LOOKUP_TIMEOUT).iter().any(is_advertised)
        {
            let options = if login.host_naming == HostNamingMode::Addresses {
                vec!["-o".into(), host_key_alias_option(name)]
            } else {
                Vec::new()
            };
            let destination =
                if login.host_naming == HostNamingMode::Addresses { host.address.to_string() } else { name.to_owned() };
            let destination = destination_with_user(login, &destination);

            return Self {
                options,
                destination,
                port: 0,
                keep_alive: true,
                is_name_verified: true,
                forwardings_to_unverified_host: Vec::new(),
                probe_addresses: Ok(Vec::new()),
                config: None,
            };
        }

        Self::resolve(login, host)
    }

    /// The target of the probe.
    pub fn probe_target(&self) -> ProbeTarget {
        match &self.probe_addresses {
            Err(_) => ProbeTarget::SkipProbe,
            Ok(addresses) if addresses.is_empty() => ProbeTarget::Unreachable,
            Ok(addresses) => {
                ProbeTarget::Addresses(addresses.iter().map(|address| SocketAddr::new(*address, self.port)).collect())
            }
        }
    }

    fn by_address(login: &LoginSettings, host: &HostView) -> Self {
        let mut options = passthrough_args(&login.options);
        options.extend(["-o".into(), host_key_alias_option(host.name.as_str())]);
        let destination = host.address.to_string();
        let effective = effective_config(login, options, &destination);

        let address = address_in_family(host, effective.family);
        let destination = address.map_or(destination, |address| address.to_string());
        let route = Self::from_config(login, &destination, effective, address.into_iter().collect());
        let config = if address.is_none_or(|address| address == host.address) { route.config } else { None };
        Self { options: vec!["-o".into(), host_key_alias_option(host.name.as_str())], config, ..route }
    }

    fn by_name(login: &LoginSettings, host: &HostView, effective: EffectiveConfig, resolved: Vec<IpAddr>) -> Self {
        let name = host.name.as_str();
        let advertised_addresses: Vec<IpAddr> =
            resolved.into_iter().filter(|address| host.addresses.contains(address)).collect();
        if !advertised_addresses.is_empty() {
            return Self::from_config(login, name, effective, advertised_addresses);
        }

        let address = address_in_family(host, effective.family);
        let host_address = address.unwrap_or(host.address);
        let mut options = vec!["-o".into(), format!("HostName={host_address}").into()];
        if effective.host_key_alias.is_none() {
            options.extend(["-o".into(), host_key_alias_option(name)]);
        }

        let forwardings_to_unverified_host = effective.sensitive_forwardings.clone();
        Self {
            options,
            is_name_verified: false,
            forwardings_to_unverified_host,
            // The address may select other `Match` blocks.
            config: None,
            ..Self::from_config(login, name, effective, address.into_iter().collect())
        }
    }

    fn from_config(
        login: &LoginSettings,
        destination: &str,
        effective: EffectiveConfig,
        addresses: Vec<IpAddr>,
    ) -> Self {
        let EffectiveConfig { port, family, keep_alive, .. } = effective;
        let addresses = addresses.into_iter().filter(|address| family.contains(address)).collect();
        let skip_probe_reason = effective.skip_probe_reason.clone().or_else(|| option_that_prevents_probing(login));
        Self {
            options: Vec::new(),
            destination: destination_with_user(login, destination),
            port,
            keep_alive,
            is_name_verified: true,
            forwardings_to_unverified_host: Vec::new(),
            probe_addresses: skip_probe_reason.map_or(Ok(addresses), Err),
            config: Some(effective),
        }
    }
}

/// Returns the host's first address in `family`, preferring the advertised one.
pub(crate) fn address_in_family(host: &HostView, family: AddressFamily) -> Option<IpAddr> {
    std::iter::once(&host.address).chain(&host.addresses).copied().find(|address| family.contains(address))
}

/// Finds options that rule out a handover: -J conflicts with ProxyCommand, and -O, -G, -Q and -V do not connect.
fn option_that_prevents_probing(login: &LoginSettings) -> Option<String> {
    let is_query_or_control_option = |arg: &OsString| {
        ["-O", "-G", "-Q", "-V"].iter().any(|option| arg.as_encoded_bytes().starts_with(option.as_bytes()))
    };
    let query_or_control_option = login.options.others.iter().find(|arg| is_query_or_control_option(arg));
    let jump = login.options.jump.as_ref().map(|_| "-J requires ssh to connect by itself".to_owned());
    query_or_control_option.map(|arg| format!("ssh {} does not connect", arg.to_string_lossy())).or(jump)
}

fn effective_config(login: &LoginSettings, options: Vec<OsString>, destination: &str) -> EffectiveConfig {
    login.effective_config(&SshCommand::new(&login.program, options, &destination_with_user(login, destination)))
}

fn host_key_alias_option(name: &str) -> OsString {
    format!("HostKeyAlias={name}").into()
}

fn destination_with_user(login: &LoginSettings, destination: &str) -> String {
    login.user.as_ref().map_or_else(|| destination.to_owned(), |user| format!("{user}@{destination}"))
}
