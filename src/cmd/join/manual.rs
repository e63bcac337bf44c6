//! Manual text of `peermon join`.

use crate::cmd::manual::{Page, Section};

pub const JOIN: Page = Page {
    name: "peermon-join",
    description: &[
        "HOST is a machine on which peermon invite waits. The code is asked for; a slip is found before it counts as a guess. A code that is \
         typed before the host, as in CODE@HOST, can be read by every user of this machine (ps) for as long as the command runs, and \
         whoever is quicker joins in its place.",
        "As root it is the host's own daemon that joins, else a private one. The key is written for that daemon alone, the machines are added to \
         its machines file, and peermon.toml says that it does not run without a key. A key that is there already stays, \
         unless --replace is given or no other host is known to have it. A daemon that runs reads all that at once; where none \
         does, the command that starts one is said.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon join node1", "asks for the code; a private network"),
                ("sudo peermon join 192.168.7.31", "the host's own daemon joins"),
                ("peermon join node1:2288", "where peermon invite said another port"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "The key is here."),
                ("1", "There is a key already, or a file cannot be written."),
                ("2", "Wrong usage; no code."),
                ("6", "The code is not taken, or who answers does not know it."),
                ("7", "Nobody answers there."),
            ],
        },
        Section {
            title: "FILES",
            items: &[
                ("/etc/peermon/gossip.key, machines.txt, peermon.toml", "As root."),
                ("~/.config/peermon/gossip.key, machines.txt, peermon.toml", "Of a private network."),
            ],
        },
    ],
    see_also: &["peermon-invite(1)", "peermon-keygen(1)", "peermon-daemon(1)"],
};
