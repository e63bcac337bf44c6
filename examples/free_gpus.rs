//! Lists the available hosts with their free GPUs. To try it without GPUs, use `peermon demo`.
//!
//!     cargo run --example free_gpus
#![allow(clippy::disallowed_macros, reason = "the example prints its results")]

use peermon::client::{Client, ClientError};

pub fn main() -> Result<(), ClientError> {
    let mut table = Client::find()?.hosts()?;
    table.hosts.sort_by_key(|host| host.name.to_string());

    for host in table.hosts.iter().filter(|host| host.is_available()) {
        let Some(gpus) = host.free_gpus() else {
            println!("{}: unknown", host.name);
            continue;
        };

        println!("{}: {} free", host.name, gpus.len());
        for gpu in gpus {
            println!("  GPU {}: {}", gpu.index, gpu.model);
        }
    }
    Ok(())
}
