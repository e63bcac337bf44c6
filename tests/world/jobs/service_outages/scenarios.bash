# shellcheck shell=bash
# Extends broken_hosts.bash. Each scenario is one test of mod.rs, which provides the source of the preloaded library.

QUEUE=$RECORDS/queue/node2

# start_faulty_network GPUS...: the faults of faults.c affect the user's commands, but not the daemons or sshds.
start_faulty_network() {
    start_ada_network "$@"
    log_in_for_each_job
    mkdir /tmp/faults
    cc -shared -fPIC -o /tmp/faults.so /tmp/faults.c /tmp/shifted_clock.c -ldl
    printf '#!/bin/sh\nexec as_ada env LD_PRELOAD=/tmp/faults.so /mnt/peermon "$@"\n' >/tmp/bin/peermon
    printf '#!/bin/sh\nprintenv RATE || echo unset\n' >report
    chmod +x report
    export RATE=0.5 SUSPEND_MARKER=/tmp/hours
}

begin() { touch "/tmp/faults/$1"; }
repair() { rm /tmp/faults/*; }

# log_has ID TEXT: uses no job command, which could resume the queue.
log_has() { eventually grep -qs "$2" "peermon-$1.out"; }

# got_variable ID...
got_variable() {
    local id
    for id; do
        log_has "$id" .
        same "$(<"peermon-$id.out")" 0.5
    done
}

# queue_sweep [OPTION...]: sets `ids` to three jobs that wait until the file `finish` exists.
queue_sweep() {
    occupy 3
    mapfile -t ids < <(submit_sweep 3 "$@" -- ./report)
}

# has_met_fault: whether a job of the sweep has met trouble, or has started.
has_met_fault() { grep -qE 'tried|avoided|stalled' "$QUEUE/log" || test -s "peermon-${ids[0]}.out"; }

# sweep_outlasts FAULT [OPTION...]
sweep_outlasts() {
    start_faulty_network 1
    queue_sweep "${@:2}"
    begin "$1"
    touch finish
    eventually has_met_fault
    sleep 4
    repair
    got_variable "${ids[@]}"
}

refusals() { awk '/authenticating user ada/ { count++ } END { print count + 0 }' "$LAB_DIR"/sshd-*.log; }
has_refusals() { [ "$(refusals)" = "$1" ]; }

slow_lookup_keeps_environment() {
    start_faulty_network 0 0
    begin slow
    got_variable "$(submit -- ./report)" "$(submit --no-wait -- ./report)"
    id=$(submit -n 2 -- ./report)
    log_has "$id" 'node3: 0.5'
    log_has "$id" 'node4: 0.5'

    # sshd penalises a connection that ends without a login.
    omits 'Connection closed' cat "$LAB_DIR"/sshd-*.log
    omits 'Connection reset' cat "$LAB_DIR"/sshd-*.log
    exits 1 'got no answer' on 2 peermon run -- printenv RATE
}

slow_lookups_reach_the_working_host() {
    start_faulty_network 1 1 1 1
    printf '%s\n' 'Host node3 node4 node5' 'Port 2222' >>"$ADA/.ssh/config"
    set_load 6 3
    eventually has_hosts 1 --where 'load > 2'
    begin slow
    begin slower
    got_variable "$(submit --no-wait -- ./report)"
    got_variable "$(submit --gpu 1 -- ./report)"
}

short_wait_limit_is_no_failure() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    begin try-again
    id=$(submit --wait 15 -- ./report)
    ends_with 0 "$id"
    log_has "$id" 'minimal environment'
}

late_answer_must_name_the_host() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    begin slow
    echo "$NET.9 node3" >"$LAB_DIR/2/hosts"
    id=$(submit -- ./report)
    log_has "$id" unset
    log_has "$id" 'does not resolve to that host'
}

lasting_dns_outage_ends_the_wait() {
    start_faulty_network 1
    queue_sweep
    begin try-again
    touch finish
    eventually has_met_fault
    test ! -e "peermon-${ids[0]}.out"

    sleep 110
    for id in "${ids[@]}"; do
        log_has "$id" unset
        log_has "$id" 'lookup of node3 got no answer'
    done
}

# jobs_run_without FAULT NOTICE: the service has never worked.
jobs_run_without() {
    start_faulty_network 0 0
    begin "$1"
    id=$(submit -- ./report)
    log_has "$id" unset
    log_has "$id" "$2"

    id=$(submit -n 2 -- ./report)
    log_has "$id" 'node3: unset'
    log_has "$id" "$2"
    omits "$id avoided" cat "$QUEUE/log"
}

map_host_names() {
    echo 'HostName %h.lab.test' >>"$ADA/.ssh/config"
    printf '%s\n' "$NET.3 node3.lab.test" "$NET.4 node4.lab.test" >>"$LAB_DIR/2/hosts"
}

ssh_resolves_slow_host_name() {
    start_faulty_network 0 0
    map_host_names
    begin slow
    on 2 peermon ssh -- true
    got_variable "$(submit -- ./report)"

    set_load 4 3
    eventually has_hosts 1 --where 'load > 2'
    repair
    begin slow.node3.lab.test
    same "$(on 2 peermon ssh -- hostname)" node4

    repair
    begin no-name
    exits 125 'skipped node3: its HostName node3.lab.test does not resolve' on 2 peermon ssh -- true
}

unknown_host_name_stalls_no_queue() {
    start_faulty_network 1
    map_host_names
    queue_sweep --no-probe
    begin no-name
    exits 255 'Could not resolve hostname' on 2 peermon run --no-probe -- true
    exits 255 'Could not resolve hostname' submit --no-probe -o Compression=no -- true
    touch finish
    eventually has_met_fault
    repair
    got_variable "${ids[@]}"
}

unknown_user_is_no_refusal() {
    start_faulty_network 0
    begin no-user
    exits 255 'No user exists' on 2 peermon run -- true
    exits 255 'No user exists' on 2 peermon workers -n 1 -- true
    exits 255 'No user exists' submit -- true

    repair
    got_variable "$(submit -- ./report)"
    begin no-user
    # Another option needs another check.
    id=$(submit -o Compression=no -- ./report)
    repair
    got_variable "$id"
}

other_account_needs_no_config_query() {
    start_faulty_network 0
    create_account bob 2001
    cp "$ADA/.ssh/id_ed25519.pub" /home/bob/.ssh/
    for status in 1 255; do
        printf '#!/bin/sh\ncase " $* " in *" -G "*) exit %s ;; esac\nexec /usr/bin/ssh "$@"\n' $status >/tmp/bin/ssh
        chmod +x /tmp/bin/ssh
        exits 1 'minimal environment' on 2 peermon run -l bob -- printenv RATE
        exits 1 'minimal environment' on 2 peermon run -o User=bob -- printenv RATE
        [ $status = 255 ] || on 2 peermon run -- printenv RATE
    done
}

# refuse_logins HOST, accept_logins HOST: for a host with its own home.
refuse_logins() { on "$1" mv "$ADA/.ssh" "$ADA/away"; }
accept_logins() { on "$1" mv "$ADA/away" "$ADA/.ssh"; }

# The times of files do not follow the shifted clocks.
skip_an_hour() {
    find "$RECORDS" -name 'refused-*' -exec touch -d '-30 min' {} + || [ ! -e "$RECORDS" ]
    echo >>"$SUSPEND_MARKER"
}

await_stalled_sweep() {
    local id
    for id in "${ids[@]}"; do eventually test -e "$QUEUE/$id.stalled"; done
}

stall_sweep() {
    PRIVATE_HOMES=3 start_faulty_network 1
    queue_sweep
    refuse_logins 3
    touch finish
    await_stalled_sweep
}

queue_outlasts_refused_logins() {
    stall_sweep
    accept_logins 3
    sleep 5
    same "$(refusals)" 1
    test ! -e "peermon-${ids[0]}.out"

    skip_an_hour
    got_variable "${ids[@]}"
    eventually has_no 'hold runner'
}

runner_exits_after_two_retries() {
    stall_sweep
    for count in 2 3; do
        skip_an_hour
        eventually has_refusals $count
        await_stalled_sweep
    done
    eventually has_no 'hold runner'
}

new_credentials_wake_waiting_runner() {
    stall_sweep
    accept_logins 3
    touch "$ADA/.ssh/id_ed25519"
    exits 0 'resumed 3 stalled jobs' on 2 peermon jobs
    got_variable "${ids[@]}"
}

start_pool() {
    on 2 peermon workers -n 1 -- sh -c 'echo $$ >worker; exec sleep 300' 2>"$LAB_DIR/pool.log" &
    eventually test -s worker
}

end_worker() {
    mv worker previous
    kill "$(<previous)"
    eventually grep -q 'ssh to node3 failed' "$LAB_DIR/pool.log"
}

pool_outlasts_refused_logins() {
    PRIVATE_HOMES=3 start_faulty_network 0
    start_pool
    refuse_logins 3
    end_worker
    accept_logins 3
    sleep 5
    test ! -e worker

    skip_an_hour
    eventually test -s worker
}

pool_outlasts_unknown_user() {
    start_faulty_network 0
    start_pool
    begin no-user
    end_worker
    repair
    eventually test -s worker
}

cancellation_outlasts_unknown_user() {
    PRIVATE_HOMES=3 start_faulty_network 0
    id=$(submit -- ./job)
    eventually has_started "$id"
    begin no-user.ssh
    exits 7 'No user exists' on 2 peermon cancel "$id"
    repair
    eventually ended "$(<"pid.$id")"
}
