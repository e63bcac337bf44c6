//! Manual text of `peermon show`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const SHOW: Page = Page {
    name: "peermon-show",
    description: &[
        "What the host says of itself, each GPU with a bar of the memory in use, and why it would be chosen now or not. What it does not know is left out.",
        "Several hosts may have one name: each has a page.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon show node7", "all that is known of node7"),
                ("peermon show 192.168.7.31 --json", "the host at that address, for a program"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-query(1)"],
};
