# shellcheck shell=bash
# Two hosts prefer temporary IPv6 addresses, and still have one from an old prefix. All of those are lower than the stable one.
STABLE=2001:db8:1:0:ffff:ffff:ffff
set_up_root
link_commands peermon
set_etc_hosts "$NET.1 node1" "$NET.2 node2"
for host in 1 2; do
    create_proc $host
    create_host $host
    on $host sh -ec "cd /proc/sys/net/ipv6/conf/eth$host; echo 0 >accept_dad; echo 2 >use_tempaddr"
    on $host ip address add "$STABLE:$host/64" dev eth$host nodad mngtmpaddr
    on $host ip address add "2001:db8::$host/64" dev eth$host nodad valid_lft 3600 preferred_lft 0
    on $host ip address show temporary | grep -q 2001:db8:1:
done
start_named

publishes_stable_addresses() {
    peermon dns-update --zone lab.test &&
        [ "$(dig +short peermon.lab.test AAAA | sort | xargs)" = "$STABLE:1 $STABLE:2" ]
}

# Over IPv4 the stable address is a secondary one. Over IPv6 it must also replace the kernel's source address.
for seed in "$NET.2" "[$STABLE:2]"; do
    write_seeds ~ interfaces "$seed:1288"
    for host in 1 2; do
        spawn_daemon $host peermon --no-tcp --client-port $host --interval 1
        eventually on $host peermon query --self
    done
    eventually publishes_stable_addresses
    printf '%s\n' 'server 127.0.0.1' 'update delete peermon.lab.test' send | nsupdate
    for host in 1 2; do stop_daemon $host; done
done
