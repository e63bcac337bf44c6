//! Manual text of `peermon completions`.

use crate::cmd::manual::{Page, Section};

pub const COMPLETIONS: Page = Page {
    name: "peermon-completions",
    description: &[
        "For a program that was copied or came with pip; install.sh and packages put these files where shells look.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("source <(peermon completions bash)", "in ~/.bashrc; with zsh in ~/.zshrc, below compinit"),
            ("peermon completions fish >~/.config/fish/conf.d/peermon.fish", "fish reads it at its start"),
        ],
    }],
    see_also: &["peermon(1)"],
};
