# shellcheck shell=bash
# A server with BIND and the shipped units, in the container of teaching_lab/lab.bash, and six desktops in each of two subnets.
# This script's machine is the router, and the students' client. Each login records a session, as logind would.
FAR_NET=10.9.2
DESKTOPS=({11..22})
SERVER_ROOT=$LAB_DIR/server/root

add_desktop() {
    local net=$NET bridge=br0
    if (($1 % 2)); then net=$FAR_NET bridge=br1; fi
    create_proc "$1"
    mkdir -p "$LAB_DIR/$1/run/systemd/sessions"
    create_namespaces "$1" "node$1"
    connect_host "$1" eth0 "$net.$1" switch $bridge
    run_on "$1" ip route add default via "$net.254"
    add_sshd "$1"
    echo "* $(host_key "$1")" >>~/.ssh/known_hosts
    spawn_daemon "$1" /mnt/peermon --no-tcp --client-port "$1" --key-file ~/gossip.key
}

install_on_server() {
    install /mnt/peermon "$SERVER_ROOT/usr/bin"
    cp "$SOURCE"/packaging/systemd/peermon* "$SERVER_ROOT/usr/lib/systemd/system"
    cp "$SOURCE"/packaging/sysusers.d/* "$SERVER_ROOT/usr/lib/sysusers.d"
    on server systemd-sysusers
    mkdir "$SERVER_ROOT/etc/peermon"
    on server install -g peermon -m 640 /dev/stdin /etc/peermon/gossip.key < <(cat ~/gossip.key)
    on server install -o peermon-dns -m 600 /etc/bind/peermon.key /etc/peermon/dns.key
    printf '%s\n' '[host]' 'collector = true' '[dns]' 'zone = "cs.example.edu"' 'key_file = "/etc/peermon/dns.key"' \
        >"$SERVER_ROOT/etc/peermon/peermon.toml"
    on server ip route add default via "$NET.254"
    on server systemctl daemon-reload
    on server systemctl start peermon
}

knows_all_desktops() { [ "$(on server peermon query --output csv --fields name | grep -c ^node)" = 12 ]; }
addresses() { dig +short "@$NET.1" peermon.cs.example.edu; }
journal() { on server journalctl --quiet --output cat --unit peermon-dns.service "$@"; }
journal_has() { journal "${@:2}" | grep -q "$1"; }

# has_six_except ADDRESSES
has_six_except() { [ "$(addresses | grep -cvxF "$1")" = 6 ] && [ "$(addresses | wc -l)" = 6 ]; }

# log_in STUDENT ADDRESS
log_in() {
    # shellcheck disable=SC2029 # the command is built here
    ssh "$2" "cd $LAB_DIR/\$(hostname | tr -dc 0-9)/run/systemd && echo UID=$((5000 + $1)) >$1 && mv $1 sessions"
}

create_lab server
add_address switch br0 "$NET.254"
create_bridge switch br1 "$FAR_NET.254"
echo 1 >/proc/sys/net/ipv4/ip_forward
set_up_root
/mnt/peermon keygen ~/gossip.key
write_seeds ~ 10.9 "$NET.1"
install_on_server
for desktop in "${DESKTOPS[@]}"; do add_desktop "$desktop"; done
eventually knows_all_desktops

on server systemctl start peermon-dns.timer
eventually has_six_except none
omits 'other networks' journal
dig +noall +answer "@$NET.1" peermon.cs.example.edu | awk '$2 != 5 { exit 1 }'

# A class arrives between two updates, and the name moves to the other half of the lab.
first_half=$(addresses)
logins=()
for address in $first_half $first_half; do
    log_in ${#logins[@]} "$address" &
    logins+=($!)
done
for login in "${logins[@]}"; do wait "$login"; done
echo "$SECONDS s: the class has logged in"
eventually has_six_except "$first_half"

victim=$(addresses | head -n 1)
echo "$SECONDS s: the name has moved; $victim loses power"
ip link set "cable${victim##*.}" nomaster
stop_daemon "${victim##*.}" KILL
eventually has_six_except "$victim"
echo "$SECONDS s: the name has dropped it"
eventually journal_has "removed.* $victim (node${victim##*.}: "

omits 'peermon DNS update' journal
on server systemctl stop named
eventually journal_has 'no answer from' --priority err

# The drop-in of docs/dns.md, with a zone that accepts only BIND's session key.
sed -i 's/update-policy {.*/update-policy local;/' "$SERVER_ROOT/etc/bind/named.conf"
awk -v RS='```' '/^ini/' "$SOURCE/docs/dns.md" | tail -n +2 |
    install -D -m 644 /dev/stdin "$SERVER_ROOT/etc/systemd/system/peermon-dns.service.d/override.conf"
on server systemctl daemon-reload
on server systemctl start named
eventually on server sh -c 'printf "%s\n" "update delete peermon.cs.example.edu" send | nsupdate -l'
eventually has_six_except "$victim"
journal --output short
