//! Maps request paths to replies.

use hyper::StatusCode;
use hyper::header::ACCEPT;
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::access::TcpEndpoints;
use super::http::{Reply, TEXT_CONTENT_TYPE, header_accepts_token};
use super::jobs::JobSource;
use super::seats::Room;
use super::source::{DataSource, Snapshot};
use super::{assets, dashboard, feeds};
use crate::cli::demo;
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, ColourStyle};
use crate::cli::search::Search;
use crate::client::HostTable;
use crate::facts::{FIELDS, Field, UserPresence};
use crate::model::parse::hostlist::natural_order;
use crate::model::parse::{excerpt, parse_boolean};
use crate::model::{HistoryPeriod, HistoryReply, HistorySummary, HostName, HostView};
use crate::scheduler::placement::{Policy, SelectionCriteria, find_hosts_by_name, rank};

/// The API rejects other parameters, so that a misspelt one is not silently ignored.
const API_PARAMETERS: [&str; 3] = ["all", "port", "state"];

const KNOWN_PATHS_TEXT: &str = "/, /api/v1/hosts, /api/v1/hosts/NAME, /api/v1/hosts/NAME/history, /api/v1/gpus, /api/v1/jobs, /api/v1/events, /metrics, /sd, /healthz";

const LAST_DAY: HistoryPeriod = HistoryPeriod::last(HistoryPeriod::DAY_SECONDS);

/// Decoded query parameters.
struct Query(Vec<(String, String)>);

impl Query {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }
}

/// Everything that is served.
pub(crate) struct WebApp {
    pub source: DataSource,
    pub jobs: JobSource,
    /// Whether user counts, user names and console use are published.
    pub show_users: bool,
    pub rooms: Vec<Room>,
}

impl WebApp {
    pub(super) fn reply(&mut self, request: &Parts, endpoints: Option<TcpEndpoints>) -> Reply {
        let path = percent_decode_str(request.uri.path()).decode_utf8_lossy();
        let path: Vec<&str> = path.split('/').skip(1).collect();
        let query =
            Query(form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).into_owned().collect());

        let reply = match path[..] {
            [""] => Ok(self.index_page_reply()),
            ["assets", name] => Ok(assets::static_file_reply(name).unwrap_or_else(not_found)),
            ["data", name] => {
                self.dashboard_data_reply(name, &query, || endpoints.is_some_and(|ends| ends.is_own_request(request)))
            }
            _ => self.api_reply(&path, &query, request),
        };
        reply.unwrap_or_else(Reply::unavailable)
    }

    pub(super) fn haproxy_agent_reply_for_host(&mut self, name: &str) -> Option<String> {
        feeds::haproxy_agent_reply(&self.source.snapshot().ok()?.table, name)
    }

    fn index_page_reply(&mut self) -> Reply {
        let text = self.source.snapshot().map(|snapshot| {
            let mut columns_to_show = render::table::columns_to_show(&[], HostNamingMode::Names, &snapshot.table.hosts);
            columns_to_show.retain(|field| self.is_field_visible(field.name));
            render::table::hosts(&ranked_hosts(&snapshot.table, true), &columns_to_show, ColourStyle::Plain)
        });
        assets::index_page_reply(&text.unwrap_or_else(|error| error))
    }

    /// Trends and events are `null` if the daemon cannot provide them; the page then says so and shows the rest.
    fn dashboard_data_reply(
        &mut self,
        name: &str,
        query: &Query,
        is_own_request: impl FnOnce() -> bool,
    ) -> Result<Reply, String> {
        let Ok(period) = query.get("seconds").map_or(Ok(LAST_DAY), |text| text.parse().map(HistoryPeriod::last)) else {
            return Ok(Reply::error(StatusCode::BAD_REQUEST, "seconds must be a whole number"));
        };

        let snapshot = self.source.snapshot_with_down_hosts()?;
        let search =
            Search { text: query.get("q").unwrap_or_default(), table: &snapshot.table, show_users: self.show_users };

        Ok(Reply::json(match name {
            "overview" => {
                let ranking = self.source.query.rank(search.table);
                let is_demo = demo::is_demo(&self.source.query.daemon);
                dashboard::overview_json(&search, &ranking, &self.rooms, is_demo)
            }
            "host" => self.host_details(query.get("name").unwrap_or_default(), period, is_own_request)?.to_string(),
            "jobs" => self.jobs.dashboard_json(&search)?,
            "usage" => json!(HistorySummary { hosts: Vec::new(), ..self.source.summary(period)? }).to_string(),
            "trends" => json!(self.source.trends().ok()).to_string(),
            "events" => {
                let mut history = self.source.history(None, period).ok();
                if let Some(history) = &mut history {
                    self.source.explain_departures(&mut history.events)?;
                }
                json!(history.map(|history| dashboard::event_log(history, &search))).to_string()
            }
            _ => return Ok(not_found()),
        }))
    }

    fn host_details(
        &mut self,
        name: &str,
        period: HistoryPeriod,
        is_own_request: impl FnOnce() -> bool,
    ) -> Result<Value, String> {
        let snapshot = self.source.snapshot_with_down_hosts()?;
        // Several hosts can have the same name. Show the one with the newest report.
        let host = find_hosts_by_name(&snapshot.table.hosts, name).into_iter().min_by_key(|host| host.age_hundredths);
        let death = host.and_then(|host| self.source.last_death(host)).map(|death| {
            let fields = death.last_row.map(|row| self.visible_fields(&row));
            json!({ "ago_seconds": death.ago_seconds, "problems": death.problems, "fields": fields })
        });

        // A host that is known only from the history has no fields.
        let mut host = host.filter(|host| !host.lacks_readings()).cloned();
        let lists_jobs = host.as_ref().is_some_and(|host| host.state.is_available());

        // The names of processes are read locally only for the daemon's own host, and only if the user who runs this
        // server asks from this machine.
        let (own_consumers, consumers_error) = match &mut host {
            Some(host) if self.show_users && host.id == snapshot.table.own && is_own_request() => {
                match self.source.name_local_consumers(host) {
                    Ok(own) => (own.map(|own| own.list), None),
                    Err(message) => (None, Some(message)),
                }
            }
            _ => (None, None),
        };

        let mut history = self.host_history(name, &snapshot.table, period);
        if let Some(history) = &mut history {
            self.source.explain_departures(&mut history.events)?;
        }
        // A retired host has no history in a short period.
        let month = HistoryPeriod::last(HistoryPeriod::MONTH_SECONDS);
        let has_history = history.is_some() || self.host_history(name, &snapshot.table, month).is_some();

        Ok(json!({
            "fields": host.map(|host| self.visible_fields(&host)),
            "death": death,
            "lists_jobs": lists_jobs,
            "history": history,
            "has_history": has_history,
            "own_consumers": own_consumers,
            "consumers_error": consumers_error,
        }))
    }

    fn api_reply(&mut self, path: &[&str], query: &Query, request: &Parts) -> Result<Reply, String> {
        let snapshot = self.source.snapshot()?;
        let table = &snapshot.table;
        let unknown_parameter = query.0.iter().find(|(key, _)| !API_PARAMETERS.contains(&key.as_str()));
        let include_all_hosts = query.get("all").is_some_and(|all| all != "0" && parse_boolean(all) != Some(false));

        // A host's history is matched first, so it ignores unknown parameters. All other paths here reject them.
        Ok(match (path, unknown_parameter) {
            (["api", "v1", "hosts", name, "history"], _) => match self.host_history(name, table, LAST_DAY) {
                Some(history) => self.history_reply(&history, Some(&history.hosts[0].name))?,
                None => Reply::error(StatusCode::NOT_FOUND, "no history for this host"),
            },
            (_, Some((key, _))) => {
                let message = format!("unknown parameter '{}'; expected {}", excerpt(key), API_PARAMETERS.join(", "));
                Reply::error(StatusCode::BAD_REQUEST, &message)
            }
            (["api", "v1", "hosts"], _) => self.hosts(table, &ranked_hosts(table, include_all_hosts)),
            (["api", "v1", "hosts", name], _) => {
                let matching_hosts = find_hosts_by_name(&table.hosts, name);
                if matching_hosts.is_empty() {
                    Reply::error(StatusCode::NOT_FOUND, "unknown host")
                } else {
                    self.hosts(table, &matching_hosts)
                }
            }
            (["api", "v1", "gpus"], _) => {
                let mut rows: Vec<_> = table.hosts.iter().flat_map(render::gpus::rows).collect();
                rows.sort_by(|a, b| natural_order(&a.host, &b.host));
                Reply::json(render::gpus::format_json(&rows))
            }
            (["api", "v1", "jobs"], _) => Reply::json(self.jobs.api_json()?),
            (["api", "v1", "events"], _) => self.history_reply(&self.source.history(None, LAST_DAY)?, None)?,
            (["metrics"], _) => self.metrics_reply(&snapshot, include_all_hosts, request)?,
            (["sd"], _) => feeds::prometheus_targets_reply(table, query.get("port"), query.get("state")),
            (["healthz"], _) if table.isolated => Reply::unavailable("the daemon has lost contact with all peers"),
            (["healthz"], _) => Reply::ok(TEXT_CONTENT_TYPE, "ok\n"),
            _ => not_found(),
        })
    }

    fn is_field_visible(&self, field: &str) -> bool {
        self.show_users || !UserPresence::FIELDS.contains(&field)
    }

    fn visible_fields(&self, host: &HostView) -> Map<String, Value> {
        let mut fields = render::json::host_json_object(host);
        fields.retain(|name, _| self.is_field_visible(name));
        fields
    }

    fn hosts(&self, table: &HostTable, hosts: &[&HostView]) -> Reply {
        let local_name = table.own_host().map(|host| &host.name);
        let fields: Vec<Field> = FIELDS.iter().filter(|field| self.is_field_visible(field.name)).copied().collect();
        Reply::json(render::json::hosts(local_name, table.interval_hundredths, hosts, &fields))
    }

    fn host_history(&self, name: &str, table: &HostTable, period: HistoryPeriod) -> Option<HistoryReply> {
        // The history may also know a host that has expired from the table.
        let name = find_hosts_by_name(&table.hosts, name).first().map_or(name, |host| host.name.as_str());
        let mut history = self.source.history(Some(name.parse().ok()?), period).ok()?;

        for span in history.hosts.iter_mut().flat_map(|host| [&mut host.recent, &mut host.day]) {
            span.figures.retain(|series| self.is_field_visible(&series.figure));
        }
        if history.hosts.is_empty() { None } else { Some(history) }
    }

    /// Adds the last day's gaps in the record of the host `name`, or of all.
    fn history_reply(&self, history: &HistoryReply, name: Option<&HostName>) -> Result<Reply, String> {
        let gaps = self.source.query.fetch_gaps(name, LAST_DAY).map_err(|failure| failure.message)?;
        Ok(Reply::json(render::json::history_with_gaps(history, &gaps)))
    }

    fn metrics_reply(
        &mut self,
        Snapshot { table, status }: &Snapshot,
        include_all_hosts: bool,
        request: &Parts,
    ) -> Result<Reply, String> {
        let is_open_metrics = header_accepts_token(&request.headers, ACCEPT, "application/openmetrics-text");
        let content_type = if is_open_metrics {
            "application/openmetrics-text; version=1.0.0; charset=utf-8"
        } else {
            "text/plain; version=0.0.4; charset=utf-8"
        };

        // Add the down hosts from the history, or a dead host's expiry from the table would clear its alert.
        let full_snapshot = if include_all_hosts { Some(self.source.snapshot_with_down_hosts()?) } else { None };
        let hosts = &full_snapshot.as_ref().map_or(table, |snapshot| &snapshot.table).hosts;
        let exported_hosts: Vec<&HostView> =
            hosts.iter().filter(|host| include_all_hosts || host.id == table.own).collect();

        let options = render::metrics::Options {
            with_instance_label: include_all_hosts,
            include_user_presence: self.show_users,
            is_openmetrics: is_open_metrics,
        };
        let text = render::metrics::text(&exported_hosts, &table.hosts, status.as_ref(), options);
        Ok(Reply::ok(content_type, text))
    }
}

fn not_found() -> Reply {
    Reply::error(StatusCode::NOT_FOUND, &format!("not found; the paths are {KNOWN_PATHS_TEXT}"))
}

/// The eligible hosts in rank order, followed by the others if `include_all_hosts`.
fn ranked_hosts(table: &HostTable, include_all_hosts: bool) -> Vec<&HostView> {
    let ranking = rank(&table.hosts, &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.0 }), 0);
    let mut hosts: Vec<&HostView> = ranking.eligible.iter().map(|ranked| ranked.host).collect();
    if include_all_hosts {
        hosts.extend(ranking.excluded.iter().map(|(host, _)| *host));
    }
    hosts
}
