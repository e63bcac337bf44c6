//! What the man pages say beyond the options: descriptions, examples, exit codes, files, variables. The examples stand below
//! `--help` too.

use std::fmt::Write;

/// A man page, as far as the parser's definitions do not say it.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    /// As in `man peermon-query`.
    pub name: &'static str,
    /// Paragraphs after the one line that `--help` has.
    pub description: &'static [&'static str],
    /// What follows the options.
    pub sections: &'static [Section],
    /// Other pages: name and section.
    pub see_also: &'static [&'static str],
}

/// A heading and what stands under it.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// In capitals.
    pub title: &'static str,
    /// What is set off, and what is said of it.
    pub items: &'static [(&'static str, &'static str)],
}

/// The page of that name.
#[must_use]
pub fn page(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}

/// The examples of a page, as they stand below `--help`.
#[must_use]
pub fn examples(name: &str) -> String {
    let sections = page(name).map_or(&[][..], |page| page.sections);
    let mut text = "Examples:".to_owned();
    for (command, about) in sections.iter().filter(|section| section.title == "EXAMPLES").flat_map(|found| found.items)
    {
        write!(text, "\n  {command}\n          {about}").expect("a String takes all");
    }
    text
}

/// All pages.
pub const PAGES: &[Page] = &[
    PEERMON,
    super::daemon::manual::DAEMON,
    super::query::manual::QUERY,
    super::top::manual::TOP,
    super::serve::manual::SERVE,
    super::inventory::manual::INVENTORY,
    super::history::manual::HISTORY,
    super::history::manual::EVENTS,
    super::upgrade_check::manual::UPGRADE_CHECK,
    super::simulate::manual::SIMULATE,
    super::show::manual::SHOW,
    super::ssh::manual::SSH,
    super::ssh_config::manual::SSH_CONFIG,
    super::ssh_config::manual::SSH_CONFIG_INSTALL,
    super::ssh_config::manual::SSH_CONFIG_REMOVE,
    super::mpigen::manual::MPIGEN,
    super::dns_update::manual::DNS_UPDATE,
    super::drain::manual::DRAIN,
    super::drain::manual::UNDRAIN,
    super::net::manual::NET,
    super::net::manual::NET_UP,
    super::net::manual::NET_STATUS,
    super::net::manual::NET_DOWN,
    super::net::manual::NET_ADD,
    super::net::manual::NET_LOGS,
    super::settings::manual::SETTINGS,
    super::settings::manual::SETTINGS_GET,
    super::settings::manual::SETTINGS_SET,
    super::settings::manual::SETTINGS_CHECK,
    super::keygen::manual::KEYGEN,
    super::invite::manual::INVITE,
    super::join::manual::JOIN,
    super::doctor::manual::DOCTOR,
    super::completions::manual::COMPLETIONS,
    super::demo::manual::DEMO,
    super::ssh::manual::SMARTER_SSH,
    super::mpigen::manual::AUTO_MPIGEN,
];

const PEERMON: Page = Page {
    name: "peermon",
    description: &[
        "Every host runs a daemon (peermon-daemon(1)). Each daemon measures how busy its own host is, tells the others straight, and \
         keeps a table of what it has heard. There is no server and no leader. Commands ask the daemon of the host that they are \
         typed on.",
        "Called as smarterSSH or autoMPIgen, in any letter case, it is peermon ssh or peermon mpigen. Options without a command, as in \
         peermon -p 1288 -c, are those of the daemon.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon daemon --user", "a private network, as whoever starts it"),
                ("peermon query", "who is there, and who has room"),
                ("ssh $(peermon query -n 1)", "to the best host"),
            ],
        },
        EXIT_STATUS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &[
        "peermon-daemon(1)",
        "peermon-query(1)",
        "peermon-show(1)",
        "peermon-drain(1)",
        "peermon-net(1)",
        "peermon-settings(1)",
        "peermon-keygen(1)",
        "peermon-invite(1)",
        "peermon-join(1)",
        "peermon-doctor(1)",
        "peermon-demo(1)",
        "smarterSSH(1)",
        "autoMPIgen(1)",
    ],
};

pub(super) const EXIT_STATUS: Section = Section {
    title: "EXIT STATUS",
    items: &[
        ("0", "Done. Also where nobody reads the output to its end."),
        ("1", "Any other failure, as a full disk."),
        ("2", "Wrong usage or settings."),
        ("3", "No daemon answers."),
        ("4", "No host is eligible, or fewer than --min."),
        ("5", "With --strict: fewer hosts than -n."),
        ("6", "Refused: what answers belongs to somebody who is not trusted."),
        ("7", "The network failed."),
    ],
};

pub(super) const CLIENT_ENVIRONMENT: Section = Section {
    title: "ENVIRONMENT",
    items: &[
        ("PEERMON_CLIENT_PORT", "As -p."),
        ("PEERMON_SOCKET", "As --socket."),
        ("PEERMON_POLICY", "As --policy."),
        ("PEERMON_CONFIG_DIR", "Where the host's own settings lie, instead of /etc/peermon."),
        ("NO_COLOR", "No colour on terminals."),
    ],
};

/// Of a client that chooses no hosts.
pub(super) const DAEMON_ENVIRONMENT: Section = Section {
    title: "ENVIRONMENT",
    items: &[
        ("PEERMON_CLIENT_PORT", "As -p."),
        ("PEERMON_SOCKET", "As --socket."),
        ("PEERMON_CONFIG_DIR", "Where the host's own settings lie, instead of /etc/peermon."),
        ("NO_COLOR", "No colour on terminals."),
    ],
};

pub(super) const CLIENT_FILES: Section = Section {
    title: "FILES",
    items: &[
        (
            "~/.config/peermon/peermon.toml, /etc/peermon/peermon.toml",
            "Settings; what the first one says counts. peermon-daemon(1) lists the keys.",
        ),
        (
            "$XDG_RUNTIME_DIR/peermon/PORT.sock, ~/.local/state/peermon/HOST/PORT.sock, /tmp/peermon-UID/PORT.sock, /run/peermon/PORT.sock, 127.0.0.1:PORT",
            "Where the daemon of client port PORT (1981) is looked for, in this order. Only one that runs as root, as user peermon or as \
             whoever asks is believed; another one is named and passed over. --socket believes what it is told.",
        ),
    ],
};
