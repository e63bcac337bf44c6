//! Manual text for `peermon simulate`.

use crate::commands::manual::{Page, Section};

pub const SIMULATE: Page = Page {
    name: "peermon-simulate",
    description: &[
        "Simulates a cluster in virtual time using peermon's real protocol, encoding and encryption. Reports the \
         traffic per host, the age of the metrics and the time to detect a crash. It needs no daemon and sends no \
         network traffic. The same options always give the same run, identified by its fingerprint.",
        "The other systems are models based on their published descriptions, with peermon's report size and \
         encryption overhead. They do not support --churn or --split. Above 1,000 hosts, only 100 are simulated in \
         full and the rest are traffic generators; faults and other systems are then unavailable. A run takes \
         seconds for 100 hosts and minutes for 1,000.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("peermon simulate -n 500", "Simulate 500 hosts for six minutes"),
            ("peermon simulate --loss 10% --kill 10%", "Crash a tenth of the hosts on a lossy network"),
            (
                "peermon simulate --system peermon,swim,scuttlebutt,paper --plot lab.svg",
                "Compare four protocols and plot the results",
            ),
        ],
    }],
    see_also: &["peermon-demo(1)", "peermon-query(1)"],
};
