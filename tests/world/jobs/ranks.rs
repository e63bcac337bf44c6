//! `peermon run -n`, with a network namespace for each host.

use super::lab::run_on_network as run;

#[test]
fn job_ranks_can_connect_to_each_other() {
    run(r#"
start_network 2 2
cat >meet.py <<'END'
import socket, sys, time
from os import environ as env
rank, host = int(env["PEERMON_RANK"]), env["HOST_NUMBER"]
assert env["PEERMON_HOSTS"].split(",")[rank] == "node" + host
expected = dict(
    PET_NNODES="2", PET_NPROC_PER_NODE="2", PET_NODE_RANK=str(rank), PET_LOCAL_ADDR="10.77.0." + host,
    PET_MASTER_ADDR=env["MASTER_ADDR"], PET_MASTER_PORT=env["MASTER_PORT"],
    GLOO_SOCKET_IFNAME="eth" + host, ROCR_VISIBLE_DEVICES="0,1")
assert expected.items() <= env.items(), env
master = env["MASTER_ADDR"], int(env["MASTER_PORT"])
if rank == 0:
    socket.create_server(master).accept()[0].sendall(sys.stdin.buffer.read())
else:
    while (peer := socket.socket()).connect_ex(master):
        time.sleep(0.1)
    # Rank 0 has succeeded by then, which must not end this rank.
    time.sleep(2)
    print(sys.stdin.read() + peer.recv(99).decode(), end="")
END
echo -n hello | peermon run -n 2 --gpu 2 -- python3 meet.py >output
grep -qx 'node[34]: hello' output
same "$(GLOO_SOCKET_IFNAME=ib0 peermon run -n 1 --env MASTER_PORT=99 -- printenv GLOO_SOCKET_IFNAME PET_MASTER_PORT)" $'ib0\n99'
# Long lines on both streams reach a slow reader intact.
peermon run -n 2 -- sh -c 'line=$(printf %099999d 0); yes $line | head -n 15 >&2 & yes $line | head -n 15; wait' 2>&1 |
    { sleep 3; sort | uniq -c | awk '{ print $1, $2, length($3) }'; } >output
same "$(<output)" $'30 node3: 99999\n30 node4: 99999'
"#);
}

#[test]
fn starts_all_ranks_or_none() {
    run(r#"
start_network 1 1 1
exits 125 'only 3 of the known hosts' peermon run -n 4 -- touch started
exits 125 'positive integer' peermon run -n 0 -- touch started
mkdir -p local/data
on 4 mount -t tmpfs tmpfs local
echo '[ $HOST_NUMBER != 4 ] || sleep 2' >~/.bashrc
exits 125 'data on node4' peermon run -n 3 --gpu 1 --chdir local/data -- touch "$PWD/started"
# The best host has no peermon, so another takes its place, and no copy runs twice.
echo '[ $HOST_NUMBER != 4 ] || { echo peermon-not-found; exit; }' >~/.bashrc
set_load 3 9
eventually has_hosts 2 --where 'load < 1'
exits 0 'no current peermon on node4' peermon run -n 2 -- hostname >output
same "$(sort output)" $'node3: node3\nnode5: node5'
rm ~/.bashrc
# An open connection would outlast its sshd's listener.
echo 'ControlMaster no' >>~/.ssh/config
kill "$(</tmp/lab/5/sshd)"
exits 125 'node5 does not accept ssh' peermon run -n 3 --gpu 1 --wait 5 -- touch started
same "$(peermon run -n 2 --gpu 1 --wait 30 -- hostname | sort)" $'node3: node3\nnode4: node4'
# A request that waits for its second host has the first set aside, but holds no grant and affects no other host.
peermon run --gpu 1 --where 'name == node4' -- sh -c 'echo $$ >blocker; exec sleep 300' &
eventually test -s blocker
peermon run -n 2 --gpu 1 --exclude node5 -- touch started 2>waiting &
eventually grep -q waiting waiting
eventually exits 125 'set aside' on 2 peermon run --gpu 1 --exclude node5 --no-wait -- true
eventually all_gpus set_aside 'False True'
all_gpus set_aside False node5
test ! -e started
kill "$(<blocker)"
wait $!
test -e started
"#);
}

#[test]
fn one_failed_rank_ends_all_ranks() {
    run(r#"
start_network 1 1
start() {
    rm -f pids.*
    peermon run -n 2 --gpu 1 --grace 1 --lost-after 8 -- sh -c \
        'trap "exit 7" USR1; setsid sleep 300 & echo $$ $! >pids.$HOST_NUMBER; wait' 2>/tmp/lab/run.log &
    eventually test -s pids.3 -a -s pids.4
}
start
reserved
kill -USR1 "$(cut -d' ' -f1 pids.4)"
exits 7 '' wait $!
grep -q 'on node4 exited with status 7' /tmp/lab/run.log
all_ended pids.*
start
kill $!
exits 143 '' wait $!
all_ended pids.*
start
power_off 4
exits 255 '' wait $!
grep -q 'lost contact with node4' /tmp/lab/run.log
all_ended pids.3
"#);
}

#[test]
fn competing_multi_host_jobs_all_finish() {
    run(r#"
start_network 1 1 1
available
# Slow daemons make the requests' rounds overlap.
for host in 3 4 5; do
    daemon=$(</tmp/lab/$host/pid)
    until [ -e runs ]; do kill -STOP $daemon; sleep 0.$((RANDOM % 5 + 2)); kill -CONT $daemon; sleep 0.03; done &
done
requests=()
for seed in 6 5 4 3 2 1; do
    [ $seed != 1 ] || eventually test -e runs
    on $((seed % 2 + 1)) peermon run -n $((seed > 1 ? 3 : 2)) --gpu 1 -r --seed $seed --wait 3m -- ./train 0.3 &
    requests+=($!)
done
for request in "${requests[@]}"; do wait "$request"; done
same "$(<collisions)" ''
same "$(wc -l <runs)" 17
"#);
}
