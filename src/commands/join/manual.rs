//! Manual text of `peermon join`.

use crate::commands::manual::{Page, Section};

pub const JOIN: Page = Page {
    name: "peermon-join",
    description: &[
        "Fetches the cluster key from HOST, where peermon invite must be running. The command prompts for the \
         code; a check digit catches typos before they count as guesses. Avoid CODE@HOST on shared hosts: other \
         users can read the code with ps and use it first.",
        "As root, this configures the system daemon; otherwise, your private daemon. It saves the key, adds seed \
         hosts to machines.txt and sets require_key in peermon.toml. An existing key is replaced only with \
         --replace, or if the running daemon has no seeds and no peers. A running daemon is reloaded; otherwise \
         the command to start one is printed.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon join node1", "Join node1's network with your private daemon"),
                ("sudo peermon join 192.168.7.31", "Join with the system daemon"),
                ("peermon join node1:2288", "Use the port that peermon invite printed"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "The key was saved."),
                ("1", "A key already exists, or a file cannot be written."),
                ("2", "Usage error, or no valid code was entered."),
                ("6", "The code was rejected, or the other host could not prove that it knows the code."),
                ("7", "The host did not respond."),
            ],
        },
        Section {
            title: "FILES",
            items: &[
                ("/etc/peermon/gossip.key, machines.txt, peermon.toml", "Configuration of the system daemon."),
                ("~/.config/peermon/gossip.key, machines.txt, peermon.toml", "Configuration of a private daemon."),
            ],
        },
    ],
    see_also: &["peermon-invite(1)", "peermon-keygen(1)", "peermon-daemon(1)"],
};
