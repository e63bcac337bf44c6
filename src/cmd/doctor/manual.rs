//! Manual text of `peermon doctor`.

use crate::cmd::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const DOCTOR: Page = Page {
    name: "peermon-doctor",
    description: &[
        "Thirteen checks of this host, its daemon and its network, a line each: ok, warn (it works, and somebody should look at it), \
         FAIL, or skip (it could not be looked at, and another line says why). Below a line that is not well stands how to fix it. \
         docs/doctor.md says of each check what it looks at.",
        "It takes two seconds: the daemon asks three peers to send it something from their side, and says hello to the machines of \
         its machines file. Without a daemon it looks at all that can be looked at then.",
        "As root it sees more: whose process has a port, and which firewall rule is in the way.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon doctor", "what is wrong here"),
                ("sudo peermon doctor", "the same, with the names of processes and firewall rules"),
                ("peermon doctor --json | jq '.checks[] | select(.verdict != \"ok\")'", "for a monitoring system"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "No check failed; some may warn."),
                ("1", "A check failed, as where no daemon answers."),
                ("2", "Wrong usage."),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)", "peermon-query(1)"],
};
