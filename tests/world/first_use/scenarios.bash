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
    [ $status = "$1" ]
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
    stdout_has "^peermon.cs.example.edu. 30 IN A $1 ; box$"
    stderr_has 'not check'
    exits 4 "${dns_update[@]}" || exits 7 "${dns_update[@]}"

    exits 0 peermon query
    [ ! -s "$LAB_DIR/stderr.log" ]
    exits 0 smarterSSH -- id -un
    stdout_has "^$user$"
    exits 0 sh -c 'peermon doctor | grep sshd'
    stdout_has 'none is needed'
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
    grep -q "private daemon.*$config/gossip.key" "$LAB_DIR/daemon.log"
    [ "$(stat -c %U:%a "$config/gossip.key")" = "$user:600" ]
    [ ! -e /etc/peermon ]

    local command advice='this host is a collector.*without -c.*peermon invite'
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
    exits 2 peermon daemon -p 1288 -c
    stderr_has "your private daemon is already running (process $(<.local/state/peermon/box/1981.pid),"
    [ ! -e "$config/gossip.key" ]

    follow_hint
    exits 4 peermon query
    stderr_has '1 collector'
    exits 2 peermon daemon -p 1288 -c
    stderr_has 'a collector already'

    user=bob exits 2 peermon daemon -p 1288 -c
    stderr_has "user $user is using client port 1981"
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
    exits 1 env HOME=/proc/none peermon daemon
    stderr_has "cannot create the private daemon's key"

    exits 0 peermon settings set gossip.require_key true
    exits 2 peermon daemon
    exits 0 peermon settings set gossip.require_key false
    exits 0 peermon daemon --detach
    [ -z "$(find . -name '*.key')" ]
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
