//! Support for starting servers, shared with `benches/see.rs`.

use std::net::TcpListener;
use std::process::Child;
use std::time::Duration;

/// Long enough to detect a crashed host while other tests load the machine.
pub const TIMEOUT: Duration = Duration::from_secs(45);

pub fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

/// A process that is killed on drop.
pub struct ChildGuard(pub Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
