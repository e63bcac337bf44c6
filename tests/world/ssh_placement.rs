//! Who goes where. `smarterSSH --gpu`: who logs in gets GPUs that nobody else has, whatever shell he has, through real sshds. `--wait`: who came first is first.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::command::{Outcome, binary};
use crate::demo::Demo;
use crate::real_ssh::Lab;
use crate::skip;

/// Nothing moves any more in the demo, and node2's GPUs work as its file says.
const STAND_STILL: &str = r#"
kill -STOP "$(pgrep -xf '[^ ]*peermon demo 4')"
gpus=$(echo /tmp/peermon-demo-*/node2/sysfs/class/drm)
use_gpu() { echo "$2" >"$gpus/card$1/device/gpu_busy_percent"; }
"#;

/// A lab of which node2 has four GPUs, `free` of them idle.
fn lab(free: usize) -> Option<Lab> {
    let lab = Lab::new()?;
    let gpus = (0..4).map(|gpu| {
        let (busy, used) = if gpu < free { (0, 0) } else { (93, 40_u64 << 30) };
        format!("use_gpu {gpu} {busy}; echo {used} >$gpus/card{gpu}/device/mem_info_vram_used\n")
    });
    lab.said(&format!("{STAND_STILL}{}", gpus.collect::<String>()));
    wait_for(&lab, free);
    Some(lab)
}

#[track_caller]
fn wait_for(lab: &Lab, free: usize) {
    let begin = Instant::now();
    let asked = "peermon query --where 'gpus > 0' --fields gpus_free --output csv";
    while lab.shell(asked).stdout != format!("gpus_free\n{free}\n") {
        assert!(begin.elapsed() < Duration::from_secs(60), "{:?}", lab.shell(asked));
        thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn two_who_log_in_at_once_get_different_gpus_and_a_third_is_told_that_there_are_none() {
    let Some(lab) = lab(3) else { return };
    let said = lab.said(
        "for n in 1 2; do smarterSSH --gpu 1 -- 'echo $ROCR_VISIBLE_DEVICES $PEERMON_GPUS $SERVER; sleep 99 >/dev/null 2>&1 &' 2>/tmp/err$n & done; wait",
    );
    let got: BTreeSet<&str> = said.lines().collect();
    assert_eq!(got.len(), 2, "two different ones: {said}");
    let told = lab.said("cat /tmp/err1 /tmp/err2");
    for line in got {
        let (gpu, rest) = line.split_once(' ').unwrap();
        assert_eq!(rest, format!("{gpu} node2"));
        assert!(told.contains(&format!("smarterSSH: node2: GPU {gpu} (Instinct MI210)\n")), "{told}");
    }
    // Two are kept for those who came, though nothing computes on them yet.
    let Outcome { stderr, code, .. } = lab.shell("smarterSSH --gpu 2 -- true");
    assert_eq!(code, Some(125), "{stderr}");
    assert!(stderr.contains("reserved or busy") && stderr.contains("--wait"), "{stderr}");
}

#[test]
fn what_was_typed_arrives_whole_in_every_shell_with_its_exit_code_and_a_login_has_a_terminal() {
    if skip::without(&["/usr/bin/zsh", "/usr/bin/tcsh", "/usr/bin/fish"]) {
        return;
    }
    let Some(lab) = lab(4) else { return };
    for shell in ["/bin/bash", "/bin/dash", "/usr/bin/zsh", "/usr/bin/fish", "/usr/bin/tcsh"] {
        lab.said(&format!(
            "umount /etc/passwd 2>/dev/null; sed 's#^\\(root:.*\\):[^:]*$#\\1:{shell}#' /etc/passwd >/tmp/passwd\n\
             mount --bind /tmp/passwd /etc/passwd"
        ));
        // Plain ssh shows what the shell itself makes of it.
        // tcsh looks for an earlier command there unless it is told not to.
        let mark = if shell.ends_with("tcsh") { r"a\!b" } else { "a!b" };
        let typed = format!(r#"printf '%s|' '{mark}' "it's" 'back\slash' "$SERVER"; exit 7"#);
        lab.said(&format!("cat >/tmp/typed <<'END'\n{typed}\nEND"));
        let plain = lab.shell("eval \"$(smarterSSH --where 'gpus > 0' --print -- \"$(cat /tmp/typed)\")\"");
        let ours = lab.shell("eval \"$(smarterSSH --gpu 1 --print -- \"$(cat /tmp/typed)\")\"");
        assert_eq!((&ours.stdout, ours.code), (&plain.stdout, plain.code), "{shell}: {ours:?}");
        let held = lab.shell("smarterSSH --gpu 1 -- \"$(cat /tmp/typed)\"");
        assert_eq!((&held.stdout, held.code), (&plain.stdout, plain.code), "{shell}: {held:?}");
        assert!(!held.stderr.contains("warning"), "{shell}: {held:?}");
        let exact = lab.said(r#"peermon run -- printf '%s|' 'a b' '' '$x' "it's!" '*' "$(printf 'a\n\\')""#);
        assert_eq!(exact, "a b||$x|it's!|*|a\n\\|", "{shell}");
        wait_for(&lab, 4);
        assert!(plain.stdout.ends_with("node2|") && plain.code == Some(7), "{shell}: {plain:?}");
        assert_eq!(
            lab.said("eval \"$(smarterSSH --gpu 1 --print -- 'echo $ROCR_VISIBLE_DEVICES')\""),
            "0\n",
            "{shell}"
        );
        // A login has a terminal of the same kind and size.
        let login = "stty rows 33 cols 99; exec smarterSSH --gpu 1";
        let lines = r#"(sleep 2; echo 'echo "got:"$ROCR_VISIBLE_DEVICES":$TERM"; stty size'; echo 'exit 3')"#;
        let shown = lab
            .shell(&format!("{lines} | env TERM=vt220 timeout 30 script -qec '{login}' /dev/null; echo code $?"))
            .stdout;
        let has_all = ["got:0:vt220", "33 99", "code 3"].iter().all(|expected| shown.contains(expected));
        assert!(has_all, "{shell}: {shown}");
    }
}

#[test]
fn who_waits_gets_the_next_gpu_in_the_order_of_coming() {
    let Some(lab) = lab(0) else { return };
    lab.said(
        "smarterSSH --gpu 1 --wait 90 -- 'echo first $ROCR_VISIBLE_DEVICES >>/tmp/order; sleep 99' >/tmp/first 2>&1 &\n\
         sleep 3; smarterSSH --gpu 1 --wait 90 -- 'echo second $ROCR_VISIBLE_DEVICES >>/tmp/order' >/tmp/second 2>&1 & sleep 3",
    );
    let told = lab.said("cat /tmp/first");
    assert!(told.contains("smarterSSH: waiting: "), "{told}");
    lab.said(&format!("{STAND_STILL}use_gpu 2 0; echo 0 >$gpus/card2/device/mem_info_vram_used"));
    let begin = Instant::now();
    while lab.shell("cat /tmp/order").stdout.is_empty() {
        assert!(begin.elapsed() < Duration::from_secs(60), "{}", lab.said("cat /tmp/first /tmp/second"));
        thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(lab.said("cat /tmp/order"), "first 2\n");
    lab.said(&format!("{STAND_STILL}use_gpu 1 0; echo 0 >$gpus/card1/device/mem_info_vram_used"));
    while lab.said("cat /tmp/order").lines().count() < 2 {
        assert!(begin.elapsed() < Duration::from_secs(90), "{}", lab.said("cat /tmp/second"));
        thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(lab.said("cat /tmp/order"), "first 2\nsecond 1\n");
    let Outcome { stderr, code, .. } = lab.shell("smarterSSH --gpu 4 --wait 1 -- true");
    assert_eq!(code, Some(125), "{stderr}");
    assert!(stderr.contains("timed out after 1s"), "{stderr}");
}

#[test]
fn other_daemons_hear_at_once_where_somebody_was_sent() {
    let demo = Demo::start(4);
    let others = demo.socket().with_file_name("2.sock");
    let pending = || {
        let mut command = Command::new(binary());
        command.args(["query", "--all", "--fields", "name,pending", "--output", "csv"]);
        let output = command.env("PEERMON_SOCKET", &others).output().unwrap();
        String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .filter(|line| !line.ends_with(",0"))
            .skip(1)
            .collect::<String>()
    };
    assert_eq!(pending(), "");
    let went = demo.shell(&format!(
        "XDG_STATE_HOME=/dev/null PEERMON_SSH=/bin/echo '{}' ssh --no-probe --exclude node2,node3",
        binary().display()
    ));
    assert!(went.status.success(), "{went:?}");
    let begin = Instant::now();
    while pending().is_empty() {
        assert!(begin.elapsed() < Duration::from_secs(10));
        thread::sleep(Duration::from_millis(20));
    }
    assert!(pending().starts_with("node1,"), "{}", pending());
    demo.end();
}

#[test]
fn hosts_are_drained_through_ssh_by_whoever_is_root_there() {
    let Some(lab) = Lab::new() else { return };
    // What runs on a host of the demo asks that host's daemon.
    let wrapper = r#"#!/bin/sh
export PEERMON_SOCKET=$(echo /tmp/peermon-demo-*/peermon)/$((${SERVER#node} + 1)).sock
exec /mnt/peermon "$@"
"#;
    lab.said(&format!(
        "mkdir -p /tmp/own\ncat >/tmp/own/peermon <<'END'\n{wrapper}END\nchmod 755 /tmp/own/peermon\n\
         for n in 1 2 3; do printf 'Host node%s\\n HostName 127.0.0.%s\\n HostKeyAlias node%s\\n' $n $((n + 1)) $n; done >>~/.ssh/config\n\
         for n in 1 2 3; do kill $(cat /tmp/sshd/pid$n); done; sleep 0.5\n\
         for n in 1 2 3; do /usr/sbin/sshd -f /tmp/sshd/config$n -E /tmp/sshd/log$n -o \"SetEnv=SERVER=node$n PATH=/tmp/own:/usr/bin:/bin\"; done"
    ));
    lab.said("peermon drain 'node[2-3]' \"it's the fan!\"");
    let begin = Instant::now();
    while !lab.said("peermon drain").contains("node[2-3]") {
        assert!(begin.elapsed() < Duration::from_secs(10), "{}", lab.said("peermon drain"));
        thread::sleep(Duration::from_millis(50));
    }
    let listed = lab.said("peermon drain");
    assert!(listed.starts_with("REASON") && listed.contains("it's the fan!"), "{listed}");
    assert_eq!(lab.said("peermon query"), "node1\n");
    lab.said("peermon undrain node2,node3");
    let Outcome { stderr, code, .. } = lab.shell("peermon drain new disk");
    assert!(
        code == Some(2) && stderr.contains("unknown host 'new'") && stderr.contains("peermon drain \"new disk\""),
        "{stderr}"
    );
    for (typed, said) in [
        ("drain node1 node9 gone", "unknown host 'node9'"),
        ("drain node1 node2", "reason is required to drain 'node2'"),
        ("drain node22", "unknown host 'node22'"),
        ("drain 'node2 is hot'", "peermon drain node2 \"is hot\""),
        ("undrain node9", "unknown host 'node9'"),
    ] {
        let outcome = lab.shell(&format!("peermon {typed}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains(said), "{typed}: {outcome:?}");
    }
    assert_eq!(lab.said("peermon drain").lines().count(), 1, "nobody is drained");
    lab.said("kill $(cat /tmp/sshd/pid3); sleep 0.5");
    let Outcome { stderr, code, .. } = lab.shell("peermon drain node1 node3 gone");
    assert!(
        code == Some(1) && stderr.contains("failed to drain node3") && stderr.contains("ssh node3 true"),
        "{stderr}"
    );
}
