//! Manual text of `peermon ssh` and `smarterSSH`.

use crate::commands::manual::{Page, Section};
use crate::commands::query::manual::EXPRESSIONS;

pub const SSH: Page = Page {
    name: "peermon-ssh",
    description: &[
        "Chooses the best available host and executes ssh, so the terminal, signals and exit status work as with ssh. smarterSSH and \
         peermon ssh are the same command. A COMMAND is interpreted by your shell in your home directory on that host; to keep the \
         current directory, environment and exact arguments, use peermon-run(1).",
        "With --gpu, the host reserves GPUs until the session and its background processes have ended, and sets CUDA_VISIBLE_DEVICES \
         (ROCR_VISIBLE_DEVICES for AMD) and PEERMON_GPUS. The reservation of an interactive login or of background processes lapses \
         after 30 minutes without GPU use ([ssh] gpu_idle_timeout); nothing is killed. With -N, sshd's ForceCommand or an older \
         peermon on the host, it lasts two minutes at most. Reservations are advisory.",
        "--wait queues until a host is available and prints the queue position. Each host serves requests in order of arrival.",
        "--sticky ([ssh] sticky = true) gives each user a consistent choice among the hosts whose cost is within 0.5 of the best. \
         --back returns to your previous host if it is up. Each login counts as pending load for a minute, which spreads users who \
         arrive together; -i and --print do not count.",
        "Hosts are probed in order. A host is skipped if it refuses or closes the connection, does not respond within 100 ms, or sends \
         no ssh banner within 750 ms. By default, all hosts tied for best and five more are tried, up to 64 (-n, or [ssh] tries). If \
         all close the connection, as an overloaded sshd does, they are retried for 20 seconds.",
        "The probe follows your ssh configuration and hands its connection to ssh, so it does not trigger sshd's PerSourcePenalties. \
         There is no probe with ProxyJump, ProxyCommand, BindAddress, BindInterface, CanonicalizeHostname, an open ControlPath, or a \
         shell that prints output at startup; -v gives the reason.",
        "If a host's name does not resolve to an address that it advertises, and ssh_config does not map the name, ssh connects to \
         the address and checks the key stored for the name. Agent and X11 forwarding are then disabled unless requested on the \
         command line. To list the names you trust, set names = [\"node*\"] under [ssh] in peermon.toml; other hosts are skipped.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("smarterSSH", "Open a shell on the best host."),
                ("smarterSSH alice@ -- make -j8", "Run a command there as alice."),
                ("smarterSSH ada@ad.example.com@", "Log in with a domain user name."),
                ("smarterSSH -c", "Choose by CPU load only."),
                ("smarterSSH --gpu 2x24G -- python train.py", "Run a command with two 24 GB GPUs."),
                ("smarterSSH --gpu h200 --wait 2h", "Wait up to two hours for an H200."),
                ("smarterSSH ada@gpu", "Log in as ada to the best host in [pool.gpu]."),
                ("smarterSSH --back", "Return to your previous host."),
                ("smarterSSH -i -v -n 20", "List the 20 best hosts in a table."),
                ("smarterSSH --print -- uptime", "Print the ssh command without running it."),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("that of ssh", "The remote command's status, or 255 if ssh failed."),
                (
                    "125",
                    "Invalid usage, no daemon, no eligible or reachable host, a timeout, or an expired reservation.",
                ),
                ("126, 127", "ssh cannot be executed, or was not found."),
                (
                    "2, 3, 4, 5",
                    "With -i or --print: invalid usage, no daemon, no eligible host, too few hosts for --strict.",
                ),
            ],
        },
        EXPRESSIONS,
        Section {
            title: "ENVIRONMENT",
            items: &[
                ("PEERMON_SSH", "The ssh client to run. Overrides [ssh] program."),
                ("PEERMON_SOCKET, PEERMON_CLIENT_PORT", "Defaults for --socket and --port."),
                ("PEERMON_POLICY", "Default for --policy."),
            ],
        },
        Section {
            title: "FILES",
            items: &[
                ("~/.config/peermon/peermon.toml", "Your settings. They override /etc/peermon/peermon.toml."),
                ("~/.local/state/peermon/last-host", "The host for --back."),
            ],
        },
    ],
    see_also: &["peermon-run(1)", "peermon-ssh-config(1)", "peermon-query(1)", "ssh(1)", "ssh_config(5)"],
};

pub const SMARTER_SSH: Page = Page { name: "smarterSSH", ..SSH };
