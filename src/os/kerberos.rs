//! Reads, exports and renews Kerberos tickets with the programs of MIT Kerberos.
//!
//! Jobs need the user's ticket, for example for ssh or a home directory on NFS. A ticket is stored in a *credential
//! cache*, such as a file or the KCM service, and is issued by the *KDC*.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::Command;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{env, fs};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::clock;
use super::fs::atomic_file;
use super::process::{privileges, tool};

/// Names the credential cache.
pub const CACHE_VAR: &str = "KRB5CCNAME";

/// Decided once, so that a process without a ticket runs `klist` at most once.
static HAS_DEFAULT_CACHE: LazyLock<bool> = LazyLock::new(has_default_cache);

/// `klist` and `kvno` only read a cache, but the server of a KCM cache may have to start first.
const CACHE_TIMEOUT: Duration = Duration::from_secs(15);

/// `kinit` tries each KDC several times.
const RENEWAL_TIMEOUT: Duration = Duration::from_mins(2);

/// When `klist` last timed out, by its arguments. A command looks at its ticket several times, but should wait only once.
static LISTING_TIMEOUTS: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());
const PAUSE_AFTER_TIMEOUT: Duration = Duration::from_secs(60);

/// Parts of the errors with which `klist` reports that there is no cache, as opposed to one that it cannot read.
const NO_CACHE_ERRORS: &[&str] = &[
    "No credentials cache",
    "No ticket file",
    "No such file",
    "not found",
    "does not exist",
    "Key has been revoked",
    "Key has expired",
    "/dev/null",
];

const INSTALL_HINT: &str = "install MIT Kerberos (krb5-user or krb5-workstation)";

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
        if env::var_os(CACHE_VAR).is_some() || *HAS_DEFAULT_CACHE { parse_listing(&list(&[])?) } else { Ok(None) }
    }

    pub fn current() -> Option<Self> {
        Self::try_current().ok()?
    }

    pub fn in_cache(cache: &str) -> Option<Self> {
        parse_listing(&list(&["-c", cache]).ok()?).ok()?
    }

    pub fn is_valid(&self) -> bool {
        clock::wall_seconds() < self.expires_at
    }

    /// Writes the ticket to a new file cache.
    pub fn export(&self, path: &Path) -> io::Result<Self> {
        let cache = file_cache(path);
        // Copy a file cache directly, and any other with `kvno`. `cause` is the message in case the copy cannot be read
        // back.
        let cause = if let Some(file) = self.cache.strip_prefix("FILE:").or_else(|| self.cache.strip_prefix("DIR::")) {
            atomic_file::write_unsynced(path, fs::read(file)?)?;
            "the copy is unreadable".to_owned()
        } else {
            let arguments = ["-q", "-c", &self.cache, "--cached-only", "--out-cache", &cache, &self.service];
            let messages = run("kvno", &arguments, CACHE_TIMEOUT)?;
            let message = messages.lines().next().unwrap_or("kvno failed");
            format!("{message}; before MIT Kerberos 1.19, {CACHE_VAR} must name a FILE cache")
        };

        Self::in_cache(&cache).ok_or_else(|| io::Error::other(format!("cannot copy the cache {}: {cause}", self.cache)))
    }

    /// Asks the KDC to renew the ticket in its cache. The result is the same ticket if the KDC refuses or does not answer.
    pub fn renew(&self) -> io::Result<Self> {
        let messages = run("kinit", &["-R", "-c", &self.cache], RENEWAL_TIMEOUT)?;
        Self::in_cache(&self.cache).ok_or_else(|| io::Error::other(messages))
    }
}

pub fn file_cache(path: &Path) -> String {
    format!("FILE:{}", path.display())
}

/// Says what has become of this process's ticket, if it had one and can no longer use it.
pub fn describe_unusable_ticket() -> Option<&'static str> {
    match KerberosTicket::try_current() {
        Ok(Some(ticket)) => (!ticket.is_valid()).then_some("your Kerberos ticket has expired"),
        Ok(None) => env::var_os(CACHE_VAR).map(|_| "your Kerberos ticket is gone"),
        Err(error) => (error.kind() == ErrorKind::InvalidData).then_some("your Kerberos ticket is unreadable"),
    }
}

/// Whether this user may have a ticket although `KRB5CCNAME` is unset. `klist` runs only if the usual cache file
/// exists, or if the configuration may name another cache.
fn has_default_cache() -> bool {
    let has_file = Path::new(&format!("/tmp/krb5cc_{}", privileges::current_uid())).exists();
    let may_set_cache = |config: String| config.contains("default_ccache_name") || config.contains("include");
    let is_configured =
        env::var_os("KRB5_CONFIG").is_some() || fs::read_to_string("/etc/krb5.conf").is_ok_and(may_set_cache);
    if !has_file && !is_configured {
        return false;
    }

    match list(&[]) {
        // `krbtgt/` is a ticket. `cache type` is in the error for a kind of cache that klist does not know, which may
        // hold one too.
        Ok(listing) => has_file || listing.contains(" krbtgt/") || listing.contains("cache type"),
        Err(error) => has_file || error.kind() == ErrorKind::TimedOut,
    }
}

/// Runs `klist`. After a timeout, the same call fails at once for `PAUSE_AFTER_TIMEOUT`.
fn list(arguments: &[&str]) -> io::Result<String> {
    let key = arguments.concat();
    let mut timeouts = LISTING_TIMEOUTS.lock().unwrap_or_else(PoisonError::into_inner);
    if timeouts.get(&key).is_some_and(|time| time.elapsed() < PAUSE_AFTER_TIMEOUT) {
        return Err(run_error("klist", &tool::timeout_error(CACHE_TIMEOUT)));
    }

    let result = run("klist", arguments, CACHE_TIMEOUT);
    if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut) {
        timeouts.insert(key, Instant::now());
    }
    result
}

/// Returns all that the program prints, and ignores its exit status. The status is not available in a job's supervisor
/// process, where another thread reaps all children.
fn run(program: &str, arguments: &[&str], timeout: Duration) -> io::Result<String> {
    // Conda puts its own build first in the PATH, and that may not support the system's caches.
    let system_program = Path::new("/usr/bin").join(program);
    let mut command = Command::new(if system_program.exists() { &system_program } else { Path::new(program) });
    command.args(arguments).envs([("LC_ALL", "C"), ("TZ", "UTC0")]).env_remove("KRB5_TRACE");
    tool::run_ignoring_status(&mut command, timeout).map_err(|error| run_error(program, &error))
}

fn run_error(program: &str, error: &io::Error) -> io::Error {
    let message = match error.kind() {
        ErrorKind::NotFound => format!("{program} was not found; {INSTALL_HINT}"),
        ErrorKind::TimedOut => format!("{program} {error}"),
        _ => format!("cannot run {program}: {error}"),
    };
    io::Error::new(error.kind(), message)
}

fn parse_listing(listing: &str) -> io::Result<Option<KerberosTicket>> {
    if let Some(ticket) = find_ticket(listing) {
        return Ok(Some(ticket));
    }
    if listing.contains(" krbtgt/") {
        return Err(io::Error::other(format!("klist has an unsupported format, such as Heimdal's; {INSTALL_HINT}")));
    }

    match listing.lines().find_map(|line| line.split_once("klist: ")) {
        Some((_, cause)) if !NO_CACHE_ERRORS.iter().any(|text| cause.contains(text)) => {
            Err(io::Error::new(ErrorKind::InvalidData, format!("klist cannot read the cache ({cause})")))
        }
        _ => Ok(None),
    }
}

/// Finds the ticket-granting ticket in the output of `klist`. Its line has the start, the expiry and the service,
/// separated by two spaces, and the next line may have `renew until TIME`.
fn find_ticket(listing: &str) -> Option<KerberosTicket> {
    let header = |name| listing.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
    let cache = header("Ticket cache: ")?;
    let principal = header("Default principal: ")?;
    let service = format!("krbtgt/{0}@{0}", principal.rsplit_once('@')?.1);

    let mut lines = listing.lines().skip_while(|line| !line.ends_with(&service));
    let mut times = lines.next()?.split("  ").map(parse_time);
    let starts_at = times.next()??;
    let expires_at = times.next()??;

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
        assert_eq!(parse_listing("klist: No credentials cache found\n").unwrap(), None);
        assert!(parse_listing(&LISTING.replace("01/01/70", "Jan 1")).is_err());
    }
}
