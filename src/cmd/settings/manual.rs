//! Manual text of `peermon settings`.

use crate::cmd::manual::{Page, Section};

const KEYS: &str = "A KEY is written as in the file, its table before it: gossip.interval, host.labels, log. peermon-daemon(1) lists all.";

const EXIT_STATUS: Section = Section {
    title: "EXIT STATUS",
    items: &[
        ("0", "Done; also where nothing had to be changed."),
        ("1", "The file cannot be written."),
        ("2", "Wrong usage, or a daemon would refuse the file: it says the line, and nothing was changed."),
    ],
};

const FILES: Section = Section {
    title: "FILES",
    items: &[
        (
            "/etc/peermon/peermon.toml",
            "The settings of the host's own network; PEERMON_CONFIG_DIR names another folder.",
        ),
        ("~/.config/peermon/peermon.toml", "With --user."),
    ],
};

const SEE_ALSO: &[&str] = &["peermon-settings(1)", "peermon-daemon(1)"];

pub const SETTINGS: Page = Page {
    name: "peermon-settings",
    description: &[
        "Comments, order and whatever else stands in the file stay as they are. The file is there as a whole at any moment, and what a \
         daemon would refuse is not written. A daemon reads its settings when it starts.",
        KEYS,
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                (
                    "sudo peermon settings set gossip.interval 5",
                    "a report of this host every 5 seconds, from the next start on",
                ),
                ("peermon settings set --user host.labels rack=7 gpu=a100", "a list, for a private network"),
                ("peermon settings get gossip.port", "prints nothing where the default counts"),
                ("peermon settings check --file new.toml", "before it goes to three hundred hosts"),
            ],
        },
        EXIT_STATUS,
        FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)"],
};

pub const SETTINGS_GET: Page = Page {
    name: "peermon-settings-get",
    description: &["Each value of a list has a line of its own; text has no quotes.", KEYS],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};

pub const SETTINGS_SET: Page = Page {
    name: "peermon-settings-set",
    description: &["The value takes the place of the old one, or comes into its table.", KEYS],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};

pub const SETTINGS_CHECK: Page = Page {
    name: "peermon-settings-check",
    description: &[
        "It needs no root and reads this file alone. peermon daemon --check reads the machines, addresses and key too, as the daemon's user.",
    ],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};
