# shellcheck shell=bash disable=SC2016 # the jobs expand their own variables
# `run --mpi` as the account ada, on hosts 3 to 5. Those have a docker0, and cannot resolve each other's names.

# start_mpi_lab MPICC MPIRUN: `mpirun` is then that MPI's, and `./report` is compiled for it.
start_mpi_lab() {
    local host
    start_ada_network 2 2 2
    printf '#!/bin/sh\nexec %s "$@"\n' "$2" | install /dev/stdin /tmp/bin/mpirun
    "$1" -o report /tmp/report.c
    for host in 3 4 5; do
        on $host mount -t sysfs sysfs /sys
        printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' $host >"$LAB_DIR/$host/hosts"
        create_bridge $host docker0 172.17.0.1/16
        on $host ip link add veth0 up master docker0 type veth peer name container0
        on $host ip link set container0 up
    done
    # A rank that notes its process in pid.HOST.PID, and waits.
    printf '%s\n' '#!/bin/sh' 'echo $$ >"pid.$(hostname).$$"' 'exec sleep 600' >hang
    chmod +x hang
    # MPICH can die of SIGPIPE if it forwards the end of its input.
    exec < <(sleep 600)
}

mpi() { on 2 timeout 120 peermon run --mpi "$@"; }

# counted COMMAND...: its distinct lines, each after its count.
counted() (
    set -o pipefail
    "$@" | sort | uniq -c | xargs -L 1
)

# on_each_host COUNT SUM TEXT: what `counted` prints for COUNT ranks of ./report on each host.
on_each_host() { for host in 3 4 5; do echo "$1 $2 node$host${3:+ $3}"; done; }

has_ranks() { [ "$(find . -name 'pid.node*' -size +0 | wc -l)" = "$1" ]; }

# A power cut leaves zombies in this lab, which do not count.
has_no_daemons() { ! pgrep -u ada --runstates D,R,S,T -f 'mpi-helper|mpi-agent|orted|prted|hydra_pmi_proxy' >/dev/null; }

# Checks that the ranks of ./hang have ended, that the job has left nothing, and that all GPUs can be reserved again.
check_all_freed() {
    eventually all_ended pid.node*
    rm pid.node*
    eventually has_no_daemons
    on 2 peermon run -n "${1:-3}" --gpu 2 --wait 30 -- true </dev/null
}

check_slots() {
    # The manual's example.
    cp report pi
    same "$(counted on 2 timeout 120 bash /tmp/example)" "$(on_each_host 2 6)"
    same "$(counted mpi -n 3 --cpus 2 -- mpirun ./report OMP_NUM_THREADS)" "$(on_each_host 2 6 1)"
    same "$(OMP_NUM_THREADS=3 counted mpi -n 3 -- mpirun ./report OMP_NUM_THREADS)" "$(on_each_host 1 3 3)"
    same "$(counted mpi -n 3 --cpus 2 --env OMP_NUM_THREADS=2 -- mpirun -np 3 ./report OMP_NUM_THREADS)" "$(on_each_host 1 3 2)"
    same "$(counted mpi --cpus 2 --where 'name == node4' -- mpirun ./report)" '2 2 node4'

    # With GPU 0 of host 4 taken, the hosts' GPUs differ.
    submit --gpu 1 --where 'name == node4' -- ./job </dev/null >id
    eventually has_started "$(<id)"
    same "$(counted mpi -n 3 --gpu 1 --cpus 2 -- mpirun ./report ROCR_VISIBLE_DEVICES OMP_NUM_THREADS)" \
        $'1 3 node3 0 2\n1 3 node4 1 2\n1 3 node5 0 2'
    on 2 peermon cancel "$(<id)"

    same "$(cat "$LAB_DIR"/sshd-*.log | grep Accepted | grep -vc "from $NET.2 " || true)" 0
}

check_script() {
    cat >job.sh <<'END'
echo "once $PEERMON_JOB_ID"
export EXPORTED='a  b'
unset REMOVED
mpirun sh -c 'echo "$EXPORTED ${REMOVED-unset} $INHERITED $PWD $(nice) $PEERMON_JOB_ID"'
mpirun sh -c 'exit 127' >/dev/null 2>&1 || echo 'a rank failed'
mpirun sh -c 'ps -e -o args= | grep -c "s[e]cret-value" || true'
exit 7
END
    REMOVED=1 INHERITED=secret-value exits 7 '' mpi -n 3 --nice 5 -- sh job.sh >output
    local id
    id=$(sed -n 's/^once //p' output)
    same "$(<output)" "$(echo "once $id" && printf "a  b unset secret-value $PWD 5 $id\n%.0s" 3 4 5 && printf 'a rank failed\n0\n0\n0')"
}

# check_python LIBRARY
check_python() {
    # mpi4py expects the name that Debian's MPICH lacks.
    ln -s /usr/lib/*/libmpich.so.12 /tmp/bin/libmpi.so.12
    local -x LD_LIBRARY_PATH=/tmp/bin
    cat >sum.py <<'END'
import socket, sys, time
from mpi4py import MPI
sys.stdout.write(f"{MPI.COMM_WORLD.allreduce(1)} {socket.gethostname()} {sys.prefix}\n")
# As in report.c.
time.sleep(2)
END
    same "$(MPI4PY_LIBMPI=$1 PATH=$MPI4PY/bin:$PATH counted mpi -n 3 -- mpirun python sum.py)" "$(on_each_host 1 3 "$MPI4PY")"
}

check_endings() {
    exits 124 'time limit' mpi -n 3 --gpu 2 --time 15s -- mpirun ./hang
    has_ranks 6
    check_all_freed

    exits 3 '' mpi -n 3 --gpu 2 -- sh -c 'mpirun ./hang & until [ $(find . -name "pid.node*" -size +0 | wc -l) = 6 ]; do sleep 0.2; done; exit 3'
    check_all_freed

    submit --mpi -n 3 --gpu 2 -- mpirun ./hang </dev/null >id
    eventually has_ranks 6
    on 2 peermon cancel "$(<id)"
    eventually has_state 2 "$(<id)" cancelled
    check_all_freed

    on 2 env --default-signal=INT peermon run --mpi -n 3 --gpu 2 -- mpirun ./hang <&0 &
    eventually has_ranks 6
    kill -INT "$(pid_of 'peermon run --mpi')"
    wait $! || true
    check_all_freed
}

# check_mistakes DAEMON: the program that this MPI starts on the other hosts.
check_mistakes() {
    exits 125 'MPI tried to use 10.77.0.9' mpi -n 2 -- sh -c 'echo 10.77.0.9 >hosts; mpirun -hostfile hosts true; sleep 600'

    # The load keeps host 5 from being the first, which runs mpirun itself.
    set_load 5 30
    eventually has_hosts 1 --where 'load > 20'
    on 5 mount --bind /dev/null "$1"
    exits 125 'MPI cannot start on node5' mpi -n 3 -- mpirun ./report
    on 5 umount "$1"
}

# check_mpi MPICC MPIRUN DAEMON LIBRARY
check_mpi() {
    start_mpi_lab "$1" "$2"
    check_slots
    check_script
    check_python "$4"
    check_endings
    check_mistakes "$3"
}

# start_saving HOSTS: submits a job of ./save, whose script would remove the checkpoints. Its grace outlasts the test.
start_saving() {
    cat >save.sh <<'END'
trap 'cat checkpoint.* | wc -l >count' EXIT
echo $PEERMON_HOSTS >hosts
timeout 1h mpirun ./save 4
rm checkpoint.*
END
    submit --mpi -n "$1" --gpu 1 --grace 1h -- bash save.sh </dev/null >id
    eventually has_ranks "$1"
}

# check_saved HOSTS STATE: the script's trap has seen all checkpoints, and its last line has not run.
check_saved() {
    eventually has_state 2 "$(<id)" "$2"
    same "$(<count) $(cat checkpoint.* | wc -l) $(grep -o saved "peermon-$(<id).out" | wc -l)" "$1 $1 $1"
    rm count checkpoint.*
    check_all_freed
}

# reach_time_limit HOST: the signal is the holder's.
reach_time_limit() { pkill -ALRM --ns "$(<"$LAB_DIR/$1/holder")" --nslist net -f 'peermon hold supervise$'; }

# check_grace MPICC MPIRUN
check_grace() {
    local hosts
    start_mpi_lab "$1" "$2"
    "$1" -o save /tmp/save.c
    for hosts in 3 1; do
        start_saving $hosts
        on 2 peermon cancel "$(<id)" || true
        check_saved $hosts cancelled
    done

    # Each host has its own clock, so the last host's limit may come first.
    start_saving 3
    reach_time_limit "$(sed 's/.*node//' hosts)"
    check_saved 3 timeout
    start_saving 3
    reach_time_limit "$(sed 's/^node//; s/,.*//' hosts)"
    check_saved 3 timeout

    # Ctrl-C reaches the ranks as INT, which Python turns into KeyboardInterrupt.
    on 2 env --default-signal=INT peermon run --mpi -n 3 -- \
        mpirun sh -c 'trap "touch interrupted.\$(hostname)" INT; ./hang; sleep 2' <&0 &
    eventually has_ranks 3
    kill -INT "$(pid_of 'peermon run --mpi')"
    wait $! || true
    same "$(echo interrupted.*)" 'interrupted.node3 interrupted.node4 interrupted.node5'
    check_all_freed

    # Ranks that ignore the signal are killed, and the script still does not go on.
    on 2 env --default-signal=INT peermon run --mpi -n 3 --grace 3s -- \
        bash -c 'mpirun env --ignore-signal=INT ./hang; touch next' <&0 &
    eventually has_ranks 3
    kill -INT "$(pid_of 'peermon run --mpi')"
    exits 130 '' wait $!
    test ! -e next
    check_all_freed
}

# MPICH's daemon gives up, but its mpirun would wait forever.
check_firewall() {
    for host in 3 4 5; do
        on $host nft -f - <<<"table ip lab { chain input { type filter hook input priority 0; iifname eth$host ip saddr $NET.3-$NET.5 tcp flags == syn reject with tcp reset; }; }"
    done
    exits 125 'on all TCP ports' mpi -n 3 --gpu 2 -- mpirun ./report
    on 2 peermon run -n 3 --gpu 2 --wait 30 -- true </dev/null
}

remove_firewall() { for host in 3 4 5; do on $host nft delete table ip lab; done; }

# check_blocked_interface MPICC MPIRUN: each host's first interface is on a network that drops everything.
check_blocked_interface() {
    eval "plain_$(declare -f create_namespaces)"
    # shellcheck disable=SC2317 # create_host calls it
    create_namespaces() {
        local host
        plain_create_namespaces "$@"
        create_bridge "$1" blocked0 "10.66.0.$1"
        on "$1" ip link add blocked1 up master blocked0 type veth peer name blocked2
        on "$1" ip link set blocked2 up
        # With a known neighbour, a connection waits instead of failing.
        for host in 3 4 5; do on "$1" ip neighbour add "10.66.0.$host" lladdr 02:00:00:00:00:99 dev blocked0; done
    }
    start_mpi_lab "$1" "$2"
    same "$(counted mpi -n 3 -- mpirun ./report)" "$(on_each_host 1 3)"
    same "$(OMPI_MCA_oob_tcp_if_exclude=blocked0 mpi -n 2 -- sh -c 'echo ${OMPI_MCA_oob_tcp_if_include-unset}')" unset
}

check_dead_host() {
    submit --mpi -n 3 --gpu 2 --lost-after 5s -- sh -c 'echo $PEERMON_HOSTS >hosts; mpirun ./hang' </dev/null >id
    eventually has_ranks 6
    power_off "$(sed 's/.*node//' hosts)"
    eventually has_state 2 "$(<id)" lost
    check_all_freed 2
}
