# shellcheck shell=bash disable=SC2016
# The tests of mod.rs, in the lab of lab.bash.

# lists HOST NAMES [OPTION...]: a query on the host prints exactly these names.
lists() { [ "$(on "$1" peermon query --output csv --fields name "${@:3}" 2>/dev/null | tail -n +2 | sort | xargs)" = "$2" ]; }
sees() { lists "$1" "$2" --all --where 'state != down'; }
resolves_to() { [ "$(on node1 dig +short peermon.cs.example.edu | sort | xargs)" = "$*" ]; }
main_pid() { on "$1" systemctl show --value --property MainPID "$2"; }
runs_installed_program() { same "$2: $(on "$1" readlink "/proc/$(main_pid "$@")/exe")" "$2: /usr/bin/peermon"; }
job_has_ended() { exits 1 on node1 pgrep --full --exact 'sleep 3601' &>/dev/null; }
key_of() { on "$1" grep -v '^#' /etc/peermon/gossip.key; }
dashboard_has() { on node1 curl --silent --fail 'http://server:9180/api/v1/hosts?all=1' | grep -q "$1"; }

# The timer may need a whole minute, which is all that `eventually` allows.
timer_publishes() { eventually resolves_to "$@" || eventually resolves_to "$@"; }

check_all_joined() {
    local host
    for host in "${HOSTS[@]}"; do
        eventually sees "$host" 'node1 node2 server'
    done
    eventually dashboard_has B12-02
}

check_second_run() {
    local daemon
    daemon=$(main_pid node1 peermon)
    admin 'ansible-playbook lab.yml'
    omits changed: cat "$LAB_DIR/admin.log"
    same "$(main_pid node1 peermon)" "$daemon"
}

roll_out_previous_release() {
    build_package /mnt/previous/source /mnt/previous/peermon
    follow 'openssl rand'
    follow 'has joined'
    check_all_joined
    eventually lists server 'node1 node2'
    same "$(on node1 peermon settings get --or-default host.console)" avoid
    same "$(on node1 peermon settings get host.min_job_nice)" 10
    same "$(on node1 systemctl show --value --property MemorySwapMax user-4242.slice)" $((1 << 30))

    check_second_run
    timer_publishes "$NET.2" "$NET.3"
}

upgrade() {
    # Between releases, both packages would have the same version.
    sed -i '0,/^version = /s/^\(version = ".*\)"/\1+next"/' "$SOURCE/Cargo.toml"
    build_package "$SOURCE" /mnt/peermon
    follow upgrade-check

    local host
    for host in "${HOSTS[@]}"; do
        on "$host" dpkg-query --show peermon | grep -q +next
        runs_installed_program "$host" peermon
    done
    check_all_joined
    eventually lists server 'node1 node2'
    runs_installed_program server peermon-serve
}

start_exam_without_node2() {
    power_off node2
    admin 'cd; peermon run --detach -- sleep 3601'
    eventually on node1 pgrep --full --exact 'sleep 3601'
    timer_publishes "$NET.2"

    exits 1 follow '--reason exam'
    printed 'failed to drain node2'
    eventually lists server node1 --all --where drained

    # Ansible exits with 4 if a host is unreachable.
    exits 4 follow 'peermon cancel'
    printed 'cancelled 1 job'
    eventually job_has_ended

    # No desktop is eligible now, but an exam is no failure.
    on server systemctl start peermon-dns
    resolves_to "$NET.2"
}

rotate_key_without_node2() {
    local old daemon
    old=$(key_of node1)
    daemon=$(main_pid node1 peermon)

    # Each step fails for node2 alone. The wrapper discards a key whose id is taken, as the error's hint says to.
    exits 4 admin 'set +e
        peermon() {
            local key
            until key=$(command peermon "$@") && printf "%s\n" "$old" "$key" | install -m 600 /dev/stdin both &&
                command peermon keygen --check both; do ((++tries < 5)) || exit; done
            echo "$key"
        }
        '"$(sed -n '/^== ROTATING THE KEY WITH ANSIBLE/,/^$/{/^[^ =]/p}' "$SOURCE/packaging/man/src/peermon-keygen.txt")"
    same "$(grep -c 'unreachable=0 *failed=0' "$LAB_DIR/admin.log")" 6
    omits "$old" key_of node1
    same "$(main_pid node1 peermon)" "$daemon"
    sees server 'node1 server'

    power_on node2
    same "$(key_of node2)" "$old"
    eventually sees node2 node2
    follow 'has joined'
    check_all_joined
    omits "$old" key_of node2
    same "$(key_of node2)" "$(key_of server)"
}

drain_late_desktop() {
    eventually lists server node2
    follow '--reason exam'
    eventually lists server 'node1 node2' --all --where drained
}

reboot_lab() {
    local host
    for host in "${HOSTS[@]}"; do power_off "$host"; done
    for host in "${HOSTS[@]}"; do power_on "$host"; done
    check_all_joined
    eventually lists server 'node1 node2' --all --where 'drain_reason == exam'

    # The query exits with 4, because no host is down.
    admin "set +e; $(block 'did not return')"
    printed 'node1.*exam'

    admin "peermon undrain 'node[1-2]'"
    timer_publishes "$NET.2" "$NET.3"
}

guide_works_as_written() {
    create_lab server node1 node2
    roll_out_previous_release
    upgrade
    start_exam_without_node2
    rotate_key_without_node2
    drain_late_desktop
    reboot_lab
}

# play_on_node1 VARIABLES
play_on_node1() { admin "ansible-playbook lab.yml --limit node1 --extra-vars ${1@Q}"; }

# check_refused VARIABLES MESSAGE
check_refused() {
    local files daemon
    files=$(on node1 grep -r '' /etc/peermon | sort)
    daemon=$(main_pid node1 peermon)
    exits 2 play_on_node1 "$1"
    printed "$2"
    same "$(on node1 grep -r '' /etc/peermon | sort)" "$files"
    same "$(main_pid node1 peermon)" "$daemon"
}

role_recovers_from_mistakes() {
    create_lab server node1
    build_package "$SOURCE" /mnt/peermon
    follow 'openssl rand'

    # A task fails after the role, in a play with Ansible's default treatment of handlers.
    admin 'sed -i /force_handlers/d ansible.cfg; mv awake.conf elsewhere'
    exits 2 admin 'ansible-playbook lab.yml --limit server,node1'
    eventually sees server 'node1 server'
    admin 'mv elsewhere awake.conf'

    local key
    key=$(openssl rand -hex 32)
    check_refused "peermon_key=${key:1}" 'not a key file'
    omits "${key:1:16}" cat "$LAB_DIR/admin.log"
    check_refused '{peermon_settings: {gossip.interval: 5, host.console: never}}' 'cannot set host.console'
    check_refused '{peermon_settings: {gossip.key_file: /missing}}' 'stderr.*/missing'

    # The role itself fails after it has replaced the key. The next run copies nothing, but must load that key.
    admin "echo $key | ansible-vault encrypt --output gossip.key; ansible-playbook lab.yml --limit server"
    exits 2 play_on_node1 '{peermon_settings: {host.name: null}}'
    eventually sees server server
    admin 'ansible-playbook lab.yml --limit node1'
    eventually sees server 'node1 server'

    local filter="name != 'a b' and cores > 1"
    play_on_node1 "{peermon_settings: {host.collector: true, host.labels: [], pool.big.where: \"$filter\"}}"
    same "$(on node1 peermon settings get pool.big.where)" "$filter"
    same "$(on node1 peermon settings get host.labels)" ''
    eventually lists server 'node1 server' --all --where collector

    admin 'ansible-playbook lab.yml --limit node1 --check'
    same "$(on node1 peermon settings get host.labels)" ''
}
