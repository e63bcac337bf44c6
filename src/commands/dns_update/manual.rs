//! Manual text of `peermon dns-update`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const DNS_UPDATE: Page = Page {
    name: "peermon-dns-update",
    description: &[
        "Points a DNS name at the best available hosts. Each run ranks the hosts, reads the name's A and AAAA \
         records and, if necessary, replaces them in one atomic update (RFC 2136). Other records are not changed. \
         Run it every minute from a timer or cron on any host with a daemon; on the name server, use a collector \
         (peermon daemon -p 1288 -c).",
        "The name is never left without addresses. It is left unchanged, with exit code 4, if fewer than --min \
         hosts are eligible, or if the daemon is isolated, started less than two intervals ago or has only stale \
         metrics. Each host contributes at most one address per family, preferably the one that it advertises. \
         Collectors and loopback, link-local and multicast addresses are never published.",
        "Hosts report their own addresses, so a host is published only if it has replied from its address or two \
         peers confirm it. The address must also be in valid_ips.txt or on one of this host's networks. Use \
         --only-network to specify other networks, and --explain to see which hosts are excluded.",
        "To avoid constant changes, a published host is replaced only if its cost exceeds its replacement's by \
         more than the policy's tolerance (delta) plus 15% (--hysteresis). With the cpu and mem policies, only \
         the delta applies.",
        "A change is reported in one line on stderr; otherwise nothing is printed. If the same user is already \
         updating the name on this host, the command exits 0. If another host changes the records during a run, \
         the server rejects the update and the command retries once.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                (
                    "peermon dns-update --zone cs.example.edu --n 5",
                    "Point peermon.cs.example.edu at the five best hosts, using the local name server",
                ),
                (
                    "peermon dns-update --zone cs.example.edu --name cslab --key-file /etc/peermon/dns.key",
                    "Update cslab.cs.example.edu with a TSIG key",
                ),
                (
                    "peermon dns-update --zone cs.example.edu --server ns1.example.edu --key-file dns.key --dry-run | nsupdate -k dns.key",
                    "Send the update through nsupdate",
                ),
                (
                    "peermon dns-update --zone cs.example.edu --dry-run --explain",
                    "Preview the update and explain the ranking",
                ),
                (
                    "* * * * * /usr/local/bin/peermon dns-update --zone cs.example.edu --n 5",
                    "Run every minute from a crontab; cron needs the full path",
                ),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "Updated, already up to date, or another run is in progress."),
                ("1", "Repeated conflicts with another updater, or any other failure."),
                (
                    "2",
                    "Invalid usage, settings or key file; the name is a CNAME; or the server returned NOTZONE or \
                     NXDOMAIN.",
                ),
                ("3", "No daemon answers."),
                ("4", "Fewer than --min hosts are eligible, or the daemon's data is unreliable."),
                ("5", "Fewer than -n hosts are eligible (with --strict)."),
                ("6", "The server rejected the request: REFUSED, NOTAUTH, BADKEY, BADSIG or BADTIME."),
                ("7", "The server did not answer, returned SERVFAIL, or sent a reply that could not be verified."),
            ],
        },
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
        Section {
            title: "FILES",
            items: &[
                (
                    "/etc/peermon/peermon.toml, ~/.config/peermon/peermon.toml",
                    "Settings: [dns] zone, name, count, ttl, server, key_file, hysteresis, min.",
                ),
                (
                    "TSIG key file",
                    "The unedited output of tsig-keygen, ddns-confgen, keymgr -t or pdnsutil, or one line \
                     ALGORITHM:NAME:SECRET. It must hold one hmac-sha256, hmac-sha384 or hmac-sha512 key and be \
                     readable only by its owner.",
                ),
                (
                    "$XDG_RUNTIME_DIR/peermon/dns-NAME.lock or ~/.local/state/peermon/HOST/dns-NAME.lock",
                    "Prevents concurrent updates of one name.",
                ),
            ],
        },
    ],
    see_also: &["peermon-query(1)", "peermon-daemon(1)", "nsupdate(1)", "tsig-keygen(8)"],
};
