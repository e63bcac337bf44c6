# shellcheck shell=bash
# Runs after hosts.bash, on a machine with private overlays. The argument is the user who types the commands.
user=$1
config=/home/$user/.config/peermon
dns_update=(peermon dns-update --zone cs.example.edu --n 5)

rm -rf /etc/{,init.d/,sv/}peermon {/etc,/usr/lib,/usr/local/lib}/systemd/system/peermon.service
sed -i '/^\(peermon\|ada\|bob\):/d' /etc/passwd /etc/group
printf '%s\n' ada:x:4242:4242::/home/ada:/bin/sh bob:x:4243:4243::/home/bob:/bin/sh >>/etc/passwd
mount -t tmpfs -o mode=755 tmpfs /home
for name in ada bob root; do install -d -o $name /home/$name; done
mkdir -p "$LAB_DIR"
set_etc_hosts '127.0.0.1 localhost' '127.0.1.1 box'
link_commands peermon smarterSSH autoMPIgen
cd "/home/$user" || exit

as_user() { setpriv --reuid "$user" --regid "$(id -g "$user")" --clear-groups env HOME="/home/$user" "$@"; }

# exits STATUS COMMAND...: saves the output for the following checks.
exits() {
    local status=0
    echo "${*:2}" >>"$LAB_DIR/commands.log"
    as_user "${@:2}" >"$LAB_DIR/stdout.log" 2>"$LAB_DIR/stderr.log" || status=$?
    [ $status = "$1" ] && has_no_panic "$LAB_DIR/stderr.log"
}
stdout_has() { grep -q -e "$1" "$LAB_DIR/stdout.log"; }
stderr_has() { grep -q -e "$1" "$LAB_DIR/stderr.log"; }
follow_hint() { exits 0 sh -c "$(sed -n 's/^hint: [^:]*: //p' "$LAB_DIR/stderr.log")"; }

# lone_host ADDRESS
lone_host() {
    exits 0 peermon daemon --detach
    [ "$(grep -c 'starting a private daemon' "$LAB_DIR/stderr.log")" = 1 ]

    exits 0 peermon mpigen -n 20 hosts
    stderr_has 'only 1 of 20 hosts'
    grep -qx -e box -e "$1" hosts

    exits 0 "${dns_update[@]}" --dry-run
    stdout_has "^peermon.cs.example.edu. 5 IN A $1 ; box$"
    stderr_has 'not check'
    exits 4 "${dns_update[@]}" || exits 7 "${dns_update[@]}"

    exits 0 peermon query
    [ ! -s "$LAB_DIR/stderr.log" ]
    exits 0 smarterSSH -- id -un
    stdout_has "^$user$"
    doctor_has_no_advice
    stdout_has 'sshd.*none is needed'
    exits 0 peermon show
    stdout_has box
    eventually exits 0 peermon history
    stdout_has box
}

unrelated_name_server() {
    echo 'options { directory "/tmp"; pid-file none; recursion no; dnssec-validation no; };' >/tmp/named.conf
    named -g -n 1 -c /tmp/named.conf &>"$LAB_DIR/named.log" &
    exits 0 peermon daemon --detach

    eventually exits 6 "${dns_update[@]}" --dry-run --server 127.0.0.1
    exits 0 "${dns_update[@]}" --dry-run
    stdout_has ' IN A 10.9.8.7 '
    stderr_has 'could not check.*REFUSED'
}

lone_collector() {
    as_user peermon daemon -p 1288 -c &>"$LAB_DIR/daemon.log" &
    eventually exits 0 peermon query --status --json
    stdout_has '"keyed":true'
    grep -q "created the cluster key $config/gossip.key" "$LAB_DIR/daemon.log"
    [ "$(stat -c %U:%a "$config/gossip.key")" = "$user:600" ]
    [ ! -e /etc/peermon ]

    local command advice='this collector has no peers yet.*peermon invite.*without -c'
    exits 125 peermon run --wait 2 -- true
    stderr_has "^    $advice"
    exits 125 smarterSSH
    stderr_has "$advice"
    for command in 'peermon mpigen -n 20 hosts' 'peermon query' "${dns_update[*]}" "${dns_update[*]} --dry-run"; do
        exits 4 sh -c "$command"
        stderr_has "$advice"
    done
    stderr_has 'excluded box ([0-9.]*): collector'

    cp "$config/gossip.key" /tmp/first.key
    exits 0 peermon daemon --user --stop
    exits 0 peermon daemon --detach
    exits 0 peermon query
    cmp "$config/gossip.key" /tmp/first.key
}

second_daemon() {
    exits 0 peermon daemon --user --detach
    rm "$config/gossip.key"
    exits 2 peermon daemon -p 1288 -c
    stderr_has "your private daemon is already running (process $(<.local/state/peermon/box/1981.pid),"
    [ ! -e "$config/gossip.key" ]

    follow_hint
    exits 4 peermon query
    stderr_has '1 collector'
    exits 2 peermon daemon -p 1288 -c
    stderr_has 'a collector already'

    user=bob exits 2 peermon daemon -p 1288 -c
    stderr_has ": $user is using client port 1981"
    # The owner of the gossip port alone is unknown.
    user=bob exits 2 peermon daemon -l 1982
    stderr_has 'cannot listen on UDP port 1288: Address already in use'
    user=bob exits 2 peermon daemon -p 1300 -l 1982 --legacy-clients 1981
    stderr_has 'cannot listen on TCP port 1981 of 127.0.0.1: Address already in use'
    user=bob exits 0 peermon daemon -p 1300 -l 1982 --detach
}

key_settings() {
    exits 0 peermon daemon --check
    exits 2 peermon daemon --key-file missing.key
    exits 2 env HOME=/proc/none peermon daemon
    stderr_has 'cannot create the cluster key'
    stderr_has '^hint: .*writable.*--key-file'
    exits 0 peermon keygen elsewhere
    exits 0 env HOME=/proc/none peermon daemon --key-file elsewhere --check

    exits 0 peermon settings set gossip.require_key true
    exits 2 peermon daemon
    exits 0 peermon settings set gossip.require_key false
    exits 0 peermon daemon --detach
    [ -z "$(find . -name '*.key')" ]
}

is_keyed() { exits 0 peermon status --json "${@:2}" && stdout_has "\"keyed\":$1"; }
stop_system_daemon() {
    local pid
    pid=$(</run/peermon/1981.pid)
    kill "$pid"
    eventually ended "$pid"
}

# prepare_legacy_server SEED...: as PeerMon 1.1's manual does, which creates no group.
prepare_legacy_server() {
    user=root
    echo peermon:x:4244:65534::/nonexistent:/bin/false >>/etc/passwd
    mkdir /etc/peermon
    printf '%s\n' "$@" >/etc/peermon/machines.txt
}

private_daemons_share_new_key() {
    local n
    echo 127.0.0.1:1310 >seeds
    exits 0 peermon daemon -u --check
    [ ! -e "$config" ]
    for n in 1 2 3; do
        as_user peermon -u -p 13${n}0 -l 198$n -f seeds --advertise 127.0.0.1 --name host$n &>"$LAB_DIR/daemon$n.log" &
    done
    eventually exits 0 peermon query --min 3
    is_keyed true

    rm "$config/gossip.key"
    kill -HUP "$(sed 's/.*"pid":\([0-9]*\).*/\1/' "$LAB_DIR/stdout.log")"
    eventually grep -q 'reload failed' "$LAB_DIR/daemon1.log"
    is_keyed true
    [ ! -e "$config/gossip.key" ]
}

# system_daemon_creates_key SEEDS OPTION...
system_daemon_creates_key() {
    prepare_legacy_server "$1"
    exits 0 peermon daemon "${@:2}" --check
    [ ! -e /etc/peermon/gossip.key ]
    exits 0 peermon daemon "${@:2}" --detach
    stderr_has 'peermon join'
    stderr_has 'peermon keygen'
    local open
    open=$(sed -n 's/.*stop the daemon and run: //p' "$LAB_DIR/stderr.log")
    is_keyed true

    stop_system_daemon
    exits 0 sh -c "$open"
    exits 0 peermon daemon "${@:2}" --detach
    is_keyed false
}

# worker_without_key_is_refused SEED...
worker_without_key_is_refused() {
    prepare_legacy_server "$@"
    exits 2 peermon daemon --check
    exits 2 peermon daemon --detach
    stderr_has '^hint: .*peermon join.*peermon keygen.*require_key false'
    [ ! -e /etc/peermon/gossip.key ]

    # The service's account cannot write the key.
    install -d -o peermon /run/peermon
    user=peermon exits 2 peermon daemon -c --check
    user=peermon exits 2 peermon daemon -c --detach
    stderr_has 'cannot create the cluster key'

    exits 0 peermon keygen /etc/peermon/gossip.key
    exits 0 peermon daemon --detach
    is_keyed true
}

# Starts an invitation on the host `peer`, and sets `code`.
invite_from_peer() {
    run_on peer env user=bob bash -c 'as_user peermon invite' &>"$LAB_DIR/invite.log" &
    code=$(eventually grep -Eom1 '[0-9]{3}-[0-9]{3}-[0-9]{3}' "$LAB_DIR/invite.log")
}

# join_replaces_generated_key [COMMAND]: runs the command between the daemon's start and the join.
join_replaces_generated_key() {
    local code
    create_peer
    user=bob start_peer
    prepare_legacy_server 10.9.8.8:1288
    exits 0 peermon daemon -p 1288 -c --detach
    eventually exits 0 peermon history
    "${@:-true}"
    invite_from_peer

    # Without sudo, the key would end up in the home directory.
    if [ $# = 0 ]; then
        user=ada exits 2 peermon join 10.9.8.8 <<<"$code"
        stderr_has '^hint: .*--user.*sudo '
        [ ! -e /home/ada/.config/peermon/gossip.key ]
    fi

    exits 0 peermon join 10.9.8.8 <<<"$code"
    [ $# = 0 ] || exits 0 peermon daemon -p 1288 -c --detach
    eventually exits 0 peermon query --min 1
    exits 1 peermon join 10.9.8.8 </dev/null
}

join_keeps_key_that_had_peer() {
    echo 127.0.0.1:1288 >seeds
    exits 0 peermon daemon --advertise 127.0.0.1 -f seeds --detach
    exits 0 peermon daemon --advertise 127.0.0.1 -f seeds -p 1300 -l 1982 --name other --detach
    eventually exits 0 peermon history other
    exits 0 peermon daemon --stop
    exits 1 peermon join --user 127.0.0.1 </dev/null
    stderr_has --replace
}

system_installation() {
    mkdir -p /etc/init.d
    touch /etc/init.d/peermon
    exits 2 peermon daemon --detach
    stderr_has 'system daemon'
    mv /etc/init.d/peermon /tmp/service
    mkdir /etc/peermon
    exits 2 peermon daemon --detach
    stderr_has 'system daemon'

    mv /tmp/service /etc/init.d/peermon
    echo peermon:x:4244:4244::/nonexistent:/bin/false >>/etc/passwd
    user=root exits 0 peermon daemon --detach
    exits 2 peermon daemon -p 1288 -c
    stderr_has 'the system daemon is already running'
    stderr_has 'peermon settings set host.collector true && .*/etc/init.d/peermon restart'
    [ ! -e "$config" ]

    user=root exits 2 env SUDO_USER=ada peermon daemon -p 1288 -c
    stderr_has 'sudo [^ ]*peermon settings set host.collector true && sudo /etc/init.d/peermon restart'
    user=root exits 0 env SUDO_USER=ada peermon settings set gossip.interval 5
    stderr_has 'sudo /etc/init.d/peermon restart'
}

private_settings() {
    exits 0 peermon settings set host.share_users true
    stderr_has "$config/peermon.toml"
    grep -qx 'share_users = true' "$config/peermon.toml"
    exits 0 peermon settings get host.share_users
    stdout_has true
    exits 0 peermon settings list
    stdout_has 'host.share_users  *file  *true'

    mkdir /etc/peermon
    exits 0 peermon settings list
    stdout_has 'host.share_users  *default'
}

start_name_server() {
    printf '%s\n' '@ 30 SOA ns root 1 30 30 30 30' '@ 30 NS ns' 'ns 30 A 127.0.0.1' >/tmp/zone
    echo 'options { directory "/tmp"; pid-file none; recursion no; dnssec-validation no; notify no; };
        zone "cs.example.edu" { type primary; file "zone"; allow-update { 127.0.0.1; }; };' >/tmp/named.conf
    named -g -n 1 -c /tmp/named.conf &>"$LAB_DIR/named.log" &
    eventually grep -q ' running$' "$LAB_DIR/named.log"
}

# Runs the command that a lone collector suggests.
add_worker() {
    exits 125 smarterSSH -- hostname
    stderr_has 'no peers yet; run .*peermon join HOST.*; to add a worker'
    exits 0 sh -c "$(sed -n 's/.*to add a worker on this machine: //p' "$LAB_DIR/stderr.log") $*"
    omits warning cat "$LAB_DIR/stderr.log"
}

doctor_has_no_advice() {
    exits 0 peermon doctor "$@"
    omits fix: cat "$LAB_DIR/stdout.log"
}

# four_commands RECORD_TYPE ADDRESS: nothing here waits or retries once the name server runs.
four_commands() {
    start_name_server
    create_proc idle

    exits 0 peermon daemon -p 1288 -c --detach
    exits 2 peermon daemon -p 1300
    stderr_has '^hint: .* -l 1982; '
    add_worker --proc-root "$LAB_DIR/idle"

    exits 0 smarterSSH -- hostname
    same "$(cat "$LAB_DIR"/std{out,err}.log)" box
    exits 0 peermon mpigen -n 20 hosts
    same "$(<"$LAB_DIR/stderr.log")" 'peermon mpigen: warning: only 1 of 20 hosts are available'
    grep -qx -e box -e "$2" hosts
    exits 0 "${dns_update[@]}"
    omits warning cat "$LAB_DIR/stderr.log"
    same "$(dig +short @127.0.0.1 peermon.cs.example.edu "$1")" "$2"
    exits 0 smarterSSH --host box -- true

    doctor_has_no_advice
    doctor_has_no_advice -p 1982
}

loopback_pair() {
    local advice='--advertise 127.0.0.1'
    exits 0 peermon daemon -p 1288 -c --detach
    eventually grep -q -e "$advice" .local/state/peermon/box/1981.log
    echo 127.0.0.1:1288 | as_user tee seeds
    exits 0 peermon daemon -p 1300 -l 1982 -f seeds --detach
    stderr_has "$advice"
    exits 125 smarterSSH -- hostname
    stderr_has "$advice"
    for port in 1982 1981; do
        # Only the second daemon has a seed to miss.
        exits $((port == 1982)) peermon doctor -p $port
        stdout_has "$advice"
        omits firewall cat "$LAB_DIR/stdout.log"
        exits 0 peermon daemon --stop -l $port
    done

    exits 0 peermon daemon -p 1288 -c --advertise 127.0.0.1 --detach
    add_worker
    exits 0 smarterSSH -- hostname
    stdout_has '^box$'
    doctor_has_no_advice
    doctor_has_no_advice -p 1982
}

# start_workers OPTION...: three at once, each seeded with the one before it.
start_workers() {
    local n
    for n in 1 2 3; do
        echo "127.0.0.1:$((1286 + 2 * n))" >seeds$n
        as_user peermon daemon -p $((1288 + 2 * n)) -l $((1981 + n)) -f seeds$n --name worker$n "$@" &>"$LAB_DIR/worker$n.log" &
    done
}

has_three_workers() { exits 0 peermon query --count -p "$1" && stdout_has '^3$'; }

# workers_list ROWS ADDRESS
workers_list() {
    local n
    for n in 1 2 3; do
        eventually has_three_workers $((1981 + n))
        eventually grep -q "started: worker$n at $2:" "$LAB_DIR/worker$n.log"
        exits 0 peermon query --all --fields address --output csv -p $((1981 + n))
        same "$(tail -n +2 "$LAB_DIR/stdout.log" | uniq -c | xargs)" "$1 $2"
    done
}

workers_with_collector() {
    exits 0 peermon daemon -p 1288 -c --detach
    exits 2 peermon daemon -p 1289 -l 1982
    stderr_has '^hint: .*1289.* -p 1290; '
    omits key cat "$LAB_DIR/stderr.log"

    start_workers
    eventually has_three_workers 1981
    for port in 1982 1983 1984; do eventually exits 0 peermon show box -p $port; done
    workers_list 4 10.9.8.7

    exits 0 peermon daemon --stop
    eventually exits 0 sh -c 'peermon query --all --output csv -p 1982 | grep -w left'
    omits 'did not answer' as_user peermon jobs -p 1982
}

workers_without_collector() {
    start_name_server
    start_workers
    workers_list 3 10.9.8.7
    eventually exits 0 "${dns_update[@]}" --port 1983
    same "$(dig +short @127.0.0.1 peermon.cs.example.edu)" 10.9.8.7
    exits 0 peermon doctor -p 1983
}

keyless_workers() {
    exits 0 peermon settings set --user gossip.require_key false
    start_workers --user
    workers_list 3 127.0.0.1
    exits 0 peermon doctor -p 1983
}

collector_on_loopback() {
    exits 0 peermon daemon -p 1288 -c --advertise 127.0.0.1 --detach
    add_worker
    exits 0 peermon query --fields address --output csv
    stdout_has 127.0.0.1
}

worker=(peermon daemon -p 1290 -l 1982 -f seeds --name worker)

# strace stops the worker at its first pause, so the seed can take any time to start.
simultaneous_seed_on_loopback() {
    echo 127.0.0.1:1288 >seeds
    # shellcheck disable=SC2016 # for the inner shell
    as_user strace -o trace -e trace=clock_nanosleep -e inject=clock_nanosleep:signal=STOP:when=1 \
        sh -c 'echo $$ >pid; exec "$@"' sh "${worker[@]}" &>"$LAB_DIR/worker.log" &
    eventually grep -sq 'stopped by SIGSTOP' trace
    exits 0 peermon daemon -p 1288 -c --advertise 127.0.0.1 --detach
    kill -CONT "$(<pid)"

    eventually exits 0 peermon show box -p 1982
    eventually grep -q 'started: worker at 127.0.0.1:' "$LAB_DIR/worker.log"
}

# Only the daemon can read the pipe, so nothing asks the seed for its address.
piped_seed_on_loopback() {
    exits 0 peermon daemon -p 1288 -c --advertise 127.0.0.1 --detach
    as_user bash -c 'exec peermon daemon -p 1290 -l 1982 --name worker -f <(echo 127.0.0.1:1288)' &>"$LAB_DIR/worker.log" &
    eventually exits 0 peermon show box -p 1982
    eventually grep -q 'started: worker at 127.0.0.1:' "$LAB_DIR/worker.log"
}

doctor_suggests_loopback() { exits 1 peermon doctor -p 1982 && stdout_has 'with --advertise 127.0.0.1$'; }

late_seed_bound_to_loopback() {
    echo 127.0.0.1:1288 >seeds
    exits 0 "${worker[@]}" --detach
    # By then, the worker has stopped its frequent scans.
    eventually exits 0 sh -c "peermon status --json -p 1982 | grep '\"isolated\":true'"
    exits 0 peermon daemon -p 1288 -c --advertise 127.0.0.1 --detach

    eventually exits 0 peermon show box -p 1982
    for port in 1981 1982; do
        eventually exits 0 sh -c "peermon query --fields address --output csv -p $port | grep -x 127.0.0.1"
        omits 10.9.8.7 as_user peermon query --all --fields address -p $port
    done
}

# This seed listens on all addresses, so its socket does not show what it advertises.
late_seed_on_loopback() {
    echo 127.0.0.1:1288 >seeds
    exits 0 "${worker[@]}" --detach
    exits 0 peermon daemon -p 1288 -c --interface lo --detach
    eventually doctor_suggests_loopback

    exits 0 peermon daemon --stop -l 1982
    exits 0 "${worker[@]}" --detach --advertise 127.0.0.1
    eventually exits 0 peermon show box -p 1982
    for port in 1981 1982; do
        eventually exits 0 peermon query --min 1 -p $port
    done
}

# The container shares the machine's name, network and files.
worker_in_container() {
    exits 0 peermon daemon -p 1288 -c --detach
    echo 10.9.8.7:1288 >seeds
    export -f as_user
    user=$user unshare --pid --fork --mount-proc bash -c 'as_user peermon daemon -p 1300 -l 1982 -f seeds' &>"$LAB_DIR/worker.log" &
    eventually exits 0 peermon query

    exits 125 smarterSSH -- hostname
    stderr_has 'does not accept ssh'
}

# Creates the host `peer`, at 10.9.8.8.
create_peer() {
    create_namespaces peer peer
    ip link del lan0
    create_bridge box lan 10.9.8.7
    connect_host peer eth0 10.9.8.8 box lan
    export -f as_user
}
start_peer() { run_on peer env "user=$user" bash -c 'as_user peermon daemon --detach'; }

# Two hosts with separate homes start as PeerMon 1.1's manual says, and follow the notice about their keys.
key_notice_works_with_other_ports() {
    local start='peermon -u -p 2222 -l 2224 -f /tmp/seeds --detach' invite join code
    create_peer
    printf '%s\n' 10.9.8.7:2222 10.9.8.8:2222 >/tmp/seeds
    run_on peer env user=bob bash -c "as_user $start"
    exits 0 sh -c "$start"
    invite=$(sed -n 's/.*run on one HOST: \([^;]*\);.*/\1/p' "$LAB_DIR/stderr.log")
    join=$(sed -n 's/.*each other one: //p' "$LAB_DIR/stderr.log")

    run_on peer env user=bob bash -c "as_user $invite" &>"$LAB_DIR/invite.log" &
    code=$(eventually grep -Eom1 '[0-9]{3}-[0-9]{3}-[0-9]{3}' "$LAB_DIR/invite.log")
    exits 0 sh -c "${join/HOST/10.9.8.8}" <<<"$code"
    eventually exits 0 peermon query --min 2 -p 2224
}

# lists_addresses ADDRESS...
lists_addresses() {
    exits 0 peermon query --all --fields address --output csv && [ "$(tail -n +2 "$LAB_DIR/stdout.log" | sort | xargs)" = "$*" ]
}

offline_laptop() {
    create_peer
    ip link set lan down
    exits 0 peermon daemon --detach
    exits 0 peermon run -- echo hello
    stdout_has hello
    lists_addresses 127.0.0.1
    doctor_has_no_advice
    exits 4 "${dns_update[@]}"
    exits 1 peermon invite

    # Its own past under another address is no other host.
    ip link set lan up
    eventually lists_addresses 10.9.8.7
    exits 0 peermon daemon --stop
    ip link set lan down
    exits 0 peermon daemon --detach
    eventually lists_addresses 127.0.0.1

    echo 10.9.8.7 >seeds
    run_on peer env "user=$user" bash -c 'as_user peermon daemon -f seeds --detach'
    ip link set lan up
    eventually lists_addresses 10.9.8.7 10.9.8.8
    omits 127.0.0.1 run_on peer env "user=$user" bash -c 'as_user peermon query --all --json'
}

mistyped_interface() {
    exits 0 peermon settings set --user host.interface eht1
    exits 0 peermon daemon --detach
    exits 1 peermon doctor
    stdout_has 'FAIL.*eht1'
}

count_reads() { awk '/^syscr/ { print $2 }' "/proc/$(<.local/state/peermon/box/1981.pid)/io"; }

# A lab's first host has no seeds, but its history knows the others. Jobs that resume at boot must wait for them.
offline_member() {
    local reads
    create_peer
    exits 0 peermon daemon --detach --interval 1
    echo 10.9.8.7 >seeds
    run_on peer env "user=$user" bash -c 'as_user peermon daemon -f seeds --detach'
    eventually exits 0 peermon history peer
    exits 0 peermon daemon --stop

    ip link set lan down
    exits 0 peermon daemon --detach
    exits 4 peermon query
    stderr_has 'no address to advertise'

    # A scan of the addresses makes about ten reads. Four scans a second would exceed this limit.
    sleep 3
    reads=$(count_reads)
    sleep 5
    same "$((($(count_reads) - reads) < 100))" 1

    ip link set lan up
    eventually lists_addresses 10.9.8.7 10.9.8.8
}

kernel_without_ipv6() {
    cc -shared -fPIC -x c -o /tmp/no_ipv6.so - <<'END'
#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int socket(int family, int type, int protocol) {
    if (family == AF_INET6) {
        errno = EAFNOSUPPORT;
        return -1;
    }
    return syscall(SYS_socket, family, type, protocol);
}
END
    set_etc_hosts '127.0.0.1 localhost' '10.9.8.8 peer' 'fd00:9::8 peer'
    create_peer
    start_peer
    echo peer >seeds

    export LD_PRELOAD=/tmp/no_ipv6.so
    exits 0 peermon daemon -c -f seeds --detach
    eventually exits 0 peermon query
    doctor_has_no_advice
    stdout_has '1 of 1 seed hosts respond'
}

closed_firewalls() {
    create_peer
    for host in box peer; do
        run_on $host nft 'add table inet lab
            add chain inet lab incoming { type filter hook input priority 0; policy drop; }
            add rule inet lab incoming iif lo accept
            add rule inet lab incoming tcp dport 22 accept
            add rule inet lab incoming ct state established,related accept'
    done
    start_peer
    echo 10.9.8.8 >seeds
    exits 0 peermon daemon -c -f seeds --detach

    exits 1 env SUDO_USER=ada peermon doctor
    if [ "$user" != root ]; then
        stdout_has 'allow incoming UDP ports 1288 and 1289'
        return
    fi
    stdout_has 'firewall, host down, or a different key'
    stdout_has 'join .*--replace'
    stdout_has 'admits the other hosts: sudo nft insert'
    local rule
    rule=$(grep -o 'nft insert[^;]*' "$LAB_DIR/stdout.log")

    sh -c "$rule"
    exits 1 peermon doctor
    stdout_has 'fix: ssh 10.9.8.8 '
    run_on peer sh -c "$rule"
    eventually exits 0 peermon query
}

misleading_options() {
    exits 125 peermon ssh node2
    stderr_has '--host NAME'

    exits 0 peermon run --help
    for option in '-c, --cpu' '-m, --mem' --cores; do
        stdout_has "$option"
        omits "$option" peermon run -h
    done
}

# Like Tailscale, the tunnel has a single address, and its routes are in another table.
tunnel_address() {
    ip link add tunnel0 type veth peer name tunnel1
    ip address add 100.64.0.7/32 dev tunnel0
    for link in tunnel0 tunnel1; do ip link set $link up; done
    ip route add 100.64.0.0/10 dev tunnel0 table 52
    ip rule add lookup 52

    for option in '--advertise 100.64.0.7' '--interface tunnel0'; do
        exits 0 sh -c "peermon daemon --detach $option"
        exits 0 peermon doctor
        stdout_has '100.64.0.7.*tunnel0'
        exits 0 peermon run -n 1 -- printenv GLOO_SOCKET_IFNAME
        stdout_has 'tunnel0$'
        exits 0 peermon daemon --user --stop
    done

    exits 0 peermon daemon --detach
    exits 0 peermon show --json
    stdout_has 10.9.8.7
    omits 100.64.0.7 cat "$LAB_DIR/stdout.log"
}

has_peer() { exits 0 peermon query --all --count && stdout_has '^2$'; }

gossip_port_is_recognised() {
    exits 0 peermon daemon -p 1288 --detach
    exits 2 peermon daemon -p 1300
    stderr_has '^hint: .* -l 1982; .* -f FILE$'
    grep -o '127.0.0.1:[0-9]*' "$LAB_DIR/stderr.log" >seeds
    exits 0 peermon daemon -p 1300 -l 1982 -f seeds --detach
    eventually has_peer

    exits 3 peermon query -p 1288
    stderr_has '^hint: .*gossip port.* -p 1981$'
    exits 1 peermon doctor -p 1288
    stdout_has 'fix: .*gossip port.* -p 1981$'
    exits 125 smarterSSH -p 1300 -- true
    stderr_has '^hint: .*gossip port.* -p 1982$'
    exits 0 smarterSSH -p 1982 -i
    exits 125 smarterSSH -p 2222 -- true
    stderr_has '-o Port=2222$'
}

missing_allowlist() {
    exits 2 peermon daemon -i absent
    stderr_has 'cannot read .*absent: No such file'
    stderr_has '^hint: create the file .* -i FILE$'
    echo 10.0.0.0/8 >absent
    exits 0 peermon daemon -i absent --detach
}
