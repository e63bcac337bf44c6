# shellcheck shell=bash

# start_named: serves lab.test on host 1, and makes it the resolver there.
start_named() {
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
}
