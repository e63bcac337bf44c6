//! The shipped unit keeps restarting the daemon after failed starts.

use crate::container::Container;

/// Waits until the daemon replies.
const WAIT_FOR_DAEMON: &str = "for try in $(seq 100); do /case/peermon query --health && break; sleep 0.2; done 2>/dev/null\n\
    /case/peermon query --health && echo it serves\n";

#[test]
fn systemd_restarts_failing_daemon_with_backoff() {
    // Without backoff there would be about fifteen starts, and systemd's default limit would give up after the sixth.
    let script = format!(
        "sleep 10; systemctl show peermon -p NRestarts -p ActiveState; : >/etc/peermon/peermon.toml\n\
         {WAIT_FOR_DAEMON} ls /run/peermon"
    );
    let container = Container { settings: "[host]\nadvertise = \"192.0.2.7\"\nprot = 1\n", ..Container::default() };
    let Some(output) = container.run(&script) else { return };
    let restarts =
        output.lines().find_map(|line| line.strip_prefix("NRestarts=")).unwrap_or_else(|| panic!("{output}"));
    let restarts: u32 = restarts.parse().unwrap();
    assert!((3..=5).contains(&restarts), "pauses of 0, 1, 2, 4 s, and half a second each: {output}");
    assert!(output.contains("ActiveState=activat") && output.contains("it serves\n"), "{output}");
    assert!(!output.contains("failed-starts"), "the failure count must be cleared: {output}");
}
