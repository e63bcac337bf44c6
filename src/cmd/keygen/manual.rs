//! Manual text of `peermon keygen`.

use crate::cmd::manual::{Page, Section};

pub const KEYGEN: Page = Page {
    name: "peermon-keygen",
    description: &[
        "Who has the key of a network can speak and listen there; nobody else can. The file is made with mode 0600, never in the place of \
         another, and as a whole or not at all; in /etc/peermon it belongs to user peermon, as whom the host's daemon reads it. Every host of the network needs a copy, with a daemon that has read it.",
        "A key is changed without an interruption in three steps, each on all hosts in any order: add the new key to the file, put it \
         first, take the old one out; the daemons read the file again after each. Up to four keys may stand in it.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                (
                    "peermon keygen /etc/peermon/gossip.key",
                    "closes the host's network, once all have it and were restarted",
                ),
                ("peermon keygen ~/.config/peermon/gossip.key", "closes a private network"),
                ("peermon keygen >> gossip.key", "adds a key to a file"),
                (
                    "peermon keygen --check gossip.key new.key",
                    "whether hosts with the one understand hosts with the other",
                ),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[("0", "Done."), ("1", "It cannot be written, or the file exists."), ("2", "Wrong usage.")],
        },
    ],
    see_also: &["peermon-daemon(1)", "peermon-invite(1)", "peermon-join(1)"],
};
