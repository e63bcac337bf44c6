//! The shipped unit keeps restarting the daemon after failed starts.

use crate::container::Container;

/// Waits until the daemon replies.
const WAIT_FOR_DAEMON: &str = "for try in $(seq 400); do /case/peermon query --health && break; sleep 0.2; done 2>/dev/null\n\
    /case/peermon query --health && echo it serves\n";

#[test]
fn systemd_restarts_failing_daemon_with_backoff() {
    let script = format!(
        "until [ $(systemctl show peermon -p NRestarts --value) -ge 4 ]; do sleep 0.2; done\n\
         echo Seconds=$(($(date +%s) - $(cat /case/start-time)))\n\
         systemctl show peermon -p ActiveState; : >/etc/peermon/peermon.toml\n\
         {WAIT_FOR_DAEMON}\
         timeout 30 sh -c 'while [ -e /run/peermon/failed-starts ]; do sleep 0.2; done'; ls /run/peermon"
    );
    let container = Container {
        settings: "[host]\nadvertise = \"192.0.2.7\"\nprot = 1\n",
        setup_script: "date +%s >/case/start-time",
        ..Container::default()
    };
    let Some(output) = container.run(&script) else { return };

    // Without backoff, four restarts take two seconds. A busy machine can only lengthen the time.
    let seconds = output.lines().find_map(|line| line.strip_prefix("Seconds=")).unwrap_or_else(|| panic!("{output}"));
    assert!(seconds.parse::<u32>().unwrap() >= 9, "pauses of 0, 1, 2, 4 s, and half a second each: {output}");
    assert!(output.contains("ActiveState=activat") && output.contains("it serves\n"), "{output}");
    assert!(!output.contains("failed-starts"), "the failure count must be cleared: {output}");
}

#[test]
fn doctor_reports_restarting_service_as_failed() {
    // With the first setting the daemon never runs. With the second it pauses before each exit.
    for setting in ["WorkingDirectory=/missing", "Environment=PEERMON_LOG=loud"] {
        let script = format!(
            "mkdir -p /run/systemd/system/peermon.service.d\n\
             printf '[Service]\\n{setting}\\n' >/run/systemd/system/peermon.service.d/bad.conf\n\
             systemctl daemon-reload; systemctl restart peermon\n\
             until [ $(systemctl show peermon -p NRestarts --value) -ge 3 ]; do sleep 0.2; done\n\
             /case/peermon doctor"
        );
        let Some(output) = Container::default().run(&script) else { return };
        assert!(output.contains("peermon.service has failed"), "{setting}: {output}");
    }
}
