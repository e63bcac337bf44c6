//! A systemd that is really booted: in a container whose /usr is this machine's and whose all else is empty, for the seconds that it
//! takes. The shipped unit starts the daemon in it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::command::binary;
use crate::skip;

/// Longest time for such a container, from its start to its end: it takes some seconds on an idle machine.
const PATIENCE: &str = "180";

/// What is started, and nothing that this machine has in /usr: the daemon under its unit, and whoever asks it.
const UNITS: [(&str, &str); 4] = [
    ("only.target", "[Unit]\nRequires=before.service ask.service\nWants=peermon.service\nAfter=ask.service\n"),
    (
        "before.service",
        "[Unit]\nDefaultDependencies=no\nBefore=peermon.service\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
         ExecStart=/bin/sh /case/before\n",
    ),
    (
        "ask.service",
        "[Unit]\nDefaultDependencies=no\nAfter=before.service\n[Service]\nType=oneshot\nExecStart=/bin/sh /case/ask\n\
         ExecStopPost=/bin/systemctl exit --no-block 0\n",
    ),
    ("peermon.service.d/alone.conf", "[Unit]\nDefaultDependencies=no\n"),
];

/// Process 1, which becomes systemd.
const INIT: &str = "#!/bin/sh\nexec /usr/lib/systemd/systemd systemd.unit=only.target\n";

/// What differs between containers.
pub struct Container<'a> {
    /// peermon.toml.
    pub settings: &'a str,
    /// Lines of shell that root runs before the daemon is started.
    pub before: &'a str,
    /// Files and directories to copy into /case.
    pub files: &'a [&'a Path],
}

impl Default for Container<'_> {
    fn default() -> Self {
        Self { settings: "[host]\nadvertise = \"127.0.0.1\"\n", before: "", files: &[] }
    }
}

impl Container<'_> {
    /// What these lines of shell print in it, beside the daemon. `None`: the test is skipped.
    pub fn said(&self, ask: &str) -> Option<String> {
        if skip::without_root("boots a container") || skip::without(&["/usr/bin/systemd-nspawn"]) {
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        for made in ["root/usr", "case", "units/peermon.service.d", "settings"] {
            fs::create_dir_all(at(made)).unwrap();
        }
        let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging");
        for (name, text) in UNITS {
            fs::write(at("units").join(name), text).unwrap();
        }
        // As the installer does: with the folder of this installation.
        let unit = fs::read_to_string(packaging.join("systemd/peermon.service")).unwrap();
        fs::write(at("units/peermon.service"), unit.replace("/usr/bin/peermon", "/case/peermon")).unwrap();
        fs::copy(binary(), at("case/peermon")).unwrap();
        fs::copy(packaging.join("sysusers.d/peermon.conf"), at("case/users")).unwrap();
        fs::write(at("case/init"), INIT).unwrap();
        fs::set_permissions(at("case/init"), Permissions::from_mode(0o755)).unwrap();
        fs::write(at("settings/peermon.toml"), self.settings).unwrap();
        fs::write(at("case/before"), format!("set -e\nsystemd-sysusers /case/users\n{}\n", self.before)).unwrap();
        fs::write(at("case/ask"), format!("{{ {ask}\n}} >/case/said 2>&1\n")).unwrap();
        for file in self.files {
            assert!(Command::new("cp").arg("-R").arg(file).arg(at("case")).status().unwrap().success());
        }
        let place = folder.path().display();
        let boot = format!(
            "mount --make-rprivate /; mount --bind /usr {place}/root/usr; exec timeout --kill-after=5 {PATIENCE} \
             systemd-nspawn -q -D {place}/root --volatile=yes --private-network --register=no --keep-unit --console=pipe \
             --bind={place}/case:/case --bind={place}/settings:/etc/peermon --bind-ro={place}/units:/etc/systemd/system /case/init"
        );
        let output = Command::new("unshare").args(["--mount", "sh", "-c", &boot]).output().unwrap();
        Some(fs::read_to_string(at("case/said")).unwrap_or_else(|error| panic!("{error}: {output:?}")))
    }
}
