//! Errors of DNS queries and updates.

use std::net::SocketAddr;

/// Why a query or update failed. There is one variant for each distinct remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DnsError {
    /// The server's name does not resolve.
    #[error("the server's name '{name}' does not resolve ({reason})")]
    UnresolvedServerName {
        /// The name as given.
        name: String,
        /// The resolver's error.
        reason: String,
    },
    /// No response arrived.
    #[error("no answer from {server} ({reason})")]
    NoAnswer {
        /// The last server tried.
        server: SocketAddr,
        /// How it failed.
        reason: String,
    },
    /// Responses arrived, but none could be verified.
    #[error("cannot verify the reply from {server}: {reason}")]
    UnverifiableReply {
        /// Their source address.
        server: SocketAddr,
        /// What is wrong with it.
        reason: String,
    },
    /// The response is an unsigned error: either the server cannot sign it, or it is forged.
    #[error("{server} returned {code} without a signature; it may not have the key")]
    Unsigned {
        /// The server.
        server: SocketAddr,
        /// The code's name.
        code: String,
    },
    /// The response was truncated, and the retry over TCP failed.
    #[error("{server} truncated its reply, and the retry over TCP failed ({reason})")]
    Truncated {
        /// The server.
        server: SocketAddr,
        /// How TCP failed.
        reason: String,
    },
    /// The request is too large for UDP, and TCP failed.
    #[error("cannot send a message of {bytes} bytes to {server} over TCP ({reason})")]
    TcpFailed {
        /// The server.
        server: SocketAddr,
        /// The size of the request.
        bytes: usize,
        /// How TCP failed.
        reason: String,
    },
    /// REFUSED or NOTIMP.
    #[error("{server} rejected the request ({code})")]
    Refused {
        /// The server.
        server: SocketAddr,
        /// The response code.
        code: &'static str,
    },
    /// NOTAUTH without a TSIG error.
    #[error("{server} is not authoritative for the zone {zone} (NOTAUTH)")]
    NotAuthoritative {
        /// The server.
        server: SocketAddr,
        /// The zone.
        zone: String,
    },
    /// The name or one of its ancestors is the apex of a child zone.
    #[error("{child_zone} is delegated, so {name} is not in the zone {zone}")]
    Delegated {
        /// The name.
        name: String,
        /// The zone that was specified.
        zone: String,
        /// The zone below it that contains the name.
        child_zone: String,
    },
    /// The server keeps the name in another zone. It then answers queries, but an update fails or has no effect.
    #[error("{server} has {name} in the zone {actual_zone}, not {zone}")]
    WrongZone {
        /// The server.
        server: SocketAddr,
        /// The name.
        name: String,
        /// The zone that was specified.
        zone: String,
        /// The zone that contains the name.
        actual_zone: String,
    },
    /// BADKEY
    #[error("{server} does not know the key '{key}' (BADKEY)")]
    BadKey {
        /// The server.
        server: SocketAddr,
        /// The key's name.
        key: String,
    },
    /// BADSIG
    #[error("{server} has a different secret for the key '{key}' (BADSIG)")]
    BadSignature {
        /// The server.
        server: SocketAddr,
        /// The key's name.
        key: String,
    },
    /// BADTIME
    #[error("the clock of {server} is {} s {} this one (BADTIME)", .server_clock_skew_seconds.unsigned_abs(), if *.server_clock_skew_seconds < 0 { "behind" } else { "ahead of" })]
    BadTime {
        /// The server.
        server: SocketAddr,
        /// How many seconds the server's clock is ahead; negative if it is behind.
        server_clock_skew_seconds: i64,
    },
    /// NOTZONE
    #[error("{server} reports that the name is not in the zone {zone} (NOTZONE)")]
    NotZone {
        /// The server.
        server: SocketAddr,
        /// The zone.
        zone: String,
    },
    /// NXDOMAIN as the answer to an update.
    #[error("{server} reports that the name does not exist (NXDOMAIN)")]
    NoSuchName {
        /// The server.
        server: SocketAddr,
    },
    /// SERVFAIL
    #[error("{server} reported a server failure (SERVFAIL)")]
    ServerFailed {
        /// The server.
        server: SocketAddr,
    },
    /// Any other code.
    #[error("{server} returned {code}")]
    Other {
        /// The server.
        server: SocketAddr,
        /// The code's name.
        code: String,
    },
    /// The name is an alias.
    #[error("{name} is an alias (CNAME) for {target}")]
    Alias {
        /// The name.
        name: String,
        /// The alias's target.
        target: String,
    },
    /// An ancestor of the name has a DNAME record, which redirects its whole subtree.
    #[error("{name} is under {dname_owner}, which is an alias (DNAME) for {target}")]
    BelowDname {
        /// The name.
        name: String,
        /// The owner of the DNAME record.
        dname_owner: String,
        /// Its target.
        target: String,
    },
    /// The addresses do not fit in one message.
    #[error("the addresses of {0} do not fit in one DNS message")]
    TooLarge(String),
}
