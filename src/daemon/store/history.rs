//! The last day of all hosts, in memory and in a file: whoever starts the daemon again loses nothing of it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crossbeam::channel::Receiver;
use serde::{Deserialize, Serialize};

use crate::history::History;
use crate::model::{HostView, LabPast, NodeId, PastQuestion, PastTalk, Timestamp};
use crate::os::{clock, new_file};

/// A daemon that is killed loses no more than that.
const SAVED_EACH: Duration = Duration::from_secs(3_600);

/// A disk that takes longer at the end hangs.
const WRITING_MAX: Duration = Duration::from_millis(250);

/// Larger than any that this program writes.
const FILE_MAX: u64 = 32 << 20;

/// What stands in the file. The boot clock begins anew with the machine, so the wall clock says how long ago it was.
#[derive(Serialize, Deserialize)]
struct SavedFile {
    wall_seconds: u64,
    #[serde(with = "serde_bytes")]
    past: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct Remembered {
    history: History,
    path: PathBuf,
    saved: Timestamp,
    /// What others say of the last day.
    heard: Receiver<(NodeId, PastTalk)>,
}

impl Remembered {
    /// What was remembered when the last daemon ended, or nothing yet.
    pub fn begin(
        now: Timestamp,
        path: PathBuf,
        hours: u8,
        has_people: bool,
        heard: Receiver<(NodeId, PastTalk)>,
    ) -> Self {
        let new = || History::new(now, hours, has_people);
        let history = read(&path).and_then(|file| {
            let ago = clock::wall_seconds().checked_sub(file.wall_seconds)?;
            new().restored(now, &file.past, Duration::from_secs(ago))
        });
        Self { history: history.unwrap_or_else(new), path, saved: now, heard }
    }

    pub fn due(&self) -> Timestamp {
        self.history.due()
    }

    pub fn note(&mut self, now: Timestamp, hosts: impl Iterator<Item = HostView>) {
        self.history.note(now, hosts);
        if now.since(self.saved) >= SAVED_EACH {
            self.saved = now;
            drop(self.write());
        }
    }

    /// What this host says to others about the last day: answers, and a question where it was not there. `living` are all others.
    pub fn talk(
        &mut self,
        now: Timestamp,
        own: NodeId,
        living: impl FnOnce() -> Vec<NodeId>,
    ) -> Vec<(NodeId, PastTalk)> {
        let (mut said, mut answered) = (Vec::new(), 0);
        while let Ok((by, talk)) = self.heard.try_recv() {
            said.extend(self.history.hear(now, by, &talk, &mut answered).into_iter().map(|piece| (by, piece)));
        }
        said.extend(self.history.ask(now, own, living));
        said
    }

    pub fn tell(&self, now: Timestamp, question: &PastQuestion) -> LabPast {
        self.history.tell(now, question)
    }

    /// The daemon ends.
    pub fn end(&self) {
        let _ = self.write().recv_timeout(WRITING_MAX);
    }

    /// Writes in a thread of its own: a disk may hang, or be full, and nobody waits for the past.
    fn write(&self) -> mpsc::Receiver<()> {
        let (path, (sender, written)) = (self.path.clone(), mpsc::channel());
        let file = SavedFile { wall_seconds: clock::wall_seconds(), past: self.history.save() };
        let write = move || {
            let mut bytes = Vec::new();
            if ciborium::into_writer(&file, &mut bytes).is_ok() {
                let _ = new_file::make_folder_of(&path).and_then(|()| new_file::pass(&path, bytes));
            }
            let _ = sender.send(());
        };
        let _ = thread::Builder::new().name("history".to_owned()).spawn(write);
        written
    }
}

fn read(path: &Path) -> Option<SavedFile> {
    let is_ours = fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() <= FILE_MAX);
    is_ours.then(|| ciborium::from_reader(&*fs::read(path).ok()?).ok())?
}
