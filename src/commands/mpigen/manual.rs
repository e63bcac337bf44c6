//! Manual text of `peermon mpigen`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, EXIT_STATUS, Page, Section};

pub const MPIGEN: Page = Page {
    name: "peermon-mpigen",
    description: &[
        "Asks the local peermon daemon for the least loaded hosts and writes them to HOSTFILE, best first. autoMPIgen and \
         peermon mpigen are the same command. If too few hosts are available, it warns and writes those; use --strict \
         to fail or --wait to wait.",
        "Without -s or -q, each line is only a host name, and Open MPI uses one slot per physical core. -s cores writes \
         that number explicitly. -q counts hardware threads instead, so on hyperthreaded hosts it needs mpirun \
         --use-hwthread-cpus. Both are capped at 8 times the median CPU count of all hosts, in case a host misreports.",
        "DeepSpeed reads slots=N as GPUs 0 to N-1, so its host file counts up to the highest chosen GPU. Pass the output \
         of --print-include to deepspeed --include to skip the other GPUs in that range.",
        "A host whose name does not resolve to it is written as an IP address. -v shows which hosts and why.",
        "HOSTFILE is replaced atomically and is unchanged after an error. It keeps its permissions. If it is a symbolic \
         link, the target is replaced. Use - for stdout.",
        "The slots count as pending load for about a minute, so that the next job prefers other hosts. A line without \
         slots counts as all CPUs of its host.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                (
                    "autoMPIgen -n 20 -s cores hosts && mpirun --hostfile hosts ./a.out",
                    "Run one rank per core on the 20 best hosts",
                ),
                ("autoMPIgen -n 64 -s cores -x --exact hosts", "Choose enough hosts for exactly 64 ranks"),
                ("autoMPIgen -n 20 -I -s 4 hosts", "Write addresses, with four slots each"),
                (
                    "autoMPIgen -n 4 -q --format slurm h",
                    "Write a file for SLURM_HOSTFILE=h srun --distribution=arbitrary",
                ),
                (
                    "autoMPIgen -n 4 -s gpus --format deepspeed --print-include hosts",
                    "Choose four GPU hosts, and print their free GPUs for deepspeed --include",
                ),
                (
                    "torchrun $(autoMPIgen -n 2 -s gpus --format torchrun -) train.py",
                    "Generate the torchrun options that all hosts share",
                ),
                (
                    "autoMPIgen -n 8 -q --format parallel h && parallel --sshloginfile h ...",
                    "Run GNU parallel on eight hosts",
                ),
            ],
        },
        EXIT_STATUS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-query(1)", "mpirun(1)"],
};

pub const AUTO_MPIGEN: Page = Page { name: "autoMPIgen", ..MPIGEN };
