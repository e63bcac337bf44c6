# shellcheck shell=bash
# The lab of the manual's transcripts, built on ../jobs/detached.bash: two hosts with two GPUs each.
start_ada_network 2 2

printf '#!/bin/sh\nexec python3 "$@"\n' >/mnt/stand-ins/python
chmod +x /mnt/stand-ins/python
cat >train.py <<'END'
import sys
print("epoch 1: loss 0.93", flush=True)
if sys.argv[1:] == ["--seed", "2"]:
    raise RuntimeError("out of memory")
print("epoch 2: loss 0.41")
END

# The command must exit with $EXPECTED_STATUS, or else 0.
run_on_terminal() {
    local status=0
    echo '=== next command ==='
    TERM=dumb script -qec "$1" /dev/null </dev/null || status=$?
    same $status "${EXPECTED_STATUS-0}"
}

# Runs three jobs, of which the second fails, and leaves a share on node3.
run_sweep() {
    local seed
    for seed in 1 2 3; do
        peermon run --detach --gpu share:8G --name fit -- python train.py --seed "$seed"
    done
    exits 1 failed peermon wait fit
    eventually free_gpus 4
    peermon run --detach --gpu share:8G --exclude node4 -- sleep 60
    eventually all_gpus note 'None shared, 56G left' node3
    eventually free_gpus 3
}
