//! Manual text of `peermon invite`.

use crate::commands::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const INVITE: Page = Page {
    name: "peermon-invite",
    description: &[
        "Prints a nine-digit code and waits. Run peermon join on another host and enter the code to give it the \
         cluster key and a list of seed hosts. Each host that joins is printed. The invitation ends when --uses \
         hosts have joined, when it expires, or after three wrong codes.",
        "The code authenticates an encrypted connection (SPAKE2) and is never transmitted. An eavesdropper learns \
         nothing, and each guess has a chance of one in a hundred million. Keep the code private: anyone who has \
         it can join while it is valid. Anyone who can reach the port can cancel the invitation by sending three \
         wrong codes.",
        "You must be able to read the key: as root, as a member of the peermon group, or as the owner of a \
         private network. The command listens on TCP, on the gossip port number (1288) or the next one if that is \
         in use. If a firewall blocks it, copy the key file instead.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon invite", "Invite one host"),
                ("sudo peermon invite --uses 20", "Invite 20 hosts to the system-wide network"),
                ("peermon invite --expire 60", "Make the code valid for one minute"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "All invited hosts joined."),
                ("1", "The key file cannot be used."),
                ("2", "Usage error, the network has no key, or the port is in use."),
                ("3", "No daemon answers."),
                ("5", "The code expired before all hosts joined."),
                ("6", "Three wrong codes were received, or you cannot read the key."),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-join(1)", "peermon-keygen(1)", "peermon-daemon(1)"],
};
