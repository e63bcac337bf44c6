//! Manual text of `peermon history`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const HISTORY: Page = Page {
    name: "peermon-history",
    description: &[
        "Each daemon remembers the last day of all hosts, since it hears them anyway: what a machine did before it died is known on every other one. Ten minutes are kept look by \
         look, each 5 s; what is older as means and greatest values of five minutes. What was not heard is a gap. It lies in a file for the next daemon; what is missing there a neighbour tells, and its name is shown beside it.",
        "load is the tasks that run or wait, as a share of the cores: above 100 % some wait. [history] hours in peermon.toml (24; 0: none) says how much is kept, people = true keeps how many \
         were logged in too.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon history node7", "its last day, and what happened to it"),
                ("peermon history node7 --since 10m", "each look"),
                ("peermon query --at 03:10", "all hosts as they were"),
                ("peermon history node7 --csv --field load", "for programs"),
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
        "The diary of the lab, as this host's daemon has kept it: who joined, was suspected, left (said goodbye), died, was drained, why, and came back. It looks each 5 s, and keeps the \
         last 2,000 events of the last day, 40 of a host.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[("peermon events", "the last day"), ("peermon events --since 22:00", "tonight")],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-history(1)", "peermon-drain(1)"],
};
