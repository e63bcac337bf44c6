//! Manual text of `peermon inventory`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const INVENTORY: Page = Page {
    name: "peermon-inventory",
    description: &[
        "Ansible takes hosts from programs: called as peermon-inventory, by a link, this is one. The groups are state_fresh and other states, offered (work may be \
         sent there), drained, gpu, gpu_free, and label_KEY_VALUE for each label, where what is no letter or digit is _. The variables of a host are its fields \
         (peermon query --fields help), each with peermon_ before it.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("ln -s \"$(command -v peermon)\" peermon-inventory", "once"),
                ("ansible -i peermon-inventory gpu_free -m ping", "all hosts that have a free GPU now"),
                (
                    "ansible-playbook -i peermon-inventory --limit 'offered:!gpu' site.yml",
                    "those without one that take work",
                ),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "ansible(1)"],
};
