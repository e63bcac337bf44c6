//! Manual text of `peermon connect`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, EXIT_STATUS, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const CONNECT: Page = Page {
    name: "peermon-connect",
    description: &[
        "Runs on a gateway as the ProxyCommand of a laptop's ssh. It chooses a host and relays standard input and output to that \
         host's sshd. The laptop needs only OpenSSH, and the gateway needs no private key. peermon-ssh-config-print(1) prints the \
         laptop's configuration. --gpu only filters; it reserves nothing.",
        "Hosts whose sshd does not answer are skipped. The login uses the probe's connection, so it does not trigger sshd's \
         PerSourcePenalties. Port, HostName and AddressFamily in the gateway's ssh configuration apply; proxy settings do not.",
        "For the same options for choosing hosts, you keep one host while any connection is open and for eight hours afterwards, \
         even if it no longer matches the filters. You move if its sshd is unreachable for two seconds or sends no banner for about \
         five. With no connection open, you also move if it is down, drained or otherwise refuses new work. Only a change of host \
         counts as pending load. --new does not affect open connections, and can choose the same host again.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon ssh-config print --via gate.example.edu", "Print a configuration that uses this command."),
                ("peermon connect --mem-free 32G", "Relay to a host with 32 GiB available (in a ProxyCommand)."),
            ],
        },
        Section {
            title: "FILES",
            items: &[(
                "~/.local/state/peermon/sticky-hosts/",
                "Your host for each set of options. If a file is damaged or cannot be written, peermon warns and uses the best host.",
            )],
        },
        EXIT_STATUS,
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
    ],
    see_also: &["peermon-ssh-config(1)", "peermon-ssh(1)", "ssh_config(5)"],
};
