//! A per-user daemon with all its files in one directory.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::binary;

/// A daemon that is killed on drop.
pub struct PrivateDaemon {
    process: Child,
    dir: PathBuf,
}

impl PrivateDaemon {
    /// Starts a daemon on loopback that binds `port` and the next one. `seed_port` is the port of its seed, if any.
    pub fn start(dir: &Path, name: &str, port: u16, seed_port: Option<u16>) -> Self {
        let config_dir = dir.join("peermon");
        // The socket is created in this directory too.
        DirBuilder::new().recursive(true).mode(0o700).create(&config_dir).unwrap();
        if let Some(seed_port) = seed_port {
            fs::write(config_dir.join("machines.txt"), format!("127.0.0.1:{seed_port}\n")).unwrap();
            fs::write(config_dir.join("valid_ips.txt"), "127.0.0.0/8\n").unwrap();
        }
        let mut command = Command::new(binary());
        command.args(["daemon", "-u", "--no-tcp", "-n", "1", "--advertise", "127.0.0.1", "-l", "9", "--name", name]);
        for variable in ["HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "XDG_STATE_HOME"] {
            command.env(variable, dir);
        }
        let process = command.args(["-p", &port.to_string()]).stderr(Stdio::null()).spawn().unwrap();
        Self { process, dir: dir.to_owned() }
    }

    /// The client socket, which exists once the daemon has started.
    pub fn socket(&self) -> PathBuf {
        self.dir.join("peermon/9.sock")
    }

    pub fn stop(mut self, signal: Signal) {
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
