//! Manual text of `peermon ssh-config`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, EXIT_STATUS, Page, Section};
use crate::cmd::query::manual::EXPRESSIONS;

pub const SSH_CONFIG: Page = Page {
    name: "peermon-ssh-config",
    description: &[
        "Adds an ssh alias, lab by default, that connects to the best host. It works with ssh, scp, sftp, rsync, git and editors that \
         run OpenSSH. While ssh reads its configuration, it runs peermon, which chooses and probes a host as smarterSSH does. The \
         connection is direct, and each host's key is checked under the host's own name. --gpu only filters; it reserves nothing.",
        "If no daemon answers or no host is eligible, peermon prints a message and ssh treats the alias as an ordinary host name.",
        "Each connection can go to a different host. For programs that need the same host every time, enable ControlMaster and use %n \
         in ControlPath.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon ssh-config install && scp big.tar lab:", "Copy a file to the best host."),
                ("peermon ssh-config install --name bigmem -m", "Add an alias that chooses by available memory."),
                ("ssh -G lab | grep -i host", "Show the current choice without connecting."),
                ("peermon ssh-config remove", "Remove all aliases."),
            ],
        },
        SSH_CONFIG_FILES,
        EXIT_STATUS,
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
    ],
    see_also: &[
        "peermon-ssh-config-install(1)",
        "peermon-ssh-config-remove(1)",
        "peermon-ssh(1)",
        "ssh(1)",
        "ssh_config(5)",
    ],
};

pub const SSH_CONFIG_INSTALL: Page = Page {
    name: "peermon-ssh-config-install",
    description: &[
        "Adds an ssh alias for the best host. The options are stored and apply to every connection. Install again to change them.",
    ],
    sections: &[SSH_CONFIG_FILES],
    see_also: &["peermon-ssh-config(1)", "peermon-query(1)"],
};

pub const SSH_CONFIG_REMOVE: Page = Page {
    name: "peermon-ssh-config-remove",
    description: &[
        "Removes aliases. With the last one it removes the Include line, and the backup if ~/.ssh/config is otherwise unchanged.",
    ],
    sections: &[SSH_CONFIG_FILES],
    see_also: &["peermon-ssh-config(1)"],
};

const SSH_CONFIG_FILES: Section = Section {
    title: "FILES",
    items: &[
        ("~/.ssh/config", "Gets one Include line at the top. Permissions and symbolic links are preserved."),
        ("~/.ssh/config.before-peermon", "A backup of the previous configuration."),
        ("~/.ssh/peermon/NAME.conf", "The configuration of one alias. Install again to change it."),
        ("~/.ssh/peermon/picks/", "Temporary files with the host chosen for each ssh process."),
    ],
};
