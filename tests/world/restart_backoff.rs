//! The shipped unit comes back.

use crate::container::Container;

/// Until the daemon answers.
const ANSWERS: &str = "for try in $(seq 100); do /case/peermon query --health && break; sleep 0.2; done 2>/dev/null\n\
    /case/peermon query --health && echo it serves\n";

#[test]
fn a_daemon_that_could_not_start_for_long_tries_ever_more_rarely_and_is_back_when_it_can() {
    // Without a pause these are about fifteen starts, and with systemd's own limit the sixth is the last one.
    let ask = format!(
        "sleep 10; systemctl show peermon -p NRestarts -p ActiveState; : >/etc/peermon/peermon.toml\n\
         {ANSWERS} ls /run/peermon"
    );
    let container = Container { settings: "[host]\nadvertise = \"192.0.2.7\"\nprot = 1\n", ..Container::default() };
    let Some(said) = container.said(&ask) else { return };
    let count = said.lines().find_map(|line| line.strip_prefix("NRestarts=")).unwrap_or_else(|| panic!("{said}"));
    let count: u32 = count.parse().unwrap();
    assert!((3..=5).contains(&count), "pauses of 0, 1, 2, 4 s, and half a second each: {said}");
    assert!(said.contains("ActiveState=activat") && said.contains("it serves\n"), "{said}");
    assert!(!said.contains("failed-starts"), "what was wrong is over: {said}");
}
