//! A daemon of this user alone, with all its files in one folder.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::binary;

/// It ends with this value.
pub struct PrivateDaemon {
    process: Child,
    folder: PathBuf,
}

impl PrivateDaemon {
    /// Starts it on loopback, where it speaks from `port` and the one above, and knows whoever is at the port `other`.
    pub fn start(folder: &Path, name: &str, port: u16, other: Option<u16>) -> Self {
        let settings = folder.join("peermon");
        // Its socket lies there too.
        DirBuilder::new().recursive(true).mode(0o700).create(&settings).unwrap();
        if let Some(other) = other {
            fs::write(settings.join("machines.txt"), format!("127.0.0.1:{other}\n")).unwrap();
            fs::write(settings.join("valid_ips.txt"), "127.0.0.0/8\n").unwrap();
        }
        let mut command = Command::new(binary());
        command.args(["daemon", "-u", "--no-tcp", "-n", "1", "--advertise", "127.0.0.1", "-l", "9", "--name", name]);
        for variable in ["HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "XDG_STATE_HOME"] {
            command.env(variable, folder);
        }
        let process = command.args(["-p", &port.to_string()]).stderr(Stdio::null()).spawn().unwrap();
        Self { process, folder: folder.to_owned() }
    }

    /// Where clients find it, once it has begun.
    pub fn socket(&self) -> PathBuf {
        self.folder.join("peermon/9.sock")
    }

    pub fn end(mut self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().try_into().unwrap()), signal).unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for PrivateDaemon {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
