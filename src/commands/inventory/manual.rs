//! Manual text of `peermon inventory`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const INVENTORY: Page = Page {
    name: "peermon-inventory",
    description: &[
        "Prints a dynamic inventory for Ansible. Create a symbolic link to peermon named peermon-inventory and pass it to \
         ansible -i.",
        "These groups always exist: offered (available for work), drained, gpu, gpu_free, state_fresh, state_late, \
         state_suspect, state_left and state_dead. Each label adds a group label_KEY_VALUE, with _ replacing characters \
         other than letters and digits.",
        "Each field (peermon query --fields help) is a host variable with the prefix peermon_. Text is marked so that \
         Ansible does not evaluate it as a template. Keys that start with __ansible are omitted with a warning.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("ln -s \"$(command -v peermon)\" peermon-inventory", "Create the link"),
                ("ansible -i peermon-inventory gpu_free -m ping", "Ping all hosts that have a free GPU"),
                (
                    "ansible-playbook -i peermon-inventory --limit 'offered:!gpu' site.yml",
                    "Run a playbook on the available hosts without a GPU",
                ),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "ansible(1)"],
};
