# shellcheck shell=bash
# One function for each test in mod.rs.

# warns TEXT COMMAND...: the job succeeds, with one warning.
warns() {
    exits 0 "$1" on 2 peermon run -- "${@:2}"
    same "$(grep -c warning "$LAB_DIR/stderr.log")" 1
}

# is_rejected TEXT COMMAND...
is_rejected() {
    exits 125 "$1" on 2 peermon run -- "${@:2}"
    omits warning cat "$LAB_DIR/stderr.log"
}

is_quiet() {
    exits 0 '' on 2 peermon run -- "$@"
    same "$(sed -n /warning/p "$LAB_DIR/stderr.log")" ''
}

# unshare_directory DIRECTORY: gives host 3 its own copy, which is DIRECTORY.3 here.
unshare_directory() {
    chown -hR ada "$1"
    cp -a "$1" "$1.3"
    on 3 mount --bind "$1.3" "$1"
}

other_interpreter_is_reported() {
    start_ada_network 0
    mkdir -p /tmp/python /tmp/venv/bin
    ln -s /usr/bin/python3 /tmp/python/
    ln -s /tmp/python/python3 /tmp/venv/bin/
    unshare_directory /tmp/python
    PATH=/tmp/venv/bin:/tmp/bin:/usr/bin:$PATH
    echo '#!/usr/bin/env -S python3 -u' >x.py
    chmod +x x.py
    is_quiet python3 x.py

    rm /tmp/python.3/python3
    local difference='python3 is /usr/bin/python3 on this host, but /tmp/venv/bin/python3 on'
    exits 125 "$difference" submit -- python3 x.py
    is_rejected "$difference" python3 x.py
    is_rejected "$difference" ./x.py
    is_rejected "$difference" env A=1 timeout 60 python3 x.py
    is_rejected "$difference" bash -e -o pipefail -c 'A=1 exec python3 x.py'
    # An earlier command could activate an environment.
    warns "$difference" sh -c 'true;python3 x.py | cat'
    is_quiet echo python3
    is_quiet timeout 60 echo python3
    is_quiet sh -c 'echo python3'
    is_rejected "$difference" setsid -w python3 x.py
    is_quiet bash -lc 'python3 x.py'

    install -o ada /usr/bin/bash /tmp/python/
    PATH=/tmp/python:$PATH is_quiet bash -c hostname

    ln -s /usr/bin/true /tmp/python.3/python3
    warns 'python3 resolves to /usr/bin/true' python3 x.py
}

other_script_is_reported() {
    start_ada_network 0
    mkdir /tmp/code
    echo 'print(1)' | tee /tmp/code/data >'/tmp/code/my fit.py'
    cp /usr/bin/true /tmp/code/solver
    unshare_directory /tmp/code
    touch -d yesterday /tmp/code.3/*
    echo other >/tmp/code.3/data
    is_quiet python3 '/tmp/code/my fit.py' /tmp/code/data
    is_quiet /tmp/code/solver /tmp/code/data

    echo 'print(2)' >'/tmp/code.3/my fit.py'
    cp /usr/bin/echo /tmp/code.3/solver
    is_rejected 'my fit.py differs' python3 -u '/tmp/code/my fit.py'
    is_rejected 'my fit.py differs' python3 -W ignore '/tmp/code/my fit.py'
    is_rejected 'my fit.py differs' md5sum '/tmp/code/my fit.py'
    is_rejected 'my fit.py differs' python3 -um tokenize '/tmp/code/my fit.py'
    is_rejected 'my fit.py differs' true '--config=/tmp/code/my fit.py'
    is_rejected 'my fit.py differs' sh -c 'cd /tmp/code && python3 "my fit.py"'
    is_rejected 'my fit.py differs' echo 'python3 "/tmp/code/my fit.py" {}'
    is_rejected 'data differs' perl -Mautodie /tmp/code/data
    is_quiet perl -lane print /tmp/code/data
    is_quiet python3 -uc pass /tmp/code/data
    warns 'solver differs' /tmp/code/solver

    mkdir /tmp/code{,.3}/sub
    echo 'print(1)' | install -o ada /dev/stdin '/tmp/code/sub/my fit.py'
    cp -a '/tmp/code/sub/my fit.py' /tmp/code.3/sub
    is_rejected 'my fit.py differs' env -C /tmp/code python3 'my fit.py'
    is_rejected 'my fit.py differs' nice env -u A --chdir=/tmp/code python3 'my fit.py'
    (cd /tmp/code && is_rejected 'my fit.py differs' sh -c '(cd sub && true); python3 "my fit.py"')
    (cd /tmp/code && is_quiet env -C sub python3 'my fit.py')

    printf '#!/bin/sh\necho new\n' | install -o ada /dev/stdin /tmp/code/launch
    printf '#!/bin/sh\necho old\n' | install -o ada /dev/stdin /tmp/code.3/launch
    is_rejected 'launch differs' /tmp/code/launch
    is_rejected 'launch differs' sh -c 'true; setsid /tmp/code/launch'
    PATH=$PATH:/tmp/code warns 'launch differs' launch
    on 2 peermon wait "$(submit --log saved.log -- /tmp/code/launch)"
    same "$(<saved.log)" new
    rm /tmp/code/launch
    on 2 peermon wait "$(submit --log remote.log -- /tmp/code/launch)"
    same "$(<remote.log)" old

    # A patched system program, also through the user's own link.
    on 3 mount --bind /usr/bin/true /usr/bin/factor
    ln -s /usr/bin/factor .
    is_quiet factor 6
    is_quiet ./factor 6
}

# Only host 6 has the current script. It is neither among the best nor among the worst.
one_current_host_is_found() {
    local host id
    start_ada_network 0 0 0 0 0 0 0
    install -d -o ada /tmp/code /tmp/old
    echo 'print("new")' | install -o ada /dev/stdin /tmp/code/fit.py
    echo 'print("old")' | install -o ada /dev/stdin /tmp/old/fit.py
    for host in 3 4 5 7 8 9; do on $host mount --bind /tmp/old /tmp/code; done
    set_load 6 1
    for host in 4 5 7 8 9; do set_load $host 3; done
    eventually has_hosts 5 --where 'load > 2'

    same "$(on 2 peermon run -- python3 /tmp/code/fit.py)" new
    id=$(submit -- python3 /tmp/code/fit.py)
    ends_with 0 "$id"
    same "$(<"peermon-$id.out")" new
}

outdated_script_delays_no_other_job() {
    local outdated other
    start_ada_network 1
    mkdir /tmp/code
    echo 'print("new")' | tee /tmp/code/fit.py >/tmp/code/other.py
    unshare_directory /tmp/code
    eventually has_started "$(submit --gpu 1 -- ./job)"
    outdated=$(submit --gpu 1 -- python3 /tmp/code/fit.py)
    other=$(submit --gpu 1 -- python3 /tmp/code/other.py)
    echo 'print("old")' >/tmp/code.3/fit.py
    touch finish

    ends_with 0 "$other"
    eventually grep -q "$outdated.*fit.py differs" "$RECORDS/queue/node2/log"
    same "$(sed -n "/$other.*differs/p" "$RECORDS/queue/node2/log")" ''
    cp /tmp/code/fit.py /tmp/code.3
    ends_with 0 "$outdated"
    same "$(<"peermon-$outdated.out")" new
}

submitted_and_current_versions_are_accepted() {
    local edited copied
    start_ada_network 1
    mkdir /tmp/code
    echo 'print("submitted")' | tee /tmp/code/edited.py >/tmp/code/copied.py
    unshare_directory /tmp/code
    eventually has_started "$(submit --gpu 1 -- ./job)"
    edited=$(submit --gpu 1 -- python3 /tmp/code/edited.py)
    copied=$(submit --gpu 1 -- python3 /tmp/code/copied.py)

    echo 'print("current")' | tee /tmp/code/edited.py /tmp/code/copied.py >/tmp/code.3/copied.py
    exits 125 'edited.py differs' submit --gpu 1 -- python3 /tmp/code/edited.py
    touch finish
    ends_with 0 "$edited"
    ends_with 0 "$copied"
    same "$(cat "peermon-$edited.out" "peermon-$copied.out")" $'submitted\ncurrent'
}

# generated_sweep COUNT: a loop rewrites one script, and each job must print its own values. Every tenth fails once.
generated_sweep() {
    local number
    install -d -o ada code
    for number in $(seq "$1"); do
        install -o ada -m 600 /dev/stdin code/job.sh <<END
cd "\$(dirname "\${BASH_SOURCE[0]}")"
echo $number \$SEED \$(umask) \${PWD##*/}
(($number % 10)) || [ -e ../repaired ]
END
        (umask 077 && SEED=$number submit --name sweep --cpus 1 --log "out.$number" -- bash code/job.sh)
    done
    exits 1 '' on 2 peermon wait sweep

    touch repaired
    exits 1 'nothing was rerun' on 2 peermon rerun sweep --failed
    same "$(on 2 peermon rerun sweep --failed --script saved | wc -l)" $(($1 / 10))
    on 2 peermon wait sweep
    for number in $(seq "$1"); do
        same "$(uniq -c "out.$number" | xargs)" "$((number % 10 ? 1 : 2)) $number $number 0077 code"
    done

    create_account bob 2001
    exits 1 'Permission denied' setpriv --reuid 2001 cat out.1
}

sweep_with_shared_home() {
    start_ada_network 0 0
    generated_sweep "$1"
}

sweep_without_names() {
    PRIVATE_HOMES='3 4' start_ada_network 0 0
    echo '127.0.0.1 localhost' >"$LAB_DIR/2/hosts"
    echo 'hosts: files' >"$LAB_DIR/nsswitch.conf"
    on 2 mount --bind "$LAB_DIR/nsswitch.conf" /etc/nsswitch.conf
    generated_sweep "$1"
}

gpu_intruder_is_reported() {
    start_lab 1
    local kfd=$LAB_DIR/3/sysfs/class/kfd/kfd
    mkdir -p "$LAB_DIR/3/sysfs/class/drm/card0/device/drm/renderD128" "$kfd/proc" "$kfd/topology/nodes/0"
    echo 'drm_render_minor 128' >"$kfd/topology/nodes/0/properties"
    echo 10 >"$kfd/topology/nodes/0/gpu_id"
    # compute PID UID
    compute() { install -d -o "$2" "$LAB_DIR/3/$1" "$kfd/proc/$1" && echo 4096 >"$kfd/proc/$1/vram_10"; }

    # The job's own container is outside the job, and has another user too.
    cp /usr/bin/sleep docker
    peermon run --gpu 1 -- ./docker 300 2>job.err &
    eventually pgrep -x docker
    unshare --pid --fork --setuid 61001 sleep 300 &
    eventually pgrep -P $!
    compute "$(pgrep -P $!)" 61001

    # An MPS server works for the job.
    cp /usr/bin/sleep /tmp/nvidia-cuda-mps-server
    setpriv --reuid 61003 /tmp/nvidia-cuda-mps-server 300 &
    eventually pgrep -x nvidia-cuda-mps
    compute $! 61003

    # A process that has ended is still listed.
    setpriv --reuid 61004 sh -c 'sleep 1 & exec sleep 300' &
    eventually pgrep -P $! --runstates Z
    compute "$(pgrep -P $!)" 61004

    setpriv --reuid 61002 sleep 300 &
    eventually pgrep -u 61002 -x sleep
    compute $! 61002
    eventually grep -q "process $! (sleep) of user 61002 computes on a GPU that this job has reserved" job.err
    same "$(grep -c warning job.err)" 1
}

killed_control_master_is_named() {
    start_lab 0
    share_connections no
    ssh -N node3 &
    local login=$!
    eventually ssh -O check node3

    exits 255 'another ssh login (ControlMaster)' peermon run -- sh -c 'touch shared; exec sleep 300' &
    local shared=$!
    peermon run -o ControlPath=none -- sh -c 'touch own; until [ -e finish ]; do sleep 0.1; done' &
    eventually test -e shared -a -e own
    kill -KILL $login
    wait $shared
    touch finish
    wait $!
}
