//! Decides whether ssh reaches a host by its name or by its address.
//!
//! Any host can claim any name. ssh therefore gets the bare name only if it resolves to that host, or if the user's
//! ssh_config *maps* it with a `HostName`. Otherwise ssh is given the address.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::command::{LoginSettings, SshCommand, passthrough_args};
use super::effective::{AddressFamily, EffectiveConfig, SSH_PORT};
use super::known_names::LastAnswer;
use crate::cli::render::names::HostNamingMode;
use crate::model::{HostName, HostView};
use crate::os::net::probe::ProbeTarget;
use crate::os::net::resolver::PendingNameLookups;

/// If a name does not resolve within this time, the host's advertised address is used.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// What vouches for the name that a host has chosen for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameStatus {
    /// The ssh configuration maps it, or the user has asked for addresses.
    Configured,
    /// It resolves to the host.
    Verified,
    /// It does not resolve now, but an earlier lookup resolved it to the host.
    Remembered,
    /// It resolves to other addresses, or did so when it last resolved.
    Mismatched,
    /// It has no address, and has had none recently.
    Missing,
    /// The name service has not answered in time.
    Unanswered,
}

impl NameStatus {
    /// Why `name` is not verified, if it is not.
    pub fn problem(self, name: &HostName) -> Option<String> {
        match self {
            Self::Configured | Self::Verified => None,
            Self::Remembered => Some(format!("the name {name} does not resolve at present")),
            Self::Mismatched => Some(format!("the name {name} does not resolve to that host")),
            Self::Missing => Some(format!("the name {name} does not resolve")),
            Self::Unanswered => Some(format!("the lookup of {name} got no answer")),
        }
    }
}

/// How ssh reaches one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// Options that set the host's address and key alias.
    pub options: Vec<OsString>,
    /// The argument after `--`.
    pub destination: String,
    /// The port that ssh uses, or 0 if `without_probing` has skipped `ssh -G`.
    pub port: u16,
    pub keep_alive: bool,
    pub name_status: NameStatus,
    /// The forwardings configured for a host whose name could not be verified.
    pub forwardings_to_unverified_host: Vec<&'static str>,
    /// The addresses to probe, or why ssh must connect by itself.
    pub probe_addresses: Result<Vec<IpAddr>, String>,
    /// What the probe reports if there is no address.
    target_without_addresses: ProbeTarget,
    /// The output of `ssh -G` for this destination and these options. It is dropped when either changes.
    pub config: Option<EffectiveConfig>,
}

impl Route {
    pub fn resolve(login: &LoginSettings, host: &HostView) -> Self {
        let name = host.name.as_str();
        if login.host_naming == HostNamingMode::Addresses {
            return Self::by_address(login, host);
        }

        let lookup = PendingNameLookups::start([name]);
        let effective = effective_config(login, passthrough_args(&login.options), name);
        let Some(hostname) = effective.mapped_hostname(name).map(str::to_owned) else {
            return Self::by_name(login, host, effective, finish_lookup(lookup, login, host));
        };

        let answer = match hostname.parse::<IpAddr>() {
            Ok(address) => Some(vec![address.to_canonical()]),
            Err(_) => PendingNameLookups::start([&hostname]).definite_addresses(LOOKUP_TIMEOUT),
        };
        let target_without_addresses = match answer.as_deref() {
            None => ProbeTarget::Unresolved,
            Some([]) => ProbeTarget::UnknownName(hostname),
            Some(_) => ProbeTarget::Unreachable,
        };
        Self { target_without_addresses, ..Self::from_config(login, name, effective, answer.unwrap_or_default()) }
    }

    /// The route without a probe. It skips `ssh -G` if the name resolves to the host.
    pub fn without_probing(login: &LoginSettings, host: &HostView) -> Self {
        let name = host.name.as_str();
        let is_advertised = |address: &IpAddr| host.addresses.contains(address);
        if login.host_naming == HostNamingMode::Addresses
            || finish_lookup(PendingNameLookups::start([name]), login, host).iter().flatten().any(is_advertised)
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
                name_status: if login.host_naming == HostNamingMode::Addresses {
                    NameStatus::Configured
                } else {
                    NameStatus::Verified
                },
                target_without_addresses: ProbeTarget::Unreachable,
                forwardings_to_unverified_host: Vec::new(),
                probe_addresses: Ok(Vec::new()),
                config: None,
            };
        }

        Self::resolve(login, host)
    }

    /// Lets ssh use the host's name instead of its address, because `Match host` blocks and Kerberos need the name.
    /// This is safe only if ssh is handed a connection to that address, and so looks nothing up.
    pub fn keep_name(&mut self) {
        self.options.clear();
        // Keep only the record that `ssh -G` failed.
        self.config.take_if(|config| !config.has_failed);
    }

    pub fn probe_target(&self) -> ProbeTarget {
        match &self.probe_addresses {
            Err(_) => ProbeTarget::SkipProbe,
            Ok(addresses) if addresses.is_empty() => self.target_without_addresses.clone(),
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
        // The configuration was read for the advertised address, so it is dropped if `AddressFamily` selects another.
        let config = if address.is_none_or(|address| address == host.address) { route.config } else { None };
        Self { options: vec!["-o".into(), host_key_alias_option(host.name.as_str())], config, ..route }
    }

    /// The route for a name that ssh_config does not map. `answer` is `None` if the lookup got no answer.
    fn by_name(
        login: &LoginSettings,
        host: &HostView,
        effective: EffectiveConfig,
        answer: Option<Vec<IpAddr>>,
    ) -> Self {
        let name = host.name.as_str();
        let advertised_addresses: Vec<IpAddr> =
            answer.iter().flatten().copied().filter(|address| host.addresses.contains(address)).collect();
        if !advertised_addresses.is_empty() {
            let route = Self::from_config(login, name, effective, advertised_addresses);
            return Self { name_status: NameStatus::Verified, ..route };
        }

        // If the lookup found nothing, use the address to which the name last resolved. No other advertised address
        // will do, because a host can advertise another host's address as its own.
        let last_answer = match (&login.known_names, answer.as_deref()) {
            (Some(names), None | Some([])) => names.last_answer(host),
            _ => None,
        };
        let remembered_address = match &last_answer {
            Some(LastAnswer::Resolved(addresses)) => {
                addresses.iter().copied().find(|address| effective.family.contains(address))
            }
            Some(LastAnswer::Missing) | None => None,
        };
        let name_status = match (answer.as_deref(), last_answer) {
            _ if remembered_address.is_some() => NameStatus::Remembered,
            (Some([_, ..]), _) | (_, Some(LastAnswer::Resolved(_))) => NameStatus::Mismatched,
            (Some([]), _) | (None, Some(LastAnswer::Missing)) => NameStatus::Missing,
            (None, None) => NameStatus::Unanswered,
        };

        let address = remembered_address.or(address_in_family(host, effective.family));
        let host_address = address.unwrap_or(host.address);
        let mut options = vec!["-o".into(), format!("HostName={host_address}").into()];
        if effective.host_key_alias.is_none() {
            // A remembered name with a non-default port has its key under `[NAME]:PORT`, where ssh stored it while the
            // name resolved.
            let has_port = remembered_address.is_some() && effective.port != SSH_PORT;
            let alias = if has_port { format!("[{name}]:{}", effective.port) } else { name.to_owned() };
            options.extend(["-o".into(), host_key_alias_option(&alias)]);
        }

        let forwardings_to_unverified_host = effective.sensitive_forwardings.clone();
        Self {
            options,
            name_status,
            forwardings_to_unverified_host,
            // ssh must be asked again, because the address may select other `Match` blocks. A failed `ssh -G` is
            // remembered, because it may have hidden a `HostName`.
            config: effective.has_failed.then(|| effective.clone()),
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
            name_status: NameStatus::Configured,
            target_without_addresses: ProbeTarget::Unreachable,
            forwardings_to_unverified_host: Vec::new(),
            probe_addresses: skip_probe_reason.map_or(Ok(addresses), Err),
            config: Some(effective),
        }
    }
}

/// Waits for the lookup of the host's name, and remembers its answer for later jobs.
fn finish_lookup(lookup: PendingNameLookups, login: &LoginSettings, host: &HostView) -> Option<Vec<IpAddr>> {
    let answer = lookup.reported_addresses(LOOKUP_TIMEOUT)?;
    if let Some(names) = &login.known_names {
        names.record(host, &answer);
    }
    Some(answer)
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
