//! `peermon serve`: validates the options and starts the web server.

pub mod args;

use std::io;
use std::path::Path;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::{UNTRUSTED_LINE_CHARS_MAX, excerpt};
use crate::dashboard::web::access::AccessPolicy;
use crate::dashboard::web::jobs::JobSource;
use crate::dashboard::web::listener::{ListenAddress, Listener, bind_unix};
use crate::dashboard::web::routes::WebApp;
use crate::dashboard::web::seats::{self, Room};
use crate::dashboard::web::server;
use crate::dashboard::web::source::DataSource;
use crate::model::{INTERFACES, NetworkList};
use crate::os::fs::{runtime, text_file};
use crate::os::net::addresses;
use args::ServeArgs;

/// Serves until the process is stopped.
pub fn run(args: &ServeArgs, console: &Console) -> Result<Exit, Failure> {
    if matches!(args.listen, ListenAddress::Tcp(_)) && args.listen_mode.or(args.listen_group).is_some() {
        return Err(Failure::new(
            Exit::Usage,
            "--listen-mode and --listen-group need a Unix socket",
            "add --listen unix:PATH",
        ));
    }

    let query = HostQuery::with_defaults(&args.client, console)?;
    let access = AccessPolicy::new(allowed_networks(args)?, &args.name);
    let rooms = args.seats.as_deref().map(|path| read_room_layouts(path, console)).transpose()?.unwrap_or_default();
    let http_listener = bind(&args.listen, "--listen", args)?;
    let haproxy_listener =
        args.haproxy_agent.map(|address| bind(&ListenAddress::Tcp(address), "--haproxy-agent", args)).transpose()?;

    if args.seats.is_some() && rooms.is_empty() {
        console.warn("the seat plan names no hosts");
    }
    warn_about_startup_problems(&query, &rooms, args, console);

    let to_failure =
        |error: io::Error| Failure::new(Exit::Failed, format_args!("cannot start the web server: {error}"), "");
    match &http_listener {
        Listener::Tcp(socket) => {
            console.info(format_args!("listening on http://{}/", socket.local_addr().map_err(to_failure)?))
        }
        Listener::Unix(_) => console.info(format_args!("listening on {}", args.listen)),
    }

    let show_users = args.people || (args.listen.is_local() && !args.no_people);
    let jobs = JobSource::start(query.clone(), show_users).map_err(to_failure)?;
    let web_app = WebApp { source: DataSource::new(query, show_users), jobs, show_users, rooms };
    let Err(error) = server::run(http_listener, haproxy_listener, access, web_app);
    Err(to_failure(error))
}

fn bind(address: &ListenAddress, option: &str, args: &ServeArgs) -> Result<Listener, Failure> {
    let listener = match address {
        ListenAddress::Tcp(address) => runtime::listen_tcp(*address).map(Listener::Tcp),
        ListenAddress::Unix(path) => bind_unix(path, args.listen_mode, args.listen_group).map(Listener::Unix),
    };
    listener.map_err(|error| {
        let hint = format!("choose another address with {option}");
        Failure::new(Exit::Usage, format_args!("cannot listen on {address}: {error}"), hint)
    })
}

fn read_room_layouts(path: &Path, console: &Console) -> Result<Vec<Room>, Failure> {
    let seat_plan = text_file::read(path).map_err(|error| error.to_string()).and_then(|text| seats::parse(&text));
    let seat_plan = seat_plan.map_err(|error| {
        Failure::new(Exit::Usage, format_args!("cannot read the seat plan {}: {error}", path.display()), "")
    })?;
    seat_plan.warnings.iter().for_each(|warning| console.warn(format_args!("{}: {warning}", path.display())));
    Ok(seat_plan.rooms)
}

/// Only warns, because the daemon and the hosts of the plan may start later.
fn warn_about_startup_problems(query: &HostQuery, rooms: &[Room], args: &ServeArgs, console: &Console) {
    match query.fetch_host_table() {
        Ok(reply) => {
            let unknown_hosts = seats::unknown_host_names(rooms, &query.known_hosts(&reply.table).hosts).join(" ");
            if !unknown_hosts.is_empty() {
                console.warn(format_args!(
                    "unknown hosts in the seat plan: {}",
                    excerpt(&unknown_hosts, UNTRUSTED_LINE_CHARS_MAX)
                ));
            }
        }
        Err(failure) => {
            console.warn(&failure.message);
            if args.client.port.is_some() {
                console.warn("--port selects the daemon to query; use --listen PORT to set the web server's port");
            }
        }
    }
}

fn allowed_networks(args: &ServeArgs) -> Result<NetworkList, Failure> {
    let mut listeners = [args.listen.clone()].into_iter().chain(args.haproxy_agent.map(ListenAddress::Tcp));
    if args.allow.is_empty()
        && let Some(address) = listeners.find(|address| !address.is_local())
    {
        return Err(Failure::new(
            Exit::Usage,
            format_args!("listening on {address} requires --allow"),
            "add --allow 192.168.7.0/24, or --allow interfaces for this host's own networks",
        ));
    }

    let (interfaces, networks): (Vec<&String>, Vec<&String>) = args.allow.iter().partition(|text| *text == INTERFACES);
    let parse = |text: &&String| {
        NetworkList::parse_line(text)
            .map_err(|error| Failure::new(Exit::Usage, format_args!("--allow: {error}"), "use the form 192.168.7.0/24"))
    };
    let list = NetworkList::new(networks.iter().map(parse).collect::<Result<_, _>>()?);
    Ok(if interfaces.is_empty() { list } else { list.with_interfaces(addresses::interface_subnets()) })
}
