//! Manual text of `peermon ssh-config`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, EXIT_STATUS, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const SSH_CONFIG: Page = Page {
    name: "peermon-ssh-config",
    description: &[
        "Adds an ssh alias, lab by default, that connects to the best host. It works with ssh, scp, sftp, rsync, git and editors that \
         run OpenSSH. While ssh reads its configuration, it runs peermon, which chooses and probes a host as smarterSSH does. The \
         connection is direct, and each host's key is checked under the host's own name. --gpu only filters; it reserves nothing.",
        "If no daemon answers or no host is eligible, peermon prints a message and ssh treats the alias as an ordinary host name.",
        "Each connection can go to a different host. With --sticky, the alias keeps its host as peermon-connect(1) does, which \
         suits editors. A session that reuses the alias's ControlMaster (%n in ControlPath) adds no pending load.",
        "For a laptop without peermon, run print and keys on a gateway instead of install.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon ssh-config install && scp big.tar lab:", "Copy a file to the best host."),
                ("peermon ssh-config install --name bigmem -m", "Add an alias that chooses by available memory."),
                ("peermon ssh-config install --sticky", "Keep the same host across connections."),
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
        "peermon-ssh-config-print(1)",
        "peermon-ssh-config-keys(1)",
        "peermon-ssh-config-forget(1)",
        "peermon-connect(1)",
        "peermon-ssh(1)",
        "ssh(1)",
        "ssh_config(5)",
    ],
};

pub const SSH_CONFIG_INSTALL: Page = Page {
    name: "peermon-ssh-config-install",
    description: &[
        "Adds an ssh alias for the best host. The options are stored and apply to every connection. Install again to change them.",
        "With --sticky, a background process tracks each connection until it closes. If hosts are not probed, as with ProxyJump, an \
         ssh that has moved to the background (-f, ControlPersist) does not count as an open connection.",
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

pub const SSH_CONFIG_PRINT: Page = Page {
    name: "peermon-ssh-config-print",
    description: &[
        "Prints two aliases for a laptop's ~/.ssh/config. NAME reaches your current host through peermon-connect(1), and NAME-new \
         chooses again. A comment gives the command that fetches the host keys.",
        "Run it on the gateway. The output contains your user name, the path of this executable and the daemon's port or socket, \
         so it does not depend on your login profile. ssh uses the first value of each setting, so put the output above any Host * \
         block that sets the same keywords.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("peermon ssh-config print --via ada@gate.example.edu", "Print the alias lab."),
            (
                "peermon ssh-config print --via gate:2222 --name gpu --gpu 1",
                "Print an alias for hosts with a free GPU.",
            ),
        ],
    }],
    see_also: &["peermon-ssh-config-keys(1)", "peermon-connect(1)", "ssh_config(5)"],
};

pub const SSH_CONFIG_KEYS: Page = Page {
    name: "peermon-ssh-config-keys",
    description: &[
        "Prints the contents of a laptop's ~/.ssh/known_hosts.NAME. Run it on the gateway, with the options given to print except \
         --via. It covers each known host that the alias could choose, even if it is busy, drained or down; --gpu does not \
         narrow the list. The alias accepts any listed key.",
        "Keys come only from the files in the gateway's UserKnownHostsFile and GlobalKnownHostsFile, which may be hashed. Matching \
         @cert-authority lines and all @revoked lines are included. A host certificate must list NAME as a principal. \
         KnownHostsCommand and RevokedHostKeys are not read.",
        "If some hosts have no trusted key, it prints the other keys and exits with 5. If no host has one, it exits with 1.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[("peermon ssh-config keys --name big --cores 32", "Print the keys for the alias big.")],
    }],
    see_also: &["peermon-ssh-config-print(1)", "ssh-keygen(1)"],
};

pub const SSH_CONFIG_FORGET: Page = Page {
    name: "peermon-ssh-config-forget",
    description: &[
        "Discards the host that a sticky alias or peermon connect keeps, so that the next connection chooses again. Give the same \
         options for choosing hosts as the alias has. Open connections are not affected.",
    ],
    sections: &[],
    see_also: &["peermon-ssh-config(1)", "peermon-connect(1)"],
};

const SSH_CONFIG_FILES: Section = Section {
    title: "FILES",
    items: &[
        ("~/.ssh/config", "Gets one Include line at the top. Permissions and symbolic links are preserved."),
        ("~/.ssh/config.before-peermon", "A backup of the previous configuration."),
        ("~/.ssh/peermon/NAME.conf", "The configuration of one alias. Install again to change it."),
        ("~/.ssh/peermon/picks/", "Temporary files with the host chosen for each ssh process."),
        ("~/.local/state/peermon/sticky-hosts/", "The hosts of sticky aliases."),
    ],
};
