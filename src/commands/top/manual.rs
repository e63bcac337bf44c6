//! Manual text of `peermon top`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;
use crate::dashboard::tui::screen::KEYS;

pub const TOP: Page = Page {
    name: "peermon-top",
    description: &[
        "Shows a live table of hosts or GPUs. It reads only the local daemon, so it puts no load on other hosts. If the daemon \
         stops responding, the last data stays on screen with a warning. Down hosts are listed while the history knows them.",
        "Bars show what is in use. In the USERS column, @ means that the console is in use. Wide terminals also show the load \
         of the last ten minutes, drain reasons and labels. Free resources in the totals count only available hosts.",
        "With --once, or if the output is not a terminal, one snapshot is printed.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon top --group room", "Show all hosts by room"),
                ("peermon top --view gpus", "Show one row per GPU"),
                ("peermon top --once", "Print one snapshot"),
            ],
        },
        Section { title: "KEYS", items: KEYS },
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "peermon-show(1)", "smarterSSH(1)"],
};
