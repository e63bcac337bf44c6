//! Reads, exports and renews Kerberos tickets with the programs of MIT Kerberos.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::{env, fs};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::clock;
use super::fs::atomic_file;
use super::process::privileges;

/// Names the credential cache.
pub const CACHE_VAR: &str = "KRB5CCNAME";

/// Decided once, so that a process without a ticket runs `klist` at most once.
static HAS_DEFAULT_CACHE: LazyLock<bool> =
    LazyLock::new(|| may_have_default_cache() && run("klist", &[]).is_ok_and(|listing| listing.contains(" krbtgt/")));

/// A ticket-granting ticket, without its key. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KerberosTicket {
    /// The cache that holds it, as `TYPE:NAME`.
    pub cache: String,
    pub principal: String,
    service: String,
    pub starts_at: u64,
    pub expires_at: u64,
    /// Equal to `expires_at` if it cannot be renewed.
    pub renewable_until: u64,
}

impl KerberosTicket {
    /// The ticket that this process would use, which may have expired. Fails if it seems to have one that cannot be read.
    pub fn try_current() -> io::Result<Option<Self>> {
        if env::var_os(CACHE_VAR).is_some() || *HAS_DEFAULT_CACHE {
            parse_listing(&run("klist", &[])?)
        } else {
            Ok(None)
        }
    }

    pub fn current() -> Option<Self> {
        Self::try_current().ok()?
    }

    pub fn in_cache(cache: &str) -> Option<Self> {
        parse_listing(&run("klist", &["-c", cache]).ok()?).ok()?
    }

    pub fn is_valid(&self) -> bool {
        clock::wall_seconds() < self.expires_at
    }

    /// Writes the ticket to a new file cache.
    pub fn export(&self, path: &Path) -> io::Result<Self> {
        let (cache, mut messages) = (file_cache(path), String::new());
        if let Some(file) = self.cache.strip_prefix("FILE:").or_else(|| self.cache.strip_prefix("DIR::")) {
            atomic_file::write_unsynced(path, fs::read(file)?)?;
        } else {
            messages = run("kvno", &["-q", "-c", &self.cache, "--cached-only", "--out-cache", &cache, &self.service])?;
        }
        let cause = messages.lines().next().unwrap_or("the copy is unreadable");
        Self::in_cache(&cache).ok_or_else(|| io::Error::other(format!("cannot copy the cache {}: {cause}", self.cache)))
    }

    /// Asks the KDC to renew the ticket in its cache. The result is the same ticket if the KDC refuses or does not answer.
    pub fn renew(&self) -> io::Result<Self> {
        let messages = run("kinit", &["-R", "-c", &self.cache])?;
        Self::in_cache(&self.cache).ok_or_else(|| io::Error::other(messages))
    }
}

pub fn file_cache(path: &Path) -> String {
    format!("FILE:{}", path.display())
}

/// Says what has become of this process's ticket, if it had one and can no longer use it.
pub fn describe_unusable_ticket() -> Option<&'static str> {
    match KerberosTicket::try_current().ok()? {
        Some(ticket) => (!ticket.is_valid()).then_some("your Kerberos ticket has expired"),
        None => env::var_os(CACHE_VAR).map(|_| "your Kerberos ticket is gone"),
    }
}

/// Spares hosts that do not use Kerberos from running `klist`.
fn may_have_default_cache() -> bool {
    let may_set_cache = |config: String| config.contains("default_ccache_name") || config.contains("include");
    Path::new(&format!("/tmp/krb5cc_{}", privileges::current_uid())).exists()
        || env::var_os("KRB5_CONFIG").is_some()
        || fs::read_to_string("/etc/krb5.conf").is_ok_and(may_set_cache)
}

/// Returns all that the program prints. Its status is not available in a supervisor, where another thread reaps all children.
fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    // Conda puts its own build first in the PATH, and that may not support the system's caches.
    let system_program = Path::new("/usr/bin").join(program);
    let (mut reader, writer) = io::pipe()?;
    let mut child = Command::new(if system_program.exists() { &system_program } else { Path::new(program) })
        .args(arguments)
        .envs([("LC_ALL", "C"), ("TZ", "UTC0")])
        .env_remove("KRB5_TRACE")
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()
        .map_err(|error| io::Error::other(format!("cannot run {program}: {error}")))?;
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;
    let _ = child.wait();
    Ok(String::from_utf8_lossy(&output).into_owned())
}

fn parse_listing(listing: &str) -> io::Result<Option<KerberosTicket>> {
    match find_ticket(listing) {
        None if listing.contains(" krbtgt/") => Err(io::Error::other("only the klist of MIT Kerberos is supported")),
        ticket => Ok(ticket),
    }
}

fn find_ticket(listing: &str) -> Option<KerberosTicket> {
    let header = |name| listing.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
    let (cache, principal) = (header("Ticket cache: ")?, header("Default principal: ")?);
    let service = format!("krbtgt/{0}@{0}", principal.rsplit_once('@')?.1);
    let mut lines = listing.lines().skip_while(|line| !line.ends_with(&service));
    let mut times = lines.next()?.split("  ").map(parse_time);
    let (starts_at, expires_at) = (times.next()??, times.next()??);
    let limit = lines.next().and_then(|line| parse_time(line.split_once("renew until ")?.1));
    let renewable_until = limit.unwrap_or(0).max(expires_at);
    Some(KerberosTicket { cache, principal, service, starts_at, expires_at, renewable_until })
}

fn parse_time(text: &str) -> Option<u64> {
    let time = Timestamp::strptime("%m/%d/%y %H:%M:%S %z", format!("{} +0000", text.trim())).ok()?;
    time.as_second().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "Ticket cache: KCM:7\nDefault principal: ada@A.TEST\n\n\
        01/01/70 00:00:05  01/01/70 00:00:09  krbtgt/B.TEST@A.TEST\n\trenew until 01/03/70 00:00:00\n\
        01/01/70 00:00:01  01/01/70 00:01:00  krbtgt/A.TEST@A.TEST\n";

    #[test]
    fn times_are_those_of_own_realm() {
        for (rest, limit) in [("", 60), ("\trenew until 01/02/70 00:00:00\n", 86_400)] {
            let ticket = parse_listing(&format!("{LISTING}{rest}")).unwrap().unwrap();
            assert_eq!((ticket.starts_at, ticket.expires_at, ticket.renewable_until), (1, 60, limit));
        }
    }

    #[test]
    fn unknown_format_differs_from_no_ticket() {
        assert_eq!(parse_listing("klist: no cache\n").unwrap(), None);
        assert!(parse_listing(&LISTING.replace("01/01/70", "Jan 1")).is_err());
    }
}
