//! Runs the recipes in docs/integrations.md in a lab of real daemons and real sshds.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::readme::{Block, code_blocks};
use crate::real_ssh::Lab;
use crate::skip;

/// Sets up what the recipes assume: resolvable names, a repository and sudo.
const SETUP_SCRIPT: &str = r#"
printf '127.0.0.1 ada\n127.0.0.2 node1\n127.0.0.3 node2\n127.0.0.4 node3\n' >/tmp/hosts
mount --bind /tmp/hosts /etc/hosts
mkdir -p /tmp/reader
cd /tmp/reader
mkdir -p ~/.parallel
touch ~/.parallel/will-cite
mount -t tmpfs tmpfs /etc/clustershell/groups.conf.d
mount -t tmpfs tmpfs /srv
git init -q --bare /srv/thesis.git
ln -sf /mnt/peermon /mnt/stand-ins/autoMPIgen
printf '#!/bin/sh\nexec "$@"\n' >/mnt/stand-ins/sudo
chmod 755 /mnt/stand-ins/sudo
"#;

const SCRIPT_PREAMBLE: &str =
    "export LC_ALL=C.UTF-8 OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1\ncd /tmp/reader";

fn recipes() -> Vec<Block> {
    code_blocks(&fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/integrations.md")).unwrap())
}

#[test]
fn documented_shell_recipes_run_successfully() {
    for tool in ["rsync", "git", "clush", "ansible", "parallel", "mpirun", "mpiexec.hydra"] {
        if Command::new(tool).arg("--version").output().is_err() {
            return skip::because(&format!("{tool} is not installed"));
        }
    }
    let Some(lab) = Lab::new() else { return };
    lab.stdout_of(SETUP_SCRIPT);
    for block in recipes().iter().filter(|block| block.kind == "sh") {
        let lines = block.lines.join("\n");
        // The sshds share one host name, so each identifies itself in $SERVER.
        let lines = lines.replace("$(hostname)", "$SERVER");
        let lines = if lines.contains("clush") { lines.replace("hostname", "'echo $SERVER'") } else { lines };
        let outcome = lab.shell(&format!("{SCRIPT_PREAMBLE}\nset -e\n{lines}"));
        assert_eq!(outcome.code, Some(0), "{lines}\n{outcome:?}");
        let expected: &[&str] = match lines.split(' ').next().unwrap() {
            "clush" => &["node1: node1", "node2: node2", "node3: node3"],
            "peermon" if lines.contains("parallel") => &["one on node", "four on node"],
            "autoMPIgen" => &["ada\nada\nada\nada\nada\nada\nada\nada\nada\nada\nada\nada\n"],
            "sudo" => &["node1: node1"],
            _ => &[],
        };
        assert!(expected.iter().all(|line| outcome.stdout.contains(line)), "{lines}\n{outcome:?}");
    }
}

#[test]
fn multiplexed_connections_stay_on_one_host() {
    let Some(lab) = Lab::new() else { return };
    let settings = recipes().into_iter().find(|block| block.kind == "ssh_config").unwrap().lines.join("\n");
    lab.stdout_of(&format!("peermon ssh-config install -r\ncat >>~/.ssh/config <<'END'\n{settings}\nEND"));
    // The master connection stays in the background and must not hold this test's pipes open.
    let script = "for n in 1 2 3 4 5 6 7 8; do ssh lab 'echo $SERVER' 2>/dev/null; done; ssh -O exit lab 2>/dev/null";
    let outcome = lab.shell(script);
    assert_eq!(outcome.stdout.lines().count(), 8, "{outcome:?}");
    assert_eq!(outcome.stdout.lines().collect::<BTreeSet<_>>().len(), 1, "{outcome:?}");
}

#[test]
fn jupyterhub_spawner_chooses_eligible_host() {
    let Some(lab) = Lab::new() else { return };
    let page = crate::doc_pages::read_page("integrations.md");
    let expression = page.split('`').find(|code| code.starts_with("PeermonLib()")).unwrap();
    let library = Path::new(crate::machine::SOURCE).join("packaging/python");
    let chosen = lab.stdout_of(&format!(
        "PYTHONPATH='{}' /usr/bin/python3 - <<'END'\nfrom peermonlib import PeermonLib\nprint({expression})\nEND",
        library.display()
    ));
    assert!(["node1\n", "node2\n", "node3\n"].contains(&chosen.as_str()), "{chosen}");
}
