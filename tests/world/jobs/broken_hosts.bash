# shellcheck shell=bash
# Extends detached.bash for hosts that cannot start jobs, or that fail them.

# create_sim SECONDS: a job that needs the directory `data`, and notes its host in `runs`.
create_sim() {
    as_ada mkdir data
    as_ada touch data/set runs
    printf '#!/bin/sh\nhostname >>runs\ncat data/set && sleep %s\n' "$1" >sim
    chmod +x sim
}

# unmount_data HOST
unmount_data() { on "$1" mount -t tmpfs tmpfs data; }

# submit_sweep COUNT OPTION... -- COMMAND...: prints the ids.
submit_sweep() { for _ in $(seq "$1"); do submit --gpu 1 "${@:2}"; done; }

# count_state STATE
count_state() { on 2 peermon jobs --json 2>/dev/null | grep -o "\"state\": *\"$1\"" | wc -l; }

# await_all ID...: waits for jobs that may fail.
await_all() { on 2 peermon wait --timeout 400 "$@" 2>>"$LAB_DIR/wait.log" || [ $? = 1 ]; }

# waits_because ID TEXT
waits_because() { job_field 2 "$1" reason | grep -q "$2" && has_state 2 "$1" waiting; }

# occupy HOST...: fills the hosts' GPU until the file `finish` exists.
occupy() {
    local host
    for host; do eventually has_started "$(submit --gpu 1 --where "name == node$host" -- ./job)"; done
}

logins() { cat "$LAB_DIR"/sshd-*.log | grep -c Accepted; }
