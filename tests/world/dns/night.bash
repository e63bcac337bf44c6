# shellcheck shell=bash disable=SC2034 # lab.bash reads DAEMON_OPTIONS
# Both workers shut down for the night. The next day, the only one that starts crashes.
DAEMON_OPTIONS=(--interval 0.5)
start_network 0 0
start_named
update=(peermon dns-update --zone lab.test --n 2)
eventually "${update[@]}" --strict
history_has_workers() { [ "$(peermon query --at 0s | grep -c 'node[34] .*up ')" = 2 ]; }
eventually history_has_workers

stop_daemon 3
stop_daemon 4
eventually has_hosts 0

# Gossip forgets a host after 60 intervals.
for _ in {1..20}; do
    same "$("${update[@]}" 2>&1)" ''
    sleep 2
done
same "$(dig +short peermon.lab.test | sort | xargs)" "$NET.3 $NET.4"

start_daemon 3
eventually has_hosts 1
stop_daemon 3 KILL
eventually exits 4 'no host is eligible' "${update[@]}"
