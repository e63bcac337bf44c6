//! Commands in a department with long names, where a third of the hosts are off.

mod folding;

use crate::command::run_against;
use crate::support::department;

#[test]
fn only_running_hosts_are_offered() {
    for daemon in [department::daemon(), department::restarted_daemon()] {
        // Of the 39 hosts that are up, two are drained.
        assert_eq!(run_against(&daemon, "query --count").expect_success().stdout, "37\n");
    }
}
