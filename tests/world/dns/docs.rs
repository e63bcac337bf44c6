//! Checks the commands and settings in docs/dns.md, and its statements about frozen zones.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use peermon::config::FileSettings;

use super::server::{Server, is_installed};
use super::{SECRET, Updater, addresses, check_changed, key_block, lab_hosts};
use crate::command::{Outcome, binary, check_failure};
use crate::jobs::lab::run_on_network;
use crate::machine::SOURCE;
use crate::skip;
use crate::support::ports::free_port;
use crate::support::wait::{ensure, eventually};

/// The page's code blocks that begin with ```` ```LANGUAGE ````.
fn code_blocks(language: &str) -> Vec<String> {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/dns.md")).unwrap();
    let mut parts = page.split("\n```");
    let mut blocks = Vec::new();
    parts.next();
    while let (Some(block), Some(_)) = (parts.next(), parts.next()) {
        let (block_language, text) = block.split_once('\n').unwrap();
        if block_language == language {
            blocks.push(text.to_owned() + "\n");
        }
    }
    blocks
}

#[test]
fn documented_dns_setup_commands_work() {
    if !is_installed("tsig-keygen") {
        return skip::because("tsig-keygen is not installed");
    }
    let zone = "zone \"cs.example.edu\" { type primary; file \"{D}/cs.example.edu.db\"; \
                update-policy { grant peermon-key name peermon.cs.example.edu. A AAAA; }; };";
    let updater = Updater::with_hosts(lab_hosts());
    let home = updater.sandbox.home.path().to_owned();
    // The PATH of an ordinary Debian user.
    let path = format!("{}:/usr/local/bin:/usr/bin:/bin", home.display());
    let [make_key, script] = code_blocks("sh").try_into().unwrap();
    assert!(updater.sandbox.program("sh", "-ec").arg(make_key).env("PATH", &path).status().unwrap().success());
    let configuration = fs::read_to_string(home.join("peermon.key")).unwrap() + zone;
    let Some(server) = Server::bind(&configuration, &["cs.example.edu"]) else {
        return skip::because("named is not installed");
    };
    std::os::unix::fs::symlink(binary(), home.join("peermon")).unwrap();
    let socket = updater.daemon.socket();
    let settings = format!("[client]\nsocket = \"{}\"\n[dns]\nserver = \"{}\"\n", socket.display(), server.address());
    let updater = Updater { sandbox: updater.sandbox.with_settings(&settings), ..updater };
    let mut shell = updater.sandbox.program("sh", "-ec");
    let outcome: Outcome = shell.arg(&script).env("PATH", &path).output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(outcome.stdout.contains("update add peermon.cs.example.edu. 5 A 10.0.0.1\n"), "{outcome:?}");
    // The last line follows the output of `--explain`.
    let last_line = outcome.stderr.lines().last().map(|line| format!("{line}\n")).unwrap_or_default();
    let summary = Outcome { stdout: String::new(), stderr: last_line, ..outcome };
    check_changed(&summary, "peermon.cs.example.edu: added 10.0.0.1 (node1)");
    assert_eq!(server.record_set("peermon.cs.example.edu A"), addresses(&[1, 2, 3, 4, 5]));

    // A different secret gives the error that the page shows.
    let key_path = updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let outcome = updater.run(&format!("--zone cs.example.edu --key-file {}", key_path.display()));
    check_failure(&outcome, 6, "(BADSIG)", "copy the key file from the server again");
    let documented = code_blocks("text").concat();
    let normalized = outcome.stderr.replace(&server.port.to_string(), "53");
    assert!(documented.contains(&normalized), "{normalized} in {documented}");
}

#[test]
fn documented_small_zone_works() {
    let updater = Updater::with_hosts(lab_hosts());
    let key = key_block("peermon-key", "hmac-sha256", SECRET);
    updater.write_private_file("dns.key", &key);

    let records = code_blocks("text").into_iter().find(|block| block.contains("CNAME")).unwrap();
    let apex = code_blocks("text").into_iter().find(|block| block.contains(" SOA ")).unwrap();
    let main_zone = updater.write_private_file("main.db", &format!("{apex}ns A 127.0.0.1\n{records}"));
    let small_zone = updater.write_private_file("small.db", &apex);
    let zones = format!(
        "zone cs.example.edu {{ type primary; file {main_zone:?}; }};
         zone best.cs.example.edu {{ type primary; file {small_zone:?};
             update-policy {{ grant peermon-key name peermon.best.cs.example.edu. A AAAA; }}; }};"
    );
    let Some(server) = Server::bind(&(key + &zones), &[]) else { return skip::because("named is not installed") };
    for zone in ["cs.example.edu", "best.cs.example.edu"] {
        eventually(|| ensure(!server.dig(&format!("{zone} SOA")).is_empty(), server.log()));
    }
    let run = |arguments: &str| updater.run(&format!("{arguments} --server {}", server.address()));

    for (arguments, code) in [("--zone cs.example.edu", 2), ("--zone cs.example.edu --name best", 6)] {
        let outcome = run(arguments);
        check_failure(&outcome, code, "", "");
        assert!(outcome.stderr.contains("hint: if you made a zone for peermon, pass it as --zone"), "{outcome:?}");
    }

    let command = code_blocks("bash").into_iter().find(|block| block.contains("--zone best.")).unwrap();
    check_changed(&run(command.trim_start_matches("peermon dns-update")), "added 10.0.0.1");
    assert_eq!(server.record_set("peermon.best.cs.example.edu A"), addresses(&[1, 2, 3, 4, 5]));
    assert_eq!(server.dig("peermon.cs.example.edu CNAME"), ["peermon.best.cs.example.edu."]);
}

#[test]
fn key_generator_output_is_accepted_as_key_file() {
    let updater = Updater::with_hosts(lab_hosts());
    let unused_port = free_port();
    let mut tried = 0;
    for line in [
        "tsig-keygen -a hmac-sha256 peermon-key",
        "tsig-keygen -a hmac-sha512",
        "ddns-confgen -k peermon-key",
        "ddns-confgen -z lab.test",
        "ddns-confgen -q -k peermon-key -a hmac-sha384",
        "rndc-confgen -k peermon-key",
        "keymgr -t peermon-key hmac-sha256",
        "keymgr -t peermon-key hmac-sha512",
    ] {
        let (program, arguments) = line.split_once(' ').unwrap();
        let search_path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap());
        let Ok(output) = Command::new(program).args(arguments.split(' ')).env("PATH", search_path).output() else {
            continue;
        };
        let path = updater.write_private_file("printed", &String::from_utf8(output.stdout).unwrap());
        // The key is read before the server is contacted, so "no answer" means that it was accepted.
        let arguments = format!("--zone lab.test --server 127.0.0.1:{unused_port} --key-file {}", path.display());
        let outcome = updater.run(&arguments);
        assert_eq!(outcome.code, Some(7), "{line}: {outcome:?}");
        assert!(outcome.stderr.contains("no answer from 127.0.0.1"), "{line}: {outcome:?}");
        tried += 1;
    }
    if tried == 0 {
        skip::because("no key generator is installed");
    }
}

#[test]
fn one_address_defeats_client_sorting() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("address_sorting.bash")));
    }
}

#[test]
fn class_spreads_over_real_hosts() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("class.bash")));
    }
}

#[test]
fn class_works_beside_refusing_host() {
    if !skip::unless_installed(&["/usr/sbin/named", "/usr/sbin/knotd", "/usr/bin/mpirun.openmpi"]) {
        let script = concat!(include_str!("named.bash"), include_str!("refusing_host.bash"));
        run_on_network(&format!("SOURCE='{SOURCE}'\n{script}"));
    }
}

#[test]
fn documented_settings_are_valid() {
    let settings = code_blocks("toml").concat();
    let (parsed, findings) = FileSettings::parse(Path::new("peermon.toml"), &settings).unwrap();
    assert_eq!(findings, []);
    assert_eq!(parsed.dns.zone.as_deref(), Some("cs.example.edu"));
    // A pasted default would stay in force when the default improves.
    assert_eq!((parsed.dns.count, parsed.dns.ttl), (None, None));
}

#[test]
fn updates_fail_while_zone_is_frozen() {
    if !is_installed("rndc") {
        return skip::because("rndc is not installed");
    }
    let (key, port) = (key_block("k", "hmac-sha256", SECRET), free_port());
    let configuration = format!(
        "{key} zone \"open.test\" {{ type primary; file \"{{D}}/open.test.db\"; allow-update {{ 127.0.0.1; }}; }};\n\
         controls {{ inet 127.0.0.1 port {port} allow {{ 127.0.0.1; }} keys {{ k; }}; }};"
    );
    let Some(server) = Server::bind(&configuration, &["open.test"]) else {
        return skip::because("named is not installed");
    };
    let updater = Updater::with_hosts(lab_hosts());
    let rndc_config = updater.write_private_file("rndc.conf", &format!("{key} options {{ default-key k; }};\n"));
    let rndc = |subcommand: &str| {
        let arguments =
            ["-s", "127.0.0.1", "-p", &port.to_string(), "-c", rndc_config.to_str().unwrap(), subcommand, "open.test"];
        assert!(Command::new("rndc").args(arguments).output().unwrap().status.success(), "{subcommand}");
    };
    let run = || updater.run(&format!("--zone open.test --server {}", server.address()));
    check_changed(&run(), "added 10.0.0.1");
    rndc("freeze");
    check_quiet_and_refused(&run, &updater);
    let file = server.path("open.test.db");
    // BIND writes the zone file shortly after the freeze.
    let text = eventually(|| {
        let text = fs::read_to_string(&file).unwrap();
        if text.contains("10.0.0.1") && text.contains("; serial") { Ok(text) } else { Err(text) }
    });
    let (head, tail) = text.split_once("; serial").unwrap();
    let head = head.trim_end().trim_end_matches(|letter: char| letter.is_ascii_digit());
    fs::write(&file, format!("{head}1000 ; serial{tail}\nby-hand.open.test. IN A 192.0.2.9\n")).unwrap();
    // BIND compares modification times in whole seconds.
    fs::File::open(&file).unwrap().set_modified(SystemTime::now() + Duration::from_secs(5)).unwrap();
    rndc("thaw");
    eventually(|| ensure(!server.record_set("by-hand.open.test A").is_empty(), "the zone was not reloaded"));
    check_changed(&run(), "removed 10.0.0.1");
    assert_eq!(server.record_set("by-hand.open.test A"), ["192.0.2.9".to_owned()].into());
    assert_eq!(server.record_set("peermon.open.test A"), addresses(&[6, 7, 8, 9, 10]));
}

/// Checks that a run succeeds silently if nothing changes, and is refused otherwise.
fn check_quiet_and_refused(run: &dyn Fn() -> Outcome, updater: &Updater) {
    super::check_quiet(&run());
    updater.set_hosts(lab_hosts().split_off(5));
    check_failure(&run(), 6, "rejected the request (REFUSED)", "frozen");
}
