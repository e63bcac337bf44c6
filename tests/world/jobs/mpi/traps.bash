# shellcheck shell=bash disable=SC2016 # the jobs expand their own variables
# Extends scenarios.bash: the script of an MPI job that is stopped, or that ends before its mpirun.

# start_trap_lab MPICC MPIRUN: the script `trapped SECONDS LINE` runs LINE. Its EXIT trap takes that long to copy the
# number of checkpoints to `count`.
start_trap_lab() {
    start_mpi_lab "$1" "$2"
    "$1" -o save /tmp/save.c
    cat >trapped <<'END'
#!/bin/bash
trap 'saved=$(find . -name "checkpoint.*" | wc -l); sleep $1; echo $saved >count' EXIT
: >armed
eval "$2"
: >next
END
    chmod +x trapped
}

# check_trap STATE CHECKPOINTS: the trap has finished, the script's next line has not run, and nothing is left.
check_trap() {
    eventually has_state 2 "$(<id)" "$1"
    same "$(cat count)" "$2"
    test ! -e next
    eventually has_no_job_processes
    rm -f armed count checkpoint.* pid.node*
}

has_no_job_processes() { has_no_daemons && has_no 'hold supervise|trapped|mpirun|prterun|\./save|sleep 600'; }

# `cancel` gives up waiting after ten seconds.
cancel_job() { on 2 peermon cancel "$(<id)" || true; }

# check_default_grace MPICC MPIRUN: in each case, the ranks and the trap together need more than one grace period.
check_default_grace() {
    local hosts
    start_trap_lab "$1" "$2"
    for hosts in 3 1; do
        submit --mpi -n $hosts -- ./trapped 3 'mpirun ./save 3' </dev/null >id
        eventually has_ranks $hosts
        cancel_job
        check_trap cancelled $hosts
    done

    # These ranks die at once, but Open MPI 4 would sleep for seconds.
    submit --mpi -n 3 -- ./trapped 3 'mpirun ./hang' </dev/null >id
    eventually has_ranks 3
    cancel_job
    check_trap cancelled 0

    submit --mpi -n 3 --time 15s -- ./trapped 3 'mpirun env --ignore-signal=TERM ./hang' </dev/null >id
    eventually has_ranks 3
    check_trap timeout 0
    grep -q 'killing the ranks' "peermon-$(<id).out"
}

# check_missing_wait MPICC MPIRUN
check_missing_wait() {
    local hosts
    start_trap_lab "$1" "$2"
    for hosts in 3 1; do
        submit --mpi -n $hosts -- bash -c 'nohup mpirun ./hang >log 2>&1 &' </dev/null >id
        ends_with 125 "$(<id)"
        has_state 2 "$(<id)" failed
        on 2 peermon jobs "$(<id)" | grep "add 'wait'" >/dev/null
        eventually has_no_job_processes
    done

    exits 125 "add 'wait'" mpi -n 3 -- bash -c 'mpirun ./hang &'
    mpi -n 3 -- bash -c 'nohup sleep 600 >/dev/null 2>&1 & nohup mpirun ./report >log 2>errors & wait $!'
    same "$(counted cat log)" "$(on_each_host 1 3)"
    eventually has_no_job_processes
}

# check_uneven_ranks MPICC MPIRUN: Open MPI 4 leaves the other ranks two seconds after one has failed.
check_uneven_ranks() {
    start_trap_lab "$1" "$2"
    cat >uneven <<'END'
#!/bin/bash
trap 'trap "" TERM; sleep $PMIX_RANK; : >checkpoint.$PMIX_RANK; exit 1' TERM
echo $$ >"pid.$(hostname).$$"
sleep 600 &
wait
END
    chmod +x uneven
    submit --mpi -n 2 -- ./trapped 0 'mpirun ./uneven' </dev/null >id
    eventually has_ranks 2
    cancel_job
    check_trap cancelled 2
}

# check_titled_ranks MPICC MPIRUN: a title overwrites the variables that mark a rank.
check_titled_ranks() {
    local hosts
    start_trap_lab "$1" "$2"
    cat >titled <<'END'
#!/usr/bin/perl
chomp(my $host = `hostname`);
$0 = 'train';
$SIG{TERM} = sub { $SIG{TERM} = 'IGNORE'; sleep 5; system "touch checkpoint.$host"; exit };
system "echo $$ >pid.$host.$$";
sleep 600;
END
    chmod +x titled
    for hosts in 2 1; do
        submit --mpi -n $hosts --grace 30s -- ./trapped 0 'mpirun ./titled' </dev/null >id
        eventually has_ranks $hosts
        cancel_job
        check_trap cancelled $hosts
    done
}

# check_early_cancellations MPICC MPIRUN: mpirun starts its daemons and then the ranks, at a pace that depends on the
# machine. At no moment may the job wait for its grace, which outlasts the test.
check_early_cancellations() {
    local delay
    start_trap_lab "$1" "$2"
    for delay in 0 0.02 0.05 0.1 0.15 0.2 0.3 0.4 0.6 0.9; do
        on 2 peermon run --mpi -n 3 --grace 1h -- ./trapped 0 'echo $PPID >supervisor; mpirun ./hang' <&0 &
        until [ -s supervisor ]; do sleep 0.01; done
        sleep $delay
        # This is the signal of `cancel`, which would need a login first.
        kill -USR1 "$(<supervisor)"
        eventually ended $!
        exits 143 '' wait $!
        same "$(cat count)" 0
        test ! -e next
        eventually has_no_job_processes
        rm count supervisor
    done
}
