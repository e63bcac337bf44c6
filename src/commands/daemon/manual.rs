//! Manual text of `peermon daemon`.

use crate::commands::manual::{Page, Section};

pub const DAEMON: Page = Page {
    name: "peermon-daemon",
    description: &[
        "The daemon measures this host, exchanges metrics with its peers and answers local clients. When root starts it, \
         it switches to user peermon. With --user it runs as the current user and forms a private network.",
        "It contacts the seed hosts in machines.txt and learns about all other hosts from them. Without a key the network \
         is open: anyone who can reach the UDP port can read it, join it and send false data. With a shared key, gossip \
         is encrypted and authenticated. install.sh and the packages create a key; peermon-invite(1) copies it to \
         another host.",
        "SIGTERM and SIGINT notify the peers and stop the daemon. SIGHUP reloads the seed hosts, allowed addresses, key, \
         labels and name. If a file is invalid, the daemon logs the error and keeps its configuration. Ports, addresses, \
         the interval and the sense and history settings need a restart.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon daemon", "Run the system daemon, configured in /etc/peermon (as root)"),
                ("peermon daemon -p 1288 -c", "Collect data without accepting work, for example on a DNS server"),
                ("peermon daemon --user --detach", "Run a private network in the background"),
                ("peermon daemon --check && systemctl restart peermon", "Restart only if the configuration is valid"),
            ],
        },
        SETTINGS,
        Section {
            title: "EXIT STATUS",
            items: &[
                ("0", "Stopped by SIGTERM or SIGINT."),
                ("1", "Any other failure."),
                ("2", "Invalid options or settings, a port in use, or no user peermon."),
            ],
        },
        Section {
            title: "ENVIRONMENT",
            items: &[
                ("PEERMON_LOG", "Same as --log."),
                ("PEERMON_CONFIG_DIR", "Replaces /etc/peermon."),
                ("XDG_CONFIG_HOME", "Base directory for the configuration of --user. Default: ~/.config."),
                (
                    "XDG_RUNTIME_DIR",
                    "Base directory for the socket of --user. If it is unset, or with --detach, XDG_STATE_HOME is used.",
                ),
                (
                    "XDG_STATE_HOME",
                    "With --user, history and drain are stored in peermon/HOST below this directory, as are the socket, \
                     pid file and log of --detach. Those three fall back to /tmp/peermon-UID. Default: ~/.local/state.",
                ),
            ],
        },
        Section {
            title: "FILES",
            items: &[
                (
                    "/etc/peermon/peermon.toml",
                    "Settings. With --user, this file and the next three are in ~/.config/peermon.",
                ),
                (
                    "/etc/peermon/machines.txt",
                    "Seed hosts, one per line: NAME, IPv4 or [IPv6], each with an optional :PORT.",
                ),
                (
                    "/etc/peermon/valid_ips.txt",
                    "Allowed peer addresses, one entry per line: a prefix such as 130.58.68, a CIDR block, or the word \
                     interfaces for this host's own subnets. An empty or missing file allows all addresses.",
                ),
                (
                    "/etc/peermon/gossip.key",
                    "Up to four cluster keys, one per line. Mode 0600, or 0640 with group peermon.",
                ),
                ("/run/peermon/1981.sock", "The client socket."),
                (
                    "/var/lib/peermon/1981.drained",
                    "The current drain. If the file is unreadable, the host stays drained until peermon undrain.",
                ),
                (
                    "/var/lib/peermon/1981.history",
                    "History, saved hourly and on exit. An unreadable history or drain file is never overwritten; it is \
                     kept as FILE.unreadable.N.",
                ),
            ],
        },
    ],
    see_also: &["peermon(1)", "peermon-query(1)", "peermon-settings(1)", "peermon-keygen(1)"],
};

const SETTINGS: Section = Section {
    title: "SETTINGS",
    items: &[
        (
            "peermon.toml",
            "Options override the environment, which overrides this file. An unknown key is an error for the daemon and \
             a warning for clients.",
        ),
        (
            "[gossip]",
            "port, interval, machines, valid_ips, key_file, network and max_datagram match the options. require_key = true \
             refuses to start without a key. authentic = false stops signing this host's records, which saves about a \
             tenth of the traffic. discovery = false is --no-discovery. Otherwise, a daemon with a key but no seed hosts \
             or peers looks up the name peermon in the DNS search domains, then the SRV records of _peermon._udp.",
        ),
        (
            "[host]",
            "collector, name, advertise and interface match the options. labels is a list of KEY=VALUE. cores and memory \
             (such as 16G) override the detected capacity, for example in systemd-nspawn. console applies while a user \
             is at the console: avoid (the default) ranks the host as if each core had one more job, exclude sends it no \
             work, and ignore has no effect. share_presence = false hides the number of logged-in users. \
             share_users = true publishes their names.",
        ),
        (
            "[sense]",
            "paths names up to 4 directories whose free space is published, as in paths.scratch = \"/scratch\". A GPU is \
             free while at most gpu_idle_memory percent (10) of its memory is in use and at most gpu_idle_processes (0) \
             processes compute on it. gpu_integrated = true counts integrated graphics. checks.NAME = \"warn\" or \
             \"drain\" enables a health check, which takes effect after three consecutive failures. NAME is sshd (accepts \
             connections), disk (/ and /tmp have space), readonly (/ is writable), gpu (driver and cards work), swap (no \
             thrashing), clock (synchronised) or reboot (none pending; only warns).",
        ),
        (
            "[history]",
            "hours (24) is the retention for peermon-history(1); 0 disables history. people = true also records the \
             number of logged-in users.",
        ),
        (
            "facts.d",
            "A directory next to peermon.toml for custom metrics. Each program in it prints lines such as licences=12 or \
             room=B12; see them with peermon query --fields name,facts. A host has at most 8 facts. Keys have up to 16 \
             characters from a-z, 0-9 and _, and values up to 24 ASCII characters. Values such as 20G and 2h are numbers \
             unless quoted. Invalid lines are skipped and reported in the log and by peermon-doctor(1). A program runs \
             every minute, unless it has a line such as # every: 10s near the top, and times out after 5 s. The program \
             and its parent directories must belong to root (or to you, with --user) and be writable only by their \
             owner. Backups such as NAME~ and NAME.dpkg-old do not run. For the system daemon, programs run as user \
             peermon-facts. Restart the daemon after adding the first program.",
        ),
        (
            "checks.d",
            "A directory of health checks, with the same rules as facts.d and the exit codes of Nagios plugins: 0 is \
             healthy, 1 a warning and 2 a failure. Any other code, or a timeout, keeps the previous result. The first \
             line of output is the message. Three consecutive failures drain the host until the check passes. Checks \
             drain at most a fifth of the live hosts (but at least one), and never lift a manual drain.",
        ),
        (
            "[client]",
            "port is the client port, for both daemon and clients. tcp = false is --no-tcp. legacy_port is \
             --legacy-clients. socket makes clients use that socket only.",
        ),
        ("[choose]", "policy, cpu_delta, mem_delta, max_age and exclude match the options of peermon-query(1)."),
        ("[pool.NAME]", "where is the --where expression that --pool NAME selects."),
        ("[ssh]", "program, probe, tries, names, sticky, gpu_idle_timeout: see peermon-ssh(1)."),
        ("[mpigen]", "format is the default --format of peermon-mpigen(1)."),
        ("[dns]", "zone, name, count, ttl, server, key_file, hysteresis, min: see peermon-dns-update(1)."),
        ("log", "error, warn, info or debug. This key goes before the first table."),
    ],
};
