//! Reuse of ssh connections, with the default settings of ssh and sshd.

use super::lab;

/// `connection` prints the ports of the connection that a job gets. `hold NAME` runs a job until `finish.NAME` exists.
const FUNCTIONS: &str = r#"
SSHD=(/usr/sbin/sshd)
POOL=/tmp/peermon-ssh-0
connection() { peermon run "$@" -- printenv SSH_CONNECTION; }
logins() { [ "$(cat "$LAB_DIR"/sshd-*.log | grep -c Accepted)" = "$1" ]; }
masters() { pgrep -f "^ssh: $POOL/" || true; }
nothing_remains() { [ -z "$(masters)$(ls -A $POOL)$(ss -Htn state established 'sport = 22')" ]; }
HOLD='echo $SSH_CONNECTION >started.$0; until [ -e finish.$0 ]; do sleep 0.1; done'
hold() {
    peermon run "${@:2}" -- sh -c "$HOLD" "$1" &
    eventually test -s "started.$1"
}
"#;

#[track_caller]
fn run(script: &str) {
    lab::run(&format!("{FUNCTIONS}{script}"));
}

#[test]
fn ssh_connection_is_reused_and_closed_when_idle() {
    run(r#"
start_lab 1
first=$(connection)
for options in '' '--gpu 1' --no-probe '-n 1' '--nice 5'; do same "$(connection $options)" "$first"; done
exits 7 oops peermon run -- sh -c 'echo oops >&2; exit 7'
script -qec 'peermon run -t -- tty' /dev/null | grep -q /dev/pts
head -c 3000000 /dev/urandom >data
peermon run -- cat <data | cmp - data
peermon run --detach -- true
logins 2
same "$(stat -c '%a %u' $POOL)" '700 0'
eventually nothing_remains
"#);
}

#[test]
fn ranks_and_workers_reuse_connections() {
    run(r#"
start_lab 1 1
peermon run -n 2 -- true
peermon run -n 2 -- true
peermon workers -n 2 --nice 0 -- sh -c 'touch worker$HOST_NUMBER; sleep 300' &
eventually test -e worker3 -a -e worker4
logins 2
kill $!
eventually nothing_remains
"#);
}

#[test]
fn connection_reuse_can_be_disabled_in_settings() {
    run(r#"
start_lab 1
printf '[ssh]\nreuse = false\n' >~/.config/peermon/peermon.toml
first=$(connection)
second=$(connection)
[ "$first" != "$second" ]
[ ! -e $POOL ]
"#);
}

#[test]
fn user_control_master_settings_take_precedence() {
    run(r#"
start_lab 1
for setting in ControlMaster=no ControlPath=none; do
    connection -o $setting
    printf 'Host node3\n%s\n' $setting >~/.ssh/included
    printf 'Include included\nHost other\n' >~/.ssh/config
    exits 0 'turns connection sharing off' connection -v
    connection -F ~/.ssh/included
    same "$(masters)" ''
done
: >~/.ssh/config
share_connections 60
same "$(connection)" "$(ssh node3 printenv SSH_CONNECTION)"
same "$(masters)" ''
printf 'Host other\nControlMaster no\n' >~/.ssh/config
same "$(connection)" "$(connection)"
"#);
}

#[test]
fn different_logins_never_share_a_connection() {
    run(r#"
start_lab 1
mount -t tmpfs tmpfs /home
create_account ada 1001
cat ~/.ssh/id_ed25519.pub >>/home/ada/.ssh/id_ed25519.pub
eval "$(ssh-agent)"
agent=$SSH_AUTH_SOCK
unset SSH_AUTH_SOCK
{
    connection
    connection -l ada
    connection -o Compression=yes
    SSH_AUTH_SOCK=$agent connection
    SSH_AUTH_SOCK=$agent connection -o ForwardAgent=yes
    OTHER=$agent connection -o 'IdentityAgent=$OTHER'
    OTHER=/nonexistent connection -o 'IdentityAgent=$OTHER'
    KRB5CCNAME=other connection
    for _ in 1 2; do
        connection -L 8001:localhost:22
        connection -o 'LocalForward 8002 localhost:22'
        connection -o 'ProxyJump 127.0.0.3'
    done
    echo 'ConnectTimeout 30' >>~/.ssh/config
    connection
} >connections
same "$(sort -u connections | wc -l)" 15
same "$(ss -Hltn 'sport = 8001 or sport = 8002')" ''
"#);
}

#[test]
fn reused_connection_forwards_agent_and_variables() {
    run(r#"
start_lab 1
start_sshd 3 -o AcceptEnv=SENT -o AcceptEnv=SET
printf '%s\n' 'SendEnv SEN*' 'SetEnv SET=set' >>~/.ssh/config
eval "$(ssh-agent)"
ssh-add -q
for value in one two; do
    same "$(SENT=$value peermon run --export minimal -- sh -c 'echo $SENT $SET $SSH_AUTH_SOCK')" "$value set"
    peermon run -o ForwardAgent=yes -- ssh-add -l | grep -q ED25519
done
logins 2
"#);
}

#[test]
fn timing_simultaneous_jobs_stay_within_sshd_connection_limits() {
    run(r#"
start_lab 0
start_sshd 3 -o MaxSessions=1
for job in {1..24}; do peermon run --no-wait -- sh -c "$HOLD" $job 2>>errors & done
for job in {1..24}; do eventually test -s started.$job; done
touch finish.{1..24}
for job in {1..24}; do wait -n; done
for job in {1..4}; do connection; done
logins 24
exits 1 '' grep -v 'still logging in' errors
exits 1 '' grep -i -e MaxStartups -e 'no more sessions' "$LAB_DIR/sshd-3.log"
"#);
}

#[test]
fn ending_one_job_does_not_break_shared_connection() {
    run(r#"
start_lab 0
set -m
# The survivor uses the connection that a job of this process group has opened.
(connection >opened && exec sleep 300) &
opener=$!
eventually test -s opened
eventually grep -qx sleep /proc/$opener/comm
hold survivor
survivor=$!
cmp opened started.survivor
kill -HUP -- -$opener
for signal in INT TERM HUP KILL; do
    connection
    hold $signal
    kill -$signal -- -$!
    wait $! && false
done
hold lost --lost-after 3
# Stops the sshd of that job's connection.
sshd=$(ss -Htnp "dport = $(cut -d' ' -f2 started.lost)" | grep -oP 'pid=\K\d+')
kill -STOP $sshd
exits 255 '' wait $!
kill -CONT $sshd
touch finish.survivor
wait $survivor
eventually nothing_remains
"#);
}

#[test]
fn revoked_key_stops_working_after_ten_minutes() {
    run(r#"
start_lab 1
first=$(connection)
: >~/.ssh/id_ed25519.pub
touch -d '9 minutes ago' $POOL/*
hold long
same "$(<started.long)" "$first"
touch -d '10 minutes ago' $POOL/*
exits 255 'Permission denied' connection
touch finish.long
wait $!
exits 255 'Permission denied' connection
eventually nothing_remains
"#);
}

#[test]
fn dead_connection_is_replaced_silently() {
    run(r#"
start_lab 1
sshd_of() { ss -Htnp "dport = $(cut -d' ' -f2 <<<"$1")" | grep -oP 'pid=\K\d+'; }
kill_master() { kill -KILL $(masters); }
kill_sshd() { kill -KILL $(sshd_of "$last"); }
stop_sshd_process() { kill -STOP $(sshd_of "$last"); }
break_during_startup() { echo 'rm ~/.bashrc; kill -9 $PPID; exit' >~/.bashrc; }
last=$(connection)
for fault in kill_master kill_sshd stop_sshd_process break_during_startup; do
    $fault
    next=$(connection --gpu 1 --no-wait 2>errors)
    same "$(<errors)" ''
    [ "$next" != "$last" ]
    last=$next
done
same "$(connection)" "$last"
same "$(masters | wc -l)" 1
"#);
}

#[test]
fn logout_does_not_kill_jobs_of_other_sessions() {
    run(r#"
start_lab 1
# in_session NUMBER COMMAND...: the command sees that session's control group, and its processes are in the session's namespace.
in_session() {
    nsenter --uts="session$1" sh -c 'echo "0::/user.slice/session-$0.scope" >cgroup$0
        mount --bind cgroup$0 /proc/$$/cgroup && exec "$@"' "$@"
}
for session in 1 2; do touch session$session && unshare --uts=session$session true; done
export XDG_RUNTIME_DIR=/run/user/0
in_session 1 peermon run -- true
in_session 2 peermon run -- sh -c "$HOLD" other &
eventually test -s started.other
same "$(masters | wc -l)" 2
for process in /proc/[0-9]*; do
    if [ "$process/ns/uts" -ef session1 ]; then kill -9 "${process#/proc/}"; fi
done
touch finish.other
wait $!
in_session 2 peermon run -- true
logins 2
"#);
}

#[test]
fn ssh_login_check_bypasses_reused_connection() {
    run(r#"
start_lab 1
first=$(connection)
: >~/.ssh/id_ed25519.pub
exits 1 'Permission denied' peermon ssh-config prepare
same "$(connection)" "$first"
# With the only GPU taken, the job would have to log in later.
hold blocker --gpu 1
same "$(<started.blocker)" "$first"
cp "$LAB_DIR/root.pub" ~/.ssh/id_ed25519.pub
connection
logins 2
peermon run --detach --gpu 1 -- true
logins 3
"#);
}

#[test]
fn insecure_control_socket_directory_is_not_used() {
    run(r#"
start_lab 1
mkdir -m 777 $POOL
exits 0 "cannot reuse ssh connections: $POOL is accessible to other users" connection
eventually nothing_remains
"#);
}

#[test]
fn master_outlives_job_that_opened_it() {
    run(r#"
start_lab 0 0
peermon run -o ControlPath=none --exclude node4 -- sh -c 'peermon run -p 3 --exclude node3 -- true; touch opened; sleep 300' &
opener=$!
eventually test -e opened
master=$(masters)
# A session keeps the master from timing out.
ssh -S "$(find $POOL -type s)" node4 "cd '$PWD'; sh -c '$HOLD' other" &
eventually test -s started.other
kill $opener
wait $opener || true
same "$(masters)" "$master"
touch finish.other
wait $!
"#);
}

#[test]
fn cached_ssh_configuration_follows_its_files() {
    run(r#"
start_lab 0
start_sshd 3 -o AcceptEnv=SET
mkdir ~/.ssh/parts
echo 'Include parts/*' >>~/.ssh/config
variable() { peermon run -- sh -c 'echo $SET'; }
# strace would wait for a master that its job had started.
skips_ssh() { peermon run -- true && strace -f -qq -e trace=execve -o trace peermon run -- true && ! grep -q '"-G"' trace; }
eventually skips_ssh
for value in one two; do
    echo "SetEnv SET=$value" >~/.ssh/parts/new
    same "$(variable)" $value
done
printf '%s\n' 'Match exec "test -e /tmp/flag"' 'SetEnv SET=flag' >~/.ssh/parts/new
same "$(variable)" ''
touch /tmp/flag
same "$(variable)" flag
"#);
}
