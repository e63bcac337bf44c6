//! Manual text of `peermon keygen`.

use crate::commands::manual::{Page, Section};

pub const KEYGEN: Page = Page {
    name: "peermon-keygen",
    description: &[
        "The cluster key encrypts and authenticates gossip; every host in the network needs a copy. The file is \
         created atomically with mode 0600 and never overwrites an existing file. If root creates the system \
         daemon's key, it gets group peermon and mode 0640 so that the daemon can read it.",
        "A file can hold up to four keys. To rotate a key without downtime, append the new key, then move it to \
         the top, then remove the old key. Complete each step on all hosts and reload their daemons before \
         starting the next.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon keygen /etc/peermon/gossip.key", "Create the key for the system-wide network"),
                ("peermon keygen ~/.config/peermon/gossip.key", "Create the key for a private network"),
                ("peermon keygen >> gossip.key", "Append a new key for rotation"),
                ("peermon keygen --check gossip.key new.key", "Check that two files have a key in common"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "Success."),
                ("1", "The file exists or cannot be written, or --check failed."),
                ("2", "Usage error."),
            ],
        },
    ],
    see_also: &["peermon-daemon(1)", "peermon-invite(1)", "peermon-join(1)"],
};
