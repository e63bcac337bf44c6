//! Manual text of `peermon upgrade-check`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const UPGRADE_CHECK: Page = Page {
    name: "peermon-upgrade-check",
    description: &[
        "Lists the peermon version of each host, newest first. Exits 0 if all listed hosts run the same version, otherwise 5. \
         The listed versions work together, so you can upgrade the hosts one at a time, in any order.",
        "A host that uses an incompatible gossip protocol cannot join the network and is not listed. If the local daemon \
         has received traffic from such a host since it started, a warning gives the address of the last sender.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon upgrade-check", "Show each host's version"),
                (
                    "peermon upgrade-check --json | jq -r '.versions[1:][].hosts[]'",
                    "List the hosts that need an upgrade",
                ),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-doctor(1)", "peermon-query(1)"],
};
