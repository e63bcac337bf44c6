//! Manual text of `peermon completions`.

use crate::commands::manual::{Page, Section};

pub const COMPLETIONS: Page = Page {
    name: "peermon-completions",
    description: &[
        "Use this command if you copied the program or installed it with pip. install.sh and the packages already install completions.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            (
                "source <(peermon completions bash)",
                "Add this to ~/.bashrc; for zsh, add the equivalent to ~/.zshrc after compinit",
            ),
            ("peermon completions fish >~/.config/fish/conf.d/peermon.fish", "Install completions for fish"),
        ],
    }],
    see_also: &["peermon(1)"],
};
