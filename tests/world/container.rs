//! Boots a real systemd in a short-lived container that has this machine's /usr and is otherwise empty. The shipped
//! unit starts the daemon in it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::command::binary;
use crate::skip;

/// Bash functions that give a container its own control group.
pub const CGROUPS_SCRIPT: &str = include_str!("cgroups.bash");

/// The container's time limit in seconds. It needs only a few on an idle machine.
const TIMEOUT_SECONDS: &str = "180";

/// Units that start only the daemon, the setup script and the test script, and none of this machine's services.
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

/// PID 1, which executes systemd.
const INIT_SCRIPT: &str = "#!/bin/sh\nexec /usr/lib/systemd/systemd systemd.unit=only.target\n";

/// The configuration of a test container.
pub struct Container<'a> {
    /// The contents of peermon.toml.
    pub settings: &'a str,
    /// Shell commands that root runs before the daemon starts.
    pub setup_script: &'a str,
    /// Files and directories to copy into /case.
    pub files: &'a [&'a Path],
}

impl Default for Container<'_> {
    fn default() -> Self {
        Self { settings: "[host]\nadvertise = \"127.0.0.1\"\n", setup_script: "", files: &[] }
    }
}

impl Container<'_> {
    /// Boots the container, runs `script` in it and returns the output. Returns `None` if the test is skipped.
    pub fn run(&self, script: &str) -> Option<String> {
        if skip::unless_root("boots a container") || skip::unless_installed(&["/usr/bin/systemd-nspawn"]) {
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        let path_of = |name: &str| dir.path().join(name);
        for subdir in ["root/usr", "case", "units/peermon.service.d", "settings"] {
            fs::create_dir_all(path_of(subdir)).unwrap();
        }
        let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging");
        for (name, text) in UNITS {
            fs::write(path_of("units").join(name), text).unwrap();
        }
        // Like the installer, substitute the path of the executable.
        let unit = fs::read_to_string(packaging.join("systemd/peermon.service")).unwrap();
        fs::write(path_of("units/peermon.service"), unit.replace("/usr/bin/peermon", "/case/peermon")).unwrap();
        fs::copy(binary(), path_of("case/peermon")).unwrap();
        fs::copy(packaging.join("sysusers.d/peermon.conf"), path_of("case/users")).unwrap();
        fs::write(path_of("case/init"), INIT_SCRIPT).unwrap();
        fs::set_permissions(path_of("case/init"), Permissions::from_mode(0o755)).unwrap();
        fs::write(path_of("settings/peermon.toml"), self.settings).unwrap();
        let preparation = "systemd-sysusers /case/users\n/case/peermon keygen /etc/peermon/gossip.key";
        fs::write(path_of("case/before"), format!("set -e\n{preparation}\n{}\n", self.setup_script)).unwrap();
        fs::write(path_of("case/ask"), format!("{{ {script}\n}} >/case/said 2>&1\n")).unwrap();
        for file in self.files {
            assert!(Command::new("cp").arg("-R").arg(file).arg(path_of("case")).status().unwrap().success());
        }
        let base_dir = dir.path().display();
        let boot_command = format!(
            "mount --make-rprivate /; mount --bind /usr {base_dir}/root/usr; exec timeout --kill-after=5 {TIMEOUT_SECONDS} \
             systemd-nspawn -q -D {base_dir}/root --volatile=yes --private-network --register=no --keep-unit --console=pipe \
             --bind={base_dir}/case:/case --bind={base_dir}/settings:/etc/peermon --bind-ro={base_dir}/units:/etc/systemd/system /case/init"
        );
        let boot_script = format!(
            "set -e\n{CGROUPS_SCRIPT}create_cgroups; trap remove_cgroups EXIT; (enter_cgroups container; {boot_command})"
        );
        let output = Command::new("unshare").args(["--mount", "bash", "-c", &boot_script]).output().unwrap();
        Some(fs::read_to_string(path_of("case/said")).unwrap_or_else(|error| panic!("{error}: {output:?}")))
    }
}
