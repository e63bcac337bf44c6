# shellcheck shell=bash disable=SC2034 # lab.bash reads DAEMON_OPTIONS
# A quiet class logs in to ten idle hosts, of which the first is faster. Each login records a session, as logind would.
hosts=({3..12})
for host in "${hosts[@]}"; do
    cpufreq=$LAB_DIR/$host/sysfs/devices/system/cpu/cpu0/cpufreq
    mkdir -p "$cpufreq" "$LAB_DIR/$host/run/systemd/sessions"
    echo $((host == 3 ? 4900000 : 4000000)) >"$cpufreq/cpuinfo_max_freq"
done
DAEMON_OPTIONS=(--interval 2)
start_network 0 0 0 0 0 0 0 0 0 0
start_named

# session STUDENT: the remote command.
session() { echo "cd $LAB_DIR/\$(hostname | tr -dc 0-9)/run/systemd && echo UID=$((5000 + $1)) >$1 && mv $1 sessions"; }
user_counts() { peermon query --output csv --fields users | tail -n +2 | tr -d '\r' | sort -n; }
has_users() { [ "$(user_counts | awk '{ sum += $1 } END { print sum }')" = "$1" ]; }

# check_spread HOSTS_MIN USERS_MAX: also logs everyone out.
check_spread() {
    user_counts | xargs >>"$LAB_DIR/users.log"
    [ "$(user_counts | grep -cvx 0)" -ge "$1" ]
    [ "$(user_counts | tail -n 1)" -le "$2" ]
    rm "$LAB_DIR"/*/run/systemd/sessions/*
    eventually has_users 0
}

# Without pending work, these logins are as if minutes apart.
for student in {1..15}; do
    peermon ssh --no-pending -- "$(session "$student")"
    eventually has_users "$student"
done
# The last two empty hosts get no preference, because they look like hosts that refuse logins.
check_spread 8 4

# dig stands in for a client on another subnet, which keeps the server's order.
for update in 0 1 2 3; do
    eventually peermon dns-update --zone lab.test --n 5 --strict
    for student in {1..15}; do
        # shellcheck disable=SC2029 # the command is built here
        ssh "$(dig +short peermon.lab.test | head -n 1)" "$(session $((15 * update + student)))"
    done
    eventually has_users $((15 * update + 15))
done
check_spread 8 20

# Simultaneous logins all see the fast host first.
pids=()
for student in {1..10}; do
    peermon ssh -- "$(session "$student")" &
    pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid"; done
eventually has_users 10
check_spread 8 2
