//! The way to one host: what ssh is told of it, and where a connection for ssh would go.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};

use super::command::{Login, passed_on};
use super::effective::{AddressFamily, Effective};
use super::resolve::Lookup;
use crate::model::HostView;
use crate::os::probe::ProbeTarget;
use crate::render::names::Naming;

/// The way to one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Way {
    /// `-o` and the rest that says where the host is, and whose key to expect.
    pub options: Vec<OsString>,
    /// What stands after `--`.
    pub destination: String,
    /// The port that ssh uses.
    pub port: u16,
    /// Whether a connection is to be kept alive.
    pub keep_alive: bool,
    /// What ssh's settings forward to a host of whose name nobody knows but itself: keywords.
    pub forwarded: Vec<&'static str>,
    /// Where a connection would go; or why only ssh itself may make it.
    pub connects: Result<Vec<IpAddr>, String>,
}

impl Way {
    /// To `host`, as ssh's settings have it for that host and the user who was named: by its name, where that leads to an
    /// address that the host tells, or where the user's own settings say where it leads; else by its address, with the keys
    /// that are known of the name.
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

    /// The same where no connection is made: ssh is not asked where the name leads to the host anyway.
    pub fn unseen(login: &Login, host: &HostView) -> Self {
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

    /// What is to be tried.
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
        let way = Self::with(login, &destination, effective, address.into_iter().collect());
        Self { options: vec!["-o".into(), key_alias(host.name.as_str())], ..way }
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
        let alone = alone.or_else(|| typed_alone(login));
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

/// The address of `host` that ssh may use: the one that it advertises, else another of its own.
pub(crate) fn address_of(host: &HostView, family: AddressFamily) -> Option<IpAddr> {
    std::iter::once(&host.address).chain(&host.addresses).copied().find(|address| family.has(address))
}

/// What was typed for ssh with which a connection of ours would not be used: ssh takes no -J beside a ProxyCommand, and
/// with -O, -G, -Q and -V it goes nowhere.
fn typed_alone(login: &Login) -> Option<String> {
    let goes_nowhere = |word: &OsString| {
        ["-O", "-G", "-Q", "-V"].iter().any(|option| word.as_encoded_bytes().starts_with(option.as_bytes()))
    };
    let nowhere = login.options.others.iter().find(|word| goes_nowhere(word));
    let jump = login.options.jump.as_ref().map(|_| "-J is for ssh itself to follow".to_owned());
    nowhere.map(|word| format!("with {} ssh goes nowhere", word.to_string_lossy())).or(jump)
}

fn key_alias(name: &str) -> OsString {
    format!("HostKeyAlias={name}").into()
}

fn with_user(login: &Login, destination: &str) -> String {
    login.user.as_ref().map_or_else(|| destination.to_owned(), |user| format!("{user}@{destination}"))
}
