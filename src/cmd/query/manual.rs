//! Manual text of `peermon query`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, EXIT_STATUS, Page, Section};
use crate::facts::FIELDS;

/// Names and what they mean, as `--fields help` has them.
const FIELDS_LISTED: [(&str, &str); FIELDS.len()] = {
    let mut items = [("", ""); FIELDS.len()];
    let mut place = 0;
    while place < FIELDS.len() {
        items[place] = (FIELDS[place].name, FIELDS[place].about);
        place += 1;
    }
    items
};

pub const QUERY: Page = Page {
    name: "peermon-query",
    description: &[
        "A terminal gets a table, a pipe gets names, best first. Without --all only hosts are shown that any tool may send work to: fresh \
         or late ones that are no collectors and say their load and cores. What is unknown is ? in the table, empty in CSV and null in \
         JSON.",
        "The cost of a host is, by policy: balanced, (load + pending + 1) / cores + 1 / GiB of available memory; cpu, (load + pending) / \
         cores; mem, minus the available memory; random, none; classic, that of PeerMon 1.1. The least is best. Hosts whose costs \
         differ by no more than the delta are equal, and their order is drawn, so that many users do not all go to one host. Pending is \
         work that was sent there from this host in the last minute or two and that its load does not show yet. Where somebody sits at a host it \
         costs 1 more, as if each of its cores had one job more, unless its settings say otherwise ([host] console).",
        "A host is left out, and --explain says why, where it was drained, by somebody or by its own checks, where all tasks waited for memory for a fifth of the \
         last 10 s, and where somebody sits and its settings say exclude.",
        "A host tells its size itself, and may lie. So cores beyond 8 times the median of the hosts that may be chosen count for nothing, and \
         under balanced a host that is ahead for its size alone comes first no more often than it has a share in the cores of all that are as \
         idle; one that has more than four fifths stays the first. --cpu-delta 0 gives the exact order. classic believes all, as PeerMon 1.1 did.",
        "-c, -m and -r choose the policies cpu, mem (both: balanced) and random; with --policy classic they choose what that sorts by.",
        "--wait waits until as many hosts are good as are wanted (one, where -n says nothing), and says on stderr what is missing. Each host serves those who \
         wait in the order of their coming; what it gives is kept for ten seconds. When the time is over the exit code is 4.",
        "--output nagios and checkmk count the hosts that live: fewer than 95 % are a warning, fewer than 90 % are critical. With --min N, --where and the like they count those \
         that may be chosen: fewer than N are critical.",
        "Who looks at an open network on a terminal is told so, once a day (~/.local/state/peermon/told-open remembers when).",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon query", "the table; in a pipe, names, best first"),
                ("peermon query -n 3 -c", "the three hosts with the least load per core"),
                ("peermon query --fold --min 8", "node[1-8,12]; exit code 4 where there are fewer than 8"),
                ("peermon query --json | jq '.nodes[0]'", "all that is known of the best host"),
                ("peermon query --explain", "why they come in this order, and who is left out"),
                ("peermon query --status", "whether the daemon is well"),
                ("peermon query --health || [ $? != 3 ]", "false where it is to be started again, and only then"),
                ("peermon query --watch", "the table, every 2 seconds"),
                ("peermon query -n 1 --gpu 24G --wait 1h", "the next host with such a GPU"),
                ("peermon query --check 'load < 2' && make -j2", "only while this host is quiet"),
                ("peermon query --watch --write slf", "keeps that file so: GNU parallel (--slf) reads it again"),
                ("peermon query --output nagios", "one line, and the exit codes of a plugin: 0 to 3"),
                ("parallel --limit \"peermon query --check-limit 'mem > 8G'\" ...", "no new job while memory is short"),
            ],
        },
        Section {
            title: "JSON",
            items: &[
                (
                    "--json",
                    "One object on one line: schema (1), self (the name of this host), interval_seconds, nodes (best first). The names in a node \
                     are those that --fields help lists, and stay as they are.",
                ),
                ("--status --json", "One object of the daemon itself."),
            ],
        },
        Section { title: "FIELDS", items: &FIELDS_LISTED },
        EXIT_STATUS,
        EXPRESSIONS,
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon(1)", "peermon-daemon(1)", "smarterSSH(1)", "autoMPIgen(1)"],
};

/// The language of `--where`, for all pages of commands that choose.
pub const EXPRESSIONS: Section = Section {
    title: "EXPRESSIONS",
    items: &[
        (
            "gpus_free >= 2 && !console",
            "Names are those of --fields, where the unit at the end may be left out; load and mem are the 1-minute load and available memory. A name alone \
             means yes, or more than nothing.",
        ),
        (
            "&& || ! == != < <= > >= =~ !~ in (a, b) ( )",
            "As in C; and, or, not, &, | and = do too. =~ compares with a glob, as in name =~ node*. Numbers take K M G T (of 1024), %, s m h d.",
        ),
        (
            "room == B12, label.room == B12",
            "A label. Scripts write label., which goes on to mean the label when a field gets that name. fact.NAME is of facts.d, free.NAME of [sense] paths.",
        ),
        ("gpu(2x24G)", "As --gpu: so many free ones, each with so much free memory, or of that model."),
        (
            "has(memory_total)",
            "What a host does not say is unknown, and so is what is compared with it, also behind a !: such a host is not taken. has() is whether it says it.",
        ),
    ],
};
