//! What stands at each path.

use serde_json::json;

use super::http::{HttpAnswer, HttpRequest};
use crate::client::HostTable;
use crate::facts::{FIELDS, Field, Presence, drain_of};
use crate::model::{DaemonStatus, HostView, LabPast};
use crate::placement::{Criteria, Policy, rank};
use crate::render::names::Naming;
use crate::render::{Style, json as render_json, metrics, one_line, table};

/// The page: one file, which asks for nothing but the hosts.
const PAGE: &str = include_str!("page.html");

/// Where the table stands in it for browsers without JavaScript.
const PLAIN: &str = "@TABLE@";

/// Where the plan of the rooms stands.
const SEATS: &str = "@SEATS@";

/// Where Prometheus finds node_exporter, unless a port is named.
const EXPORTER_PORT: &str = "9100";

/// What is known, or why nothing is.
pub(crate) struct KnownLab<'a> {
    pub table: Result<&'a HostTable, &'a str>,
    pub daemon: Option<&'a DaemonStatus>,
    pub shows_people: bool,
    /// The plan of the rooms, where there is one.
    pub seats: &'a str,
}

impl KnownLab<'_> {
    pub fn answer(&self, asked: &HttpRequest) -> HttpAnswer {
        let table = match self.table {
            Ok(table) => table,
            Err(why) if asked.path == "/" => return self.page(None, why),
            Err(why) => return HttpAnswer::error("503 Service Unavailable", why),
        };
        if let Some(stranger) = asked.stranger(&["all", "port", "state"]) {
            return HttpAnswer::error(
                "400 Bad Request",
                &format!("'{}' is no parameter here: all, port, state", one_line(stranger)),
            );
        }
        let is_all = asked.value("all").is_some_and(|all| all != "0");
        match asked.path.as_str() {
            "/" => self.page(Some(table), ""),
            "/api/v1/hosts" => self.hosts(table, is_all),
            "/metrics" => self.metrics(table, is_all, asked.wants_open_metrics),
            "/sd" => discovery(table, asked),
            "/healthz" if table.isolated => HttpAnswer::error("503 Service Unavailable", "the daemon hears nobody"),
            "/healthz" => HttpAnswer::of("text/plain; charset=utf-8", "ok\n".to_owned()),
            path => match path.strip_prefix("/api/v1/hosts/") {
                Some(name) => self.host(table, name),
                None => HttpAnswer::error(
                    "404 Not Found",
                    "there are /, /api/v1/hosts, /api/v1/hosts/NAME, /api/v1/hosts/NAME/history, /metrics, /sd and /healthz",
                ),
            },
        }
    }

    fn fields(&self) -> Vec<Field> {
        FIELDS.iter().filter(|field| self.shows_people || !Presence::FIELDS.contains(&field.name)).copied().collect()
    }

    fn page(&self, table: Option<&HostTable>, why: &str) -> HttpAnswer {
        let plain = table.map_or_else(
            || why.to_owned(),
            |table| {
                let rows = in_order(table, true);
                let mut columns = table::columns(&[], Naming::Names, &table.hosts);
                columns.retain(|field| self.shows_people || !Presence::FIELDS.contains(&field.name));
                table::hosts(&rows, &columns, Style::Plain)
            },
        );
        HttpAnswer::of(
            "text/html; charset=utf-8",
            PAGE.replace(PLAIN, &escaped(&plain)).replace(SEATS, &escaped(self.seats)),
        )
    }

    fn json(&self, table: &HostTable, hosts: &[&HostView]) -> HttpAnswer {
        let own = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
        let text = render_json::hosts(own, table.interval_hundredths, hosts, &self.fields());
        HttpAnswer::of("application/json", text)
    }

    fn hosts(&self, table: &HostTable, is_all: bool) -> HttpAnswer {
        self.json(table, &in_order(table, is_all))
    }

    fn host(&self, table: &HostTable, name: &str) -> HttpAnswer {
        let found: Vec<&HostView> = table.hosts.iter().filter(|host| host.name.as_str() == name).collect();
        if found.is_empty() {
            HttpAnswer::error("404 Not Found", "no host is called so")
        } else {
            self.json(table, &found)
        }
    }

    fn metrics(&self, table: &HostTable, is_all: bool, open: bool) -> HttpAnswer {
        let is_shown = |host: &&HostView| is_all || host.id == table.own;
        let shown: Vec<&HostView> = table.hosts.iter().filter(is_shown).collect();
        let text = metrics::text(&shown, is_all, self.shows_people, &table.hosts, self.daemon, open);
        let kind = if open {
            "application/openmetrics-text; version=1.0.0; charset=utf-8"
        } else {
            "text/plain; version=0.0.4; charset=utf-8"
        };
        HttpAnswer::of(kind, text)
    }
}

/// The last day of a host.
pub(crate) fn history(past: Option<LabPast>, shows_people: bool) -> HttpAnswer {
    let Some(mut past) = past.filter(|past| !past.hosts.is_empty()) else {
        return HttpAnswer::error("404 Not Found", "nothing is remembered of such a host");
    };
    for span in past.hosts.iter_mut().flat_map(|host| [&mut host.recent, &mut host.day]) {
        span.figures.retain(|series| shows_people || !Presence::FIELDS.contains(&&*series.figure));
    }
    HttpAnswer::of("application/json", render_json::past(&past))
}

/// Best first; `is_all`: then those that are not offered.
fn in_order(table: &HostTable, is_all: bool) -> Vec<&HostView> {
    let ranking = rank(&table.hosts, &Criteria::all(Policy::Balanced { delta: 0.0 }), 0);
    let eligible = ranking.eligible.iter().map(|ranked| ranked.host);
    let others = ranking.left_out.iter().filter(|_| is_all).map(|(host, _)| *host);
    eligible.chain(others).collect()
}

/// Whether this table is good enough for others to act on: they keep what they have otherwise.
pub(crate) fn is_trustworthy(table: &HostTable) -> bool {
    let living = table.hosts.iter().filter(|host| host.state.is_offered()).count();
    !table.isolated && living * 2 >= table.hosts.len()
}

/// As Prometheus' http_sd has it: the whole list each time.
fn discovery(table: &HostTable, asked: &HttpRequest) -> HttpAnswer {
    if !is_trustworthy(table) {
        return HttpAnswer::error(
            "503 Service Unavailable",
            "fewer than half of the known hosts are heard: keep what you have",
        );
    }
    let port = asked.value("port").unwrap_or(EXPORTER_PORT);
    let state = asked.value("state");
    let is_state = |state: &str| ["fresh", "late", "suspect", "left", "dead"].contains(&state);
    if port.parse::<u16>().is_err() || !state.is_none_or(is_state) {
        return HttpAnswer::error("400 Bad Request", "port is a number, state one of fresh, late, suspect, left, dead");
    }
    let is_wanted = |host: &&HostView| state.is_none_or(|state| host.state.as_str() == state);
    let target = |host: &HostView| {
        let mut labels = serde_json::Map::new();
        labels.insert("__meta_peermon_state".to_owned(), json!(host.state.as_str()));
        labels.insert("__meta_peermon_address".to_owned(), json!(host.address.to_string()));
        for label in &host.labels {
            let key: String =
                label.key().chars().map(|char| if char.is_ascii_alphanumeric() { char } else { '_' }).collect();
            labels.insert(format!("__meta_peermon_label_{key}"), json!(label.value()));
        }
        json!({ "targets": [format!("{}:{port}", host.name)], "labels": labels })
    };
    let targets: Vec<serde_json::Value> = table.hosts.iter().filter(is_wanted).map(target).collect();
    HttpAnswer::of("application/json", serde_json::Value::from(targets).to_string())
}

/// What an agent check of HAProxy is told of `name`: state, readiness and weight each time, since it keeps what is not said. `None`: nothing, so that it
/// keeps what it has.
pub(crate) fn agent(table: &HostTable, name: &str) -> Option<String> {
    let host = table.hosts.iter().find(|host| host.name.as_str() == name).filter(|_| is_trustworthy(table))?;
    if !host.state.is_offered() {
        return Some(format!("down #{}\n", host.state.as_str()));
    }
    if let Some(drain) = drain_of(host) {
        return Some(format!("up drain #{}\n", drain.reason));
    }
    if !host.is_offered() || Presence::of(host).is_some_and(|there| there.console && host.not_offered) {
        return Some("up drain #takes no work\n".to_owned());
    }
    let load = f64::from(host.load1_hundredths? + host.pending_hundredths) / 100.0;
    let free = 100.0 * (1.0 - load / f64::from(host.cores?.max(1)));
    Some(format!("up ready {}%\n", free.clamp(1.0, 100.0).round()))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
