//! Detects the service manager and builds its commands for hints.

use std::path::Path;

use super::shell;

/// The service manager that runs here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceManager {
    /// systemd
    Systemd,
    /// OpenRC
    OpenRc,
    /// runit
    Runit,
    /// Init scripts, run manually or by any init system.
    InitScripts,
}

impl ServiceManager {
    /// This machine's service manager, if it has the service `name`. systemd is assumed to have it, because units can
    /// be in many places.
    #[must_use]
    pub fn for_service(name: &str) -> Option<Self> {
        Self::for_service_in_root(Path::new("/"), name)
    }

    fn for_service_in_root(root: &Path, name: &str) -> Option<Self> {
        let path_exists = |path: &str| root.join(path).exists();
        let has_init_script = path_exists(&format!("etc/init.d/{name}"));
        let has_runit_dir =
            ["etc/sv", "etc/service", "var/service"].iter().any(|dir| path_exists(&format!("{dir}/{name}")));

        match () {
            () if path_exists("run/systemd/system") => Some(Self::Systemd),
            () if path_exists("run/openrc") && has_init_script => Some(Self::OpenRc),
            () if path_exists("run/runit") && has_runit_dir && has_runit_sv_command(root) => Some(Self::Runit),
            () => has_init_script.then_some(Self::InitScripts),
        }
    }

    /// The service manager of the system at `root`, whatever services it has.
    fn detect(root: &Path) -> Self {
        match () {
            () if root.join("run/systemd/system").exists() => Self::Systemd,
            () if root.join("run/openrc").exists() => Self::OpenRc,
            () if root.join("run/runit").exists() && has_runit_sv_command(root) => Self::Runit,
            () => Self::InitScripts,
        }
    }

    /// The command for `action` (start, restart, reload or status) on the service `name`.
    #[must_use]
    pub fn command(self, action: &str, name: &str) -> String {
        match self {
            Self::Systemd => format!("systemctl {action} {name}"),
            Self::OpenRc => format!("rc-service {name} {action}"),
            Self::Runit => format!("sv {action} {name}"),
            Self::InitScripts => format!("/etc/init.d/{name} {action}"),
        }
    }
}

/// Other packages create runit directories even if runit is not installed.
fn has_runit_sv_command(root: &Path) -> bool {
    ["bin/sv", "sbin/sv", "usr/bin/sv", "usr/sbin/sv"].iter().any(|path| root.join(path).exists())
}

/// The command for `action` on a standard service `name`. It is also used for other hosts, which are assumed to
/// resemble this one.
#[must_use]
pub fn service_command(action: &str, name: &str) -> String {
    service_command_in_root(Path::new("/"), action, name)
}

/// Like [`service_command`], with sudo if the user's shell needs it.
#[must_use]
pub fn root_service_command(action: &str, name: &str) -> String {
    format!("{}{}", shell::sudo_prefix(), service_command(action, name))
}

fn service_command_in_root(root: &Path, action: &str, name: &str) -> String {
    ServiceManager::for_service_in_root(root, name)
        .unwrap_or_else(|| ServiceManager::detect(root))
        .command(action, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_service_command(paths: &[&str], expected: Option<&str>) {
        let root = tempfile::tempdir().unwrap();
        for path in paths {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        let command = ServiceManager::for_service_in_root(root.path(), "peermon")
            .map(|manager| manager.command("start", "peermon"));
        assert_eq!(command.as_deref(), expected, "{paths:?}");
    }

    #[test]
    fn service_manager_is_detected_from_service_files() {
        assert_service_command(&["run/systemd/system", "etc/init.d/peermon"], Some("systemctl start peermon"));
        assert_service_command(&["run/openrc", "etc/init.d/peermon"], Some("rc-service peermon start"));
        assert_service_command(&["run/runit", "usr/bin/sv", "etc/sv/peermon"], Some("sv start peermon"));
        assert_service_command(&["run/runit", "sbin/sv", "var/service/peermon"], Some("sv start peermon"));
        assert_service_command(&["etc/init.d/peermon"], Some("/etc/init.d/peermon start"));
        assert_service_command(
            &["run/runit", "etc/sv/peermon", "etc/init.d/peermon"],
            Some("/etc/init.d/peermon start"),
        );
        assert_service_command(&["run/runit", "usr/bin/sv", "etc/init.d/peermon"], Some("/etc/init.d/peermon start"));
        assert_service_command(&["etc/init.d/ssh"], None);
        assert_service_command(&["run/openrc", "etc/sv/peermon"], None);
        assert_service_command(&[], None);
    }

    #[test]
    fn service_command_matches_the_running_service_manager() {
        for (paths, expected) in [
            (&["run/systemd/system"][..], "systemctl status chrony"),
            (&["run/openrc"], "rc-service chrony status"),
            (&["run/runit", "usr/bin/sv"], "sv status chrony"),
            (&["run/runit"], "/etc/init.d/chrony status"),
            (&["run/runit", "usr/bin/sv", "etc/init.d/chrony"], "/etc/init.d/chrony status"),
            (&[], "/etc/init.d/chrony status"),
        ] {
            let root = tempfile::tempdir().unwrap();
            paths.iter().for_each(|path| std::fs::create_dir_all(root.path().join(path)).unwrap());
            assert_eq!(service_command_in_root(root.path(), "status", "chrony"), expected, "{paths:?}");
        }
    }
}
