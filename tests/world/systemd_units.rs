//! The shipped units under a real systemd.

use std::fs;
use std::path::Path;

use crate::container::Container;
use crate::skip;
use crate::support::nvml;

#[test]
fn every_shipped_unit_works() {
    if skip::unless_installed(&["/usr/sbin/named", "/usr/bin/dig", "/usr/bin/curl"]) {
        return;
    }
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging");
    let driver = nvml::library_dir().join("libnvidia-ml.so.1");
    let container = Container {
        settings: "[host]\nname = \"node1\"\n[gossip]\ninterval = 1\n\
                   [sense.checks]\nreadonly = \"drain\"\nreboot = \"warn\"\n\
                   [dns]\nzone = \"cs.example.edu\"\nkey_file = \"/etc/peermon/dns.key\"\n",
        setup_script: "ip link add lan0 type veth peer name lan1; ip link set lan1 up; ip link set lan0 up\n\
                 ip address add 10.9.8.7/24 dev lan0",
        files: &[&packaging, &driver],
    };
    let Some(output) = container.run(include_str!("systemd_units/units.sh")) else { return };
    assert!(!output.contains("FAILED") && output.ends_with("finished\n"), "{output}");
    for directory in ["", "user/"] {
        let entries = fs::read_dir(packaging.join("systemd").join(directory)).unwrap().map(Result::unwrap);
        for unit in entries.filter(|entry| entry.path().is_file()) {
            let line = format!("works: {directory}{}\n", unit.file_name().display());
            assert!(output.contains(&line), "missing {line}{output}");
        }
    }
}

#[test]
fn containers_share_no_control_group() {
    let script = "find /sys/fs/cgroup -name init.scope -printf '%i\\n'";
    let Some(inodes) = Container::default().run(script) else { return };
    assert_ne!(Some(inodes), Container::default().run(script));
}

#[test]
fn sensor_finds_consumers_for_sandboxed_daemon() {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd/peermon-sense.service");
    let settings = "[host]\nadvertise = \"127.0.0.1\"\nshare_users = true\nshare_programs = true\n";
    let container = Container { settings, files: &[&unit], ..Container::default() };
    let Some(output) = container.run(include_str!("systemd_units/consumers.sh")) else { return };
    assert!(output.lines().any(|line| line.starts_with("false,") && line.contains("bob:xargs:")), "{output}");
}

#[test]
fn hidden_home_partition_is_reported() {
    let setup_script = "mkdir -p /home; mount -t tmpfs -o size=9m tmpfs /home; fallocate -l 9m /home/file";
    let script = r"systemctl start peermon; /case/peermon doctor
        mkdir -p /run/systemd/system/peermon.service.d
        printf '[Service]\nProtectHome=read-only\n' >/run/systemd/system/peermon.service.d/home.conf
        systemctl daemon-reload; systemctl restart peermon; /case/peermon doctor
        for try in $(seq 100); do /case/peermon show | grep disk.home && break; sleep 1; done";
    let Some(output) = (Container { setup_script, ..Container::default() }).run(script) else { return };
    assert_eq!(output.matches("/home is hidden").count(), 1, "{output}");
    assert!(output.contains("/home is full"), "{output}");
}

#[test]
fn full_home_partition_warns_and_stays_hidden() {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd/peermon-home.service");
    let container = Container { setup_script: "mkdir -p /home", files: &[&unit], ..Container::default() };
    let Some(output) = container.run(include_str!("systemd_units/home.sh")) else { return };
    for expected in ["no partition: inactive", "other type: inactive", "/home is full", "visible files: 0"] {
        assert!(output.contains(expected), "missing {expected}: {output}");
    }
    assert!(!output.contains("/home is hidden"), "{output}");
}

#[test]
fn sandboxed_daemon_reports_lxcfs_metrics() {
    // Like LXC, LXD and Proxmox, bind-mount other files over those in /proc before systemd starts.
    let mount_lxcfs = "echo 7.25 7.00 6.00 1/100 7 >/run/loadavg; mount --bind /run/loadavg /proc/loadavg\n\
                 printf 'MemTotal: 4194304 kB\\nMemFree: 1024 kB\\nMemAvailable: 3145728 kB\\n' >/run/meminfo\n\
                 mount --bind /run/meminfo /proc/meminfo\n\
                 printf 'processor: 0\\n\\nprocessor: 1\\n' >/run/cpuinfo; mount --bind /run/cpuinfo /proc/cpuinfo";
    let script = "for try in $(seq 100); do\n\
               /case/peermon query --self --all --output csv --fields load1,memory_available_bytes,memory_total_bytes |\n\
               grep -E -B1 '^[0-9.]+,[0-9]+,[0-9]+$' && break; sleep 0.1; done";
    let Some(output) = (Container { setup_script: mount_lxcfs, ..Container::default() }).run(script) else { return };
    assert!(output.contains("\n7.25,3221225472,4294967296\n"), "{output}");
}

/// Creates a real login session through PAM, so that the daemon reads what systemd-logind writes.
#[test]
fn real_logind_session_is_counted() {
    let setup_script = "mkdir -p /etc/pam.d /etc/dbus-1\n\
                  printf 'root:x:0:0::/root:/bin/sh\\nada:x:1000:1000::/:/bin/sh\\nmessagebus:x:101:101::/:/bin/false\\n' >>/etc/passwd\n\
                  printf 'ada:x:1000:\\nmessagebus:x:101:\\n' >>/etc/group\n\
                  printf 'auth sufficient pam_rootok.so\\naccount required pam_permit.so\\nsession required pam_systemd.so class=user type=tty\\n' >/etc/pam.d/su\n\
                  cp /etc/pam.d/su /etc/pam.d/su-l";
    // On a busy machine logind may miss the first session, so keep logging in.
    let script = "systemctl start dbus systemd-logind\n\
               while :; do su -l ada -c 'sleep 10'; sleep 0.2; done &\n\
               for try in $(seq 200); do\n\
               /case/peermon query --self --all --output csv --fields users,console | grep '^1,false' && exit; sleep 0.2; done\n\
               systemctl status dbus systemd-logind; loginctl; ls -l /run/systemd/sessions /run/systemd/users";
    let Some(output) = (Container { setup_script, ..Container::default() }).run(script) else { return };
    assert!(output.lines().any(|line| line == "1,false"), "{output}");
}

#[test]
fn reload_reaches_daemon_with_drop_in_options() {
    let Some(output) = Container::default().run(include_str!("systemd_units/reload.sh")) else { return };
    assert!(output.ends_with("the label is applied\n"), "{output}");
}

#[test]
fn init_script_hands_over_to_systemd() {
    let sysv = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/sysv");
    let container = Container { files: &[&sysv], ..Container::default() };
    let Some(output) = container.run(include_str!("systemd_units/init_script.sh")) else { return };
    assert!(output.ends_with("finished\n"), "{output}");
}

#[test]
fn login_starts_daemon_only_where_installed() {
    let user_units = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd/user");
    let container = Container { files: &[&user_units], ..Container::default() };
    let Some(output) = container.run(include_str!("systemd_units/login.sh")) else { return };
    assert!(output.ends_with("finished\n"), "{output}");
}
