//! The kernel's units, from the C library.
//!
//! Before Linux 6.4, the equivalents in procfs and rustix read `/proc/self/auxv`. A daemon that protects its memory may not
//! open that file, and they then panic.

use nix::unistd::{SysconfVar, sysconf};

/// The size of a memory page.
#[must_use]
pub fn page_bytes() -> u64 {
    read(SysconfVar::PAGE_SIZE)
}

/// The unit of the CPU times in `/proc`.
#[must_use]
pub fn ticks_per_second() -> u64 {
    read(SysconfVar::CLK_TCK)
}

fn read(variable: SysconfVar) -> u64 {
    let value = sysconf(variable).ok().flatten().and_then(|value| u64::try_from(value).ok());
    value.expect("POSIX requires this variable")
}
