//! Real name servers on loopback. Each has its own directory and a high port, and is killed by process ID.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::wait::{ensure, eventually};

/// A running name server.
pub struct Server {
    dir: TempDir,
    pub port: u16,
    command: fn(&Path) -> Command,
    zones: Vec<String>,
    child: Option<Child>,
}

/// The contents of every test zone. In a configuration, `{D}` is the server's directory and `{P}` is its port.
pub const ZONE: &str = "$TTL 30
@ IN SOA ns hostmaster 1 60 60 3600 30
@ IN NS ns
@ IN A 192.0.2.1
ns IN A 127.0.0.1
peermon IN TXT \"stays\"
peermon IN SSHFP 4 2 123456789abcdef67890123456789abcdef67890123456789abcdef123456789
alias IN CNAME ns
deep IN CNAME ns
*.deep IN CNAME ns
branch IN DNAME other.test.
*.wild IN CNAME ns
other IN A 192.0.2.7
login IN NS other
*.wild2 IN A 192.0.2.8
*.wild3 3600 IN A 192.0.2.8
www 3600 IN A 192.0.2.80
www6 3600 IN AAAA 2001:db8::80
member 3600 IN A 192.0.2.21
robin 3600 IN A 192.0.2.21
robin 3600 IN A 192.0.2.22
";

/// The schema of the PowerDNS database.
const SCHEMA: &str = "/usr/share/doc/pdns-backend-sqlite3/schema.sqlite3.sql";

/// Creates the database if it is missing, then executes the server.
const POWERDNS_SCRIPT: &str = r#"
if [ ! -e db ]; then
    python3 -c 'import sqlite3, sys; sqlite3.connect("db").executescript(open(sys.argv[1]).read())' "$0"
    sh -e ./zones
fi
exec pdns_server --config-dir=.
"#;

impl Server {
    /// Starts BIND with these zones and extra configuration. `None` if it is not installed.
    pub fn bind(configuration: &str, zones: &[&str]) -> Option<Self> {
        Self::bind_with_listen("", configuration, zones)
    }

    /// Like `bind`, but also listens on port 53 for all hosts of the test's network.
    pub fn bind_on_port_53(configuration: &str, zones: &[&str]) -> Option<Self> {
        Self::bind_with_listen("listen-on port 53 { any; };", configuration, zones)
    }

    fn bind_with_listen(listen: &str, configuration: &str, zones: &[&str]) -> Option<Self> {
        if !is_installed("named") {
            return None;
        }
        let base_config = r#"options { directory "{D}"; pid-file "{D}/named.pid"; session-keyfile "{D}/session.key";
            managed-keys-directory "{D}"; listen-on port {P} { 127.0.0.1; }; listen-on-v6 port {P} { ::1; }; recursion no;
            dnssec-validation no; empty-zones-enable no; notify no; allow-transfer { 127.0.0.1; }; };
            "#;
        // Without a `controls` statement, BIND opens a default control port that all instances would share.
        let controls = if configuration.contains("controls {") { "" } else { "controls { };" };
        let base_config = base_config.replace("options {", &format!("options {{ {listen}"));
        let configuration = format!("{base_config}{controls}{configuration}");
        Some(Self::start(&[("named.conf", &configuration)], zones, |dir| {
            let mut command = Command::new("named");
            command.args(["-g", "-n", "1", "-c"]).arg(dir.join("named.conf"));
            command
        }))
    }

    /// Starts Knot with these zones and extra configuration. `None` if it is not installed.
    pub fn knot(configuration: &str, zones: &[&str]) -> Option<Self> {
        if !is_installed("knotd") {
            return None;
        }
        let base_config = "server:\n  rundir: {D}\n  listen: 127.0.0.1@{P}\n  background-workers: 1\n  udp-workers: 1\n  \
                    tcp-workers: 1\ndatabase:\n  storage: {D}\nlog:\n  - target: stderr\n    any: info\n";
        let configuration = format!("{base_config}{configuration}");
        Some(Self::start(&[("knot.conf", &configuration)], zones, |dir| {
            let mut command = Command::new("knotd");
            command.arg("-c").arg(dir.join("knot.conf"));
            command
        }))
    }

    /// Starts PowerDNS with these zones. `key` may update all of the first zone. `None` if it is not installed.
    pub fn powerdns((key, secret): (&str, &str), zones: &[&str]) -> Option<Self> {
        if !is_installed("pdns_server") || !is_installed("python3") || !Path::new(SCHEMA).exists() {
            return None;
        }
        let configuration = "launch=gsqlite3\ngsqlite3-database={D}/db\ndnsupdate=yes\nallow-dnsupdate-from=\n\
            local-address=127.0.0.1\nlocal-port={P}\nsocket-dir={D}\ndaemon=no\nguardian=no\ndisable-syslog=yes\n\
            security-poll-suffix=\ndname-processing=yes\ncache-ttl=0\n";
        let mut setup_script =
            format!("run() {{ pdnsutil --config-dir=. \"$@\"; }}\nrun import-tsig-key {key} hmac-sha256 {secret}\n");
        for zone in zones {
            setup_script +=
                &format!("run load-zone {zone} {zone}.db\nrun set-meta {zone} ALLOW-DNSUPDATE-FROM 127.0.0.0/8\n");
        }
        setup_script += &format!("run set-meta {} TSIG-ALLOW-DNSUPDATE {key}\n", zones[0]);
        Some(Self::start(&[("pdns.conf", configuration), ("zones", &setup_script)], zones, |_| {
            let mut command = Command::new("sh");
            command.args(["-c", POWERDNS_SCRIPT, SCHEMA]);
            command
        }))
    }

    fn start(files: &[(&str, &str)], zones: &[&str], command: fn(&Path) -> Command) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for zone in zones {
            fs::write(dir.path().join(format!("{zone}.db")), ZONE).unwrap();
        }
        let port = free_port();
        let path = dir.path().to_str().unwrap();
        for (name, text) in files {
            let text = text.replace("{D}", path).replace("{P}", &port.to_string());
            fs::write(dir.path().join(name), text).unwrap();
        }
        let zones = zones.iter().map(|zone| (*zone).to_owned()).collect();
        let mut server = Self { dir, port, command, zones, child: None };
        server.launch();
        server
    }

    /// Starts the server, or restarts it after `kill`.
    pub fn launch(&mut self) {
        let log = File::create(self.path("log")).unwrap();
        let mut command = (self.command)(self.dir.path());
        command.current_dir(self.dir.path()).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        self.child = Some(command.spawn().unwrap());
        eventually(|| {
            assert!(self.child.as_mut().is_some_and(|child| child.try_wait().unwrap().is_none()), "{}", self.log());
            ensure(self.zones.iter().all(|zone| !self.dig(&format!("{zone} SOA")).is_empty()), self.log())
        });
    }

    /// The path of a file in the server's directory.
    pub fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// The value for `--server`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The lines that `dig +short` prints. Empty if the server does not respond.
    pub fn dig(&self, query: &str) -> Vec<String> {
        // dig and BIND both set SO_REUSEPORT. On the server's address, dig could get its port and read its own query.
        let output = Command::new("dig")
            .args(["-b", "127.0.0.2", "@127.0.0.1", "-p", &self.port.to_string(), "+short", "+time=10", "+tries=1"])
            .args(query.split_whitespace())
            .output()
            .unwrap();
        if !output.status.success() {
            return Vec::new();
        }
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    /// The record set for a name and type.
    pub fn record_set(&self, query: &str) -> BTreeSet<String> {
        self.dig(query).into_iter().collect()
    }

    /// All records of a zone, sorted, with normalized white space.
    pub fn records(&self, zone: &str) -> BTreeSet<String> {
        let port = self.port.to_string();
        let arguments = ["@127.0.0.1", "-p", &port, zone, "AXFR", "+noall", "+answer", "+time=10"];
        let output = Command::new("dig").args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    pub fn serial(&self, zone: &str) -> u32 {
        let soa = self.dig(&format!("{zone} SOA"));
        soa[0].split_whitespace().nth(2).unwrap().parse().unwrap()
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn is_installed(program: &str) -> bool {
    let contains_program = |dir: &str| Path::new(dir).join(program).exists();
    std::env::var("PATH").unwrap_or_default().split(':').any(contains_program)
}
