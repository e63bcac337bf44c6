//! Runs one copy of a job on each of several hosts, all or none.
//!
//! Each supervisor first takes over its GPUs and enters the directory. No command starts until all have done so.

use std::{io, thread};

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::Signal;

use super::labelled::LabelledOutput;
use super::remote::{JobHandle, Notice, Outcome, RemoteJob, Streams};
use super::signals::SignalRelay;
use super::status::print_notice;
use crate::cli::console::Console;
use crate::launch::job::frames::{JobEnd, JobSpec, Role};
use crate::launch::job::rendezvous;
use crate::launch::ssh::command::SshCommand;
use crate::model::HostView;

/// A job and the host chosen for it.
pub(crate) struct PlacedJob {
    pub host: HostView,
    pub ssh: SshCommand,
    pub spec: JobSpec,
}

enum Event {
    Ready(Option<u16>),
    Finished(usize, Outcome),
    Signal(Signal),
}

/// Waits for all copies. Returns the first that failed, or rank 0 if none did. `gpus` is the number on each host.
pub(crate) fn run(
    ranks: Vec<PlacedJob>,
    gpus: Option<usize>,
    signals: &SignalRelay,
    console: &Console,
) -> io::Result<(HostView, Outcome)> {
    let mut hosts: Vec<HostView> = ranks.iter().map(|placed| placed.host.clone()).collect();
    let ((sender, events), mut jobs) = (channel::unbounded(), Vec::new());
    let signal_sender = sender.clone();
    signals.forward_to(move |signal| signal_sender.send(Event::Signal(signal)).is_ok());
    for (rank, mut placed) in ranks.into_iter().enumerate() {
        placed.spec.role = Role::Rank { address: placed.host.address, is_first: rank == 0 };
        placed.spec.variables.splice(..0, rendezvous::variables(&hosts, rank, gpus));
        jobs.push(start(rank, placed, hosts.len() > 1, sender.clone(), console.clone())?);
    }
    let (rank, outcome) = coordinate(&jobs, &hosts, &events, console);
    Ok((hosts.swap_remove(rank), outcome))
}

fn start(
    rank: usize,
    placed: PlacedJob,
    label_output: bool,
    events: Sender<Event>,
    console: Console,
) -> io::Result<JobHandle> {
    let PlacedJob { host, ssh, spec } = placed;
    let output = LabelledOutput::new(&host.name, false);
    let job = RemoteJob::start(
        ssh,
        spec.clone(),
        if label_output { output.streams(rank == 0) } else { Streams::inherited() },
    )?;
    let handle = job.handle();
    thread::spawn(move || {
        let outcome = job.wait(|notice| match notice {
            Notice::Ready(port) => drop(events.send(Event::Ready(port))),
            notice => print_notice(&notice, &host.name, &spec, &console),
        });
        let _ = events.send(Event::Finished(rank, output.finish().map_or_else(Outcome::StreamFailed, |()| outcome)));
    });
    Ok(handle)
}

fn coordinate(jobs: &[JobHandle], hosts: &[HostView], events: &Receiver<Event>, console: &Console) -> (usize, Outcome) {
    let stop_all = |signal| jobs.iter().for_each(|job| _ = job.stop(signal));
    let (mut not_ready, mut running) = (jobs.len(), jobs.len());
    let (mut port, mut first_failure, mut is_stopping) = (None, None, false);
    while running > 0 {
        match events.recv().expect("the caller has a sender") {
            Event::Ready(offered_port) => {
                (not_ready, port) = (not_ready - 1, port.or(offered_port));
                if let Some(port) = port.filter(|_| not_ready == 0 && !is_stopping) {
                    jobs.iter().for_each(|job| job.start(port));
                }
            }
            Event::Signal(signal) => {
                is_stopping = true;
                stop_all(signal);
                if not_ready > 0 {
                    first_failure = Some((0, Outcome::Cancelled(signal)));
                }
            }
            Event::Finished(_, Outcome::Ended(JobEnd::Exited(0))) => running -= 1,
            Event::Finished(rank, outcome) => {
                running -= 1;
                if !std::mem::replace(&mut is_stopping, true) && jobs.len() > 1 {
                    stop_all(Signal::SIGTERM);
                    let report_failure = |description: String| {
                        console.info(format_args!("rank {rank} on {} {description}; ending the job", hosts[rank].name))
                    };
                    match outcome {
                        Outcome::Ended(JobEnd::Exited(code)) => report_failure(format!("exited with status {code}")),
                        Outcome::Ended(JobEnd::Signalled(signal)) => {
                            report_failure(format!("was killed by signal {signal}"))
                        }
                        _ => {}
                    }
                }
                first_failure.get_or_insert((rank, outcome));
            }
        }
    }
    first_failure.unwrap_or((0, Outcome::Ended(JobEnd::Exited(0))))
}
