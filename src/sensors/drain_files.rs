//! Reads the files that drain a host: the administrator's drain file and the nologin files.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::machine::LocalMachine;
use crate::facts::{Drain, SHUTDOWN_DRAIN_AUTHOR};
use crate::os::clock;
use crate::os::fs::text_file;

/// A file's message and its age in seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainFile {
    file: &'static str,
    reason: String,
    age_seconds: u64,
}

impl DrainFile {
    /// Reads the first file that exists. systemd creates the last one during boot and shutdown (nologin(5)).
    pub(super) fn find(machine: &LocalMachine) -> Option<Self> {
        let files = [
            ("peermon/drain", machine.etc.join("peermon/drain")),
            ("/etc/nologin", machine.etc.join("nologin")),
            (SHUTDOWN_DRAIN_AUTHOR, machine.run.join("nologin")),
        ];
        files.into_iter().find_map(|(file, path)| {
            let modified = u64::try_from(fs::metadata(&path).ok()?.mtime()).unwrap_or(0);
            let text = text_file::read_lossy(&path).unwrap_or_default();
            let reason = text.lines().find(|line| !line.trim().is_empty()).unwrap_or("closed").to_owned();
            Some(Self { file, reason, age_seconds: clock::wall_seconds().saturating_sub(modified) })
        })
    }

    pub(super) fn to_drain(&self, uptime: Option<u64>) -> Drain {
        Drain::new(self.file, &self.reason, self.age_seconds, uptime)
    }
}

#[cfg(test)]
mod tests {
    use super::super::machine::SystemdSlice;
    use super::*;

    #[test]
    fn nologin_or_drain_file_marks_host_as_drained() {
        let root = tempfile::tempdir().unwrap();
        let machine = LocalMachine::new(root.path(), SystemdSlice::Host);
        assert_eq!(DrainFile::find(&machine), None);
        fs::create_dir_all(root.path().join("run")).unwrap();
        fs::create_dir_all(root.path().join("etc/peermon")).unwrap();
        fs::write(root.path().join("run/nologin"), "").unwrap();
        assert_eq!(DrainFile::find(&machine).unwrap().reason, "closed");
        fs::write(root.path().join("etc/peermon/drain"), "\nnew disk\nmore\n").unwrap();
        let drain = DrainFile::find(&machine).unwrap().to_drain(None);
        assert_eq!((drain.author.as_str(), drain.reason.as_str()), ("peermon/drain", "new disk"));
    }

    #[test]
    fn latin1_nologin_keeps_its_message() {
        let root = tempfile::tempdir().unwrap();
        let machine = LocalMachine::new(root.path(), SystemdSlice::Host);
        fs::create_dir_all(root.path().join("etc")).unwrap();
        fs::write(root.path().join("etc/nologin"), b"Wartung bis 14 Uhr\nGr\xfc\xdfe\n").unwrap();
        assert_eq!(DrainFile::find(&machine).unwrap().reason, "Wartung bis 14 Uhr");
    }
}
