# shellcheck shell=bash
# glibc sorts the published addresses for a client on their subnet. With one address, its logins follow the load again.
start_network 0 0
add_address 1 eth1 fd00::1/64

mkdir -m 777 /tmp/named
printf '%s\n' '@ 30 SOA ns root 1 60 60 60 1' '@ 30 NS ns' "ns 30 A $NET.1" >/tmp/named/zone
cat >/tmp/named/named.conf <<'END'
options { directory "/tmp/named"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; };
controls { };
zone "lab.test" { type primary; file "zone"; allow-update { 127.0.0.1; }; };
END
/usr/sbin/named -g -n 1 -c /tmp/named/named.conf 2>"$LAB_DIR/named.log" &
echo 'nameserver 127.0.0.1' >/tmp/resolv.conf
mount --bind /tmp/resolv.conf /etc/resolv.conf

# first_addresses COMMAND...: those that come first in any of 30 answers.
first_addresses() { for _ in {1..30}; do "$@" peermon.lab.test | awk 'NR == 1 { print $1 }'; done | sort -u | xargs; }

eventually peermon dns-update --zone lab.test --n 2 --strict
same "$(first_addresses dig +short)" "$NET.3 $NET.4"
same "$(first_addresses getent ahosts)" "$NET.3"

reaches() { peermon dns-update --zone lab.test --n 1 && [ "$(ssh peermon.lab.test hostname)" = "$1" ]; }
set_load 3 8
eventually reaches node4
set_load 3 0
set_load 4 8
eventually reaches node3
