//! The hint of an updater whose daemon was started by hand and has stopped.

use crate::machine::Machine;

#[test]
fn start_hint_keeps_the_name_server_a_collector() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };

    let outcome = machine.shell("/mnt/peermon dns-update --zone cs.example.edu");
    assert!(outcome.code == Some(3) && outcome.stderr.contains(" --detach -c; "), "{outcome:?}");
}
