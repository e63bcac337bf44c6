//! Manual text of `peermon top`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};
use crate::cmd::query::manual::EXPRESSIONS;

pub const TOP: Page = Page {
    name: "peermon-top",
    description: &[
        "The table of the lab, with bars: load against cores, and memory in use. It shows what the daemon of this host knows, so it costs the other hosts nothing. \
         Where the daemon is away, that stands above its last figures, which grow older.",
        "Where the output is no terminal, and with --once, one picture is printed.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon top", "all machines"),
                ("peermon top --sort gpus --where 'gpus > 0'", "those with GPUs, the free ones first"),
                ("peermon top --once", "one picture and out"),
            ],
        },
        Section {
            title: "KEYS",
            items: &[
                ("arrows, j, k, Page Up, Page Down, Home, End, mouse", "Another host."),
                (
                    "/, \\, F4",
                    "Only hosts where this is so, in the words of --where, or with this in their names; as you type. Escape: all again.",
                ),
                (
                    "B N C M g U A",
                    "Sort: best, name, CPU load, memory, GPUs, users, age; again: the other way round. < > and a click on a heading do it too.",
                ),
                ("Enter", "ssh to the host, and back afterwards."),
                (
                    "Space, w, d",
                    "Tag hosts; write their names into a file; drain them, after a question, a fifth of the lab at most.",
                ),
                (
                    "s, r, ?, q",
                    "All that is known of the host; look again now; help; out. Ctrl-Z stops it, and fg goes on.",
                ),
            ],
        },
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "peermon-show(1)", "smarterSSH(1)"],
};
