# shellcheck shell=bash
# shellcheck disable=SC2317 # lab.bash calls the functions that are redefined here
# A lab for counting the jobs that each host admits, built on lab.bash.

# start_sized_lab CORES...: the number of cores of host 3, host 4 and so on. Each has 16 GiB of memory.
start_sized_lab() {
    local cores=(0 4 4 "$@")
    create_host() { printf 'processor\t: %s\n\n' $(seq "${cores[$1]}") >"$LAB_DIR/$1/cpuinfo"; }
    start_lab "${@/*/0}"
    chmod 777 .
    mkdir -m 777 running
    install -m 666 /dev/null starts
    # A job that records how many jobs its host has, and runs until the file `finish` or its own entry says so.
    cat >job <<'END'
#!/bin/bash
entry=running/$HOST_NUMBER.$$
: >$entry
jobs=(running/$HOST_NUMBER.*)
echo $HOST_NUMBER ${#jobs[@]} >>starts
while [[ -e $entry && ! -e finish ]] && ((SECONDS < 300)); do sleep 0.5; done
rm -f $entry
END
    chmod +x job
}

# use_system_daemons: call it before the lab starts. Creates the accounts ada, bob and cy, whom the daemons all serve.
use_system_daemons() {
    local user uid=61000
    mkdir -p "$LAB_DIR"
    mount -t tmpfs tmpfs /home
    mount -t tmpfs tmpfs /var/lib
    for user in peermon ada bob cy; do
        create_account $user $((uid += 1))
        printf '%s\n' 'BatchMode yes' "UserKnownHostsFile $LAB_DIR/known_hosts" >/home/$user/.ssh/config
    done
    spawn_daemon() {
        copy_system_config ~
        [ ! -e ~/.ssh/known_hosts ] || cp ~/.ssh/known_hosts "$LAB_DIR"
        PEERMON_CONFIG_DIR=$LAB_DIR/etc "$2" daemon --proc-root "$LAB_DIR/$1" --log warn "${@:3}" &>>"$LAB_DIR/daemon$1.log" &
        echo $! >"$LAB_DIR/$1/pid"
        disown
    }
}

# as USER COMMAND...
as() { HOME=/home/$1 setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups "${@:2}"; }

callers=()

# submit COUNT COMMAND...: starts that many copies of the command at once, each with the arguments `-- ./job`.
submit() {
    local copy
    for ((copy = 0; copy < $1; copy++)); do
        "${@:2}" -- ./job 2>>"$LAB_DIR/callers.log" </dev/null &
        callers+=($!)
    done
}

has_started() { [ "$(wc -l <starts)" -ge "$1" ]; }

# jobs_on HOST...: the number of jobs that are running on each.
jobs_on() {
    local host
    for host; do find running -name "$host.*" | wc -l; done | xargs
}

# settle_at COUNT: waits for that many starts, and checks that no further job starts in the next rounds of claims.
settle_at() {
    eventually has_started "$1"
    sleep 2.5
    same "$(wc -l <starts)" "$1"
}

# finish_jobs: lets all jobs end, and checks that each ran once and succeeded.
finish_jobs() {
    local caller
    touch finish
    for caller in "${callers[@]}"; do wait "$caller"; done
    same "$(wc -l <starts)" ${#callers[@]}
}

# peaks: the most jobs that ran at once on each host that had any.
peaks() { sort -k1,1n -k2,2nr starts | awk '!seen[$1]++ { print $2 }' | xargs; }
