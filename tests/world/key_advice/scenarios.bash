# shellcheck shell=bash
# A system installation that updates DNS from cron. Its administrator, ada, uses sudo.
KEY=/etc/peermon/gossip.key
DNS_KEY=/etc/peermon/dns.key
OUTPUT=$LAB_DIR/output.log
INSTALL="sudo env PEERMON_BINARY=/mnt/peermon sh '/mnt/the source/install.sh'"
TIMER='sudo -u peermon-dns peermon dns-update'

as_ada() { HOME=/nonexistent setpriv --reuid ada --regid ada --clear-groups sh -c "$1" &>"$OUTPUT"; }

# damage FILE OWNER MODE
damage() { chown "$2:root" "$1" && chmod "$3" "$1"; }

# obey COMMAND PROGRAM [FILE]: runs the line that COMMAND suggests, from `sudo PROGRAM` up to the next alternative.
obey() {
    local advice
    as_ada "$1" || true
    advice=$(grep -o -m 1 "sudo $2 [^;]*" "$OUTPUT")
    as_ada "${advice/FILE/${3:-}}"
}

keys_are_as_installed() {
    same "$(stat -c %U:%G:%a $KEY) $(stat -c %U:%a $DNS_KEY)" 'root:peermon:640 peermon-dns:600'
    cmp $KEY /tmp/gossip.key
}

everything_works() {
    as_ada 'sudo service peermon restart'
    eventually as_ada 'peermon query'
    peermon status --json | grep -q '"keyed":true'

    printf '%s\n' 'server 127.0.0.1' 'zone lab.test' 'update delete peermon.lab.test' send | nsupdate -k /tmp/dns.key
    as_ada 'sudo peermon dns-update --dry-run'
    as_ada "$TIMER"
    same "$(dig +short @127.0.0.1 peermon.lab.test)" 10.9.8.7

    peermon invite >/tmp/code 2>"$LAB_DIR/invite.log" &
    eventually test -s /tmp/code
    kill $!

    as_ada "$INSTALL"
    as_ada 'sudo peermon doctor' || true
    grep -q '^ *ok  *files' "$OUTPUT"
}

# The README's line, with its setting for the key, in the environment of root's crontab. cron mails any output.
readme_line_in_crontab() {
    local readme='/mnt/the source/README.md' job
    job=$(grep -o '/usr/bin/peermon dns-update .*--cron' "$readme" | sed s/cs.example.edu/lab.test/)
    job=(env -i HOME=/root PATH=/usr/bin:/bin sh -c "$job")
    as_ada "$INSTALL --links"
    eventually as_ada 'peermon query'

    sed -i /dns.key/d /etc/peermon/peermon.toml
    "${job[@]}" 2>&1 | grep -q REFUSED

    as_ada "$(grep -o 'sudo peermon settings set dns[^`]*' "$readme")"
    same "$("${job[@]}" 2>&1)" ''
    same "$(dig +short @127.0.0.1 peermon.lab.test)" 10.9.8.7
}

cron_job_of_root() {
    damage $DNS_KEY root 600
    sed -i 's/\* peermon-dns /* root /' /etc/cron.d/peermon-dns
    as_ada 'sudo peermon doctor' || true
    grep -q '^ *ok  *files' "$OUTPUT"
}

missing_keys() {
    for command in 'daemon --check' doctor invite; do
        rm $KEY
        obey "sudo peermon $command" install /tmp/gossip.key
        keys_are_as_installed
    done
    for command in "$TIMER" 'sudo peermon dns-update' 'sudo peermon doctor'; do
        rm $DNS_KEY
        obey "$command" install /tmp/dns.key
        keys_are_as_installed
    done
    everything_works
}

# check_repairs FILE OWNER MODE COMMAND...: each command's advice undoes the damage.
check_repairs() {
    for command in "${@:4}"; do
        damage "$1" "$2" "$3"
        obey "$command" chown
        keys_are_as_installed
    done
}

unreadable_keys() {
    check_repairs $KEY root 600 'sudo peermon '{'daemon --check',doctor}
    check_repairs $DNS_KEY root 600 "$TIMER" 'sudo peermon doctor'
    everything_works
}

# insecure_keys OWNER MODE
insecure_keys() {
    check_repairs $KEY "$@" 'sudo peermon '{'daemon --check',doctor,invite} "$INSTALL"
    check_repairs $DNS_KEY "$@" "$TIMER" 'sudo peermon '{dns-update,doctor}
    everything_works
}

# start_named [OPTION...]
start_named() {
    named -g -n 1 -c /tmp/named.conf "$@" &>"$LAB_DIR/named.log" &
    named_pid=$!
    eventually grep -q 'running$' "$LAB_DIR/named.log"
}

# make_copy COMMAND: runs the command line with which COMMAND suggests a copy of the key.
make_copy() {
    local advice
    as_ada "$1" || true
    advice=$(grep -o -m 1 'private copy: [^;]*' "$OUTPUT")
    as_ada "${advice#*: }"
}

key_of_name_server() {
    local key=/tmp/bind/peermon.key
    install -D -g bind -m 640 /tmp/dns.key $key
    install -d -o ada /tmp/ada
    eventually as_ada 'peermon query'

    make_copy "HOME=/tmp/ada peermon dns-update --key-file $key"
    as_ada 'HOME=/tmp/ada peermon dns-update --key-file /tmp/ada/.config/peermon/dns.key'
    make_copy "sudo peermon dns-update --key-file $key"
    as_ada 'sudo peermon dns-update --key-file /etc/peermon/dns2.key'
    keys_are_as_installed

    for command in "$TIMER" 'sudo peermon '{dns-update,doctor} "$TIMER --key-file $key"; do
        rm $DNS_KEY
        [[ $command == *--key-file* ]] || peermon settings set dns.key_file $key
        make_copy "$command"
        peermon settings set dns.key_file $DNS_KEY
        keys_are_as_installed
    done
    same "$(stat -c %U:%G:%a $key)" root:bind:640

    kill "$named_pid"
    eventually ended "$named_pid"
    sed -i "/^key /,/^};/c include \"$key\";" /tmp/named.conf
    rm "$LAB_DIR/named.log"
    chown bind /tmp/zone*
    start_named -u bind
    everything_works
}

own_key_of_user() {
    install -o ada -m 644 /tmp/dns.key /tmp/own.key
    eventually as_ada 'peermon query'
    if as_ada 'peermon dns-update --key-file /tmp/own.key'; then return 1; fi
    as_ada "$(sed -n 's/^hint: \(chmod 600 \)/\1/p' "$OUTPUT")"
    as_ada 'peermon dns-update --key-file /tmp/own.key'

    # She has moved this one into BIND's directory.
    install -D -o ada -g bind -m 640 /tmp/dns.key /tmp/bind/moved.key
    if as_ada 'HOME=/tmp/ada peermon dns-update --key-file /tmp/bind/moved.key'; then return 1; fi
    grep -q 'private copy' "$OUTPUT"
}

name_server_key_given_to_daemon() {
    local command caution="^hint: if this is peermon's cluster key, and not a name server's"
    install -g bind -m 640 /tmp/dns.key /tmp/bind.key
    install -d -o ada /tmp/ada
    for command in 'HOME=/tmp/ada peermon daemon --user' 'sudo peermon daemon'; do
        if as_ada "$command -c -p 1300 -l 1982 --key-file /tmp/bind.key"; then return 1; fi
        if grep -q chown "$OUTPUT"; then grep -q "$caution" "$OUTPUT"; fi
    done

    # The command is right for a cluster key.
    install -m 600 $KEY /tmp/cluster.key
    command='HOME=/tmp/ada peermon daemon --user --check --key-file /tmp/cluster.key'
    if as_ada "$command"; then return 1; fi
    as_ada "$(sed -n "s/$caution, run: //p" "$OUTPUT")"
    as_ada "$command"

    install -m 644 $KEY /tmp/readable.key
    if as_ada 'sudo env HOME=/tmp/root peermon daemon --user --check --key-file /tmp/readable.key'; then return 1; fi
    grep -qx 'hint: sudo chmod 600 /tmp/readable.key' "$OUTPUT"
}

key_of_system_daemon() {
    install -d -o ada /tmp/ada
    make_copy "HOME=/tmp/ada peermon daemon --user --check --key-file $KEY"
    as_ada 'HOME=/tmp/ada peermon daemon --user --check --key-file /tmp/ada/.config/peermon/gossip.key'
    keys_are_as_installed
}

ordinary_user() {
    eventually as_ada 'peermon query'
    for command in 'peermon dns-update --dry-run' "peermon keygen --check $KEY"; do
        if as_ada "$command"; then return 1; fi
        grep -q 'with sudo' "$OUTPUT"
        as_ada "sudo $command"
    done

    # With a peer, the empty seed list is a problem.
    create_namespaces peer peer
    ip link del lan0
    create_bridge box lan 10.9.8.7
    connect_host peer eth0 10.9.8.8 box lan
    echo 10.9.8.7 >/tmp/seeds
    run_on peer peermon daemon -l 1982 -f /tmp/seeds &>"$LAB_DIR/peer.log" &
    eventually as_ada 'peermon doctor | grep -o "echo HOST.*"'
    as_ada "$(sed s/HOST/10.9.8.8/ "$OUTPUT")"
    grep -qx 10.9.8.8 /etc/peermon/machines.txt
}

mkdir -p "$LAB_DIR" /etc/cron.d
cd /tmp || exit
set_etc_hosts '127.0.0.1 localhost box'
useradd --user-group ada
echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada
as_ada "$INSTALL --new-key --interval 1"
cp $KEY /tmp/gossip.key

tsig-keygen -a hmac-sha256 peermon-key >/tmp/dns.key
printf '%s\n' '@ 30 SOA ns root 1 60 60 60 1' '@ 30 NS ns' 'ns 30 A 127.0.0.1' >/tmp/zone
cat /tmp/dns.key - >/tmp/named.conf <<'END'
options { directory "/tmp"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; };
controls { };
zone "lab.test" { type primary; file "zone"; allow-update { key peermon-key; }; };
END
start_named

peermon settings set dns.zone lab.test
peermon settings set dns.key_file $DNS_KEY
install -o peermon-dns -m 600 /tmp/dns.key $DNS_KEY
cp /usr/local/share/peermon/examples/peermon-dns /etc/cron.d
