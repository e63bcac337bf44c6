//! Manual text of `peermon run`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const RUN: Page = Page {
    name: "peermon-run",
    description: &[
        "Waits for a matching host and runs COMMAND there through ssh. The command starts in the current directory, which must exist \
         on that host; no files are copied. Arguments arrive unchanged. Standard input, output and error are connected, but no \
         terminal is allocated. A request that no known host could ever satisfy fails at once.",
        "The command inherits PATH, VIRTUAL_ENV, the CONDA_* variables and those named with --env. Values travel inside the ssh \
         connection and are removed from the command line that ps shows.",
        "With --gpu, the host reserves the GPUs until the command and its background processes have ended. The command sees only \
         those GPUs. Reservations are advisory: they do not stop programs started without peermon.",
        "INT and TERM are forwarded to the command's process group, followed by KILL after --grace. The job also ends if peermon run \
         is killed. After 15 seconds without contact, peermon run prints a warning; after --lost-after, it exits and the host ends \
         the job. A job that has started is never retried. If the login fails, up to two other hosts are tried.",
        "With -n, one copy starts on each of N hosts once all of them are ready, and --gpu applies to each host. If a copy fails, \
         the others are ended and its status is returned. Rank 0 gets the standard input. If N is above 1, output lines start with \
         the host name and ssh does not prompt. Each copy gets PEERMON_RANK, PEERMON_HOSTS, MASTER_ADDR, MASTER_PORT, torchrun's \
         PET_* variables and, unless it is set, GLOO_SOCKET_IFNAME.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon run -- make -j8", "Build on the best host."),
                ("peermon run --gpu 2x24G -- python train.py", "Wait for two GPUs with 24 GB each."),
                ("peermon run -n 2 --gpu 2 -- torchrun train.py", "Train on two hosts with two GPUs each."),
                (
                    "parallel -j8 peermon run --gpu 1 -- python train.py --seed {} ::: {1..100}",
                    "Run 100 jobs, eight at a time, each on its own GPU.",
                ),
                (
                    "peermon run --gpu 1 -- sh -c 'nohup python train.py >log 2>&1 &'",
                    "Start a job that outlives its caller.",
                ),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("the command's", "The command ran. If signal N ended it, the status is 128 + N."),
                ("125", "peermon failed: invalid usage, no daemon, no host, a timeout or a missing directory."),
                ("126, 127", "The command cannot be executed, or was not found."),
                ("255", "ssh failed, or contact with the host was lost."),
            ],
        },
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
    ],
    see_also: &["peermon-workers(1)", "peermon-gpus(1)", "peermon-ssh(1)", "peermon-query(1)", "parallel(1)"],
};
