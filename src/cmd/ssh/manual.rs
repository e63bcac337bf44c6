//! Manual text of `peermon ssh`.

use crate::cmd::manual::{Page, Section};

pub const SSH: Page = Page {
    name: "peermon-ssh",
    description: &[
        "Picks the best host whose sshd greets and becomes ssh: terminal, signals and exit code are ssh's. The best host is tried first, \
         the next one when it refuses, hangs up, has not answered for 100 ms or not greeted for 750 ms; better hosts that were passed over \
         are named. All that are as good as the best have their turn, and five more, 64 at most (-n, or tries in [ssh]): a few that refuse keep \
         nobody out. Where all hang up, as an sshd does that is full, they are tried again for 20 s.",
        "The connection that was made is the one that ssh gets (as ProxyCommand, with ProxyUseFdpass; ssh_config(5)), so no sshd sees anybody \
         come and leave: one of OpenSSH 9.8 or later keeps such addresses out for a while (PerSourcePenalties). Each host is tried where ssh -G \
         says, for that host and user. Nothing is tried, and the best host is taken, where only ssh itself may connect: with ProxyJump, \
         ProxyCommand, BindAddress, BindInterface or CanonicalizeHostname, where a ControlPath leads to a connection that is there, or where your \
         shell (SHELL) says something of its own in every command. -v says so. --print tries nothing either.",
        "The destination is the host's name. Where the name does not lead to an address that the host tells of itself, and ssh's settings \
         don't say where it leads, ssh gets that address as HostName, and the name as HostKeyAlias: host keys are those of the name. Then the host \
         alone says that it is called so, and no agent and no X11 is forwarded unless that was typed.",
        "names in [ssh] of peermon.toml says what your hosts are called, as in [\"node*\", \"*.cs.example.edu\"]: others are passed over, and named \
         where they are better.",
        "--gpu 2x24G goes where two GPUs with so much free memory are. The host itself gives them out, so that two who come at once get different ones; what \
         nobody computes on after half a minute it gives to others. The command, or the login shell, sees these alone: CUDA_VISIBLE_DEVICES (with \
         CUDA_DEVICE_ORDER=PCI_BUS_ID), ROCR_VISIBLE_DEVICES for AMD, and PEERMON_GPUS. A host with MIG instances names them by UUID, as --gpu-uuid does \
         everywhere. Nobody is told with -N and -f, in ssh lab, or where sshd runs a command of its own (ForceCommand).",
        "--wait waits where there is nothing now: who came first is first at each host, and one who has gone is passed after ten seconds. When the time is \
         over the exit code is 125.",
        "--sticky (sticky = true in [ssh]) always gives a user the same of all hosts that cost at most 0.5 more than the best. --back goes to the host where \
         you were last, as long as it lives; ~/.local/state/peermon/last-host has its name.",
        "Who goes to a host is counted there for a minute, so that the next one takes another host, before the first one's job shows \
         in the load. Listing with -i and --print counts nobody.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("smarterSSH", "a shell on the best host"),
                ("smarterSSH alice@ -- make -j8", "a command there, as alice; the exit code is its own"),
                ("smarterSSH ada@ad.example.com@", "as a user of a domain: what stands before the last @"),
                ("smarterSSH -c", "the best host by load per core alone"),
                ("smarterSSH --gpu 2x24G -- python train.py", "where two such GPUs are free, with these two"),
                ("smarterSSH --gpu h200 --wait 2h", "the next H200 that is free"),
                ("smarterSSH ada@gpu", "as ada, to the best host of [pool.gpu]"),
                ("smarterSSH --back", "where you were last"),
                ("smarterSSH -i -v -n 20", "the twenty best, as a table"),
                ("smarterSSH --print -- uptime", "the command that would be run"),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("ssh's own", "where ssh was started: the remote command's, or 255."),
                (
                    "125",
                    "Any failure where ssh would have been started: usage, no daemon, no eligible host, no open ssh port.",
                ),
                ("126, 127", "ssh cannot be run; there is no ssh."),
                ("others", "With -i and --print the codes of peermon-query(1) hold."),
            ],
        },
        Section {
            title: "ENVIRONMENT",
            items: &[(
                "PEERMON_SSH",
                "The program that is run instead of ssh; [ssh] program in peermon.toml does the same.",
            )],
        },
    ],
    see_also: &["peermon-ssh-config(1)", "peermon-query(1)", "ssh(1)", "ssh_config(5)"],
};

pub const SMARTER_SSH: Page = Page {
    name: "smarterSSH",
    description: &["Another name of peermon-ssh(1), which says more."],
    sections: &[],
    see_also: &["peermon-ssh(1)", "peermon-query(1)"],
};
