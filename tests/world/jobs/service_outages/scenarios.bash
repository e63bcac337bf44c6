# shellcheck shell=bash
# Extends broken_hosts.bash. Each scenario is one test of mod.rs, which provides the source of the preloaded library.

QUEUE=$RECORDS/queue/node2
KNOWN_NAMES=$ADA/.local/state/peermon/known-names/node2

# Unless $IS_KEYED is set, the network is open, so that only the name service can vouch for a host.
eval "keyed_$(declare -f write_seeds)"
write_seeds() {
    keyed_write_seeds "$@"
    [ -z "${IS_KEYED-}" ] || return 0
    rm "$1/.config/peermon/gossip.key"
    printf '[gossip]\nrequire_key = false\n' >"$1/.config/peermon/peermon.toml"
}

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

# is_refused TEXT [OPTION...]: no job starts without its environment.
is_refused() {
    exits 125 "$1" on 2 peermon run "${@:2}" -- ./report
    exits 125 "$1" submit "${@:2}" -- ./report
}

# stays_on_desktop COUNT: the submitting host is the only one that the jobs can trust.
stays_on_desktop() {
    submit_spread "$1"
    got_variable "${ids[@]}"
    same "$(cd placed && sort -u "${ids[@]}")" node2
}

# pass_hours COUNT: for the stored names. A shifted clock would also disturb the daemons.
pass_hours() {
    python3 - "$KNOWN_NAMES" "$1" <<'END_OF_PYTHON'
import json, pathlib, sys
path = pathlib.Path(sys.argv[1])
contents = json.loads(path.read_text())
for entry in contents["hosts"].values():
    for key in ["answered_at", "refreshed_at"]:
        entry[key] = max(0, entry[key] - 3600 * int(sys.argv[2]))
path.write_text(json.dumps(contents))
END_OF_PYTHON
}

# start_desktop_network [GPUS...]: the submitting host takes jobs too, as do hosts 3 and 4, and one more per argument.
start_desktop_network() {
    start_faulty_network 0 0 "$@"
    stop_daemon 2
    spawn_daemon 2 peermon --no-tcp --port 2004 --client-port 2 --advertise "$NET.2" --name node2
    eventually has_hosts $((3 + $#))
    as_ada mkdir placed
    # shellcheck disable=SC2016 # the job expands it
    printf '#!/bin/sh\nhostname >placed/$PEERMON_JOB_ID\nprintenv RATE || echo unset\n' >report
}

# submit_spread COUNT: sets `ids` to jobs without reservations.
submit_spread() { mapfile -t ids < <(for _ in $(seq "$1"); do submit -- ./report; done); }

# have_spread: checks that the jobs in `ids` have used every host.
have_spread() {
    local id
    for id in "${ids[@]}"; do
        log_has "$id" .
        eventually test -s "placed/$id"
    done
    same "$(cd placed && sort -u "${ids[@]}" | xargs)" 'node2 node3 node4'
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
    on 2 peermon run -- printenv RATE
    rm "$KNOWN_NAMES"
    on 2 peermon run -- printenv RATE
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

queue_waits_for_names() {
    start_faulty_network 1
    queue_sweep
    begin no-name
    pass_hours 73
    touch finish
    eventually grep -q 'cannot send your environment' "$QUEUE/log"
    got_variable "$(submit --gpu 1 --export all -- ./report)"
    for id in "${ids[@]}"; do has_state 1 "$id" waiting; done

    repair
    got_variable "${ids[@]}"
}

late_answer_must_name_the_host() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    pass_hours 1
    begin slow
    echo "$NET.9 node3" >"$LAB_DIR/2/hosts"
    id=$(submit -- ./report)
    eventually grep -q 'node3 does not resolve to that host' "$QUEUE/log"
    test ! -e "peermon-$id.out"
}

# sweep_ignores FAULT: the jobs are queued before the outage, and start during it.
sweep_ignores() {
    start_faulty_network 1
    queue_sweep
    begin "$1"
    touch finish
    got_variable "${ids[@]}"
}

# The earlier job runs on the submitting host, so it needs no name itself.
jobs_spread_during_dns_outage() {
    start_desktop_network
    got_variable "$(submit --where 'name == node2' -- ./report)"
    for fault in try-again no-name silent; do
        begin $fault
        pass_hours 1
        submit_spread 9
        have_spread
        got_variable "${ids[@]}"
        on 2 peermon run --where 'name == node4' -- printenv RATE
        on 2 peermon run --where 'name == node3' --no-probe -- printenv RATE
        repair
    done
}

jobs_spread_during_directory_outage() {
    start_desktop_network
    got_variable "$(submit -- ./report)"
    begin no-user
    submit_spread 9
    eventually grep -q 'cannot look up your account' "$QUEUE/log"
    sleep 5
    repair
    have_spread
    got_variable "${ids[@]}"
}

first_job_outlasts_dead_name_server() {
    start_faulty_network 0 0
    begin slow
    begin slower
    got_variable "$(submit -- ./report)" "$(submit -- ./report)"
}

# Only a refresh looks up the drained host.
silent_dns_costs_one_wait() {
    start_desktop_network
    add_host 5 0
    eventually has_hosts 1 --all --where 'name == node5'
    on 5 peermon drain --reason repairs
    eventually has_hosts 3
    install -m 666 /dev/null /tmp/lookups
    begin silent
    stays_on_desktop 6
    same "$(grep -c node5 /tmp/lookups)" 1
}

# systemd-resolved answers "try again" for a name without a dot that it does not know.
nameless_host_is_skipped() {
    start_faulty_network 0 0
    begin try-again.node4
    got_variable "$(submit --where 'name == node3' -- ./report)"
    is_refused 'node4 does not resolve, and the network has no cluster key' --where 'name == node4'

    set_load 3 3
    eventually has_hosts 1 --where 'load > 2'
    got_variable "$(submit -- ./report)"
    on 2 peermon run -- printenv RATE
}

# start_keyed_network GPUS...: no name resolves, and each name has its own host key.
start_keyed_network() {
    local host
    IS_KEYED=1 start_faulty_network "$@"
    for host in $(seq 3 $((2 + $#))); do echo "node$host $(host_key "$host")"; done >"$ADA/.ssh/known_hosts"
    begin no-name
}

# worker_settings [OPTION...]: prints a secret, a search path and the umask, as a worker gets them.
worker_settings() {
    rm -f worker
    mkfifo control
    # shellcheck disable=SC2016 # the worker expands it
    (umask 077 && LD_LIBRARY_PATH=/tmp/lib on 2 peermon workers --control -n 1 "$@" -- \
        sh -c 'echo ${RATE-unset} ${LD_LIBRARY_PATH-unset} $(umask) >worker; exec sleep 300') <control >&2 &
    eventually test -s worker 3>control
    wait $!
    rm control
    cat worker
}

host_key_vouches_for_missing_name() {
    start_keyed_network 0
    id=$(umask 077 && submit -- ./report)
    got_variable "$id"
    same "$(stat -c %a "peermon-$id.out")" 600
    on 2 peermon run -o StrictHostKeyChecking=yes -- printenv RATE
    is_refused StrictHostKeyChecking -o StrictHostKeyChecking=accept-new
    is_refused StrictHostKeyChecking -o StrictHostKeyChecking=no

    same "$(worker_settings)" 'unset /tmp/lib 0077'
    same "$(worker_settings -o StrictHostKeyChecking=accept-new)" 'unset unset 0077'

    begin slow
    on 2 peermon run -- printenv RATE
    repair
    begin try-again
    on 2 peermon run -- printenv RATE
}

host_key_vouches_for_nothing_else() {
    start_keyed_network 0
    create_account bob 2001
    cp "$ADA/.ssh/id_ed25519.pub" /home/bob/.ssh/
    exits 1 'another account (bob)' on 2 peermon run -l bob -- printenv RATE

    printf '[ssh]\nnames = ["gpu*"]\n' >"$ADA/.config/peermon/peermon.toml"
    exits 125 '[ssh] names' on 2 peermon run --no-wait -- ./report
    rm "$ADA/.config/peermon/peermon.toml"

    printf '%s\n' "Match host $NET.3" 'StrictHostKeyChecking no' >>"$ADA/.ssh/config"
    is_refused StrictHostKeyChecking
    sed -i '/^Match/,$d' "$ADA/.ssh/config"
}

# As with Tailscale, the name of host 3 resolves to an address that it does not advertise. Here that is host 4's.
host_key_vouches_for_other_address() {
    start_keyed_network 0 0
    repair
    stop_daemon 4
    eventually has_hosts 1
    echo "$NET.4 node3" >"$LAB_DIR/2/hosts"
    echo 'ForwardAgent yes' >>"$ADA/.ssh/config"
    eval "$(as_ada ssh-agent)"

    on 2 peermon ssh-config prepare --yes
    got_variable "$(submit -- ./report)"
    same "$(on 2 peermon run -- hostname)" node3
    exits 1 'disabled ForwardAgent' on 2 peermon run -- printenv SSH_AUTH_SOCK
    same "$(worker_settings)" 'unset /tmp/lib 0077'
    is_refused StrictHostKeyChecking -o StrictHostKeyChecking=accept-new
    is_refused StrictHostKeyChecking -o StrictHostKeyChecking=no
    omits Accepted cat "$LAB_DIR/sshd-4.log"

    # Host 3 takes the name of host 4, which resolves to host 4.
    echo "$NET.4 node4" >"$LAB_DIR/2/hosts"
    rename_host_3 node4
    exits 255 'HOST IDENTIFICATION HAS CHANGED' on 2 peermon run -- touch started
    exits 255 '' submit --no-wait -- touch started
    test ! -e started
}

prepare_names_untrusted_hosts() {
    start_faulty_network 0 0
    printf '%s\n' "$NET.3 node3" "$NET.9 node4" >"$LAB_DIR/2/hosts"
    exits 5 'skip node4 as untrusted' on 2 peermon ssh-config prepare --yes >output
    grep -F '[ssh] names' "$LAB_DIR/stderr.log"
    grep -F 'logins work: node[3-4]' output

    printf '[ssh]\nnames = ["node*"]\n' >>"$ADA/.config/peermon/peermon.toml"
    on 2 peermon ssh-config prepare --yes
    on 2 peermon run --where 'name == node4' -- printenv RATE
}

# rename_host_3 NAME
rename_host_3() {
    stop_daemon 3
    spawn_daemon 3 peermon --no-tcp --port 2006 --client-port 3 --advertise "$NET.3" --name "$1"
    eventually has_hosts 1 --where "name == $1"
}

member_with_another_name_gets_nothing() {
    start_keyed_network 0 0
    stop_daemon 4
    eventually has_hosts 1
    rename_host_3 node4
    exits 255 'HOST IDENTIFICATION HAS CHANGED' on 2 peermon run -- touch started
    exits 255 '' submit -- touch started

    rename_host_3 node77
    exits 255 'Host key verification failed' on 2 peermon run -- touch started
    omits Accepted cat "$LAB_DIR/sshd-3.log"

    # The first login records the key, which must not help the second job.
    for _ in 1 2; do
        exits 125 StrictHostKeyChecking on 2 peermon run -o StrictHostKeyChecking=accept-new -- touch started
    done
    test ! -e started
}

unknown_key_needs_both_addresses() {
    start_keyed_network 0 0
    repair
    stop_daemon 4
    eventually has_hosts 1
    : >"$ADA/.ssh/known_hosts"

    # Host 3 takes the name of host 4, first while that is off.
    rename_host_3 node4
    stop_sshd 4
    exits 1 '[ssh] names' on 2 peermon ssh-config prepare --yes
    start_sshd 4
    exits 1 "resolves to $NET.4 instead of $NET.3; their host keys differ" on 2 peermon ssh-config prepare --yes
    grep -F '[ssh] names' "$LAB_DIR/stderr.log"
    test ! -s "$ADA/.ssh/known_hosts"
    exits 255 '' on 2 peermon run -- touch started
    test ! -e started

    # The name resolves to a second address of the same host, as with Tailscale.
    : >"$ADA/.ssh/known_hosts"
    add_address 3 eth3 "$NET.33"
    start_sshd 3 -o "ListenAddress $NET.33"
    echo "$NET.33 node4" >"$LAB_DIR/2/hosts"
    printf '#!/bin/sh\necho yes\n' | install /dev/stdin /tmp/bin/agree
    SSH_ASKPASS=/tmp/bin/agree SSH_ASKPASS_REQUIRE=force exits 255 prepare on 2 peermon run -- true
    on 2 peermon ssh-config prepare --yes
    same "$(on 2 peermon run -- ./report)" 0.5
}

control_master_vouches_for_nothing() {
    start_keyed_network 0 0
    stop_daemon 4
    eventually has_hosts 1
    sed -i '/^ControlMaster no$/d' "$ADA/.ssh/config"
    printf '%s\n' 'Host *' 'ControlMaster auto' 'ControlPath ~/.ssh/master-%h' 'ControlPersist 120' >>"$ADA/.ssh/config"
    on 2 as_ada ssh -o HostKeyAlias=node3 "$NET.3" true &>/dev/null
    on 2 as_ada ssh -O check "$NET.3"
    on 2 peermon run -- printenv RATE
    got_variable "$(submit -- ./report)"

    rename_host_3 node4
    exits 255 'HOST IDENTIFICATION HAS CHANGED' on 2 peermon run -- touch started
    test ! -e started

    # A listed name needs no host check, so its jobs share the connection.
    printf '[ssh]\nnames = ["node*"]\n' >"$ADA/.config/peermon/peermon.toml"
    on 2 peermon run -- printenv RATE
}

moved_name_is_forgotten() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    echo "$NET.9 node3" >"$LAB_DIR/2/hosts"
    exits 125 'does not resolve to that host' on 2 peermon run -- ./report
    begin try-again
    exits 125 'does not resolve to that host' on 2 peermon run -- ./report
}

lists_both_addresses() { on 2 peermon query --json | tr -d ' \n' | grep -qF "[\"$NET.3\",\"$NET.4\"]"; }

# Host 3 takes the name of host 4, and gets its address on an interface that leads nowhere.
remembered_name_keeps_its_address() {
    start_faulty_network 0 0
    got_variable "$(submit --where 'name == node4' -- ./report)"
    stop_daemon 3
    stop_daemon 4
    on 3 sh -c 'echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore'
    on 3 ip link add spare0 up type veth peer name spare1
    on 3 ip link set spare1 up
    add_address 3 spare0 "$NET.4/31"
    spawn_daemon 3 peermon --no-tcp --port 2006 --client-port 3 --advertise "$NET.3" --name node4
    eventually lists_both_addresses

    begin try-again
    same "$(on 2 peermon run -- hostname)" node4
    omits Accepted cat "$LAB_DIR/sshd-3.log"
}

remembered_name_gets_no_agent() {
    start_faulty_network 0
    echo 'ForwardAgent yes' >>"$ADA/.ssh/config"
    eval "$(as_ada ssh-agent)"
    on 2 peermon run -- printenv SSH_AUTH_SOCK
    begin try-again
    on 2 peermon run -- printenv RATE
    exits 1 'disabled ForwardAgent' on 2 peermon run -- printenv SSH_AUTH_SOCK
}

deleted_record_expires() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    begin no-name
    pass_hours 71
    got_variable "$(submit -- ./report)"
    pass_hours 2
    exits 125 'node3 does not resolve' on 2 peermon run -- ./report
}

jobs_stay_here_after_names_expire() {
    start_desktop_network
    got_variable "$(submit -- ./report)"
    pass_hours 73
    begin try-again
    stays_on_desktop 6
}

has_recent_answer() {
    python3 -c 'import json, sys, time; exit(time.time() - json.load(sys.stdin)["hosts"]["node3"]["answered_at"] > 3600)' <"$KNOWN_NAMES"
}

waiting_job_renews_names() {
    start_faulty_network 1
    queue_sweep
    pass_hours 73
    eventually has_recent_answer
    begin no-name
    touch finish
    got_variable "${ids[@]}"
}

remembered_account_is_not_another() {
    start_faulty_network 0
    create_account bob 2001
    cp "$ADA/.ssh/id_ed25519.pub" /home/bob/.ssh/
    got_variable "$(submit -- ./report)"
    begin no-user.peermon
    on 2 peermon run -- printenv RATE
    on 2 peermon run -l ada -- printenv RATE
    exits 1 'another account (bob)' on 2 peermon run -l bob -- printenv RATE
}

# ssh -G fails once, as if the directory returned just before the login.
failed_config_query_is_repeated() {
    start_faulty_network 1
    printf '#!/bin/sh\ncase " $* " in *" -G "*) rm failure 2>/dev/null && exit 255 ;; esac\nexec /usr/bin/ssh "$@"\n' >/tmp/bin/ssh
    chmod +x /tmp/bin/ssh
    # This keeps the configuration out of the cache.
    echo 'Match exec true' >>"$ADA/.ssh/config"
    queue_sweep
    touch failure finish
    got_variable "${ids[@]}"
    test ! -e failure
}

damaged_names_are_ignored() {
    start_faulty_network 0
    got_variable "$(submit -- ./report)"
    future='{"hosts":{"node3":{"addresses":["'$NET.3'"],"answered_at":18446744073709551615,"refreshed_at":0}}}'
    for text in '' '{"hosts":{"node3":' '[1, 2]' $'\xff\xfe\x01' "$future"; do
        printf %s "$text" >"$KNOWN_NAMES"
        begin try-again
        exits 125 'does not resolve' on 2 peermon run -- printenv RATE
        repair
        on 2 peermon run -- printenv RATE
        begin try-again
        on 2 peermon run -- printenv RATE
        repair
    done

    for create in mkfifo mkdir; do
        rm "$KNOWN_NAMES"
        as_ada $create "$KNOWN_NAMES"
        got_variable "$(submit -- ./report)"
    done
}

# jobs_are_refused_without FAULT TEXT: the service has never worked.
jobs_are_refused_without() {
    start_faulty_network 0 0
    begin "$1"
    is_refused "$2"
    is_refused "$2" -n 2
    got_variable "$(submit --export minimal --env RATE -- ./report)"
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

remembered_name_keeps_ssh_settings() {
    start_faulty_network 0
    start_sshd 3 -p 2222
    echo "[node3]:2222 $(host_key 3)" >"$ADA/.ssh/known_hosts"
    echo 'Port 2222' >>"$ADA/.ssh/config"
    got_variable "$(submit -- ./report)"
    begin try-again
    got_variable "$(submit -- ./report)"
    on 2 peermon run --no-probe -- printenv RATE

    as_ada mv "$ADA/.ssh/id_ed25519" "$ADA/.ssh/lab_key"
    printf '%s\n' 'Match host node*' 'IdentityFile ~/.ssh/lab_key' >>"$ADA/.ssh/config"
    on 2 peermon run -- printenv RATE
}

other_account_gets_no_variables() {
    start_faulty_network 0
    sed -i '/^ControlMaster no$/d' "$ADA/.ssh/config"
    connection() { on 2 peermon run -- printenv SSH_CONNECTION; }
    same "$(connection)" "$(connection)"

    begin try-again
    for _ in 1 2; do same "$(on 2 peermon run -- ./report)" 0.5; done

    create_account bob 2001
    cp "$ADA/.ssh/id_ed25519.pub" /home/bob/.ssh/id_ed25519.pub
    printf '%s\n' 'Match host node*' 'User bob' >>"$ADA/.ssh/config"
    for _ in 1 2 3; do
        same "$(on 2 peermon run --chdir / -- sh -c 'whoami; printenv RATE || echo unset' | xargs)" 'bob unset'
    done
}

# `ssh -G node3` always fails, but works with the host's address.
wrong_ssh_config_is_no_outage() {
    start_faulty_network 1
    queue_sweep
    printf '%s\n' 'CanonicalizeHostname yes' 'CanonicalDomains lab.test' 'CanonicalizeFallbackLocal no' >>"$ADA/.ssh/config"
    pass_hours 73
    begin no-name
    touch finish
    eventually grep -q "'ssh -G' fails" "$QUEUE/log"
    sed -i /^Canonical/d "$ADA/.ssh/config"
    repair
    got_variable "${ids[@]}"
}

new_user_is_asked_about_the_best_host() {
    start_desktop_network
    set_load 2 30
    eventually has_hosts 1 --where 'load > 20'
    : >"$ADA/.ssh/known_hosts"
    echo 'StrictHostKeyChecking ask' >"$ADA/.ssh/config"
    printf '#!/bin/sh\necho yes\n' >/tmp/bin/answer
    chmod +x /tmp/bin/answer

    SSH_ASKPASS=/tmp/bin/answer SSH_ASKPASS_REQUIRE=force on 2 script -qec 'peermon run --detach -- ./report' /dev/null
    eventually grep -rq node placed
    omits node2 cat placed/*
}

# The check at submission gives up after four hosts that fail alike.
program_on_the_busy_desktop_alone_is_accepted() {
    start_desktop_network 0 0
    set_load 2 30
    eventually has_hosts 1 --where 'load > 20'
    mkdir scratch
    on 2 mount -t tmpfs tmpfs scratch
    on 2 cp report scratch

    on 2 script -qec 'peermon run --detach -- scratch/report' /dev/null
    eventually grep -rq node2 placed
}

pass_on_the_desktop_does_not_hide_unreachable_hosts() {
    start_desktop_network 0 0
    set_load 2 30
    eventually has_hosts 1 --where 'load > 20'
    sed -i '1i Port 1' "$ADA/.ssh/config"

    screen=$(on 2 script -qec 'peermon run --detach -- ./report' /dev/null)
    grep 'cannot check that unattended logins work.*Connection refused' <<<"$screen"
}
