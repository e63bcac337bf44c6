//! Manual text of `peermon history`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const HISTORY: Page = Page {
    name: "peermon-history",
    description: &[
        "Every daemon records the last 24 hours of all hosts, so the history of a failed host is available on any other. The last ten \
         minutes have one sample every 5 seconds; older data is kept as five-minute means and maxima. The history is saved across restarts. \
         Periods that the daemon missed are fetched from a peer, which the output names.",
        "Load is the number of running and waiting tasks as a percentage of the cores. In peermon.toml, [history] hours sets the retention \
         (default 24; 0 disables it), and people = true also records the number of logged-in users.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon history node7", "Show the last 24 hours of node7"),
                ("peermon history node7 --since 10m", "Show the last ten minutes in detail"),
                ("peermon query --at 03:10", "Show all hosts as they were at 03:10"),
                ("peermon history node7 --csv --field load", "Export the load as CSV"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-events(1)", "peermon-top(1)"],
};

pub const EVENTS: Page = Page {
    name: "peermon-events",
    description: &[
        "Lists when hosts joined, stopped responding, shut down, died, were drained or returned, as the local daemon observed it. The \
         daemon checks every 5 seconds and keeps up to 2,000 events from the last 24 hours, at most 40 per host.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon events", "List the events of the last 24 hours"),
                ("peermon events --since 22:00", "List the events since 22:00"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-history(1)", "peermon-drain(1)"],
};
