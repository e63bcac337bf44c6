//! Reading the files again on HUP, in a thread of its own for as long as that takes: a file server that hangs holds nothing
//! up. However often it is asked meanwhile, there is one such thread.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::core::CoreCommand;
use super::files::{read_keyring, read_machines, read_valid_ips};
use super::stalls::Board;
use super::waker::WakingSender;
use crate::config::machines::Machine;
use crate::config::paths::DaemonPaths;
use crate::config::{DaemonSettings, DaemonSource};
use crate::model::{NetworkList, Timestamp};
use crate::os::fuse;
use crate::session::Keyring;

/// systemd is told that reading again is over after this, and the log that it hangs.
const PATIENCE: Duration = Duration::from_secs(2);

/// All that HUP can change.
#[derive(Debug)]
pub(super) struct FilesRead {
    pub settings: DaemonSettings,
    pub machines: Vec<Machine>,
    pub valid: NetworkList,
    pub keyring: Keyring,
}

/// Whether the files are being read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reload {
    #[default]
    Idle,
    Begun(Timestamp),
    /// It was said that it hangs.
    Late,
}

impl Reload {
    /// Begins, unless it has begun already. Whether it does.
    pub fn begin(
        &mut self,
        now: Timestamp,
        source: &DaemonSource,
        board: &Board,
        done: &WakingSender<CoreCommand>,
    ) -> bool {
        if *self != Self::Idle {
            return false;
        }
        let (source, board, done) = (source.clone(), board.clone(), done.clone());
        let read = move || {
            // The daemon stops where nobody listens any more.
            let _ = done.send(CoreCommand::FilesRead(read_again(&source, &board).map(Box::new)));
        };
        let begun = thread::Builder::new().name("files".to_owned()).spawn(read).is_ok();
        if begun {
            *self = Self::Begun(now);
        }
        begun
    }

    /// Whether it has lasted too long, once.
    pub fn is_late(&mut self, now: Timestamp) -> bool {
        match self {
            Self::Begun(since) if now.since(*since) >= PATIENCE => {
                *self = Self::Late;
                true
            }
            Self::Begun(_) | Self::Idle | Self::Late => false,
        }
    }
}

fn read_again(source: &DaemonSource, board: &Board) -> Result<FilesRead, String> {
    let reading = |path: &Path| {
        let reading = board.begin(&Arc::from(format!("reading {}", path.display())));
        fuse::go_first(path);
        reading
    };
    let usual = DaemonPaths::of(source.realm, &source.environment).map(|paths| paths.settings).unwrap_or_default();
    let settings = {
        let _reading = reading(&usual);
        source.read().map_err(|error| error.to_string())?
    };
    let machines = {
        let _reading = reading(settings.machines.path());
        read_machines(&settings).map_err(|error| error.to_string())?
    };
    let valid = {
        let _reading = reading(settings.valid_ips.path());
        read_valid_ips(&settings).map_err(|error| error.to_string())?
    };
    let keyring = {
        let _reading = reading(settings.key.path());
        read_keyring(&settings).map_err(|error| error.to_string())?
    };
    Ok(FilesRead { settings, machines, valid, keyring })
}
