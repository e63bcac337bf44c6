//! Stand-ins for the effects of an NFS home. `tests/site` has a real one.

use crate::machine::Machine;
use crate::support::wait::{ensure, eventually};

#[test]
fn missing_file_is_confirmed_with_its_directory() {
    let Some(machine) = Machine::new("ada") else { return };
    // The first lookup fails, as if it came from the cache.
    let port = machine.stdout_of(
        "mkdir /mnt/nfs && echo 'client.port = 4100' >/mnt/nfs/new.toml &&
         strace -qq -o /mnt/trace -P /mnt/nfs -P /mnt/nfs/new.toml -e trace=openat -e inject=openat:error=ENOENT:when=1 \
             /mnt/peermon settings get --file /mnt/nfs/new.toml client.port",
    );
    assert_eq!(port, "4100\n");
    let opened = machine.stdout_of("head -n 3 /mnt/trace | cut -d '\"' -f 2");
    assert_eq!(opened, "/mnt/nfs/new.toml\n/mnt/nfs\n/mnt/nfs/new.toml\n");
}

#[test]
fn blocked_home_is_reported() {
    let Some(machine) = Machine::new("ada") else { return };
    machine.stdout_of(
        "mkdir -p ~/.config/peermon && mkfifo ~/.config/peermon/peermon.toml && : >/mnt/messages
         /mnt/peermon jobs >/mnt/messages 2>&1 &",
    );
    eventually(|| {
        let messages = machine.stdout_of("cat /mnt/messages");
        ensure(messages.contains("waiting for the file system of /mnt/home of ada"), messages)
    });
}
