# shellcheck shell=bash
# A firewall drops the queries for the zone's NS records.
start_network 0 0
start_named
eventually peermon dns-update --zone lab.test --name first --n 2 --strict

# The record type follows the UDP header (8 bytes), the DNS header (12) and the name lab.test (10).
/usr/sbin/nft -f - <<'END'
table inet firewall { chain input { type filter hook input priority 0; udp dport 53 @th,240,16 2 drop; }; }
END
exits 0 "could not check the zone's name servers" peermon dns-update --zone lab.test --n 2
same "$(dig +short peermon.lab.test | sort | xargs)" "$NET.3 $NET.4"
