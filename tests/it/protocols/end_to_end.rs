//! Three real daemons on loopback, used through `query`, `ssh -i` and `mpigen`. Needs neither root nor packages.

use nix::sys::signal::Signal;

use crate::support::daemon::Host;

/// Starts a host with four cores and a fixed load.
fn start(mut host: Host, name: &str, load: u8) -> Host {
    host.write("proc/loadavg", format!("{load}.00 {load}.00 {load}.00 1/100 1\n"));
    host.write("proc/cpuinfo", "processor : 0\n".repeat(4));
    host.start(name);
    host
}

#[test]
fn host_selection_ranks_by_load_and_excludes_crashed_host() {
    let seed = Host::new();
    let address = seed.address;
    let seed = start(seed.with_seed(address), "node1", 20);
    let idle = start(Host::new().with_seed(address), "node2", 0);
    let busy = start(Host::new().with_seed(address), "node3", 60);
    let wait_for = |arguments, expected: &str| busy.wait_until(arguments, |stdout| stdout == expected);
    wait_for("query -c", "node2\nnode1\nnode3\n");
    wait_for("ssh -i -c -n 2", "node2\nnode1\n");
    wait_for("mpigen -c -I -n 2 -s 1 -", &format!("{} slots=1\n{} slots=1\n", idle.address, seed.address));
    idle.signal(Signal::SIGKILL);
    wait_for("query -c", "node1\nnode3\n");
}
