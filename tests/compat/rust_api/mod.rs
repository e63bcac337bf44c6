//! Code written against the released Rust API. If it stops compiling, fix the library rather than these modules.

mod caller;
mod types;

use crate::host::Host;
use crate::support::kernel::{self, Feature};
use crate::support::wait::eventually;

#[test]
fn released_rust_programs_run() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let host = Host::running();
    let mut client = caller::connect(&host.socket()).unwrap();
    assert_eq!(caller::place_job(&mut client).unwrap(), "node1 fresh rack=7 2 cores");
    // On a busy disk, the daemon may ask for the request to be repeated.
    eventually(|| caller::drain(&mut client, "new disk").map_err(|error| error.to_string()));
    host.wait_for("query --all --json", "new disk");

    let error = caller::connect(&host.path("missing")).unwrap_err();
    assert!(caller::describe(error).ends_with("missing: NotFound"));
}
