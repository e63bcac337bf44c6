# shellcheck shell=bash disable=SC2034 # lab.bash reads DAEMON_OPTIONS
# The packaged cron job through a night without power, a restart and a stopped name server. cron would mail any output.

# Replaces /dev, so that /dev/log leads to a file of the lab.
start_syslog() {
    local name
    mkdir /tmp/dev
    for name in null urandom; do
        touch /tmp/dev/$name
        mount --bind /dev/$name /tmp/dev/$name
    done
    mount --rbind /tmp/dev /dev
    python3 -uc 'import socket
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
log.bind("/dev/log")
while True: print(log.recv(4096).decode())' >"$LAB_DIR/syslog.log" &
    eventually test -S /dev/log
}

# run_job [OPTION...]: each run has its own runtime directory, as under pam_systemd.
run_job() { XDG_RUNTIME_DIR=${RUNTIME:-$(mktemp -d)} sh -c "$job $*" &>"$LAB_DIR/mail.log"; }

# check_run STATUS MAIL [OPTION...]: MAIL is a part of the output, or empty if there must be none.
check_run() {
    local status=0
    run_job "${@:3}" || status=$?
    same $status "$1"
    if [ -n "$2" ]; then grep -q "$2" "$LAB_DIR/mail.log"; else same "$(<"$LAB_DIR/mail.log")" ''; fi
}

has_logged() { [ "$(grep -c "$2" "$LAB_DIR/syslog.log")" -ge "$1" ]; }
history_has_worker() { peermon query --at 0s | grep -q 'node3 .*up '; }
is_isolated() { peermon status --json | grep -q '"isolated":true'; }

job=$(sed -n 's|^\* \* \* \* \* peermon-dns \(timeout .*\)/usr/bin/\([^;]*\).*|\1\2|p' '/mnt/the source/packaging/cron/peermon-dns')
DAEMON_OPTIONS=(--interval 0.5)
start_network 0
start_syslog
start_named
named=$!
peermon settings set --user dns.zone lab.test
eventually grep -q 'running$' "$LAB_DIR/named.log"
eventually history_has_worker

check_run 0 ''
same "$(dig +short peermon.lab.test)" "$NET.3"
eventually has_logged 1 "^<13>.* peermon-dns: .*added $NET.3"

# The first run of the night is mailed, and all are logged.
power_off 3
eventually has_hosts 0
check_run 4 'no host is eligible'
for _ in 1 2 3; do check_run 4 ''; done
eventually has_logged 4 '^<11>.*no host is eligible'
exits 4 'no host is eligible' peermon dns-update

# Neither a run that finds the lock taken nor another command line changes the record.
mkdir -m 700 /tmp/session /tmp/session/peermon
exec {lock}>/tmp/session/peermon/dns-peermon.lab.test.lock
flock "$lock"
RUNTIME=/tmp/session check_run 0 ''
check_run 2 'too many hosts' --n 999
check_run 4 ''

touch -d '23 hours ago' ~/.local/state/peermon/node1/dns-*.status
check_run 4 ''
touch -d '25 hours ago' ~/.local/state/peermon/node1/dns-*.status
check_run 4 'no host is eligible'
check_run 4 ''

# A collector that restarts alone is not told to become a worker.
stop_daemon 2
stop_daemon 1
start_daemon 1
eventually is_isolated
check_run 4 ''
exits 4 "'peermon doctor'" peermon dns-update
omits 'without -c' cat "$LAB_DIR/stderr.log"

# In the morning, the name server has stopped.
kill "$named"
eventually ended "$named"
add_host 4 0
eventually peermon query --min 1
eventually exits 7 'no answer' peermon dns-update
check_run 7 'no answer'
check_run 7 ''

# Without a usable directory, every failure is printed.
chmod 777 ~/.local/state/peermon/node1
mkdir -p /tmp/peermon-0
chmod 777 /tmp/peermon-0
for _ in 1 2; do check_run 2 'too many hosts' --n 999; done
