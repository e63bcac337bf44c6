//! A stand-in for ssh and sshd that runs the remote command on this machine, in the home directory of a loopback host.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::c_programs;
use super::command::binary;
use super::daemon::{CLIENT_PORT, Host};

/// The client. `hosts` has a link to the home directory of each destination. Like ssh, it reports
/// that it checks host keys.
const SSH: &str = r#"exec bash -c '
for argument in "${@:1:$#-1}"; do [ "$argument" != -G ] || exec echo stricthostkeychecking ask; done
for argument in "${@:1:$#-1}"; do
    [ ! -L "${0%/*}/hosts/$argument" ] || exec "$(readlink "${0%/*}/hosts/$argument")/sshd" "${!#}"
done
echo "ssh: no known host in: $*" >&2
exit 255' "$0" "$@""#;

/// The server. Like sshd, it gives the command a new session, a clean environment, and the default umask and signals.
/// It stays as the parent, so signals to the client do not reach the command.
const SSHD: &str = r#"cd "${0%/*}" || exit 255
umask 022
exec 3<&0
setsid ./default-signals env -i HOME="$PWD" PATH="$PWD/bin:/usr/bin:/bin" SHELL=/bin/sh USER="$(id -un)" \
    XDG_RUNTIME_DIR="$PWD/run" PEERMON_CONFIG_DIR="$PWD/etc/peermon" PEERMON_CLIENT_PORT=CLIENT_PORT_NUMBER \
    bash -c '. ./login; exec sh -c "$1"' login "$1" <&3 3<&- &
exec 3<&- <&- >&- 2>&-
wait $!"#;

impl Host {
    /// Lets the stand-in ssh log in here and find the program under test. The bash commands `login` run first, with the
    /// remote command in `$1`.
    pub fn install_sshd(&self, login: &str) {
        self.sandbox.write_script("sshd", &SSHD.replace("CLIENT_PORT_NUMBER", &CLIENT_PORT.to_string()));
        symlink(c_programs::default_signals(), self.path("default-signals")).unwrap();
        self.write("login", login);
        fs::create_dir(self.path("bin")).unwrap();
        symlink(binary(), self.path("bin/peermon")).unwrap();
    }

    /// Installs the stand-in ssh, which reaches each of `targets` by its name or address.
    pub fn install_ssh<'a>(&self, targets: impl IntoIterator<Item = (&'a str, &'a Self)>) {
        self.sandbox.write_script("ssh", SSH);
        fs::create_dir(self.path("hosts")).unwrap();
        for (name, target) in targets {
            for destination in [name, &target.address.to_string()] {
                symlink(target.sandbox.home.path(), self.path("hosts").join(destination)).unwrap();
            }
        }
    }

    /// Makes the stand-in ssh report that it accepts unknown host keys.
    pub fn accept_new_host_keys(&self) {
        self.sandbox.write_script("ssh", &SSH.replace("checking ask", "checking accept-new"));
    }

    /// Puts the stand-in ssh in the PATH, where it is no request for ssh, and makes logins to this host fail.
    pub fn use_ssh_only_for_other_hosts(&self, own_name: &str) {
        self.sandbox.write_script("bin/ssh", r#"exec "${0%/*}/../ssh" "$@""#);
        for destination in [own_name, &self.address.to_string()] {
            fs::remove_file(self.path("hosts").join(destination)).unwrap();
        }
    }

    /// Like `command`, but with the stand-in ssh. It selects the daemon by port, so that jobs contain no temporary path.
    pub fn job_command(&self, arguments: &str) -> Command {
        let mut command = self.command(arguments);
        command.env_remove("PEERMON_SOCKET").env("PEERMON_SSH", self.path("ssh")).env("PATH", "/usr/bin:/bin");
        if self.path("bin/ssh").exists() {
            command.env_remove("PEERMON_SSH").env("PATH", format!("{}:/usr/bin:/bin", self.path("bin").display()));
        }
        command
    }
}
