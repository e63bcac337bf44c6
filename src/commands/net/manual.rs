//! Manual text of `peermon net`.

use crate::commands::manual::{Page, Section};

/// The overview page.
pub const NET: Page = Page {
    name: "peermon-net",
    description: &[
        "Runs a private peermon network on hosts that you can log in to with ssh. It needs neither root nor an \
         existing installation. Several users can run separate networks on the same hosts.",
        "Your ssh configuration and agent apply. Login must work without prompts (BatchMode): install your key \
         with ssh-copy-id HOST, and connect once to accept each host key.",
        "The daemons run until peermon net down or a reboot. After a reboot, run peermon net up again.",
    ],
    sections: &[EXAMPLES, EXIT_STATUS, ENVIRONMENT, FILES],
    see_also: &[
        "peermon-net-up(1)",
        "peermon-net-status(1)",
        "peermon-net-down(1)",
        "peermon-net-add(1)",
        "peermon-net-logs(1)",
        "peermon-query(1)",
        "ssh(1)",
    ],
};

pub const NET_UP: Page = Page {
    name: "peermon-net-up",
    description: &[
        "Copies the executable to each host that lacks it or has an older version, installs the key and the seed \
         list, and starts a daemon in the background. A daemon with an older version or different ports is \
         replaced; others keep running. The command then waits up to 20 seconds for all daemons to see each other \
         and prints the host table. Hosts that started are saved, so later runs need no arguments.",
        "If a host fails, its error is printed with a hint, and the other hosts still start.",
        "The gossip port is 10000 + (UID modulo 7000) * 3, using your user ID on the first host. Gossip also uses \
         the next port, and clients use the one after that. If any of them is in use on any host, another block \
         of three is chosen. The ports are saved with the network; -p and -l override them.",
    ],
    sections: &[EXAMPLES, EXIT_STATUS, ENVIRONMENT, FILES],
    see_also: &["peermon-net(1)", "peermon-daemon(1)", "ssh(1)"],
};

pub const NET_STATUS: Page = Page {
    name: "peermon-net-status",
    description: &[
        "Prints one line per host with the daemon's state, version, uptime and peer count, or the reason why the \
         host could not be queried.",
    ],
    sections: &[EXIT_STATUS],
    see_also: &["peermon-net(1)"],
};

pub const NET_DOWN: Page = Page {
    name: "peermon-net-down",
    description: &[
        "Stops the daemons that peermon net up started and removes their runtime files, including logs and \
         history. Each daemon is identified by its recorded process ID and start time. If the record is missing, \
         the command stops your daemon on the network's client port, provided that it runs the deployed \
         executable. The executable, key and host list are kept unless you pass --purge, which leaves only an \
         empty lock file.",
        "If you name hosts, only those are stopped, and they are removed from the network.",
    ],
    sections: &[EXIT_STATUS, FILES],
    see_also: &["peermon-net(1)"],
};

pub const NET_ADD: Page = Page {
    name: "peermon-net-add",
    description: &[
        "Works like peermon net up HOST but requires an existing network. Saved hosts that are down are started too.",
    ],
    sections: &[EXIT_STATUS],
    see_also: &["peermon-net-up(1)"],
};

pub const NET_LOGS: Page = Page {
    name: "peermon-net-logs",
    description: &["Fetches the last lines of the daemon's log over ssh."],
    sections: &[EXIT_STATUS],
    see_also: &["peermon-net(1)", "peermon-net-status(1)"],
};

const EXAMPLES: Section = Section {
    title: "EXAMPLES",
    items: &[
        ("peermon net up node1 node2 node3", "Start a network on three hosts"),
        ("peermon net up -f lab.txt -u ada", "Start the hosts listed in lab.txt, logging in as ada"),
        ("peermon net up --ssh-arg -p --ssh-arg 2222 node1", "Use ssh port 2222, now and in later commands"),
        ("peermon net status", "Show which hosts are up"),
        ("peermon net down", "Stop all daemons"),
    ],
};

const EXIT_STATUS: Section = Section {
    title: "EXIT STATUS",
    items: &[
        ("0", "Success on all hosts, or nothing to do."),
        ("1", "Any other failure."),
        ("2", "Usage error, empty host list, or no network yet."),
        ("3", "No daemon is running (status only)."),
        ("5", "ssh reached at least one host, but some hosts failed or cannot see each other."),
        ("7", "ssh reached none of the hosts."),
    ],
};

const ENVIRONMENT: Section = Section {
    title: "ENVIRONMENT",
    items: &[("PEERMON_SSH", "The program to run instead of ssh. Overrides [ssh] program in peermon.toml.")],
};

const FILES: Section = Section {
    title: "FILES",
    items: &[
        (
            "~/.local/share/peermon/net/",
            "Locally: the key and network.json (hosts, ports and ssh arguments). On each host: bin/peermon, \
             peermon/gossip.key, peermon/machines.txt and, if you create it, peermon/peermon.toml. Hosts may \
             share this directory.",
        ),
        (
            "~/.local/state/peermon/HOST/ or /tmp/peermon-UID/",
            "On each host: the daemon's socket, pid file, log and process record (net).",
        ),
    ],
};
