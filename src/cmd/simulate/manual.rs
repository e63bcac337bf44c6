//! Manual text of `peermon simulate`.

use crate::cmd::manual::{Page, Section};

pub const SIMULATE: Page = Page {
    name: "peermon-simulate",
    description: &[
        "Runs a lab of any size in virtual time, with this program's own gossip, bytes and sealing, and says what it would be like: what each host sends, how old the figures are, how soon \
         all know of a crash. Nothing is sent, and no daemon is needed. The same options give the same run, datagram by datagram: the last line names it.",
        "The other systems are models written from their papers, which are named in src/sim/rivals; their bytes are counted as if they had this program's reports and sealing. A hundred hosts \
         take some seconds, a thousand some minutes.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("peermon simulate -n 500", "five hundred hosts, for six minutes"),
            ("peermon simulate --loss 10% --kill 10%", "a bad network, and a tenth crashes at once"),
            ("peermon simulate --system peermon,swim,scuttlebutt,paper --plot lab.svg", "beside others, and drawn"),
        ],
    }],
    see_also: &["peermon-demo(1)", "peermon-query(1)"],
};
