# shellcheck shell=bash disable=SC2034 # lab.bash reads DAEMON_OPTIONS
# A class uses smarterSSH, the name and a host file on eight equal hosts. node3 refuses everyone, so only it has no users.
DAEMON_OPTIONS=(--interval 2)
start_network 0 0 0 0 0 0 0 0
start_sshd 3 -o 'DenyUsers=*'
for host in {4..10}; do echo UID=5000 >"$LAB_DIR/$host/run/systemd/sessions/1"; done
eventually has_hosts 7 --where 'users == 1'

start_named
mkdir /tmp/knot
cp /tmp/named/zone /tmp/knot/lab.test.db
(umask 077 && /usr/sbin/keymgr -t peermon-key hmac-sha256 >/tmp/knot/peermon.key)
printf '%s\n' server: '  rundir: /tmp/knot' '  listen: 127.0.0.1@5300' database: '  storage: /tmp/knot' >/tmp/knot/knot.conf
sed -E 's,/(etc|var/lib)/knot,/tmp/knot,; s/cs.example.edu/lab.test/' "$SOURCE/packaging/dns/knot.conf" >>/tmp/knot/knot.conf
/usr/sbin/knotd -c /tmp/knot/knot.conf &>"$LAB_DIR/knot.log" &

# log_in STUDENT: without pending work, these logins are as if minutes apart.
log_in() { smarterSSH --no-pending --seed "$1" -T <<<hostname; }

# Each student starts without a last host, and succeeds by the second attempt.
refused=0
for student in {1..36}; do
    rm -f ~/.local/state/peermon/last-host
    if ! log_in "$student"; then
        refused=$((refused + 1))
        log_in "$student"
    fi
done
echo "$refused of 36 first attempts were refused" >"$LAB_DIR/class.log"

# reaches_three_hosts PORT: adds one login by the name. dig stands in for a client that keeps the server's order.
reaches_three_hosts() {
    ssh "$(dig @127.0.0.1 -p "$1" +short peermon.lab.test | head -n 1)" hostname >>"reached$1"
    [ "$(sort -u "reached$1" | wc -l)" -ge 3 ]
}
# The name has four of the eight hosts, including node3.
eventually peermon dns-update --zone lab.test --strict
eventually reaches_three_hosts 53
eventually peermon dns-update --zone lab.test --strict --server 127.0.0.1:5300 --key-file /tmp/knot/peermon.key
eventually reaches_three_hosts 5300

# The manual's first step finds the refusal, which keeps node3 out of the host file.
exits 5 node3 peermon ssh-config prepare
peermon mpigen -n 7 -s 1 --strict hosts
ranks=$(timeout 120 mpirun.openmpi --allow-run-as-root --bind-to none --hostfile hosts hostname)
same "$(sort -V <<<"$ranks")" "$(printf 'node%s\n' {4..10})"

# A fair share is 4.5. Chance exceeds this limit in about one run of 4,000.
[ $refused -le 12 ]
