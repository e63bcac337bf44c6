//! Reads the files that drain a host: the administrator's drain file and the nologin files.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::machine::ThisMachine;
use crate::facts::Drain;
use crate::os::clock;
use crate::os::fs::text_file;

/// A file's message and its age in seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closed {
    file: &'static str,
    reason: String,
    seconds: u64,
}

impl Closed {
    /// Reads the first file that exists. systemd creates the last one during boot and shutdown (nologin(5)).
    pub(super) fn look(machine: &ThisMachine) -> Option<Self> {
        let files = [
            ("peermon/drain", machine.etc.join("peermon/drain")),
            ("/etc/nologin", machine.etc.join("nologin")),
            ("/run/nologin", machine.run.join("nologin")),
        ];
        files.into_iter().find_map(|(file, path)| {
            let since = u64::try_from(fs::metadata(&path).ok()?.mtime()).unwrap_or(0);
            let text = text_file::read(&path).unwrap_or_default();
            let reason = text.lines().find(|line| !line.trim().is_empty()).unwrap_or("closed").to_owned();
            Some(Self { file, reason, seconds: clock::wall_seconds().saturating_sub(since) })
        })
    }

    pub(super) fn as_drain(&self, uptime: Option<u64>) -> Drain {
        Drain::new(self.file, &self.reason, self.seconds, uptime)
    }
}

#[cfg(test)]
mod tests {
    use super::super::machine::Slice;
    use super::*;

    #[test]
    fn a_machine_that_lets_nobody_in_takes_no_work() {
        let root = tempfile::tempdir().unwrap();
        let machine = ThisMachine::at(root.path(), Slice::Host);
        assert_eq!(Closed::look(&machine), None);
        fs::create_dir_all(root.path().join("run")).unwrap();
        fs::create_dir_all(root.path().join("etc/peermon")).unwrap();
        fs::write(root.path().join("run/nologin"), "").unwrap();
        assert_eq!(Closed::look(&machine).unwrap().reason, "closed");
        fs::write(root.path().join("etc/peermon/drain"), "\nnew disk\nmore\n").unwrap();
        let drain = Closed::look(&machine).unwrap().as_drain(None);
        assert_eq!((drain.by.as_str(), drain.reason.as_str()), ("peermon/drain", "new disk"));
    }
}
