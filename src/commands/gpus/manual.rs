//! Manual text of `peermon gpus`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const GPUS: Page = Page {
    name: "peermon-gpus",
    description: &[
        "Prints one line per GPU or MIG instance: its host, index, model, used and total memory, utilisation, temperature, state, and how long it has been in that state. Hosts are sorted by name unless an ordering option is given. Hosts that are down are not listed.",
        "USER appears if a host sets share_users = true. WAITING is the number of requests queued at the host; one request can wait at several hosts. NOTE explains why a GPU cannot be used.",
        "The exit status is 4 if no GPU is listed.",
    ],
    sections: &[
        Section {
            title: "STATES",
            items: &[
                ("free", "Idle and not reserved."),
                ("reserved", "Reserved through peermon, whether or not the job is computing."),
                ("busy", "In use without a reservation."),
                ("failed", "The card or its driver returns errors."),
                ("unavailable", "Not configured for compute jobs, or idle on a host that accepts no work."),
                ("unknown", "The driver reports too little to decide."),
            ],
        },
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon gpus", "List all GPUs"),
                ("peermon gpus --free --gpu 24G", "List free GPUs with at least 24 GB"),
                ("peermon gpus node7 --json", "Print the GPUs of node7 as JSON"),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-query(1)", "peermon-ssh(1)"],
};
