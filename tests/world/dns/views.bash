# shellcheck shell=bash
# BIND on host 1 gives the lab one view, and all other clients another. Those include 127.0.0.1.
start_network 0 0
eventually has_hosts 2
ZONE='zone "lab.test" { type primary; file "FILE"; allow-update { any; }; };'

# serve LISTEN_ADDRESS LAB_ZONE: starts BIND with new zones.
serve() {
    local dir
    if [ -n "${named:-}" ]; then
        kill "$named"
        eventually ended "$named"
    fi

    dir=$(mktemp -d)
    printf '%s\n' '@ 30 SOA ns root 1 60 60 60 1' '@ 30 NS ns' "ns 30 A $NET.1" | tee "$dir/lab" >"$dir/outside"
    cat >"$dir/named.conf" <<END
options { directory "$dir"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no;
    listen-on { $1; }; };
controls { };
view outside { match-clients { !$NET.0/24; any; }; ${ZONE/FILE/outside} };
view lab { match-clients { any; }; $2 };
END
    /usr/sbin/named -g -n 1 -c "$dir/named.conf" 2>"$dir/log" &
    named=$!
    eventually grep -q 'running$' "$dir/log"
}

update() { peermon dns-update --zone lab.test --n 2 "$@"; }
published() { on 3 dig +short "@$NET.1" peermon.lab.test | sort | xargs; }
outside() { dig +noall +answer @127.0.0.1 peermon.lab.test | xargs; }

wrong_view() {
    serve any "${ZONE/FILE/lab}"
    for _ in 1 2; do exits 2 "hint: pass --server $NET.1," update; done
    same "$(published)$(outside)" ''

    # Earlier records return with their TTL.
    printf '%s\n' 'server 127.0.0.1' "update add peermon.lab.test 20 A $NET.3" send | nsupdate
    exits 2 'was undone' update
    same "$(outside)" "peermon.lab.test. 20 IN A $NET.3"

    exits 0 added update --server "$NET.1"
    same "$(published)" "$NET.3 $NET.4"
    exits 0 added update --name other --server 127.0.0.1
}

harmless_views() {
    serve any 'zone "lab.test" { in-view outside; };'
    exits 0 added update
    same "$(published)" "$NET.3 $NET.4"

    # Two updaters disagree about the hosts. One may lose twice, but neither may blame the views.
    for _ in {1..10}; do
        update --exclude node3 2>>"$LAB_DIR/updaters.log" &
        XDG_RUNTIME_DIR=$(mktemp -d) update --exclude node4 2>>"$LAB_DIR/updaters.log" || true
        wait $! || true
    done
    grep -q added "$LAB_DIR/updaters.log"
    omits 'another view' cat "$LAB_DIR/updaters.log"

    serve 127.0.0.1 "${ZONE/FILE/lab}"
    exits 0 added update
}
