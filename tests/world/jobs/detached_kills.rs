//! `kill -9` of each process of a detached job, at each step of submitting and starting it.

use super::detached::run;

/// `kill_each STEP STATES PATTERN...` submits a job for each pattern, pauses it at the step and kills the matching processes.
/// The job must end in one of the states, start at most once and release its GPU.
///
/// The step is `login`, or the frame that a relay around ssh holds back. A `Ready` that outlives its sender loses the job.
/// A reused connection starts no ssh, so with `$REUSE` the relay runs on the job's host.
const KILL_SCRIPT: &str = r#"
start_ada_network 1
cat >/tmp/bin/relay <<'END'
#!/usr/bin/python3
import os, subprocess, sys, threading, time

def pause_at(reached):
    try:
        step = open("step").read().strip()
    except FileNotFoundError:
        return
    if step and reached(step):
        os.rename("step", "paused")
        while os.path.exists("paused"):
            time.sleep(0.02)

def copy(source, sink):
    while data := os.read(source, 65536):
        pause_at(lambda step: bytes([0x60 + len(step)]) + step.encode() in data)
        os.write(sink, data)
    os.close(sink)

remote_command = os.environ.get("SSH_ORIGINAL_COMMAND")
command = ["sh", "-c", remote_command] if remote_command else ["ssh", *sys.argv[1:]]
if "supervise" not in command[-1]:
    os.execvp(command[0], command)
os.chdir("/tmp/my project")
with open("connections", "a") as connections:
    print(os.environ.get("SSH_CONNECTION"), "supervise-detached" in command[-1], file=connections)
pause_at(lambda step: step == "login")
ssh = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
threading.Thread(target=copy, args=(0, ssh.stdin.fileno()), daemon=True).start()
copy(ssh.stdout.fileno(), 1)
os._exit(ssh.wait() & 255)
END
chmod +x /tmp/bin/relay
if $REUSE; then
    start_sshd 3 -o ForceCommand=/tmp/bin/relay
else
    log_in_for_each_job
    export PEERMON_SSH=/tmp/bin/relay
fi
touch finish
# Later submissions remember this one's check.
ends_with 0 "$(submit --gpu 1 -- true)"
kill_each() {
    local pattern id state runs
    for pattern in "${@:3}"; do
        echo "$1: $pattern" >&2
        eventually has_no ' hold '
        rm finish
        echo $1 >step
        id=$(submit --gpu 1 -- ./job)
        eventually test -e paused
        kill -9 $(pids_of "$pattern")
        rm paused
        touch finish
        has_ended() { state=$(job_field 2 $id state) && [[ $state != @(waiting|stalled|running) ]]; }
        eventually has_ended
        runs=$(cat runs.$id 2>/dev/null | wc -l)
        [[ $state == @($2) && $state:$runs == @(done:1|lost:0|lost:1) ]] || same "$state after $runs starts" "$2"
        available
    done
}
has_reused_connection() { awk 'seen[$2]++ && $5 == "True" { reused = 1 } END { exit !reused }' connections; }
"#;

/// Runs the kills with the reuse of connections off, and then on.
#[track_caller]
fn run_kills(kills: &str) {
    run(&format!("REUSE=false{KILL_SCRIPT}{kills}"));
    run(&format!("echo 'with reuse' >&2; REUSE=true{KILL_SCRIPT}{kills}\nhas_reused_connection"));
}

#[test]
fn queued_job_survives_killed_helper_processes() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
ids=$(for _ in {1..5}; do submit --gpu 1 -- ./job; done)
first=${ids%%$'\n'*}
eventually pids_of "hold launch $first"
launch=$(pid_of "hold launch $first")
kill -9 $launch
eventually ended $launch
eventually pids_of "hold launch $first"
kill -9 $(pids_of 'hold runner')
eventually has_no 'hold launch'
eventually is_stalled $first
# Simultaneous commands start several runners, of which one stays.
for _ in {1..4}; do on 2 peermon jobs >/dev/null & done
wait
has_one_runner() { [ "$(pids_of 'hold runner' | wc -l)" = 1 ]; }
eventually has_one_runner
touch finish
for id in $ids; do ends_with 0 $id; done
ran_once $ids
available
"#);
}

#[test]
fn job_survives_helper_crash_during_ssh_login() {
    run_kills("kill_each login done 'hold runner' 'hold launch' 'bin/relay'");
}

#[test]
fn helper_crash_before_start_never_runs_job_twice() {
    run_kills(
        "kill_each Ready done 'hold runner' 'hold launch' 'bin/relay' 'hold watch'
         kill_each Ready 'done|lost' '^ssh[ :]' '^sshd' 'hold supervise$' '^/mnt/peermon hold supervise-detached'",
    );
}

#[test]
fn job_never_restarts_after_its_start_is_recorded() {
    run_kills("kill_each Start done 'hold runner|hold watch'
         kill_each Start 'done|lost' 'hold launch' 'bin/relay' '^ssh[ :]' '^sshd' '^/mnt/peermon hold supervise-detached'
         kill_each Start lost 'hold supervise$'");
}

#[test]
fn started_job_is_lost_only_if_supervisor_dies() {
    run_kills(
        "kill_each Started done 'hold runner|hold launch' 'bin/relay' 'hold watch'
         kill_each Started lost 'hold supervise$'",
    );
}

#[test]
fn killed_submit_command_runs_job_at_most_once() {
    run(r#"
start_ada_network 0
touch finish
ends_with 0 "$(submit -- ./job)"
for call in mkdir write fsync linkat rename 'clone,clone3,vfork'; do
    for ((number = 1; ; number++)); do
        eventually has_no ' hold '
        code=0
        on 2 as_ada strace -qq -o /dev/null -e "trace=?${call//,/,?}" -e "inject=?${call//,/,?}:signal=KILL:when=$number" \
            /mnt/peermon run --detach -- ./job >id || code=$?
        [ $code != 0 ] || break
        same "$code:$(<id)" 137:
        kills=$((${kills-0} + 1))
    done
done
[ $kills -ge 8 ]
ids=$(on 2 peermon jobs --json | python3 -c 'import json, sys; print(*[job["id"] for job in json.load(sys.stdin)["jobs"]])')
for id in $ids; do ends_with 0 $id; done
ran_once $ids
same "$(ls runs.* | wc -l)" "$(wc -w <<<$ids)"
"#);
}
