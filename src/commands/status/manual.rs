//! Manual text of `peermon status`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, EXIT_STATUS, Page, Section};

pub const STATUS: Page = Page {
    name: "peermon-status",
    description: &[
        "Prints the status of the local daemon, as peermon query --status does, followed by the hosts in each state. With --json \
         it prints the same object as peermon query --status --json.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[("peermon status", "Check the daemon and see which hosts are drained or down")],
        },
        EXIT_STATUS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "peermon-doctor(1)", "peermon-drain(1)"],
};
