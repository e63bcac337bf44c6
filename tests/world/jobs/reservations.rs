//! How long a reservation lasts, and which request gets the GPU next.

use super::lab::run;

#[test]
fn reservation_lasts_while_background_processes_run() {
    run(r#"
start_lab 1
popen() { echo "python3 -c 'import subprocess as s; print(s.Popen([\"/bin/sleep\", \"300\"], stdout=s.DEVNULL, stderr=s.DEVNULL, $1).pid)'"; }
for command in 'setsid env -i nohup sleep 300 >/dev/null 2>&1 & echo $!' "$(popen start_new_session=True)" "$(popen 'env={}')"; do
    child=$(smarterSSH --gpu 1 --wait 20 -- "$command")
    eventually free_gpus 0
    reserved
    kill -9 "$child"
done
child=$(peermon run --gpu 1 --wait 20 -- sh -c 'nohup sleep 300 >log 2>&1 & echo $!')
sleep 1
reserved
kill -9 "$child"
eventually free_gpus 1
"#);
}

#[test]
fn reservation_survives_killed_holder_process() {
    run(r#"
start_lab 1
smarterSSH -f --gpu 1 -- 'echo $$ >/tmp/job; exec sleep 300'
eventually test -s /tmp/job
kill_holder_and_standby
sleep 1
reserved
kill -9 "$(</tmp/job)"
available
"#);
}

#[test]
fn reservation_survives_daemon_restarts() {
    run(r#"
start_lab 1
peermon run --gpu 1 -- sh -c 'echo $$ >job; exec sleep 300' &
eventually test -s job
peermon run --gpu 1 -- touch second 2>waiter &
waiter=$!
eventually grep -q 'queue position 1 on node3' waiter
restart_daemon 1
restart_daemon 3
sleep 8
eventually reserved
[ ! -e second ]
kill -9 "$(<job)"
wait $waiter
[ -e second ]
"#);
}

#[test]
fn login_fails_if_its_gpu_reservation_expired() {
    run(r#"
start_lab 1
printf '#!/bin/sh\ntouch prompt; until [ -e password ]; do sleep 0.1; done; exec ssh "$@"' >slow-ssh
chmod +x slow-ssh
PEERMON_SSH=./slow-ssh smarterSSH --no-probe --gpu 1 -- touch /tmp/ran 2>late &
late=$!
eventually test -e prompt
reserved
restart_daemon 3
peermon run --gpu 1 -- sh -c 'touch job; exec sleep 300' &
eventually test -e job
touch password
exits 125 '' wait $late
grep -q expired late
[ ! -e /tmp/ran ]
"#);
}

#[test]
fn only_idle_ssh_sessions_lose_gpu_reservation() {
    run(r#"
start_lab 2
printf '[ssh]\ngpu_idle_timeout = "2s"\n' >~/.config/peermon/peermon.toml
smarterSSH --gpu 1 -- 'touch /tmp/job; sleep 300' &
eventually test -e /tmp/job
{ eventually grep -qs lapsed screen; echo 'exit 3'; } | exits 3 '' script -qefc 'smarterSSH --gpu 1' screen
grep -q lapsed screen
# The message precedes the release.
child=$(smarterSSH --gpu 1 --wait 20 -- 'sleep 300 >/dev/null 2>&1 & echo $!')
same "$(peermon run --gpu 1 --wait 40 -- printenv PEERMON_GPUS)" 1
exits 1 '' ended "$child"
"#);
}

#[test]
fn missing_remote_executable_is_reported() {
    run(r#"
start_lab 1
mkdir /tmp/private
# The remote side cannot see the caller's executable.
hidden() { unshare -m sh -c 'mount -t tmpfs none /tmp/private; cp /mnt/peermon /tmp/private; exec /tmp/private/peermon "$@"' sh "$@"; }
for installed in /usr/{,local/}bin/peermon; do [ ! -e $installed ] || mount --bind /bin/false $installed; done
exits 125 'no current peermon on node3' hidden run --gpu 1 -- true
exits 7 'reserved only briefly' hidden ssh --gpu 1 -- "echo \$ROCR_VISIBLE_DEVICES 'a  b!'; exit 7" >output
same "$(<output)" '0 a  b!'
reserved
"#);
}

#[test]
fn queue_keeps_order_during_unreserved_gpu_use() {
    run(r#"
start_lab 1
use_gpu 3 0 90
sleep 6
busy
peermon query --gpu 1 --wait 60 >first 2>first.err &
first=$!
eventually grep -q 'position 1' first.err
smarterSSH --gpu 1 --wait 60 -- touch /tmp/ran 2>second.err &
eventually grep -q 'position 2' second.err
use_gpu 3 0 0
wait $first
same "$(<first)" node3
[ ! -e /tmp/ran ]
"#);
}

#[test]
fn mpigen_waits_for_enough_cpus() {
    run(r#"
start_lab 1 1
exits 4 '8 of 9 CPUs' peermon mpigen -n 9 -q -x --wait 1 hosts
peermon mpigen -n 8 -q -x -I --strict --wait 30 hosts
same "$(grep -c slots=4 hosts)" 2
"#);
}

#[test]
fn drained_host_refuses_reservations() {
    run(r#"
start_lab 1
smarterSSH -- true
on 3 peermon drain --reason 'new fan'
is_drained() { [[ $(peermon query --all --fields drain_reason --output csv 2>&1) == *'new fan'* ]]; }
eventually is_drained
exits 125 'drained: new fan' smarterSSH --back --gpu 1 -- true
exits 125 'drained: new fan' smarterSSH --host node3 --gpu 1 -- true
smarterSSH --back -- true
"#);
}

#[test]
fn ssh_config_remote_command_gets_reserved_gpu() {
    run(r#"
start_lab 1
echo 'RemoteCommand echo %n $PEERMON_GPUS ${PEERMON_RESERVATION:+held} 100%%' >>~/.ssh/config
same "$(smarterSSH --gpu 1 </dev/null)" 'node3 0 held 100%'
exits 7 'instead of the RemoteCommand' smarterSSH --gpu 1 --wait 20 -- 'exit 7'
"#);
}

#[test]
fn job_using_gpu_outside_its_reservation_gets_warning() {
    run(r#"
start_lab 2
kfd=$LAB_DIR/3/sysfs/class/kfd/kfd
for gpu in 0 1; do
    mkdir -p "$LAB_DIR/3/sysfs/class/drm/card$gpu/device/drm/renderD12$gpu" "$kfd/proc" "$kfd/topology/nodes/$gpu"
    echo "drm_render_minor 12$gpu" >"$kfd/topology/nodes/$gpu/properties"
    echo "1$gpu" >"$kfd/topology/nodes/$gpu/gpu_id"
done
# compute PID GPU
compute() { mkdir -p "$LAB_DIR/3/$1" "$kfd/proc/$1" && echo 4096 >"$kfd/proc/$1/vram_1$2"; }
peermon run --gpu 1 -- sh -c 'echo $$ $PEERMON_GPUS >first; exec sleep 300' 2>first.err &
eventually test -s first
read -r first first_gpu <first
compute "$first" "$first_gpu"
smarterSSH --gpu 1 --wait 20 -- 'echo $$ >/tmp/second; exec sleep 300' 2>second.err &
eventually test -s /tmp/second
eventually grep -qx sleep "/proc/$(</tmp/second)/comm"
compute "$(</tmp/second)" "$first_gpu"
eventually grep -q "process $(</tmp/second) (sleep) computes on a GPU outside" second.err
kill "$(</tmp/second)"
peermon run --gpu 1 -- env "ROCR_VISIBLE_DEVICES=$first_gpu" sleep 300 2>third.err &
eventually grep -q "has ROCR_VISIBLE_DEVICES=$first_gpu" third.err
exits 1 '' grep warning first.err
"#);
}
