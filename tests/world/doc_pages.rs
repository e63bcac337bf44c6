//! Checks the documentation. On the administrator's pages, ```` ```sh ```` blocks run in order on a fresh machine
//! without peermon. ```` ```bash ```` blocks need several machines or a published release.

use std::fs;
use std::path::Path;

use crate::machine::{Machine, SOURCE};
use crate::readme::{check_links, check_mentioned_commands, code_blocks};

pub fn read_page(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(name)).unwrap()
}

/// Runs the page's examples and checks its links and the commands that it mentions.
#[track_caller]
fn check_page(name: &str) {
    check_page_with_setup(name, "true")
}

/// Like `check_page`, but runs `setup_script` on the machine first.
#[track_caller]
fn check_page_with_setup(name: &str, setup_script: &str) {
    let text = read_page(name);
    check_mentioned_commands(&text);
    check_links(&text, Path::new("docs").join(name).parent().unwrap().to_str().unwrap());
    let Some(machine) = prepare_machine(setup_script) else { return };
    let mut blocks_run = 0;
    for block in code_blocks(&text) {
        match block.kind.as_str() {
            "sh" => {
                run_example(&machine, &block.lines.join("\n"));
                blocks_run += 1;
            }
            // `readme` checks these pages' transcripts in the demo.
            "console" if matches!(name, "admin.md" | "troubleshooting.md") => {}
            "bash" | "yaml" | "toml" | "text" => {}
            other => panic!("unknown kind of code block: '{other}'"),
        }
    }
    assert!(blocks_run > 0, "{name} has no executable example");
}

fn prepare_machine(setup_script: &str) -> Option<Machine> {
    let machine = Machine::new_for_admin("ada")?;
    machine.stdout_of(setup_script);
    machine.install_stub("sudo", r#"exec "$@""#);
    // The machine has no systemd, so `systemctl` forwards to the init script.
    machine.install_stub("systemctl", r#"[ "$2" != peermon ] || exec /etc/init.d/peermon "$1""#);
    // Some tools cannot handle a space in the path of their directory.
    machine.stdout_of(&format!("cp -R '{SOURCE}' /mnt/source"));
    Some(machine)
}

#[track_caller]
fn run_example(machine: &Machine, script: &str) -> String {
    machine.stdout_of(&format!("set -e; cd /mnt/source; export PEERMON_BINARY=/mnt/peermon\n{script}"))
}

#[test]
fn admin_guide_examples_run() {
    check_page("admin.md");
}

#[test]
fn key_rotation_in_man_page_runs() {
    let page = read_page("../packaging/man/src/peermon-keygen.txt");
    let (_, section) = page.split_once("== ROTATING THE KEY\n").unwrap();
    // The indented lines describe the commands.
    let commands: Vec<&str> =
        section.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with(' ')).collect();

    // The rotation keeps its copies in /root.
    let Some(machine) = prepare_machine("mount -t tmpfs -o mode=700 tmpfs /root") else { return };
    run_example(&machine, "sudo ./install.sh");
    let output = run_example(&machine, &commands.join("\n"));
    assert!(output.contains("\"members_lacking_first_key\":0") && output.contains("root:peermon 640"), "{output}");
}

#[test]
fn migration_guide_examples_run() {
    // Use an address from the page's machines.txt, because a host with no route to any seed is not advertised.
    let add_address = "ip address add 130.58.68.76/24 dev lan0";
    check_page_with_setup("migration.md", add_address);
}

#[test]
fn release_guide_examples_run() {
    for tool in ["rpmbuild", "dpkg-deb"] {
        if std::process::Command::new(tool).arg("--version").output().is_err() {
            return crate::skip::because(&format!("{tool} is not installed"));
        }
    }
    check_page("internals/releasing.md");
}

#[test]
fn troubleshooting_examples_run() {
    let install = format!("PEERMON_BINARY=/mnt/peermon '{SOURCE}/install.sh'");
    let wait = "for try in $(seq 100); do peermon query && exit; sleep 0.2; done; exit 1";
    check_page_with_setup("troubleshooting.md", &format!("{install} && {wait}"));
}

#[test]
fn dns_page_has_valid_commands_and_links() {
    let text = read_page("dns.md");
    // Sample output also starts with the name of the command.
    check_mentioned_commands(&text.replace("peermon dns-update: ", ""));
    check_links(&text, "docs");
}

#[test]
fn user_docs_mention_only_valid_commands() {
    for name in [
        "quickstart",
        "gpu-group",
        "teaching-lab",
        "user-guide",
        "jobs",
        "slurm",
        "integrations",
        "monitoring",
        "reference",
        "performance",
        "internals/simulations",
        "../CHANGELOG",
    ] {
        check_mentioned_commands(&read_page(&format!("{name}.md")));
    }
}

#[test]
fn all_links_resolve() {
    for dir in ["", "docs", "docs/internals", "packaging/python", "tests"] {
        for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "md") {
                check_links(&fs::read_to_string(path).unwrap(), dir);
            }
        }
    }
}

#[test]
fn reference_lists_all_settings() {
    let text = read_page("reference.md");
    let settings = peermon::config::file::FileSettings::keys()
        .map(|(table, key)| if table.is_empty() { key.to_owned() } else { format!("{table}.{key}") });
    let missing: Vec<String> = settings.filter(|name| !text.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "docs/reference.md lacks {missing:?}");
}

#[test]
fn query_man_page_lists_all_fields() {
    let text = read_page("../packaging/man/peermon-query.1");
    let fields = peermon::facts::FIELDS.iter().map(|field| field.name);
    let missing: Vec<&str> = fields.filter(|name| !text.contains(&format!("\n\\fB{name}\\fR\n"))).collect();
    assert!(missing.is_empty(), "peermon-query(1) lacks {missing:?}");
}
