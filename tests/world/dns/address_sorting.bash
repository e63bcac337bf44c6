# shellcheck shell=bash
# glibc sorts the published addresses for a client on their subnet. With one address, its logins follow the load again.
start_network 0 0
add_address 1 eth1 fd00::1/64
start_named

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
