//! Support for starting servers, shared with `benches/see.rs`.

use std::net::TcpListener;
use std::process::Child;
use std::time::Duration;

/// Long enough to detect a crashed host while other tests load the machine.
pub const SOON: Duration = Duration::from_secs(45);

pub fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

/// A process that is killed on drop.
pub struct Helper(pub Child);

impl Drop for Helper {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
