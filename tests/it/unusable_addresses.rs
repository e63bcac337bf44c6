//! A host whose address leads nowhere from here: no tool goes there, whoever told of it.

use peermon::model::HostView;

use crate::command::ask;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{busy, host};

#[test]
fn no_tool_goes_to_another_host_at_an_address_that_leads_to_whoever_asks() {
    for address in ["127.0.0.1", "127.0.1.1", "::1", "169.254.9.9", "fe80::1"] {
        let address = address.parse().unwrap();
        // Idle, so that it would be the best.
        let odd = HostView { address, addresses: vec![address], ..host("odd") };
        let daemon = FakeDaemon::knowing(vec![busy("own", 3.0, 4, 8), odd, busy("good", 1.0, 4, 8)]);
        for command in [
            "query -n 1",
            "query -I",
            "mpigen -I -",
            "mpigen -I --format intel -",
            "ssh --print --no-probe",
            "ssh -i -I",
        ] {
            let outcome = ask(&daemon, command);
            assert_eq!(outcome.code, Some(0), "{command}: {outcome:?}");
            assert!(!outcome.stdout.is_empty(), "{command}: {outcome:?}");
            let goes_there = outcome.stdout.contains("odd") || outcome.stdout.contains(&address.to_string());
            assert!(!goes_there, "{command}: {outcome:?}");
        }
        let why = ask(&daemon, "query --explain");
        assert!(why.stderr.contains("its address is not usable"), "{why:?}");
        // Nor is it taken where nobody else is there.
        let nobody = ask(&daemon, "ssh --print --no-probe --exclude own,good");
        assert_eq!(nobody.code, Some(4), "{nobody:?}");
    }
}
