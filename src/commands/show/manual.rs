//! Manual text of `peermon show`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const SHOW: Page = Page {
    name: "peermon-show",
    description: &[
        "Prints a host's state, metrics and GPUs, and its rank or the reason why it is not eligible. Unknown values are omitted.",
        "A down host is shown for as long as the history knows it. If several hosts share the name, all are shown.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon show node7", "Show the details of node7"),
                ("peermon show 192.168.7.31 --json", "Print the host with this address as JSON"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-query(1)"],
};
