//! Manual text of `peermon serve`.

use crate::cmd::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const SERVE: Page = Page {
    name: "peermon-serve",
    description: &[
        "A page with all hosts for browsers, and the table for other programs. It asks the daemon of this host, changes nothing, and needs no rights: any user may start \
         one at a port of his own. Without --listen only this machine reaches it; beyond that --allow says who may, and people are shown only with --people.",
        "A host with a label seat=B12-07 stands in a map of its room. Behind a proxy all paths are relative; with unix:PATH the proxy decides who may.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon serve", "http://127.0.0.1:9180/"),
                ("peermon serve --listen 0.0.0.0:9180 --allow interfaces", "for the networks of this host"),
                ("peermon serve --haproxy-agent 127.0.0.1:1990", "HAProxy asks how much of its work each host gets"),
            ],
        },
        Section {
            title: "PATHS",
            items: &[
                ("/", "The page."),
                (
                    "/api/v1/hosts, /api/v1/hosts/NAME",
                    "As peermon query --json; ?all=1 has those too that nobody is sent to.",
                ),
                ("/api/v1/hosts/NAME/history", "As peermon history --json: its last day."),
                (
                    "/metrics",
                    "For Prometheus: this host; with ?all=1 all, each under its name as instance (honor_labels).",
                ),
                (
                    "/sd",
                    "Where Prometheus finds exporters (http_sd): ?port=9100, ?state=fresh. Where fewer than half of the hosts are heard the answer is 503, and it keeps what it has.",
                ),
                ("/healthz", "200 where the daemon answers and hears others."),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-top(1)", "peermon-query(1)"],
};
