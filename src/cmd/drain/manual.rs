//! Manual text of `peermon drain`.

use crate::cmd::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const DRAIN: Page = Page {
    name: "peermon-drain",
    description: &[
        "No tool sends work to a drained host, and all say why; who is logged in there goes on. It stays so when the daemon or the machine is started again.",
        "Root may, whoever the daemon runs as, and group peermon-admin, where you make one with user peermon in it and restart the daemon. Other hosts are reached through ssh, as root or with sudo that asks for no password. Without \
         arguments it lists the hosts that take no work, as sinfo -R does.",
        "Files say it too, until they are gone: /etc/peermon/drain, whose first line is the reason, /etc/nologin and /run/nologin.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("sudo peermon drain \"new disk\" --until 18:00", "this host takes no work until the evening"),
                ("peermon drain node7 node8 \"fan is loud\"", "two others"),
                ("peermon drain", "who takes none, and why"),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-undrain(1)", "peermon-query(1)"],
};

pub const UNDRAIN: Page = Page {
    name: "peermon-undrain",
    description: &["Undoes peermon-drain(1)."],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[("sudo peermon undrain", "this host takes work again"), ("peermon undrain node7 node8", "two others")],
    }],
    see_also: &["peermon-drain(1)"],
};
