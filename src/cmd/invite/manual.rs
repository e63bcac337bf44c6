//! Manual text of `peermon invite`.

use crate::cmd::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const INVITE: Page = Page {
    name: "peermon-invite",
    description: &[
        "Prints a code of nine digits, and waits. Who types peermon join and that code on another machine gets the network's key there, and a \
         few machines to start from. It ends when as many machines have come as were expected, after ten minutes, or after three \
         wrong codes; a line says of each machine that it has joined.",
        "Neither the code nor the key goes over the network: whoever listens, or stands between, learns nothing (SPAKE2), and may guess \
         once in a hundred million. Who knows the code while it is good can join, so it is told to one person. Whoever can reach the port can \
         end an invitation with three wrong codes, and gets nothing by it.",
        "It reads the key as whoever types it: root, the user of a private network, or a member of group peermon. The others come over TCP, to \
         the port that has the number of the gossip's (1288) or the one above it; the line to type says it where it is another one. \
         Where a firewall is in the way, the key file can be copied instead.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon invite", "for one machine, within ten minutes"),
                ("sudo peermon invite --uses 20", "for twenty, in the host's own network"),
                ("peermon invite --expire 60", "for a minute"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "All machines that were expected have joined."),
                ("1", "The key file cannot be used."),
                ("2", "Wrong usage; the network has no key; the port is taken."),
                ("3", "No daemon answers."),
                ("5", "The time is over, and fewer came."),
                ("6", "Three wrong codes came; or the key is not for whoever types this."),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-join(1)", "peermon-keygen(1)", "peermon-daemon(1)"],
};
