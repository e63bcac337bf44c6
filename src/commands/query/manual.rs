//! Manual text of `peermon query`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, EXIT_STATUS, Page, Section};
use crate::facts::FIELDS;

/// The field names and descriptions, as in `--fields help`.
const FIELD_DESCRIPTIONS: [(&str, &str); FIELDS.len()] = {
    let mut items = [("", ""); FIELDS.len()];
    let mut index = 0;
    while index < FIELDS.len() {
        items[index] = (FIELDS[index].name, FIELDS[index].description);
        index += 1;
    }
    items
};

pub const QUERY: Page = Page {
    name: "peermon-query",
    description: &[
        "Prints the eligible hosts, best first: a table on a terminal, otherwise one name per line. An unknown value is ? in the table, \
         empty in CSV and null in JSON. In CSV, text that starts with =, +, - or @ is prefixed with an apostrophe, so that spreadsheets \
         do not run it as a formula.",
        "A host is not eligible if it is down, drained or a collector, if its load or core count is unknown, if all its tasks were \
         stalled on memory for 20% of the last 10 seconds, or if its console is in use and it has [host] console = \"exclude\". \
         --explain gives the reason for each host. --all includes these hosts, and so does a filter that only they can match, such as \
         state == drained.",
        "The policy gives each host a cost, and lower is better. balanced uses (load + pending + 1) / cores + 1 / GiB of available memory. \
         cpu uses (load + pending) / cores. mem prefers more available memory, random treats all hosts alike, and classic uses the formula \
         of PeerMon 1.1. Pending is work that was recently sent to the host and does not show in the load yet. By default, a user at \
         the console adds 1 to the cost.",
        "Hosts whose costs differ by at most --cpu-delta or --mem-delta are ordered at random, which spreads simultaneous users over \
         several hosts. --cpu-delta 0 gives the exact order.",
        "Two limits keep a very large or misreporting host from attracting all work. Core counts are capped at 8 times the median of the \
         eligible hosts. Under balanced, a large host's chance of coming first among equally idle hosts is limited to its share of their \
         cores, unless that share exceeds 80%. classic applies neither limit.",
        "-c, -m and -r select the policies cpu, mem and random; -c with -m selects balanced. With --policy classic they select its sort key.",
        "--wait blocks until -n hosts (default 1) are eligible, and exits with 4 on timeout. Each host serves waiting requests in order of \
         arrival and reserves a host for 10 seconds, or GPUs for 30.",
        "--output nagios and checkmk report a warning if fewer than 95% of the hosts are alive, and a critical state below 90%. With --min N \
         or a filter they count eligible hosts instead, and fewer than N is critical.",
        "If the network has no key, a warning is printed on terminals once a day (recorded in ~/.local/state/peermon/told-open).",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon query", "List eligible hosts, best first"),
                ("peermon query --all --sort name", "List all hosts by name"),
                ("peermon query -n 3 -c", "List the three hosts with the lowest load per core"),
                ("peermon query --fold --min 8", "Print a host list; exit 4 if it has fewer than 8 hosts"),
                ("peermon query --json | jq '.nodes[0]'", "Show every field of the best host"),
                ("peermon query --explain", "Find out why a host is missing or ranked low"),
                ("peermon query --status", "Check the daemon"),
                ("peermon query --health || [ $? != 3 ]", "Fail only if the daemon needs a restart"),
                ("peermon query --watch", "Refresh the table every 2 seconds"),
                ("peermon query -n 1 --gpu 24G --wait 1h", "Wait up to an hour for a free 24 GB GPU"),
                ("peermon query --check 'load < 2' && make -j2", "Build only if this host's load is low"),
                ("peermon query --watch --write slf", "Maintain a host file for GNU parallel --slf"),
                ("peermon query --output nagios", "Act as a Nagios plugin (exit codes 0 to 3)"),
                (
                    "parallel --limit \"peermon query --check-limit 'mem > 8G'\" ...",
                    "Start jobs only while 8 GiB are available",
                ),
            ],
        },
        Section {
            title: "JSON",
            items: &[
                (
                    "--json",
                    "One object on one line: schema (1), self (the name of this host), interval_seconds, nodes (best first). The keys of a node \
                     are those that --fields help lists, and are stable across releases.",
                ),
                ("--status --json", "One object that describes the daemon."),
            ],
        },
        Section { title: "FIELDS", items: &FIELD_DESCRIPTIONS },
        EXIT_STATUS,
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)", "smarterSSH(1)", "autoMPIgen(1)"],
};

/// The `--where` syntax, shared by the pages of all commands that choose hosts.
pub const EXPRESSIONS: Section = Section {
    title: "EXPRESSIONS",
    items: &[
        (
            "gpus_free >= 2 && !console",
            "Use the field names from --fields help; the suffixes _bytes, _seconds and _percent are optional. load is the 1-minute load \
             and mem the available memory. A name on its own tests for true or non-zero. Letter case is ignored.",
        ),
        ("&& || ! == != < <= > >= in (a, b) ( )", "The operators of C. The forms and, or, not, &, | and = also work."),
        (
            "mem > 512M, uptime < 1h30m",
            "The field decides how a value is read. Sizes take K, M, G or T (powers of 1024), and need a unit below 1 MiB. Durations take \
             s, m, h, d or w. A value of the wrong type is a usage error.",
        ),
        (
            "name == node[1-3,7], name =~ gpu*",
            "Compare a name with a host list. =~ and !~ match any text against a shell pattern with *, ? and [...].",
        ),
        (
            "state == up",
            "The states are fresh, late, suspect, left, dead, drained and collector. up means fresh or late, and not drained. down means \
             suspect, left or dead.",
        ),
        (
            "room == B12, label.room == B12",
            "Test a label. Use the label. prefix in scripts, in case a later release adds a field of that name. fact.NAME is a fact from \
             facts.d, and free.NAME the free space of an entry in [sense] paths.",
        ),
        ("gpu(2x24G)", "Require free GPUs, as --gpu does."),
        (
            "has(memory_total)",
            "Test whether the host reports a value. A comparison with an unreported value does not match, even when negated.",
        ),
    ],
};
