//! Manual text of `peermon serve`.

use crate::commands::manual::{CLIENT_ENVIRONMENT, CLIENT_FILES, Page, Section};

pub const SERVE: Page = Page {
    name: "peermon-serve",
    description: &[
        "Serves a read-only dashboard, a JSON API and Prometheus metrics from the local daemon's data. It needs no privileges. By default \
         only this host can connect. Listening on a network address requires --allow, which also applies to --haproxy-agent.",
        "Logged-in users are shown on a loopback address or a Unix socket, and elsewhere only with --people. A reverse proxy counts as a \
         local client, so restrict access in the proxy and add --no-people to hide users. The dashboard works below any path that ends in a slash.",
        "A host with a label such as seat=B12-07 appears on the map of room B12. For an exact layout, pass a seat plan to --seats. In that file, \
         '# NAME' starts a room, each further line is a row of host names or ranges such as node[1-6], and '-' is an empty place. \
         A spreadsheet saved with tabs, commas or semicolons also works. \
         The file is read at startup.",
    ],
    sections: &[
        Section {
            title: "EXAMPLES",
            items: &[
                ("peermon serve", "Serve the dashboard at http://127.0.0.1:9180/"),
                ("peermon serve --listen 0.0.0.0:9180 --allow interfaces", "Serve this host's networks"),
                ("peermon serve --haproxy-agent 127.0.0.1:1990", "Also report host weights to HAProxy"),
            ],
        },
        Section {
            title: "PATHS",
            items: &[
                ("/", "The dashboard. It loads /assets/ and /data/, which are not stable interfaces."),
                (
                    "/api/v1/hosts, /api/v1/hosts/NAME",
                    "The output of peermon query --json. Add ?all=1 to include unavailable hosts.",
                ),
                ("/api/v1/hosts/NAME/history", "The output of peermon history --json."),
                ("/api/v1/gpus", "The output of peermon gpus --json."),
                ("/api/v1/events", "The output of peermon events --json."),
                (
                    "/metrics",
                    "Prometheus metrics for this host. With ?all=1, metrics for every host, with its name as the instance label \
                     (set honor_labels). Hosts that share a name also get a node_id label.",
                ),
                (
                    "/sd",
                    "Targets for Prometheus http_sd; accepts ?port=9100 and ?state=fresh. Returns 503 if fewer than half of the hosts are \
                     reachable, so that Prometheus keeps its list. Hosts that shut down cleanly are not counted.",
                ),
                ("/healthz", "200 if the daemon responds and is not isolated, otherwise 503."),
            ],
        },
        CLIENT_ENVIRONMENT,
        CLIENT_FILES,
    ],
    see_also: &["peermon-top(1)", "peermon-query(1)"],
};
