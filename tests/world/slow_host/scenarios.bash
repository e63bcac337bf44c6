# shellcheck shell=bash
# Runs after hosts.bash. ada runs private daemons on three hosts, each with its own processes, and bob makes node2 slow.
sed -i '/^\(ada\|bob\):/d' /etc/passwd
printf '%s\n' ada:x:4242:4242::/:/bin/sh bob:x:4243:4243::/:/bin/sh >>/etc/passwd
HOLD_MEMORY=$1
link_commands peermon
cd / || exit

create_bridge switch br0
for host in 1 2 3; do
    create_namespaces $host node$host --pid
    connect_host $host eth0 10.7.0.$host switch br0
    write_seeds "$LAB_DIR/home$host" 10.7.0.0/24 10.7.0.1 10.7.0.2
    chown -R ada "$LAB_DIR/home$host"
    chmod 700 "$LAB_DIR/home$host"
    create_proc $host
    # This makes the daemon assume an sshd.
    mkdir -p "$LAB_DIR/$host/run"
    echo 1 >"$LAB_DIR/$host/run/sshd.pid"
done

# as USER HOST COMMAND...
as() {
    run_on "$2" setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups \
        env -i PATH="$PATH" HOME="$LAB_DIR/home$2" XDG_RUNTIME_DIR="$LAB_DIR/home$2" "${@:3}"
}

# start HOST PROC [SETTING...]
start() {
    printf '%s\n' "${@:3}" >"$LAB_DIR/home$1/.config/peermon/peermon.toml"
    as ada "$1" peermon daemon --user --interval 0.5 --proc-root "$2" &>>"$LAB_DIR/daemon$1.log" &
}

# prints HOST PATTERN COMMAND...
prints() { as ada "$1" "${@:3}" &>"$LAB_DIR/output.log" && grep -qE -e "$2" "$LAB_DIR/output.log"; }
lacks() { ! grep -raE -e "$1" "${2:-$LAB_DIR/output.log}"; }

# node2_has FILTER: applies a jq filter to node1's view of node2.
node2_has() { prints 1 nodes peermon show node2 --json && jq -e ".nodes[0] | $1" "$LAB_DIR/output.log" &>/dev/null; }

# overload NAME: bob runs a program that holds 300 MiB and computes.
overload() {
    cp /bin/dd "$LAB_DIR/$1"
    as bob 2 timeout 150 "$LAB_DIR/$1" if=/dev/zero of=/dev/null bs=300M &>/dev/null &
    # A daemon that saw only a part of the memory would not publish the small remaining change.
    eventually bob_holds_memory
}

bob_holds_memory() { run_on 2 ps -u bob -o rss= | awk '$1 >= 300 * 1024 { found = 1 } END { exit !found }'; }

has_expired() { prints 1 404 curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:9180/api/v1/hosts/node2; }

crash() {
    # Without a third host, node1 would be isolated after the crash.
    start 3 "$LAB_DIR/3"
    start 2 /proc host.share_users=true host.share_programs=true
    eventually node2_has '.consumers == [] and .processes_hidden == false'
    overload $'<b>\e[2J) "hog'
    eventually node2_has '.consumers[0] | .user == "bob" and .cpus > 0 and .memory_bytes > 3e8'
    prints 1 '^node2$' peermon query --where 'consumers == bob and cpu_used >= 0%'

    as ada 1 peermon serve --no-people &>"$LAB_DIR/serve.log" &
    eventually prints 1 '"user":null,"program":null' curl -s 127.0.0.1:9180/api/v1/hosts
    lacks 'bob|hog'
    prints 1 matches curl -s '127.0.0.1:9180/data/overview?q=consumers==bob'
    lacks '"matches":true'

    # Ending its init switches the host off.
    kill -KILL "$(<"$LAB_DIR/2/holder")"
    eventually has_expired
    prints 1 'State +dead' peermon show node2
    prints 1 'bob +<b>\?\[2J\) "hog +[0-9.]+ +30. MiB' peermon show node2
    node2_has '.load1 != null and .age_seconds > 25'

    eventually prints 1 '"user":null' curl -s '127.0.0.1:9180/data/host?name=node2'
    lacks 'bob|hog'
    prints 1 dead peermon events
    lacks 'bob|hog'
    as ada 1 peermon daemon --user --stop
    lacks 'bob|hog' "$LAB_DIR/home1/.local/state"
}

privacy() {
    overload hog
    start 2 /proc
    eventually node2_has '.consumers[0] | .user == null and .program == null and .memory_bytes > 3e8'
    prints 2 'bob +hog ' peermon show

    reload host.share_users=true
    eventually node2_has '.consumers[0] | .user == "bob" and .program == null'
    reload host.share_presence=false
    eventually node2_has '.consumers == null and .other_cpus == null'
}

own_views() {
    overload hog
    start 2 /proc
    eventually node2_has '.consumers[0].memory_bytes > 3e8'
    eventually prints 2 node2 peermon query --all

    as ada 2 tmux new-session -d 'peermon top --where name==node2'
    eventually prints 2 node2 tmux capture-pane -p
    as ada 2 tmux send-keys s
    eventually prints 2 'bob +hog ' tmux capture-pane -p

    local page='data/host?name=node2' anonymous='"program":null'
    as ada 2 peermon serve &>>"$LAB_DIR/serve.log" &
    as ada 2 peermon serve --listen 9181 --no-people &>>"$LAB_DIR/serve.log" &
    eventually prints 2 '"program":"hog"' curl -s "127.0.0.1:9180/$page"
    eventually prints 2 "$anonymous" curl -s "127.0.0.1:9181/$page"
    prints 2 "$anonymous" curl -s -H 'X-Forwarded-For: 10.7.0.1' "127.0.0.1:9180/$page"
    prints 2 "$anonymous" curl -s 127.0.0.1:9180/api/v1/hosts/node2
    as nobody 2 curl -s "127.0.0.1:9180/$page" | grep "$anonymous"
}

# reload SETTING
reload() {
    echo "$1" >>"$LAB_DIR/home2/.config/peermon/peermon.toml"
    run_on 2 kill -HUP "$(as ada 2 peermon query --status --json | jq .pid)"
}

# hold USER PATTERN MIB
hold() { as "$1" 2 python3 -c "$HOLD_MEMORY" "$2" "$3" >>"$LAB_DIR/ready" 2>>"$LAB_DIR/hold.log" & }
are_ready() { [ "$(wc -l <"$LAB_DIR/ready")" = "$1" ]; }

# matches_kernel PROGRAM...: show lists just these, in this order, each within a quarter of its proportional size.
# The programs are then ended.
matches_kernel() {
    local program pid kib
    eventually prints 2 nodes peermon show --json
    jq '[.nodes[0].consumers[] | select(.memory_bytes > 3e7)]' "$LAB_DIR/output.log" >"$LAB_DIR/consumers.log"
    same "$(jq -r 'map(.program) | join(" ")' "$LAB_DIR/consumers.log")" "$*"

    for program; do
        kib=$(for pid in $(run_on 2 pgrep -x "$program"); do run_on 2 cat "/proc/$pid/smaps_rollup"; done |
            awk '$1 == "Pss:" { sum += $2 } END { print sum }')
        jq -e ".[] | select(.program == \"$program\") | .memory_bytes / 1024 / $kib | . > 0.75 and . < 1.25" "$LAB_DIR/consumers.log"
    done
    for program; do run_on 2 pgrep -x "$program" | run_on 2 xargs kill; done
}

proportional_memory() {
    start 2 /proc
    hold ada loader 300
    for _ in 1 2 3 4; do hold bob solver 150; done
    hold nobody shared 450
    eventually are_ready 16
    matches_kernel solver shared loader

    hold bob trainer 250
    eventually are_ready 21
    matches_kernel worker trainer

    hold ada pool 150
    hold bob orphans 300
    hold bob freed 200
    eventually are_ready 32
    matches_kernel pool orphans freed
}

ROOT_CONTROLLERS=/sys/fs/cgroup/cgroup.subtree_control

# Gives node2 the mounts of a container with a quota of a fifth of a CPU. Its cgroups are in the array `groups`.
create_container() {
    local name
    name=peermon-test-$(</proc/sys/kernel/random/uuid)
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        grep -qw cpu $ROOT_CONTROLLERS || has_enabled_cpu=yes
        echo +cpu >$ROOT_CONTROLLERS
        groups=("/sys/fs/cgroup/$name")
    else
        mapfile -t groups < <(realpath /sys/fs/cgroup/{cpu,cpuacct}/"$name" | uniq)
    fi
    mkdir "${groups[@]}"
    trap remove_container EXIT

    # The weight lets it reach its quota while other tests keep the machine busy.
    if [ -e "${groups[0]}/cpu.max" ]; then
        echo 20000 >"${groups[0]}/cpu.max"
        echo 10000 >"${groups[0]}/cpu.weight"
    else
        echo 20000 >"${groups[0]}/cpu.cfs_quota_us"
        echo 102400 >"${groups[0]}/cpu.shares"
    fi
    for group in "${groups[@]}"; do run_on 2 mount --bind "$group" "${group%/*}"; done
}

# Leaves the real machine's cgroups as they were.
remove_container() {
    kill -KILL "$(<"$LAB_DIR/2/holder")"
    for group in "${groups[@]}"; do eventually rmdir "$group"; done
    [ -z "${has_enabled_cpu-}" ] || echo -cpu >$ROOT_CONTROLLERS
}

# in_container COMMAND...
in_container() (
    for group in "${groups[@]}"; do echo 0 >"$group/cgroup.procs"; done
    "$@"
)

container() {
    create_container
    echo '20.00 20.00 20.00 21/900 1' >"$LAB_DIR/loadavg"
    run_on 2 mount --bind "$LAB_DIR/loadavg" /proc/loadavg
    timeout 100 yes &>/dev/null &

    in_container start 2 /proc
    eventually node2_has '.cores == 1 and ([.load1, .recent_load, .other_cpus] | all(. != null and . < 0.2))'
    kill $!
    as ada 2 timeout 60 peermon run --where name==node2 --cpus 1 -- true

    for _ in 1 2 3 4; do in_container as bob 2 timeout 100 yes &>/dev/null & done
    eventually node2_has '.load1 > 0.9 and .recent_load > 0.9 and .load1 < 20'
    as ada 2 timeout 60 peermon run --where name==node2 --cpus 1 -- true &>"$LAB_DIR/run.log" &
    eventually grep -q 'too few CPUs' "$LAB_DIR/run.log"
}

unlisted_disk() {
    mkdir /mnt/{data,image}
    for dir in /mnt/{data,image}; do
        run_on 2 mount -t tmpfs -o size=20m tmpfs "$dir"
        run_on 2 fallocate -l 20m "$dir/file"
    done
    run_on 2 mount -o remount,ro /mnt/image

    start 2 /proc
    eventually prints 1 'warning +disk.mnt_data: /mnt/data is full' peermon events
    lacks image
}

hidepid() {
    run_on 2 mount -o remount,hidepid=2 /proc
    overload hog
    start 2 /proc host.share_users=true
    eventually node2_has '.processes_hidden and .other_cpus > 0'
    prints 1 hidepid peermon show node2
    lacks bob
}

# Writes the counters of node2, on which one CPU is busy.
simulate_counters() {
    for tick in $(seq 100 100 15000); do
        echo "cpu  $tick 0 0 $((3 * tick)) 0 0 0 0" >"$LAB_DIR/stat"
        mv "$LAB_DIR/stat" "$LAB_DIR/2/stat"
        sleep 1
    done &>/dev/null &
    # A daemon that misses the file looks again only after 30 s.
    eventually test -e "$LAB_DIR/2/stat"
}

hung_scan() {
    mkdir "$LAB_DIR/2/7"
    mkfifo "$LAB_DIR/2/7/stat"
    simulate_counters
    start 2 "$LAB_DIR/2"
    eventually grep -q 'heaviest processes: timed out' "$LAB_DIR/daemon2.log"

    set_load 2 3
    eventually node2_has '.state == "fresh" and .load1 == 3 and .cpu_used_percent == 25 and .consumers == null'
}

troubles() {
    mkdir "$LAB_DIR"/{data,mail,2/pressure}
    run_on 2 mount -t tmpfs -o size=100m tmpfs "$LAB_DIR/data"
    run_on 2 fallocate -l 91m "$LAB_DIR/data/file"
    run_on 2 mount -t tmpfs -o size=73g,nr_inodes=2 tmpfs "$LAB_DIR/mail"
    run_on 2 touch "$LAB_DIR/mail/file"
    printf 'some avg10=31.00\nfull avg10=0.00\n' | tee "$LAB_DIR"/2/pressure/{cpu,memory,io} >/dev/null
    printf 'MemTotal: 33554432 kB\nMemAvailable: 204800 kB\n' >"$LAB_DIR/2/meminfo"
    printf 'pgfault 1\noom_kill 3\n' >"$LAB_DIR/2/vmstat"
    simulate_counters

    start 2 "$LAB_DIR/2" '[sense]' disk_warning=90 "paths.data='$LAB_DIR/data'" "paths.mail='$LAB_DIR/mail'"
    eventually node2_has '.io_waiting_percent == 31 and .pressure_io_percent == 0'
    eventually prints 1 'warning +memory: ' peermon events
    eventually prints 1 'warning +disk.data: data is nearly full' peermon events
    eventually prints 1 'warning +disk.mail: .* inodes' peermon events
    lacks oom

    sed -i 's/oom_kill 3/oom_kill 4/' "$LAB_DIR/2/vmstat"
    eventually prints 1 'warning +oom: out of memory' peermon events
    prints 1 '^node2$' peermon query --where 'free.mail > 72G'
}

ipv6_only_sshd() {
    rm "$LAB_DIR/2/run/sshd.pid"
    add_sshd 2 'AddressFamily inet6'
    start 2 "$LAB_DIR/2"
    eventually node2_has '.check == "sshd: is down"'

    # A socket unit listens for both families on one socket.
    stop_sshd 2
    run_on 2 python3 -m http.server --bind :: --directory "$LAB_DIR/1" 22 &>/dev/null &
    eventually node2_has '.check == ""'
}

start 1 "$LAB_DIR/1"
