//! Works out the destination, options and addresses with which ssh reaches a host.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};

use super::command::{Login, passed_on};
use super::effective::{AddressFamily, Effective};
use super::resolve::Lookup;
use crate::cli::render::names::Naming;
use crate::model::HostView;
use crate::os::net::probe::ProbeTarget;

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
    /// The forwardings configured for a host whose name could not be verified.
    pub forwarded: Vec<&'static str>,
    /// The addresses to probe, or why ssh must connect by itself.
    pub connects: Result<Vec<IpAddr>, String>,
}

impl Route {
    /// Uses the name if it resolves to an advertised address or ssh_config maps it. Otherwise uses the address, with
    /// the name as host key alias.
    pub fn of(login: &Login, host: &HostView) -> Self {
        let name = host.name.as_str();
        if login.naming == Naming::Addresses {
            return Self::by_address(login, host);
        }
        let lookup = Lookup::of(name);
        let effective = Effective::ask(&login.program, &passed_on(&login.options), &with_user(login, name));
        match effective.hostname.clone().filter(|hostname| !hostname.eq_ignore_ascii_case(name)) {
            Some(hostname) => {
                let literal = hostname.parse().ok().map(|address: IpAddr| vec![address.to_canonical()]);
                let addresses = literal.unwrap_or_else(|| Lookup::of(&hostname).addresses());
                Self::with(login, name, effective, addresses)
            }
            None => Self::by_name(login, host, effective, lookup.addresses()),
        }
    }

    /// The route without a probe. It skips `ssh -G` if the name resolves to the host.
    pub fn unprobed(login: &Login, host: &HostView) -> Self {
        let name = host.name.as_str();
        let leads_there = |address: &IpAddr| host.addresses.contains(address);
        if login.naming == Naming::Addresses || Lookup::of(name).addresses().iter().any(leads_there) {
            let options =
                if login.naming == Naming::Addresses { vec!["-o".into(), key_alias(name)] } else { Vec::new() };
            let destination =
                if login.naming == Naming::Addresses { host.address.to_string() } else { name.to_owned() };
            let destination = with_user(login, &destination);
            let (forwarded, connects) = (Vec::new(), Ok(Vec::new()));
            return Self { options, destination, port: 0, keep_alive: true, forwarded, connects };
        }
        Self::of(login, host)
    }

    /// The target of the probe.
    pub fn target(&self) -> ProbeTarget {
        match &self.connects {
            Err(_) => ProbeTarget::Unseen,
            Ok(addresses) if addresses.is_empty() => ProbeTarget::Nowhere,
            Ok(addresses) => {
                ProbeTarget::At(addresses.iter().map(|address| SocketAddr::new(*address, self.port)).collect())
            }
        }
    }

    fn by_address(login: &Login, host: &HostView) -> Self {
        let mut options = passed_on(&login.options);
        options.extend(["-o".into(), key_alias(host.name.as_str())]);
        let destination = host.address.to_string();
        let effective = Effective::ask(&login.program, &options, &with_user(login, &destination));
        let address = address_of(host, effective.family);
        let destination = address.map_or(destination, |address| address.to_string());
        let route = Self::with(login, &destination, effective, address.into_iter().collect());
        Self { options: vec!["-o".into(), key_alias(host.name.as_str())], ..route }
    }

    fn by_name(login: &Login, host: &HostView, effective: Effective, resolved: Vec<IpAddr>) -> Self {
        let name = host.name.as_str();
        let known: Vec<IpAddr> = resolved.into_iter().filter(|address| host.addresses.contains(address)).collect();
        if !known.is_empty() {
            return Self::with(login, name, effective, known);
        }
        let address = address_of(host, effective.family);
        let told = address.unwrap_or(host.address);
        let mut options = vec!["-o".into(), format!("HostName={told}").into()];
        if effective.key_alias.is_none() {
            options.extend(["-o".into(), key_alias(name)]);
        }
        let forwarded = effective.forwarded.clone();
        Self { options, forwarded, ..Self::with(login, name, effective, address.into_iter().collect()) }
    }

    fn with(login: &Login, destination: &str, effective: Effective, addresses: Vec<IpAddr>) -> Self {
        let Effective { port, family, keep_alive, alone, .. } = effective;
        let addresses = addresses.into_iter().filter(|address| family.has(address)).collect();
        let alone = alone.or_else(|| conflicting_option(login));
        Self {
            options: Vec::new(),
            destination: with_user(login, destination),
            port,
            keep_alive,
            forwarded: Vec::new(),
            connects: alone.map_or(Ok(addresses), Err),
        }
    }
}

/// Returns the host's first address in `family`, preferring the advertised one.
pub(crate) fn address_of(host: &HostView, family: AddressFamily) -> Option<IpAddr> {
    std::iter::once(&host.address).chain(&host.addresses).copied().find(|address| family.has(address))
}

/// Finds options that rule out a handover: -J conflicts with ProxyCommand, and -O, -G, -Q and -V do not connect.
fn conflicting_option(login: &Login) -> Option<String> {
    let goes_nowhere = |word: &OsString| {
        ["-O", "-G", "-Q", "-V"].iter().any(|option| word.as_encoded_bytes().starts_with(option.as_bytes()))
    };
    let nowhere = login.options.others.iter().find(|word| goes_nowhere(word));
    let jump = login.options.jump.as_ref().map(|_| "-J requires ssh to connect by itself".to_owned());
    nowhere.map(|word| format!("ssh {} does not connect", word.to_string_lossy())).or(jump)
}

fn key_alias(name: &str) -> OsString {
    format!("HostKeyAlias={name}").into()
}

fn with_user(login: &Login, destination: &str) -> String {
    login.user.as_ref().map_or_else(|| destination.to_owned(), |user| format!("{user}@{destination}"))
}
