//! Manual text of `peermon mpigen`.

use crate::cmd::manual::{Page, Section};

pub const MPIGEN: Page = Page {
    name: "peermon-mpigen",
    description: &[
        "Chooses first and writes then: HOSTFILE is the old file or the new one, never a part of it, and stays as it was where anything \
         fails. Its permissions are kept, and a symbolic link's target is replaced. - is stdout.",
        "Without -s and -q a line is a name alone, as PeerMon 1.1 wrote it; Open MPI then takes as many slots as the host has processor \
         cores.",
        "-q gives a host as many slots as it has processors that count: 8 times the median of all at most, since a host may lie. -s says \
         another number.",
        "What was written is counted on the hosts for a minute, so that the next job goes elsewhere: the slots, or the host's cores \
         where a line has no number.",
    ],
    sections: &[Section {
        title: "EXAMPLES",
        items: &[
            ("autoMPIgen -n 20 -q hosts && mpirun --hostfile hosts ./a.out", "the twenty best hosts, all their cores"),
            ("autoMPIgen -n 64 -q -x --exact hosts", "as many of the best hosts as have 64 cores"),
            ("autoMPIgen -n 20 -I -s 4 hosts", "addresses, four slots each"),
            ("SLURM_HOSTFILE=h autoMPIgen -n 4 -q --format slurm h", "for srun --distribution=arbitrary"),
            ("autoMPIgen -n 4 -s gpus --format deepspeed hosts", "four hosts with free GPUs, as many slots each"),
            (
                "torchrun $(autoMPIgen -n 2 -s gpus --format torchrun -) train.py",
                "the options that all hosts have in common",
            ),
            (
                "autoMPIgen -n 8 -q --format parallel h && parallel --sshloginfile h ...",
                "for GNU parallel; dask and ray are there too",
            ),
        ],
    }],
    see_also: &["peermon-query(1)", "mpirun(1)"],
};

pub const AUTO_MPIGEN: Page = Page {
    name: "autoMPIgen",
    description: &["Another name of peermon-mpigen(1), which says more."],
    sections: &[],
    see_also: &["peermon-mpigen(1)", "peermon-query(1)"],
};
