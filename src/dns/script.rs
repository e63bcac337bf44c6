//! Formats an update as an nsupdate(1) script.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};

use super::message::AddressChange;

/// The nsupdate script that makes the same change at `server`. It omits the key, which `nsupdate -k FILE` supplies.
#[must_use]
pub fn nsupdate_script(change: &AddressChange, server: SocketAddr) -> String {
    let AddressChange { owner, old_addresses, new_addresses, ttl } = change;
    let mut script = format!("server {} {}\nzone {}.\n", server.ip(), server.port(), owner.zone());
    let mut push_line = |text: String| writeln!(script, "{text}").expect("writing to a String cannot fail");

    push_line(format!("prereq nxrrset {owner}. CNAME"));
    for (rtype, is_in_family) in RECORD_TYPES {
        if !old_addresses.iter().any(is_in_family) {
            push_line(format!("prereq nxrrset {owner}. {rtype}"));
        }
        for address in addresses_in_family(old_addresses, is_in_family) {
            push_line(format!("prereq yxrrset {owner}. {rtype} {address}"));
        }
    }

    for (rtype, is_in_family) in RECORD_TYPES {
        if change.addresses().any(is_in_family) {
            push_line(format!("update delete {owner}. {rtype}"));
        }
        for address in addresses_in_family(new_addresses, is_in_family) {
            push_line(format!("update add {owner}. {ttl} {rtype} {address}"));
        }
    }

    push_line("send".to_owned());
    script
}

type FamilyFilter = fn(&IpAddr) -> bool;

const RECORD_TYPES: [(&str, FamilyFilter); 2] = [("A", IpAddr::is_ipv4), ("AAAA", IpAddr::is_ipv6)];

fn addresses_in_family(addresses: &BTreeSet<IpAddr>, is_in_family: FamilyFilter) -> impl Iterator<Item = &IpAddr> {
    addresses.iter().filter(move |address| is_in_family(address))
}
