//! Manual text of `peermon drain`.

use crate::commands::manual::{CLIENT_FILES, DAEMON_ENVIRONMENT, Page, Section};

pub const DRAIN: Page = Page {
    name: "peermon-drain",
    description: &[
        "A drained host is not chosen for new work. Running jobs and logins are not affected. The drain survives restarts and reboots, \
         and lasts until the --until time or peermon undrain. Reasons longer than 64 characters are shortened, with a warning.",
        "Without --reason, the last argument is the reason. It is rejected if it looks like a host list or a command. Without any \
         arguments, the drained hosts are listed with reason, user, start and expiry.",
        "A host can be drained by root, by the user that runs the daemon, and by members of group peermon-admin. To use that group, \
         create it, add user peermon to it and restart the daemon.",
        "Other hosts are contacted over ssh. A private network needs only your own login; system daemons need root or \
         passwordless sudo. If some hosts fail, the others are still drained, both groups are listed, and the exit status is 1.",
        "A host is also drained while /etc/peermon/drain, /etc/nologin or /run/nologin exists. The first line of /etc/peermon/drain is the reason.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("sudo peermon drain \"new disk\" --until 18:00", "Drain this host until 18:00"),
                ("peermon drain 'node[1-3,7]' --reason exam --until 'tomorrow 08:00'", "Drain four hosts overnight"),
                ("peermon drain --list", "List drained hosts"),
            ],
        },
        DAEMON_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-undrain(1)", "peermon-query(1)"],
};

pub const UNDRAIN: Page = Page {
    name: "peermon-undrain",
    description: &[
        "Ends a drain that was set with peermon-drain(1). A drain caused by a file or a health check lasts until its cause is removed.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("sudo peermon undrain", "Return this host to service"),
            ("peermon undrain 'node[1-3,7]'", "Return four hosts to service"),
        ],
    }],
    see_also: &["peermon-drain(1)"],
};
