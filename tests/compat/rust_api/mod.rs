//! Code written against each release's Rust API. If it stops compiling, fix the library rather than these modules.

mod release_11a464b;
mod release_3373d26;
mod release_9c0b05fd;
mod release_c744625e;
mod release_e0050a6;

use crate::host::Host;
use crate::support::kernel::{self, Feature};
use crate::support::wait::eventually;

#[test]
fn released_rust_programs_run() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let host = Host::running();
    let mut client = release_e0050a6::connect(&host.socket()).unwrap();
    assert_eq!(release_e0050a6::place_job(&mut client).unwrap(), "node1 fresh rack=7 2 cores");
    // On a busy disk, the daemon may ask for the request to be repeated.
    eventually(|| release_11a464b::drain(&mut client, "new disk").map_err(|error| error.to_string()));
    host.wait_for("query --all --json", "new disk");

    let error = release_e0050a6::connect(&host.path("missing")).unwrap_err();
    assert!(release_e0050a6::describe(error).ends_with("missing: NotFound"));
}
