//! A detached job runs its shell script as it was at submission.

use super::fixture::Cluster;
use super::slurm::bash;

/// Takes the only GPU until the file `go` exists.
const OCCUPY: &str = "submit --gpu 1 -- sh -c 'touch busy; until [ -e go ]; do sleep 0.1; done' >id; until [ -e busy ]; do sleep 0.1; done";

#[test]
fn sweep_runs_each_version() {
    let cluster = Cluster::start(&[1]);
    let commands = [
        "bash job.sh",
        "./job.sh",
        "nice sh -o errexit job.sh",
        "env A=1 ./job.sh",
        "-n 1 ./job.sh",
        "timeout 1.5h bash job.sh",
        "timeout -s KILL 2h ./job.sh",
        "env -u A -C . bash job.sh",
    ];
    bash(&cluster, OCCUPY);

    for (value, command) in (1..).zip(commands) {
        let script = format!(
            r"printf '#!/usr/bin/env bash\necho {value}\n' >job.sh; chmod +x job.sh
            submit --gpu 1 --name sweep --log out.{value} {command}"
        );
        bash(&cluster, &script);
    }

    assert_eq!(bash(&cluster, "rm job.sh; touch go; peermon wait sweep; cat out.*").stdout, "1\n2\n3\n4\n5\n6\n7\n8\n");
}

#[test]
fn saved_script_behaves_like_its_file() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        cat >job.sh <<'END'
#!/bin/bash -eu
echo "$0 $# [$1] $LINENO"
(return 2>/dev/null) && echo sourced
env | grep -c private_text || true
grep -c private_text /proc/$$/cmdline || true
false
echo unreachable
END
        chmod 700 job.sh
        ! peermon wait $(submit --log out ./job.sh 'a  b' c)
        cat out; peermon jobs --json >listing"#;
    let output = bash(&cluster, script).stdout;
    assert!(output.starts_with("./job.sh 2 [a  b] 2\n0\n0\n") && !output.contains("unreachable"), "{output}");
    let listing = bash(&cluster, "cat listing").stdout;
    assert!(listing.contains("./job.sh") && !listing.contains("eval"), "{listing}");

    let script =
        "printf '# private_text\necho traced\n' >job.sh; peermon wait $(submit --log trace bash -x job.sh); cat trace";
    let trace = bash(&cluster, script).stdout;
    assert!(trace.contains("+ echo traced") && !trace.contains("private_text"), "{trace}");
}

/// Users of conda write `#!/bin/bash -i` to get the setup in their `~/.bashrc`.
#[test]
fn interactive_shell_reads_its_startup_file() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        echo 'setup=home' >.bashrc; echo 'setup=given' >rc
        printf '#!/bin/bash -i\necho "[$setup]" >>runs\n' >job.sh; chmod +x job.sh
        for command in ./job.sh 'bash -i job.sh' 'bash --rcfile rc -i job.sh' 'bash job.sh'; do
            peermon wait $(submit --env HOME="$PWD" $command)
        done
        cat runs"#;
    assert_eq!(bash(&cluster, script).stdout, "[home]\n[home]\n[given]\n[]\n");
}

#[test]
fn retry_keeps_script_and_rerun_asks() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        echo 'echo first >>runs; echo "echo second >>runs" >job.sh; exit 1' >job.sh
        submit --name fit --retries 1 bash job.sh >id
        submit --name other false >id
        peermon wait --all || peermon rerun --failed || [ $? = 1 ]"#;
    let refusal = bash(&cluster, script);
    assert!(refusal.stdout.is_empty() && refusal.stderr.contains("job.sh has changed"), "{refusal:?}");

    let script = "peermon rerun fit --script saved >id
        peermon wait fit || peermon rerun fit --script current >id
        peermon wait fit; cat runs";
    assert_eq!(bash(&cluster, script).stdout, "first\n".repeat(4) + "second\n");
}

#[test]
fn unchanged_or_deleted_script_is_rerun() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        printf '#!/bin/bash\necho ${BASH_SOURCE[0]} >>runs; exit 1\n' >job.sh; chmod +x job.sh
        submit --name fit ./job.sh >id
        peermon wait fit || peermon rerun fit >id
        rm job.sh
        peermon wait fit || peermon rerun fit >id
        peermon wait fit || cat runs"#;
    assert_eq!(bash(&cluster, script).stdout, "./job.sh\n".repeat(3));
}

#[test]
fn script_that_finds_its_directory_is_saved() {
    let cluster = Cluster::start(&[1]);
    let script = format!(
        r#"{OCCUPY}
        mkdir code
        cat >code/job.sh <<'END'
# BASH_SOURCE is this file.
echo "$(dirname "${{BASH_SOURCE[0]}}")" $BASH_SOURCE ${{BASH_SOURCE%/*}} ${{BASH_SOURCE[0]##*/}} ${{BASH_SOURCE:-$0}}
[[ ${{BASH_SOURCE[0]}} == "$0" ]] && echo main
END
        bash code/job.sh >expected
        submit --gpu 1 --name fit --log out bash code/job.sh >id
        echo 'echo later' >code/job.sh; touch go
        peermon wait fit; diff expected out"#
    );
    bash(&cluster, &script);
}

#[test]
fn apostrophe_on_another_line_is_harmless() {
    let cluster = Cluster::start(&[1]);
    let script = format!(
        r#"{OCCUPY}
        for value in 1 2 3; do
            cat >job.sh <<END
set -e  # don't go on
echo a,b | cut -d',' -f1 | awk '{{
    print >"/dev/null"
}}'
cd "\$(dirname "\${{BASH_SOURCE[0]}}")"  # it's here
echo $value
END
            submit --gpu 1 --name fit --log out.$value bash job.sh >id
        done
        touch go; peermon wait fit; cat out.*"#
    );
    assert_eq!(bash(&cluster, &script).stdout, "1\n2\n3\n");
}

#[test]
fn quoted_bash_source_is_left_alone() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        cat >quotes.sh <<'END'
echo 'ROOT=$(dirname "${BASH_SOURCE[0]}")'
END
        cat >document.sh <<'END'
cat <<'TEXT'
ROOT=$(dirname "${BASH_SOURCE[0]}")
TEXT
END
        cat >lines.sh <<'END'
echo '#!/bin/bash
ROOT=$(dirname "${BASH_SOURCE[0]}")' | tail -n 1
END
        for name in quotes document lines; do
            peermon wait $(submit --log $name.out bash $name.sh); cat $name.out
        done"#;
    assert_eq!(bash(&cluster, script).stdout, "ROOT=$(dirname \"${BASH_SOURCE[0]}\")\n".repeat(3));
}

#[test]
fn script_that_needs_its_file_must_not_change() {
    let cluster = Cluster::start(&[1]);
    let script = format!(
        r#"{OCCUPY}
        echo 'echo ${{BASH_SOURCE[@]}} >>runs' | tee kept.sh >changed.sh
        printf 'echo large >>runs\n#%01100000d\n' 0 | tee large.sh >tail.sh
        for name in kept changed large tail; do submit --gpu 1 --name $name bash $name.sh >id; done
        echo true >>changed.sh; sed -i 's/0$/1/' tail.sh; touch go
        peermon wait kept large
        peermon wait changed tail || sort runs"#
    );
    let outcome = bash(&cluster, &script);
    assert_eq!(outcome.stdout, "kept.sh\nlarge\n");
    assert!(outcome.stderr.contains("changed.sh has changed"), "{outcome:?}");

    for option in ["", "--script saved"] {
        let refusal = bash(&cluster, &format!("peermon rerun changed {option} || [ $? = 1 ]"));
        assert!(refusal.stdout.is_empty() && refusal.stderr.contains("--script current"), "{refusal:?}");
    }
    bash(&cluster, "peermon wait $(peermon rerun changed --script current)");
}

/// The stand-in for zsh shows its arguments.
#[test]
fn other_shells_read_the_file() {
    let cluster = Cluster::start(&[0]);
    let script = "ln -s /bin/echo zsh; echo true >job.sh; peermon wait $(submit --log out ./zsh job.sh); cat out";
    assert_eq!(bash(&cluster, script).stdout, "job.sh\n");
}

#[test]
fn library_finds_its_caller() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        mkdir code; echo 'echo "[${BASH_SOURCE[1]}]" >>runs' >code/lib.sh
        for line in '. code/lib.sh; true' 'source "$(dirname "$0")/lib.sh"' 'D=code; true && . ${D}/lib.sh'; do
            echo "$line" >code/job.sh
            peermon wait $(submit bash code/job.sh)
        done
        cat runs"#;
    assert_eq!(bash(&cluster, script).stdout, "[code/job.sh]\n".repeat(3));
}

#[test]
fn script_with_ordinary_library_is_saved() {
    let cluster = Cluster::start(&[1]);
    let script = format!(
        r#"{OCCUPY}
        echo 'echo ${{BASH_SOURCE[0]}}' >lib.sh; echo '. ./lib.sh' >job.sh
        submit --gpu 1 --name fit --log out bash job.sh >id
        rm job.sh; touch go; peermon wait fit; cat out"#
    );
    assert_eq!(bash(&cluster, &script).stdout, "./lib.sh\n");
}

#[test]
fn other_files_are_read_at_the_start() {
    let cluster = Cluster::start(&[1]);
    let script = format!(
        r#"{OCCUPY}
        printf '#!/bin/cat\nold\n' >program; chmod +x program
        submit --gpu 1 --name fit --log out ./program >id
        submit --gpu 1 --name fit --log late bash late.sh >id
        sed -i s/old/new/ program; echo 'echo late' >late.sh; touch go
        peermon wait fit; tail -qn 1 out late"#
    );
    assert_eq!(bash(&cluster, &script).stdout, "new\nlate\n");
}
