//! The index of man pages, the top-level page and the sections that pages share. `--help` shows the examples too.

use std::fmt::Write;

/// The parts of a man page that do not come from the argument definitions.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    /// The page name, as in `man peermon-query`.
    pub name: &'static str,
    /// The paragraphs that follow the one-line summary.
    pub description: &'static [&'static str],
    /// The sections after the options.
    pub sections: &'static [Section],
    /// Other pages: name and section.
    pub see_also: &'static [&'static str],
}

/// A titled list of terms.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// The title, in capitals.
    pub title: &'static str,
    /// Terms and their descriptions.
    pub items: &'static [(&'static str, &'static str)],
}

/// Looks up a page by name.
#[must_use]
pub fn page(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}

/// Formats a page's examples for `--help`.
#[must_use]
pub fn examples(name: &str) -> String {
    let sections = page(name).map_or(&[][..], |page| page.sections);
    let mut text = "Examples:".to_owned();
    for (command, description) in
        sections.iter().filter(|section| section.title == "EXAMPLES").flat_map(|section| section.items)
    {
        write!(text, "\n  {command}\n          {description}").expect("writing to a String cannot fail");
    }
    text
}

/// All pages.
pub const PAGES: &[Page] = &[
    PEERMON,
    super::daemon::manual::DAEMON,
    super::query::manual::QUERY,
    super::top::manual::TOP,
    super::status::manual::STATUS,
    super::serve::manual::SERVE,
    super::inventory::manual::INVENTORY,
    super::history::manual::HISTORY,
    super::history::manual::EVENTS,
    super::upgrade_check::manual::UPGRADE_CHECK,
    super::simulate::manual::SIMULATE,
    super::show::manual::SHOW,
    super::gpus::manual::GPUS,
    super::ssh::manual::SSH,
    super::run::manual::RUN,
    super::workers::manual::WORKERS,
    super::ssh_config::manual::SSH_CONFIG,
    super::ssh_config::manual::SSH_CONFIG_INSTALL,
    super::ssh_config::manual::SSH_CONFIG_REMOVE,
    super::ssh_config::manual::SSH_CONFIG_PRINT,
    super::ssh_config::manual::SSH_CONFIG_KEYS,
    super::ssh_config::manual::SSH_CONFIG_FORGET,
    super::connect::manual::CONNECT,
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
        "Every host runs a daemon (peermon-daemon(1)) that measures its load and exchanges metrics with its peers. There is no \
         server or leader. Commands query the daemon on the local host.",
        "When run as smarterSSH or autoMPIgen, in any letter case, the program acts as peermon ssh or peermon mpigen. Options \
         without a command start the daemon, as in peermon -p 1288 -c. peermon list is an alias of peermon query.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon daemon --user --detach", "Start a daemon without root"),
                ("peermon query -n 3 --mem-free 8G", "List the best three hosts with 8 GiB of free memory"),
                ("peermon ssh", "Log in to the best host"),
                ("peermon run --gpu 1 -- python train.py", "Run a job on the next free GPU"),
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
        "peermon-gpus(1)",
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
        ("0", "Success, or the reader closed the output pipe."),
        ("1", "Any other failure, such as a full disk."),
        ("2", "Invalid usage or configuration."),
        ("3", "No daemon answers."),
        ("4", "No host is eligible, or fewer than --min."),
        ("5", "With --strict: fewer hosts than -n."),
        ("6", "Permission denied, or the daemon belongs to an untrusted user."),
        ("7", "The network failed."),
    ],
};

pub(super) const CLIENT_ENVIRONMENT: Section = Section {
    title: "ENVIRONMENT",
    items: &[
        ("PEERMON_CLIENT_PORT", "Default for -p."),
        ("PEERMON_SOCKET", "Default for --socket."),
        ("PEERMON_POLICY", "Default for --policy."),
        ("PEERMON_CONFIG_DIR", "System configuration directory (default /etc/peermon)."),
        ("NO_COLOR", "Disable colour."),
    ],
};

/// The environment of commands that do not select hosts.
pub(super) const DAEMON_ENVIRONMENT: Section = Section {
    title: "ENVIRONMENT",
    items: &[
        ("PEERMON_CLIENT_PORT", "Default for -p."),
        ("PEERMON_SOCKET", "Default for --socket."),
        ("PEERMON_CONFIG_DIR", "System configuration directory (default /etc/peermon)."),
        ("NO_COLOR", "Disable colour."),
    ],
};

pub(super) const CLIENT_FILES: Section = Section {
    title: "FILES",
    items: &[
        (
            "~/.config/peermon/peermon.toml, /etc/peermon/peermon.toml",
            "Settings. The user's file takes precedence. peermon-daemon(1) lists the keys.",
        ),
        (
            "$XDG_RUNTIME_DIR/peermon/PORT.sock, ~/.local/state/peermon/HOST/PORT.sock, /tmp/peermon-UID/PORT.sock, /run/peermon/PORT.sock, 127.0.0.1:PORT",
            "The daemon's sockets for client port PORT (default 1981), in search order. A daemon is trusted only if it runs as \
             root, as the peermon user or as you; any other is reported and skipped. --socket bypasses this check.",
        ),
    ],
};
