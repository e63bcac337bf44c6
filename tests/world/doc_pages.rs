//! The pages for administrators: docs/admin.md, docs/migration.md, docs/internals/releasing.md. Blocks ```` ```sh ```` are typed one after another on a machine
//! of the page's own, where peermon is not installed yet; ```` ```sh not run ```` needs more than one machine, or a release.

use std::fs;
use std::path::Path;

use crate::machine::{Machine, SOURCE};
use crate::readme::{blocks, check_links, check_mentioned};

pub fn page(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(name)).unwrap()
}

/// Types the page, and checks its links and what it says of commands.
#[track_caller]
fn check_page(name: &str) {
    check_page_after(name, "true")
}

/// The same on a machine where `before` was typed.
#[track_caller]
fn check_page_after(name: &str, before: &str) {
    let text = page(name);
    check_mentioned(&text);
    check_links(&text, Path::new("docs").join(name).parent().unwrap().to_str().unwrap());
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    machine.said(before);
    machine.stand_in("sudo", r#"exec "$@""#);
    // There is no systemd here: who asks it asks the init script.
    machine.stand_in("systemctl", r#"[ "$2" != peermon ] || exec /etc/init.d/peermon "$1""#);
    // Not every tool takes a space in the name of its folder.
    machine.said(&format!("cp -R '{SOURCE}' /mnt/source"));
    let mut run = 0;
    for block in blocks(&text) {
        match block.kind.as_str() {
            "sh" => {
                let typed = block.lines.join("\n");
                machine.said(&format!("set -e; cd /mnt/source; export PEERMON_BINARY=/mnt/peermon\n{typed}"));
                run += 1;
            }
            "sh not run" | "yaml" | "toml" | "text" => {}
            other => panic!("a block of kind '{other}', which nothing checks"),
        }
    }
    assert!(run > 0, "{name} has no executable example");
}

#[test]
fn what_the_page_for_administrators_says_can_be_typed() {
    check_page("admin.md");
}

#[test]
fn what_the_page_on_migration_says_can_be_typed() {
    // One of the machines of its machines.txt: a host whose network leads to none of them is told to nobody.
    let address = "ip address add 130.58.68.76/24 dev lan0";
    check_page_after("migration.md", address);
}

#[test]
fn what_the_page_on_releases_says_can_be_typed() {
    for tool in ["rpmbuild", "dpkg-deb"] {
        if std::process::Command::new(tool).arg("--version").output().is_err() {
            return crate::skip::because(&format!("no {tool} here"));
        }
    }
    check_page("internals/releasing.md");
}

#[test]
fn troubleshooting_examples_run() {
    let install = format!("PEERMON_BINARY=/mnt/peermon '{SOURCE}/install.sh'");
    let wait = "for try in $(seq 100); do peermon query && exit; sleep 0.2; done; exit 1";
    check_page_after("troubleshooting.md", &format!("{install} && {wait}"));
}

#[test]
fn dns_page_has_valid_commands_and_links() {
    let text = page("dns.md");
    // Sample output also starts with the name of the command.
    check_mentioned(&text.replace("peermon dns-update: ", ""));
    check_links(&text, "docs");
}

#[test]
fn user_pages_have_valid_commands() {
    for name in ["quickstart", "user-guide", "integrations", "reference", "performance", "../CHANGELOG"] {
        check_mentioned(&page(&format!("{name}.md")));
    }
}

#[test]
fn all_links_resolve() {
    for folder in ["", "docs", "docs/internals", "packaging/python"] {
        for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "md") {
                check_links(&fs::read_to_string(path).unwrap(), folder);
            }
        }
    }
}

#[test]
fn reference_lists_all_settings_and_fields() {
    let text = page("reference.md");
    let settings = peermon::config::file::FileSettings::keys()
        .map(|(table, key)| if table.is_empty() { key.to_owned() } else { format!("{table}.{key}") });
    let fields = peermon::facts::FIELDS.iter().map(|field| field.name.to_owned());
    let missing: Vec<String> = settings.chain(fields).filter(|name| !text.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "docs/reference.md lacks {missing:?}");
}
