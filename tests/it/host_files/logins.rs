//! Host files omit the few hosts that the user's ssh cannot enter.

use std::fs;
use std::time::UNIX_EPOCH;

use peermon::model::HostView;

use crate::command::{Outcome, Sandbox};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host;
use crate::skip;

const KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
const REMOTE_NAMES: [&str; 4] = ["node1", "node2", "node3", "node4"];

/// A user on the host `desk`, with four remote hosts. The real ssh reads only the files in the sandbox.
struct User {
    sandbox: Sandbox,
    daemon: FakeDaemon,
}

impl User {
    /// `None` if the test is skipped.
    fn new(known_names: &[&str], ssh_config: &str) -> Option<Self> {
        if skip::unless_installed(&["/usr/bin/ssh", "/usr/bin/ssh-keygen"]) {
            return None;
        }
        let files = r#"-o "UserKnownHostsFile=$HOME/known_hosts" -o "GlobalKnownHostsFile=$HOME/global""#;
        let user = Self::with_ssh(known_names, &format!(r#"exec /usr/bin/ssh -F "$HOME/config" {files} "$@""#));
        user.write("config", ssh_config);
        Some(user)
    }

    /// For tests that do not depend on ssh's configuration. A stub reports its defaults.
    fn with_ssh_stub(known_names: &[&str]) -> Self {
        let settings = r"hostname %s\nport 22\nstricthostkeychecking ask\nuserknownhostsfile %s\n";
        Self::with_ssh(
            known_names,
            &format!(r#"for name; do :; done; printf '{settings}' "$name" "$HOME/known_hosts""#),
        )
    }

    fn with_ssh(known_names: &[&str], script: &str) -> Self {
        let sandbox = Sandbox::new();
        sandbox.write_script("ssh", script);

        let hosts: Vec<HostView> = ["desk"].into_iter().chain(REMOTE_NAMES).map(host).collect();
        let user = Self { sandbox, daemon: FakeDaemon::with_hosts(hosts) };
        user.write_keys("known_hosts", known_names);
        user
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.sandbox.home.path().join(file), text).unwrap();
    }

    fn write_keys(&self, file: &str, names: &[&str]) {
        let lines: Vec<String> = names.iter().map(|name| format!("{name} {KEY}\n")).collect();
        self.write(file, &lines.concat());
    }

    fn record_refusal(&self, name: &str) {
        let directory = ".local/state/peermon/refused";
        fs::create_dir_all(self.sandbox.home.path().join(directory)).unwrap();
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
        self.write(&format!("{directory}/{}", host(name).id.as_u64()), &now.to_string());
    }

    /// Prints a host file of addresses.
    fn mpigen(&self, options: &str) -> Outcome {
        let mut command = self.sandbox.peermon(&format!("mpigen -I --no-pending {options} - --socket"));
        command.arg(self.daemon.socket()).env("PATH", self.sandbox.home.path());
        command.output().unwrap().into()
    }

    /// Checks which hosts are missing from a file of the whole lab, and the warning about logins.
    #[track_caller]
    fn check(&self, omitted: &[&str], warning: Option<&str>) {
        let outcome = self.mpigen("-n 20").expect_success();
        let is_missing = |name: &&str| !outcome.stdout.lines().any(|line| line == host(name).address.to_string());
        assert_eq!(REMOTE_NAMES.into_iter().filter(is_missing).collect::<Vec<_>>(), omitted, "{outcome:?}");

        let advice = outcome.stderr.lines().find(|line| line.contains("ssh-config prepare"));
        assert_eq!(advice.is_some(), warning.is_some(), "{outcome:?}");
        assert!(advice.unwrap_or_default().contains(warning.unwrap_or_default()), "{outcome:?}");
    }
}

#[test]
fn up_to_half_may_refuse() {
    let user = User::with_ssh_stub(&REMOTE_NAMES);
    user.record_refusal("desk");
    user.record_refusal("elsewhere");
    user.check(&[], None);

    user.record_refusal("node1");
    user.check(&["node1"], Some("omitted node1 (with a failed login)"));
    user.record_refusal("node2");
    user.check(&["node1", "node2"], Some("omitted"));
    user.record_refusal("node3");
    user.check(&[], Some("may fail"));
}

#[test]
fn up_to_half_may_have_unknown_keys() {
    for config in ["", "StrictHostKeyChecking yes"] {
        let Some(user) = User::new(&["node2", "node3", "node4"], config) else { return };
        user.check(&["node1"], Some("omitted node1 (with an unknown host key)"));

        user.record_refusal("node2");
        user.check(&["node1", "node2"], Some("node2 (with a failed login) and node1 (with an unknown host key)"));
        user.write_keys("known_hosts", &["node4"]);
        user.check(&[], Some("node1, node3 (with an unknown host key)"));
    }
}

#[test]
fn every_run_names_omitted_hosts() {
    let user = User::with_ssh_stub(&["node1", "node2", "node3"]);
    for (options, code) in [("-n 1", 0), ("-n 1", 0), ("-n 5 --strict", 5), ("-n 5 --wait=2", 4)] {
        let outcome = user.mpigen(options);
        assert_eq!((outcome.code, outcome.stderr.matches("omitted node4").count()), (Some(code), 1), "{outcome:?}");
    }
}

#[test]
fn slurm_needs_no_keys() {
    let user = User::with_ssh_stub(&["node1", "node2", "node3"]);
    let outcome = user.mpigen("-n 5 --strict --format slurm").expect_success();
    assert!(!outcome.stderr.contains("prepare"), "{outcome:?}");
}

#[test]
fn key_counts_wherever_ssh_finds_it() {
    let address = host("node4").address.to_string();
    for (config, name) in [
        ("", address.as_str()),
        ("", "@cert-authority node4*"),
        ("Port 2222", "[node4]:2222"),
        ("StrictHostKeyChecking accept-new", "other"),
        ("StrictHostKeyChecking no", "other"),
        ("VerifyHostKeyDNS yes", "other"),
        ("HostKeyAlias cluster", "cluster"),
    ] {
        let Some(user) = User::new(&["node1", "node2", "node3", name], config) else { return };
        user.check(&[], None);
    }
}

#[test]
fn revoked_key_does_not_count() {
    let Some(user) = User::new(&["node1", "node2", "node3", "@revoked node4"], "") else { return };
    user.check(&["node4"], Some("omitted node4"));
}

#[test]
fn hashed_and_global_keys_count() {
    let Some(user) = User::new(&["node3", "node1"], "") else { return };
    let hashing = user.sandbox.program("/usr/bin/ssh-keygen", "-H -f known_hosts").output().unwrap();
    Outcome::from(hashing).expect_success();
    user.write_keys("global", &["node2"]);
    user.check(&["node4"], Some("omitted node4"));
}

#[test]
fn keys_under_a_domain_count() {
    let names = ["node1.lab.test", "node2.lab.test", "node3.lab.test"];
    let Some(user) = User::new(&names, "Host node*\nHostName %h.lab.test") else { return };
    user.check(&["node4"], Some("omitted node4"));
}
