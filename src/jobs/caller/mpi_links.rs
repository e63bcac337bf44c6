//! The caller's part in an MPI job: it carries commands from the first host to the *helpers* on the others, and their
//! exit statuses back. See [`crate::jobs::mpi`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam::channel::{self, Receiver, Sender};

use super::labelled::UnlabelledWriter;
use super::remote::JobHandle;
use super::streams::Streams;
use crate::jobs::frames;
use crate::jobs::mpi::HelperCommand;
use crate::os::threads;

#[derive(Clone)]
pub(super) struct MpiLinks {
    /// A queue of commands for each host, in the order of the hosts. The first host's is unused.
    queues: Vec<(Sender<HelperCommand>, Receiver<HelperCommand>)>,
    has_carried_command: Arc<AtomicBool>,
}

impl MpiLinks {
    pub fn new(host_count: usize) -> Self {
        Self { queues: (0..host_count).map(|_| channel::unbounded()).collect(), has_carried_command: Arc::default() }
    }

    /// Whether the job has other hosts than the first, and has started nothing on them.
    pub fn are_other_hosts_unused(&self) -> bool {
        self.queues.len() > 1 && !self.has_carried_command.load(Ordering::Relaxed)
    }

    /// Queues a command of the first host. It never blocks, so that a silent host cannot delay a signal.
    pub fn send(&self, command: HelperCommand) {
        if let Some((sender, _)) = self.queues.get(command.host_index) {
            self.has_carried_command.store(true, Ordering::Relaxed);
            let _ = sender.send(command);
        }
    }

    /// The streams of the user's command.
    pub fn first_host_streams() -> Streams {
        let output = Box::new(UnlabelledWriter::Stdout);
        Streams { output, stderr_writer: Box::new(UnlabelledWriter::Stderr), ..Streams::inherited() }
    }

    /// The streams of a helper. Its input gets the commands for its host, and its output goes to `first_host`.
    pub fn helper_streams(&self, host_index: usize, first_host: JobHandle) -> io::Result<Streams> {
        let (input, command_writer) = io::pipe()?;
        let commands = self.queues[host_index].1.clone();
        threads::spawn(move || commands.iter().try_for_each(|command| frames::write(&command_writer, &command)));

        let (status_reader, output) = io::pipe()?;
        threads::spawn(move || {
            while let Ok(status) = frames::read(&status_reader) {
                first_host.send_helper_status(status);
            }
        });

        Ok(Streams {
            input: Box::new(input),
            is_terminal: false,
            output: Box::new(output),
            stderr_writer: Box::new(UnlabelledWriter::Stderr),
        })
    }
}
