//! Reads and applies the umask and soft resource limits that a job takes to other hosts.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};

use super::frames::ProcessSettings;

impl ProcessSettings {
    /// The settings of this process, which must not have started threads yet.
    pub fn current() -> Self {
        // The mask can be read only by changing it.
        let mask = umask(Mode::all());
        umask(mask);

        let limit = |resource| getrlimit(resource).map_or(u64::MAX, |(soft, _)| soft);
        Self {
            umask: mask.bits(),
            stack: limit(Resource::RLIMIT_STACK),
            open_files: limit(Resource::RLIMIT_NOFILE),
            core: limit(Resource::RLIMIT_CORE),
        }
    }

    /// Changes this process, so that its next child inherits the settings.
    pub(super) fn apply(self) -> nix::Result<()> {
        umask(Mode::from_bits_truncate(self.umask));
        set_soft_limit(Resource::RLIMIT_STACK, self.stack)?;
        set_soft_limit(Resource::RLIMIT_CORE, self.core)?;
        set_soft_limit(Resource::RLIMIT_NOFILE, self.open_files)
    }
}

/// Sets no more than the hard limit.
pub(super) fn set_soft_limit(resource: Resource, limit: u64) -> nix::Result<()> {
    let (_, hard) = getrlimit(resource)?;
    setrlimit(resource, limit.min(hard), hard)
}
