//! Manual text of `peermon workers`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const WORKERS: Page = Page {
    name: "peermon-workers",
    description: &[
        "Stays in the foreground and keeps one copy of COMMAND on each of the best N hosts that have no console user. If there are \
         fewer, it adds workers as hosts become eligible. Workers start as with peermon-run(1), but have no input, and ssh does not \
         prompt. Output lines start with the host name. Each worker gets PEERMON_WORKER (its id), PEERMON_WORKER_HOST and \
         PEERMON_WORKER_ADDRESS.",
        "A worker is replaced when it exits, or when its host goes down, is drained or gets a console user. Load, memory, free GPUs \
         and --where count only when a host is chosen. Console users are ignored on hosts with share_presence = false.",
        "To withdraw a worker, its host runs the --retire command for up to --grace, with the worker's environment, \
         PEERMON_WORKER_PID and PEERMON_REASON. It then sends TERM, and KILL after another --grace.",
        "Failed workers are retried with increasing delays. After five attempts in a row in which no worker kept running, peermon \
         workers prints the last error output and exits. INT and TERM stop all workers without --retire. The workers also end if \
         peermon workers is killed, or after --lost-after without contact.",
        "With --json, each line of standard output is an object with event (joined, leaving, left or lost), worker, host, address \
         and time, and where they apply, reason and status.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon workers -n 8 --mem-free 8G -- ./worker", "Keep eight workers running."),
                (
                    "peermon workers -n 4 --gpu 1 --retire ./checkpoint --grace 1m -- ./worker",
                    "Reserve a GPU for each worker, and save its state before it leaves.",
                ),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "Stopped by TERM or by the end of the --control input."),
                ("the command's", "The command kept exiting. Status 0 is reported as 1."),
                ("125", "peermon failed: invalid usage, no daemon, no sshd or a missing directory."),
                ("126, 127", "The command cannot be executed, or was not found."),
                ("255", "ssh kept failing before any worker had started."),
            ],
        },
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
    ],
    see_also: &["peermon-run(1)", "peermon-drain(1)", "peermon-query(1)"],
};
