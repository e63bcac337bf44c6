//! Manual text of `peermon doctor`.

use crate::commands::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const DOCTOR: Page = Page {
    name: "peermon-doctor",
    description: &[
        "Checks this host, its daemon and its network, and prints one line per check: ok, warn (works but needs \
         attention), FAIL, or skip (could not be checked). Each warning and failure is followed by a suggested \
         fix. Nothing is changed. docs/troubleshooting.md describes the checks.",
        "A run takes about two seconds, during which the daemon contacts its seed hosts and asks three peers to \
         send it a probe. If no daemon is running, the checks that need one are skipped.",
        "Run it as root to see which process holds a port and which firewall chain blocks traffic.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon doctor", "Check this host"),
                ("sudo peermon doctor", "Also identify processes and firewall rules"),
                (
                    "peermon doctor --json | jq '.checks[] | select(.verdict != \"ok\")'",
                    "Print the checks that did not pass, as JSON",
                ),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "No check failed. There may be warnings."),
                ("1", "At least one check failed."),
                ("2", "Usage error."),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)", "peermon-query(1)"],
};
