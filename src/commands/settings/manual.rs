//! Manual text of `peermon settings`.

use crate::commands::manual::{Page, Section};

const KEYS: &str = "KEY is the table and key joined by a dot, such as gossip.interval or host.labels. peermon-daemon(1) lists all settings.";

const EXIT_STATUS: Section = Section {
    title: "EXIT STATUS",
    items: &[
        ("0", "Success, possibly with warnings."),
        ("1", "The file cannot be written."),
        ("2", "Usage error or invalid file. Nothing was changed."),
    ],
};

const FILES: Section = Section {
    title: "FILES",
    items: &[
        ("/etc/peermon/peermon.toml", "System settings. PEERMON_CONFIG_DIR selects another directory."),
        ("~/.config/peermon/peermon.toml", "User settings, selected by --user."),
    ],
};

const SEE_ALSO: &[&str] = &["peermon-settings(1)", "peermon-daemon(1)"];

pub const SETTINGS: Page = Page {
    name: "peermon-settings",
    description: &[
        "Changes keep the comments and layout of the file. The file is replaced atomically, and only if the result is valid. Restart the \
         daemon to apply a change.",
        KEYS,
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("sudo peermon settings set gossip.interval 5", "Report every 5 seconds after the next restart"),
                ("peermon settings set --user host.labels rack=7 gpu=a100", "Set a list in your own settings"),
                ("peermon settings get gossip.port", "Print the port, if the file sets one"),
                ("peermon settings check --file new.toml", "Check a file before deploying it"),
            ],
        },
        EXIT_STATUS,
        FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)"],
};

pub const SETTINGS_GET: Page = Page {
    name: "peermon-settings-get",
    description: &["Strings are printed without quotes, and lists with one element per line.", KEYS],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};

pub const SETTINGS_SET: Page = Page {
    name: "peermon-settings-set",
    description: &["Replaces the value, or adds the key to its table.", KEYS],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};

pub const SETTINGS_CHECK: Page = Page {
    name: "peermon-settings-check",
    description: &[
        "Reports errors, and warns about likely mistakes such as a memory size without a unit. It does not need root. To check the seed hosts, address list and key as well, use peermon daemon --check.",
    ],
    sections: &[EXIT_STATUS, FILES],
    see_also: SEE_ALSO,
};
