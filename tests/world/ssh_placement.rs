//! Placement through real sshds: exclusive GPUs with `smarterSSH --gpu` in any shell, `--wait` order, and drains.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::command::{Outcome, binary};
use crate::demo::Demo;
use crate::real_ssh::Lab;
use crate::skip;
use crate::support::wait::{ensure, eventually, eventually_within};

/// Freezes the demo's simulation, so that a test controls node2's GPU load through its files.
const FREEZE_DEMO: &str = r#"
kill -STOP "$(pgrep -xf '[^ ]*peermon demo 4')"
rm -rf /tmp/peermon-demo-*/node2/sysfs/class/kfd/kfd/proc/*
gpus=$(echo /tmp/peermon-demo-*/node2/sysfs/class/drm)
use_gpu() { echo "$2" >"$gpus/card$1/device/gpu_busy_percent"; }
"#;

/// Returns a lab in which `free` of node2's GPUs 1 to 3 are idle. The demo itself has reserved GPU 0.
fn lab_with_free_gpus(free: usize) -> Option<Lab> {
    let lab = Lab::new()?;
    let gpus = (1..4).map(|gpu| {
        let (busy, used) = if gpu <= free { (0, 0) } else { (93, 40_u64 << 30) };
        format!("use_gpu {gpu} {busy}; echo {used} >$gpus/card{gpu}/device/mem_info_vram_used\n")
    });
    lab.stdout_of(&format!("{FREEZE_DEMO}{}", gpus.collect::<String>()));
    wait_for_free_gpus(&lab, free);
    Some(lab)
}

#[track_caller]
fn wait_for_free_gpus(lab: &Lab, free: usize) {
    let query = "peermon query --where 'gpus > 0' --fields gpus_free --output csv";
    eventually(|| {
        let outcome = lab.shell(query);
        ensure(outcome.stdout == format!("gpus_free\n{free}\n"), format_args!("{outcome:?}"))
    });
}

#[test]
fn concurrent_logins_get_distinct_gpus() {
    let Some(lab) = lab_with_free_gpus(3) else { return };
    let output = lab.stdout_of(
        "for n in 1 2; do smarterSSH --gpu 1 -- 'echo $ROCR_VISIBLE_DEVICES $PEERMON_GPUS $SERVER; sleep 99 >/dev/null 2>&1 &' 2>/tmp/err$n & done; wait",
    );
    let assignments: BTreeSet<&str> = output.lines().collect();
    assert_eq!(assignments.len(), 2, "expected two different GPUs: {output}");
    let messages = lab.stdout_of("cat /tmp/err1 /tmp/err2");
    for line in assignments {
        let (gpu, rest) = line.split_once(' ').unwrap();
        assert_eq!(rest, format!("{gpu} node2"));
        assert!(messages.contains(&format!("smarterSSH: node2: GPU {gpu} (Instinct MI210)\n")), "{messages}");
    }
    // Two GPUs stay reserved for those logins, although nothing runs on them yet.
    let Outcome { stderr, code, .. } = lab.shell("smarterSSH --gpu 2 -- true");
    assert_eq!(code, Some(125), "{stderr}");
    assert!(stderr.contains("reserved or busy") && stderr.contains("--wait"), "{stderr}");
}

#[test]
fn gpu_sessions_behave_like_ssh_in_every_shell() {
    if skip::unless_installed(&["/usr/bin/zsh", "/usr/bin/tcsh", "/usr/bin/fish"]) {
        return;
    }
    let Some(lab) = lab_with_free_gpus(3) else { return };
    for shell in ["/bin/bash", "/bin/dash", "/usr/bin/zsh", "/usr/bin/fish", "/usr/bin/tcsh"] {
        lab.stdout_of(&format!(
            "umount /etc/passwd 2>/dev/null; sed 's#^\\(root:.*\\):[^:]*$#\\1:{shell}#' /etc/passwd >/tmp/passwd\n\
             mount --bind /tmp/passwd /etc/passwd"
        ));
        // Plain ssh shows how the shell itself interprets the command.
        // tcsh applies history expansion to an unescaped `!`.
        let bang_text = if shell.ends_with("tcsh") { r"a\!b" } else { "a!b" };
        let command_line = format!(r#"printf '%s|' '{bang_text}' "it's" 'back\slash' "$SERVER"; exit 7"#);
        lab.stdout_of(&format!("cat >/tmp/typed <<'END'\n{command_line}\nEND"));
        let plain_ssh = lab.shell("eval \"$(smarterSSH --where 'gpus > 0' --print -- \"$(cat /tmp/typed)\")\"");
        let printed_gpu_ssh = lab.shell("eval \"$(smarterSSH --gpu 1 --print -- \"$(cat /tmp/typed)\")\"");
        assert_eq!(
            (&printed_gpu_ssh.stdout, printed_gpu_ssh.code),
            (&plain_ssh.stdout, plain_ssh.code),
            "{shell}: {printed_gpu_ssh:?}"
        );
        let reserved_ssh = lab.shell("smarterSSH --gpu 1 -- \"$(cat /tmp/typed)\"");
        assert_eq!(
            (&reserved_ssh.stdout, reserved_ssh.code),
            (&plain_ssh.stdout, plain_ssh.code),
            "{shell}: {reserved_ssh:?}"
        );
        assert!(!reserved_ssh.stderr.contains("warning"), "{shell}: {reserved_ssh:?}");
        let run_output = lab
            .stdout_of(r#"peermon run --export minimal -- printf '%s|' 'a b' '' '$x' "it's!" '*' "$(printf 'a\n\\')""#);
        assert_eq!(run_output, "a b||$x|it's!|*|a\n\\|", "{shell}");
        wait_for_free_gpus(&lab, 3);
        assert!(plain_ssh.stdout.ends_with("node2|") && plain_ssh.code == Some(7), "{shell}: {plain_ssh:?}");
        assert_eq!(
            lab.stdout_of("eval \"$(smarterSSH --gpu 1 --print -- 'echo $ROCR_VISIBLE_DEVICES')\""),
            "1\n",
            "{shell}"
        );
        // A login gets a terminal of the same type and size.
        let login = "stty rows 33 cols 99; exec smarterSSH --gpu 1";
        let lines = r#"(sleep 2; echo 'echo "got:"$ROCR_VISIBLE_DEVICES":$TERM"; stty size'; echo 'exit 3')"#;
        let screen = lab
            .shell(&format!("{lines} | env TERM=vt220 timeout 30 script -qec '{login}' /dev/null; echo code $?"))
            .stdout;
        let has_all = ["got:1:vt220", "33 99", "code 3"].iter().all(|expected| screen.contains(expected));
        assert!(has_all, "{shell}: {screen}");
    }
}

#[test]
fn queued_logins_get_gpus_in_arrival_order() {
    let Some(lab) = lab_with_free_gpus(0) else { return };
    for (name, seconds) in [("first", 99), ("second", 0)] {
        let command = format!("echo {name} $ROCR_VISIBLE_DEVICES >>/tmp/order; sleep {seconds}");
        lab.stdout_of(&format!("smarterSSH --gpu 1 --wait 90 -- '{command}' >/tmp/{name} 2>&1 &"));
        eventually(|| {
            let messages = lab.shell(&format!("cat /tmp/{name}")).stdout;
            ensure(messages.contains("smarterSSH: waiting: "), &messages)
        });
        // The message does not show that the claim has reached node2.
        lab.stdout_of("sleep 3");
    }
    lab.stdout_of(&format!("{FREEZE_DEMO}use_gpu 2 0; echo 0 >$gpus/card2/device/mem_info_vram_used"));
    eventually(|| ensure(!lab.shell("cat /tmp/order").stdout.is_empty(), lab.stdout_of("cat /tmp/first /tmp/second")));
    assert_eq!(lab.stdout_of("cat /tmp/order"), "first 2\n");
    lab.stdout_of(&format!("{FREEZE_DEMO}use_gpu 1 0; echo 0 >$gpus/card1/device/mem_info_vram_used"));
    eventually_within(Duration::from_secs(90), || {
        ensure(lab.stdout_of("cat /tmp/order").lines().count() >= 2, lab.stdout_of("cat /tmp/second"))
    });
    assert_eq!(lab.stdout_of("cat /tmp/order"), "first 2\nsecond 1\n");
    let Outcome { stderr, code, .. } = lab.shell("smarterSSH --gpu 4 --wait 1 -- true");
    assert_eq!(code, Some(125), "{stderr}");
    assert!(stderr.contains("timed out after 1s"), "{stderr}");
}

#[test]
fn pending_job_is_promptly_visible_to_other_daemons() {
    let demo = Demo::start(4);
    let peer_socket = demo.socket().with_file_name("2.sock");
    let pending = || {
        let mut command = demo.sandbox.peermon("query --all --fields name,pending --output csv");
        let output = command.env("PEERMON_SOCKET", &peer_socket).output().unwrap();
        String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .filter(|line| !line.ends_with(",0"))
            .skip(1)
            .collect::<String>()
    };
    assert_eq!(pending(), "");
    let ssh_output = demo.shell(&format!(
        "XDG_STATE_HOME=/dev/null PEERMON_SSH=/bin/echo '{}' ssh --no-probe --exclude node2,node3",
        binary().display()
    ));
    assert!(ssh_output.status.success(), "{ssh_output:?}");
    eventually_within(Duration::from_secs(10), || ensure(!pending().is_empty(), "the peer lists no pending job"));
    assert!(pending().starts_with("node1,"), "{}", pending());
    demo.stop();
}

#[test]
fn root_drains_remote_hosts_over_ssh() {
    let Some(lab) = Lab::new() else { return };
    // On each demo host, peermon must use that host's daemon.
    let wrapper = r#"#!/bin/sh
export PEERMON_SOCKET=$(echo /tmp/peermon-demo-*/peermon)/$((${SERVER#node} + 1)).sock
exec /mnt/peermon "$@"
"#;
    lab.stdout_of(&format!(
        "mkdir -p /tmp/wrapper\ncat >/tmp/wrapper/peermon <<'END'\n{wrapper}END\nchmod 755 /tmp/wrapper/peermon\n\
         for n in 1 2 3; do printf 'Host node%s\\n HostName 127.0.0.%s\\n HostKeyAlias node%s\\n' $n $((n + 1)) $n; done >>~/.ssh/config"
    ));
    lab.run_hosts_script(
        r#"for host in node1 node2 node3; do start_sshd $host -o "SetEnv=SERVER=$host PATH=/tmp/wrapper:/usr/bin:/bin"; done"#,
    );
    lab.stdout_of("peermon drain 'node[2-3]' \"it's the fan!\"");
    eventually_within(Duration::from_secs(10), || {
        let listing = lab.stdout_of("peermon drain");
        ensure(listing.contains("node[2-3]"), &listing)
    });
    let listing = lab.stdout_of("peermon drain");
    assert!(listing.starts_with("REASON") && listing.contains("it's the fan!"), "{listing}");
    assert_eq!(lab.stdout_of("peermon query"), "node1\n");
    lab.stdout_of("peermon undrain node2,node3");
    eventually(|| ensure(lab.stdout_of("peermon drain").lines().count() == 1, "a host is still drained"));
    let Outcome { stderr, code, .. } = lab.shell("peermon drain new disk");
    assert!(
        code == Some(2) && stderr.contains("unknown host 'new'") && stderr.contains("peermon drain \"new disk\""),
        "{stderr}"
    );
    for (command_line, message) in [
        ("drain node1 new disk", "unknown host 'new'"),
        ("drain node1 node2", "reason is required to drain 'node2'"),
        ("drain node22", "unknown host 'node22'"),
        ("drain 'node2 is hot'", "peermon drain node2 \"is hot\""),
        ("undrain node9", "unknown host 'node9'"),
    ] {
        let outcome = lab.shell(&format!("peermon {command_line}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains(message), "{command_line}: {outcome:?}");
    }
    assert_eq!(lab.stdout_of("peermon drain").lines().count(), 1, "no host is drained");
    lab.stop_sshd(3);
    let Outcome { stderr, code, .. } = lab.shell("peermon drain node1 node3 gone");
    assert!(
        code == Some(1) && stderr.contains("failed to drain node3") && stderr.contains("ssh node3 true"),
        "{stderr}"
    );
}
