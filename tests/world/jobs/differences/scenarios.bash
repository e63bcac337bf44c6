# shellcheck shell=bash
# One function for each test in mod.rs.

# warns TEXT COMMAND...: the job succeeds, with one warning.
warns() {
    exits 0 "$1" on 2 peermon run -- "${@:2}"
    same "$(grep -c warning "$LAB_DIR/stderr.log")" 1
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
    local warning='python3 is /usr/bin/python3 on this host, but /tmp/venv/bin/python3 on'
    warns "$warning" python3 x.py
    warns "$warning" ./x.py
    warns "$warning" env A=1 timeout 60 python3 x.py
    warns "$warning" sh -c 'true;python3 x.py | cat'
    warns "$warning" bash -e -o pipefail -c 'A=1 exec python3 x.py'
    is_quiet echo python3
    is_quiet timeout 60 echo python3
    is_quiet sh -c 'echo python3'
    exits 0 "$warning" submit --log detached.log -- python3 x.py >id
    on 2 peermon wait "$(<id)"
    same "$(grep -c "$warning" detached.log)" 1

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
    warns 'my fit.py differs' python3 -u '/tmp/code/my fit.py'
    warns 'solver differs' /tmp/code/solver

    # A patched system program, also through the user's own link.
    on 3 mount --bind /usr/bin/true /usr/bin/factor
    ln -s /usr/bin/factor .
    is_quiet factor 6
    is_quiet ./factor 6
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
