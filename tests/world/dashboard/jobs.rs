//! The jobs view, with a real queue.

use serde_json::json;

use super::{Browser, is_browser_missing, texts_script};
use crate::serve::server::Server;
use crate::support::daemon::Host;

#[test]
fn held_job_has_a_reason() {
    if is_browser_missing() {
        return;
    }
    let mut host = Host::new();
    host.start("node1");
    for _ in 0..2 {
        host.stdout("run --detach --name fit --max-running 1 --log /dev/null -- sleep 100");
    }

    let (server, browser) = (Server::at_socket(&host.socket(), ""), Browser::launch());
    browser.visit(server.port, "#/jobs");
    browser.wait_until(&texts_script("td.state, td.note"), &json!(["running", "", "waiting", "behind earlier jobs"]));
    host.stdout("cancel --all");
}
