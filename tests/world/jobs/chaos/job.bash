#!/bin/bash
# job NAME SECONDS STATUS: a job that leaves a trace. It never loads its GPUs, so only the reservation protects them.
read -r host _ </tmp/identity
name=$1
((${PEERMON_JOB_ATTEMPT:-1} == 1)) || name+=#$PEERMON_JOB_ATTEMPT

trace() {
    echo "$EPOCHREALTIME $1 $name $host $$ ${PEERMON_RANK:-0} ${ROCR_VISIBLE_DEVICES:--} ${PEERMON_CPUS:-0}" \
        "${SUBMITTED_AS:--} ${2:--}" >>/tmp/lab/trace
}

finish() {
    trap '' TERM
    trace end "$1"
    # A rank of MPI exits with 0 even after TERM, as one does that has saved its state.
    [ -z "${PMIX_RANK-}" ] || exit 0
    exit "$1"
}

trap 'finish 143' TERM
trace start
echo "$name has started"
[ ! -e /mnt/local/broken ] || finish 1
# Reading from a silent pipe sleeps without starting a process.
for ((step = 0; step < $2 * 2; step++)); do
    read -rt 0.5 <>/tmp/lab/silence
    trace alive
done
finish "$3"
