//! Manual text of `peermon upgrade-check`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const UPGRADE_CHECK: Page = Page {
    name: "peermon-upgrade-check",
    description: &[
        "Says which hosts run which version, the newest first. Exit code 0: all run the same one; 5: they do not. Versions with the same first number speak with each other, and hand on what \
         they do not understand, so a lab is upgraded host by host, in any order, while it is in use.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon upgrade-check", "who is to be upgraded"),
                ("peermon upgrade-check --json | jq -r '.versions[1:][].hosts[]'", "their names, for a script"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-doctor(1)", "peermon-query(1)"],
};
