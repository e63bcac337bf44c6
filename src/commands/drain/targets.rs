//! Catches mistakes in `drain [HOSTS]... REASON` before any host is changed. Without hosts, the local host is drained,
//! so a host list that is mistaken for the reason would drain the wrong machine.
//!
//! Throughout, `args` are positional arguments as typed, and `hosts` are the names expanded from them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::unknown_host_hint;
use crate::cli::time;
use crate::client::HostTable;
use crate::config::closest_match;
use crate::config::ssh_hosts::SshHost;
use crate::model::parse::excerpt;
use crate::model::parse::hostlist::{self, HostList};
use crate::model::{HostState, HostView};
use crate::scheduler::placement::HostPattern;

/// Words that were meant as subcommands, and the commands that do those jobs.
const WRONG_SUBCOMMAND_HINTS: [(&[&str], &str); 4] = [
    (&["list", "ls", "show", "status"], "peermon drain --list"),
    (&["off", "undo", "clear", "cancel", "resume"], "peermon undrain"),
    (&["all"], "peermon drain \"$(peermon query --fold)\" --reason TEXT"),
    (&["help"], "peermon drain --help"),
];

/// Expands host lists and removes duplicates.
pub(super) fn parse_hosts(args: &[String]) -> Result<Vec<SshHost>, Failure> {
    let host_lists: Result<Vec<HostList<SshHost>>, _> = args.iter().map(|arg| arg.parse()).collect();
    // An invalid host list is probably part of an unquoted reason or time. With a bracket, a mistyped range is more
    // likely, so the hint is omitted.
    let hint = "put quotes around a reason or time that has spaces";
    let hint = if args.iter().any(|arg| arg.contains('[')) { "" } else { hint };
    let mut hosts = HostList::flatten(&host_lists.map_err(|error| Failure::new(Exit::Usage, error, hint))?);

    let mut seen_hosts = BTreeSet::new();
    hosts.retain(|host| seen_hosts.insert(host.clone()));
    Ok(hosts)
}

/// Fails if one of `args` is the second half of an unquoted time, as in `--until tomorrow 08:00`.
pub(super) fn reject_unquoted_time(until: Option<&str>, args: &[String]) -> Result<(), Failure> {
    let Some(until) = until else { return Ok(()) };
    let Some(rest) =
        args.iter().find(|arg| time::parse_future_time(&format!("{until} {arg}")).is_ok() && !arg.trim().is_empty())
    else {
        return Ok(());
    };
    let hint = format!("put quotes around the whole time: --until '{until} {rest}'");
    Err(Failure::new(Exit::Usage, format_args!("'{rest}' looks like a time, not a host or a reason"), hint))
}

/// Fails if `args` may hold the rest of an unquoted reason, as in `--reason swap with node2`.
pub(super) fn reject_unquoted_reason(hosts: &[SshHost], table: &HostTable, args: &[String]) -> Result<(), Failure> {
    let Some(word) = find_stray_word(hosts, table, args) else { return Ok(()) };
    let hint = format!("put quotes around a reason that has spaces; {}", unknown_host_hint(&word, table));
    Err(Failure::new(Exit::Usage, format_args!("unknown host '{word}'"), hint))
}

/// Fails if an argument without digits resembles no known host, such as `except` in `'node[1-3]' except node2`. An
/// unknown name with a digit passes, because it is probably a host that has long been off.
pub(super) fn reject_stray_word(hosts: &[SshHost], table: &HostTable, args: &[String]) -> Result<(), Failure> {
    let words: Vec<String> = args.iter().filter(|arg| !arg.contains(is_digit)).cloned().collect();
    let Some(word) = find_stray_word(hosts, table, &words) else { return Ok(()) };
    let message = format!("unknown host '{word}'; no host was changed");
    Err(Failure::new(Exit::Usage, message, unknown_host_hint(&word, table)))
}

/// The first of `hosts` that is probably an ordinary word: it is a whole argument, and neither is nor resembles a known
/// host.
fn find_stray_word(hosts: &[SshHost], table: &HostTable, args: &[String]) -> Option<String> {
    let names = short_names(table);
    let is_argument = |host: &String| {
        args.iter().any(|arg| arg.trim_end_matches(['.', ',']).eq_ignore_ascii_case(host.trim_end_matches('.')))
    };
    let mut words = hosts.iter().map(SshHost::host).filter(is_argument);
    words.find(|word| find_host(word, table).is_none() && !resembles_host(word, &names))
}

/// The row of `[USER@]HOST`. A live row is preferred, because a host that changed its address has an outdated one too.
pub(super) fn find_host<'a>(target: &str, table: &'a HostTable) -> Option<&'a HostView> {
    let pattern = target.rsplit('@').next()?.parse::<HostPattern>().ok()?;
    let rows = table.hosts.iter().filter(|host| pattern.matches(host));
    rows.min_by_key(|host| (!host.state.is_available(), host.state == HostState::Left))
}

/// Fails if hosts are named, but none is in the table. Also fails if one of them seems to belong to an unquoted reason,
/// such as `new` in `drain lab1 new disk`. `args` is `None` if no reason can be among the arguments.
pub(super) fn check_any_host_known(
    hosts: &[SshHost],
    table: &HostTable,
    args: Option<&[String]>,
) -> Result<(), Failure> {
    let has_stray_word = find_stray_word(hosts, table, args.unwrap_or_default()).is_some();
    if has_stray_word || hosts.iter().all(|host| find_host(&host.host(), table).is_none()) {
        return check_hosts_known(hosts, table, args);
    }
    Ok(())
}

/// Fails if a host is not in the table. `args` is given if the arguments might all be one unquoted reason.
pub(super) fn check_hosts_known(hosts: &[SshHost], table: &HostTable, args: Option<&[String]>) -> Result<(), Failure> {
    let Some(unknown) = hosts.iter().map(SshHost::host).find(|host| find_host(host, table).is_none()) else {
        return Ok(());
    };

    let names = short_names(table);
    let resembles_no_host =
        |host: &SshHost| closest_match(&host.host(), &names).is_none() && !resembles_host(&host.host(), &names);
    let hint = match args {
        Some(args) if hosts.iter().all(resembles_no_host) && !args.iter().any(|arg| arg.contains([' ', '['])) => {
            format!("to drain this host, quote the reason: peermon drain \"{}\"", args.join(" "))
        }
        Some(_) | None => unknown_host_hint(&unknown, table),
    };
    Err(Failure::new(Exit::Usage, format_args!("unknown host '{unknown}'"), hint))
}

/// Fails if the last argument, `reason`, was probably not meant as one. `hosts` are the arguments before it.
pub(super) fn reject_implausible_reason(
    reason: &str,
    hosts: &[SshHost],
    table: Option<&HostTable>,
) -> Result<(), Failure> {
    let reason = reason.trim();
    let usage_error = |message: String, hint: String| Err(Failure::new(Exit::Usage, message, hint));

    if let Some((_, command)) =
        WRONG_SUBCOMMAND_HINTS.iter().find(|(aliases, _)| aliases.contains(&&*reason.to_ascii_lowercase()))
    {
        let hint = format!("did you mean '{command}'? To use the word as the reason, pass --reason {reason}");
        return usage_error(format!("'{reason}' looks like a command, not a reason"), hint);
    }

    if reason.starts_with(is_digit) && time::parse_future_time(reason).is_ok() {
        let hint = "use --until, with quotes around a time that has spaces: --until 'tomorrow 08:00' --reason TEXT";
        return usage_error(format!("'{reason}' looks like a time, not a reason"), hint.to_owned());
    }

    let host_args: Vec<String> = hosts.iter().map(SshHost::host).collect();
    let mut names = table.map(short_names).unwrap_or_default();
    names.extend(host_args.iter().map(String::as_str));
    // Reject a reason that looks like hosts. One that is merely close to a host's name is rejected only if no hosts
    // precede it, because only then would the wrong machine be drained.
    if is_host_list(reason, &names) || (hosts.is_empty() && is_misspelt_host(reason, &names)) {
        if let (Some(table), Ok(hosts_in_reason)) = (table, parse_hosts(&[reason.to_owned()])) {
            check_hosts_known(&hosts_in_reason, table, None).map_err(|failure| Failure {
                message: format!("{} (if this is the reason, use --reason)", failure.message),
                ..failure
            })?;
        }
        let hint = "add one, such as --reason 'new disk'";
        return usage_error(format!("a reason is required to drain '{}'", excerpt(reason)), hint.to_owned());
    }

    // With no hosts, also reject a reason that starts with another host's name: "node2 is hot" is a fine reason on
    // node2, and a mistake on any other host.
    if !hosts.is_empty() {
        return Ok(());
    }
    let Some((first, rest)) = reason.split_once(char::is_whitespace) else { return Ok(()) };
    let first = first.trim_end_matches([',', ':']);
    let is_other_host =
        |name: &String| table.is_some_and(|table| find_host(name, table).is_some_and(|host| host.id != table.own));
    if hostlist::expand(first).is_ok_and(|entries| entries.iter().any(is_other_host)) {
        let hint = format!("did you mean: peermon drain {first} \"{}\"? To drain this host, use --reason", rest.trim());
        return usage_error(format!("the reason starts with '{first}', which is not this host"), hint);
    }
    Ok(())
}

fn short_names(table: &HostTable) -> Vec<&str> {
    table.hosts.iter().map(|host| host.name.short()).collect()
}

/// Whether `text` looks like hosts, such as `node[1-3]`, `a1,b2`, `node1/node2` or `gpu*`. Text with spaces does only
/// if all its entries resemble hosts.
fn is_host_list(text: &str, names: &[&str]) -> bool {
    let entries = hostlist::expand(text).unwrap_or_else(|_| vec![text.to_owned()]);
    if text.replace(", ", ",").contains(char::is_whitespace) {
        return entries.iter().all(|entry| resembles_host(entry, names));
    }

    let has_range = text.split(['[', '{']).skip(1).any(|bracketed| bracketed.starts_with(is_digit));
    let is_numbered_list = entries.len() > 1 && entries.iter().all(|entry| entry.contains(is_digit));
    let is_delimited_host_list = text.split(['-', ';', ':', '/', '+', '&']).all(|part| resembles_host(part, names));
    has_range
        || is_numbered_list
        || is_delimited_host_list
        || text.contains('*')
        || entries.iter().any(|entry| resembles_host(entry, names))
}

/// Whether `text` is a single word that is close to one of `names`.
fn is_misspelt_host(text: &str, names: &[&str]) -> bool {
    !text.contains(char::is_whitespace) && closest_match(short_name(text), names).is_some()
}

/// `word` without `USER@` and the domain.
fn short_name(word: &str) -> &str {
    word.rsplit('@').next().and_then(|host| host.split('.').next()).unwrap_or(word)
}

/// Whether `word` is an address, one of `names`, or one of them with another number or a typo.
fn resembles_host(word: &str, names: &[&str]) -> bool {
    let host = word.rsplit('@').next().unwrap_or(word);
    let short_host_name = short_name(word);
    let strip_digits = |name: &str| name.replace(is_digit, "").trim_end_matches('-').to_ascii_lowercase();
    let resembles_known_name = || {
        closest_match(short_host_name, names).is_some()
            || names.iter().any(|name| strip_digits(name) == strip_digits(short_host_name))
    };

    host.parse::<IpAddr>().is_ok()
        || names.iter().any(|name| name.eq_ignore_ascii_case(short_host_name))
        || (short_host_name.contains(is_digit) && resembles_known_name())
}

fn is_digit(char: char) -> bool {
    char.is_ascii_digit()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drain_reason_equal_to_host_name_is_rejected() {
        let hosts = parse_hosts(&["node3".to_owned(), "gpu1".to_owned()]).unwrap();
        assert!(reject_implausible_reason("gpu", &hosts, None).is_ok());
        assert!(reject_implausible_reason("gpu1", &hosts, None).is_err());
    }

    #[test]
    fn host_lists_are_distinguished_from_drain_reasons() {
        let names = ["node1", "node2", "login"];
        for text in [
            "LOGIN",
            "node1, node2",
            "node1\nnode2",
            "x1,x2",
            "gpu[1-3",
            "node1-4",
            "node1234",
            "root@nod2.lab",
            "node*",
            "10.0.0.9",
            "node1-node4",
            "node2;login",
            "node1/node2",
        ] {
            assert!(is_host_list(text, &names), "{text}");
        }
        for text in
            ["fan", "new disk", "INC12345", "fan, disk", "see ticket [123]", "node1 is hot", "logic", "login-broken"]
        {
            assert!(!is_host_list(text, &names), "{text}");
        }
    }
}
