//! Manual text of `peermon daemon`.

use crate::cmd::manual::{Page, Section};

pub const DAEMON: Page = Page {
    name: "peermon-daemon",
    description: &[
        "Started by root it becomes user peermon wholly. With --user it runs as whoever starts it, with files of its own: a private network.",
        "It starts from a few peers in a machines file; the others tell of themselves. Without a key the network is open: whoever reaches \
         its UDP port can read it, join it and tell it lies. A key that all hosts share closes it: install.sh and \
         packages make one, and peermon-invite(1) brings it to other hosts.",
        "TERM and INT: the others are told at once, and it ends. HUP: machines, valid_ips, key and labels are read again.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon daemon", "as root: the host's own network, with the files of /etc/peermon"),
                ("peermon daemon -p 1288 -c", "a host that uses the data and offers nothing, as a DNS server"),
                ("peermon daemon --user --detach", "a private network, in the background"),
                (
                    "peermon daemon --check && systemctl restart peermon",
                    "as root, after a change: a daemon that serves is not taken down by a slip",
                ),
            ],
        },
        Section {
            title: "SETTINGS",
            items: &[
                (
                    "peermon.toml",
                    "Flags count before the environment, the environment before the file. A daemon refuses a key that it does not \
                     know, with file and line; a client warns and goes on.",
                ),
                (
                    "[gossip]",
                    "port, interval, machines, valid_ips, key_file, network, max_datagram: as the options. require_key = true: without \
                     a key it does not start. authentic = false: it does not prove that what it says is its own, which saves a tenth of the bytes. \
                     discovery = false: as --no-discovery. Else a daemon with a key and an empty machines.txt looks for others where the name \
                     peermon leads in the domains that this machine searches (what peermon dns-update keeps), then where SRV records of \
                     _peermon._udp do, as long as it hears nobody.",
                ),
                (
                    "[host]",
                    "collector, name, advertise, interface: as the options. labels: a list of KEY=VALUE. cores and memory (like 16G): what a process here can use, where no kernel tells (as in systemd-nspawn). console: how this host wants to be treated while somebody sits there. avoid (the default): as if each core had one job more; exclude: it takes no work; ignore. share_presence = false: nobody is told how many people are logged in. share_users = true: others see who.",
                ),
                (
                    "[sense]",
                    "paths: folders whose free space others see, by name, as in paths.scratch = \"/scratch\"; at most 4. Read at the start. gpu_idle_memory (10) and gpu_idle_processes (0): a GPU is free while no more percent of its memory are in use, and no more processes compute on it. checks.NAME = \"warn\" or \"drain\", NAME one of sshd (takes a connection), disk (/ and /tmp have room), readonly, gpu (its driver answers), swap, clock (somebody sets it), reboot: what has failed three times in a row is shown, or takes this host from the offer.",
                ),
                (
                    "[history]",
                    "hours (24): how much of the past of all hosts is remembered (man peermon-history); 0: nothing. people = true: how many were logged in too.",
                ),
                (
                    "facts.d",
                    "a folder beside peermon.toml. Each program in it prints lines like licences=12 or room=B12 (at most 8 facts of a host), which others \
                     see as facts of this host (peermon query --fields name,facts). It runs once a minute, or as a line like # every: 10s in it says, has 5 s, \
                     and must belong to root (in a private network: to you), as all folders above it; nobody else may write any of them. Beside the machine's \
                     own daemon, which reads the folder when it starts, they run as user peermon-facts.",
                ),
                (
                    "checks.d",
                    "a folder beside facts.d, under the same rules: programs that end as plugins of Nagios do. 0: all is well; 1: a warning, which others see (check); 2: a \
                     failure, and after three in a row this host takes no work until it is over; 3, or no answer within 5 s: not known, which changes nothing. The \
                     first line says why. No more than a fifth of the living hosts (one in any case) takes no work for its checks, and no check lifts what a person said.",
                ),
                (
                    "[client]",
                    "port: the client port, for daemon and clients. tcp = false: as --no-tcp. legacy_port: as --legacy-clients. socket: exactly this daemon, for clients.",
                ),
                ("[choose]", "policy, cpu_delta, mem_delta, max_age, exclude: as the options of peermon-query(1)."),
                ("[pool.NAME]", "where: an expression as of --where; --pool NAME is that."),
                ("[ssh]", "program, probe, tries, names, sticky: how peermon-ssh(1) connects, and to whom."),
                ("[mpigen]", "format: of the host file that peermon-mpigen(1) writes."),
                ("[dns]", "zone, name, count, ttl, server, key_file, hysteresis, min: of peermon-dns-update(1)."),
                ("log", "error, warn, info or debug; outside of all tables."),
            ],
        },
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "TERM or INT ended it."),
                ("1", "Any failure that has no code of its own."),
                ("2", "Wrong usage or settings; a port is taken; there is no user peermon."),
            ],
        },
        Section {
            title: "ENVIRONMENT",
            items: &[
                ("PEERMON_LOG", "As --log."),
                ("PEERMON_CONFIG_DIR", "Where the host's own settings lie, instead of /etc/peermon."),
                ("XDG_CONFIG_HOME", "Where the files of --user lie; else ~/.config."),
                ("XDG_RUNTIME_DIR", "Where the socket of --user lies; else, and with --detach, in XDG_STATE_HOME."),
                (
                    "XDG_STATE_HOME",
                    "Where socket, pid and log of --user --detach lie, which outlive a login: in peermon/HOST; else below ~/.local/state. Where they \
                     cannot be had there: /tmp/peermon-UID.",
                ),
            ],
        },
        Section {
            title: "FILES",
            items: &[
                (
                    "/etc/peermon/peermon.toml",
                    "Settings. This and the next three lie in ~/.config/peermon with --user.",
                ),
                (
                    "/etc/peermon/machines.txt",
                    "A few peers to start from, one a line: IP:port, [v6]:port or name, with or without the port.",
                ),
                (
                    "/etc/peermon/valid_ips.txt",
                    "Accepted address prefixes, one a line: 130.58.68, CIDR, or the word interfaces: the networks that this host is in. Empty or \
                     missing: all.",
                ),
                (
                    "/etc/peermon/gossip.key",
                    "The network's key, up to four of them, one a line; mode 0600, or 0640 with group peermon.",
                ),
                ("/run/peermon/1981.sock", "Where clients find it."),
            ],
        },
    ],
    see_also: &["peermon(1)", "peermon-query(1)", "peermon-settings(1)", "peermon-keygen(1)"],
};
