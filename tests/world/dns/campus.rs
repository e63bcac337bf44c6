//! A campus network: several subnets, and zones that are delegated or nested.

use super::server::Server;
use super::{Updater, check_changed, lab_hosts};
use crate::command::check_failure;
use crate::skip;

/// Starts BIND with zones that accept updates from loopback.
fn start_bind(zones: &[&str]) -> Option<Server> {
    let zone_block =
        |zone| format!("zone \"{zone}\" {{ type primary; file \"{{D}}/{zone}.db\"; allow-update {{ 127.0.0.1; }}; }};");
    Server::bind(&zones.iter().map(zone_block).collect::<String>(), zones)
}

#[test]
fn update_and_preview_diagnose_wrong_zones_alike() {
    let zones = ["lab.test", "child.lab.test"];
    let Some(server) = start_bind(&zones) else { return skip::because("named is not installed") };
    let updater = Updater::with_hosts(lab_hosts());
    let run = |options: &str| updater.run(&format!("--server {} {options}", server.address()));
    let before = zones.map(|zone| server.records(zone));

    for (options, message, hint) in [
        ("--zone lab.test --name login", "login.lab.test is delegated", "remove the name's NS records"),
        ("--zone lab.test --name a.login.lab.test", "login.lab.test is delegated", "--zone login.lab.test --name"),
        ("--zone lab.test --name child", "child.lab.test is delegated", "any zone of that name"),
        ("--zone lab.test --name a.child.lab.test", "in the zone child.lab.test", "--zone child.lab.test --name"),
        ("--zone gpu.lab.test", "in the zone lab.test", "--zone lab.test --name"),
        // The zone is right, but another server has it.
        ("--zone login.lab.test", "not authoritative for the zone login.lab.test", "--server is its primary"),
    ] {
        let outcome = run(options);
        check_failure(&outcome, 6, message, hint);
        assert_eq!(run(&format!("{options} --dry-run")), outcome);
    }
    assert_eq!(zones.map(|zone| server.records(zone)), before);

    check_changed(&run("--zone child.lab.test --name a.child.lab.test"), "added 10.0.0.1");
}
