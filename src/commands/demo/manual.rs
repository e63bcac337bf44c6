//! Manual text of `peermon demo`.

use crate::commands::manual::Page;

pub const DEMO: Page = Page {
    name: "peermon-demo",
    description: &[
        "Starts a private network of real daemons on loopback addresses, with simulated hardware and loads. Copy the export \
         line into a second terminal, then try peermon top, peermon gpus and peermon serve. The hosts run no ssh server, so \
         you cannot log in to them, run jobs on them or drain them remotely.",
        "On a terminal, the table is refreshed every second. Otherwise it is printed once, followed by a status line every \
         ten seconds. Ctrl-C, SIGTERM or closing the terminal stops the daemons and removes their files.",
    ],
    sections: &[],
    see_also: &["peermon(1)", "peermon-query(1)"],
};
