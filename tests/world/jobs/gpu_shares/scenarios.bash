# shellcheck shell=bash disable=SC2016,SC2317
# The scenarios of mod.rs, built on ../amounts.bash. Ada and Bob submit on the login hosts, and host 3 has the GPUs.

# start_gpu_lab nvml|smi|kfd COUNT: each GPU has 80 GiB.
start_gpu_lab() {
    local driver=$1 count=$2
    use_system_daemons
    mkdir -m 777 /tmp/allocations
    mkdir -p "$LAB_DIR/etc"
    printf '[host]\nshare_users = true\n' >"$LAB_DIR/etc/peermon.toml"

    add_gpu() { [ "$2" != 0 ] || install_driver "$driver" "$count"; }
    start_lab "$count"
    chmod 777 .

    # allocate MIB [GPU]: holds memory until the file `finish` or `finish.JOB` exists. The default is the job's GPU.
    cat >allocate <<'END'
#!/bin/bash
echo "$1" >"/tmp/allocations/${2:-${CUDA_VISIBLE_DEVICES:-$ROCR_VISIBLE_DEVICES}}.$$"
while [[ ! -e finish && ! -e finish.$PEERMON_JOB_ID ]] && ((SECONDS < ${DURATION:-300})); do sleep 0.2; done
END
    chmod +x allocate
}

install_driver() {
    local root=$LAB_DIR/3
    # The sensor sees itself outside all containers.
    mkdir -p "$root/self/ns"
    ln -s 'pid:[4026531836]' "$root/self/ns/pid"
    [ "$1" = kfd ] || install -D -m 644 /dev/null "$root/driver/nvidia/version"

    if [ "$1" = nvml ]; then
        cc -shared -fPIC -o "$root/libnvidia-ml.so.1" /tmp/stub.c
        export LD_LIBRARY_PATH=$root NVML_STUB=$root/nvml
    elif [ "$1" = smi ]; then
        printf '%s\n' '#!/bin/sh' "cd $root/smi" \
            'case $1 in --query-gpu=*) cat gpus ;; --query-compute*) cat processes ;; -q) cat "$5" ;; esac' \
            >/mnt/stand-ins/nvidia-smi
        chmod +x /mnt/stand-ins/nvidia-smi
    fi

    python3 /tmp/driver.py "$1" "$root" "$2" &>>"$LAB_DIR/driver.log" &
    disown
    eventually test -e "$root/driver-is-ready"
    { eventually test -S /run/peermon/3.sock && on 3 peermon sense --proc-root "$root"; } &>>"$LAB_DIR/sensor.log" &
    disown
}

ada() { on 1 as ada peermon "$@" </dev/null; }
bob() { on 2 as bob peermon "$@" </dev/null; }

# shows PATTERN COMMAND...
shows() { "${@:2}" | grep -qE "$1"; }

# running COUNT: whether that many jobs of all users run.
running() { [ "$(ada jobs --all | grep -c ' running ')" = "$1" ]; }

# allocated COUNT: whether that many processes have taken memory so far.
allocated() { [ "$(find /tmp/allocations -type f | wc -l)" = "$1" ]; }

# detail HEADING COMMAND...: a line of `jobs ID`.
detail() { "${@:2}" | sed -n "s/^$1  *//p"; }

eight_shares_fill_a_gpu() {
    local user first
    first=$(ada run --detach --gpu share:8G -- ./allocate 3000)
    eventually shows '^node3 +0 .* reserved .* ada +shared, 72G left$' bob gpus
    same "$(bob query --gpu share:72G --fields name,gpus_free --output csv | tail -n 1)" node3,1
    same "$(bob gpus --free --gpu share:72G | grep -c node3) $(bob gpus --free --gpu share:73G | grep -c node3)" '2 1'

    for user in ada ada ada ada bob bob bob; do $user run --detach --gpu share:8G -- ./allocate 3000; done
    eventually allocated 8
    same "$(find /tmp/allocations -name '0.*' | wc -l)" 8
    eventually shows '^node3 +0 .* ada,bob +shared, no room, or kept for waiting jobs$' bob gpus
    shows "^$first .* 8.0 GiB of a GPU" ada jobs
    shows '"gpus":1,"gpu_share_bytes":8589934592' ada jobs --json

    # The other GPU is still whole, and nothing more fits either, also after a restart.
    bob run --detach --gpu 1 -- ./allocate 3000
    eventually allocated 9
    restart_daemon 3
    exits 125 'has room for the share' ada run --gpu share:2G --wait 12 -- true
    eventually running 9

    eventually shows '^PEAK GPU MEMORY +2.9 GiB$' ada jobs "$first"
    touch "finish.$first"
    same "$(bob run --gpu share:24G --wait 30 -- printenv CUDA_VISIBLE_DEVICES)" 0
    same "$(detail 'PEAK GPU MEMORY' ada jobs "$first")" '2.9 GiB'
    omits warning cat peermon-*.out

    exits 2 'at least 2G' ada query --gpu share:1G
    exits 125 'cannot have a share' ada run -n 2 --gpu share:8G -- true
    exits 125 'A100 (80G)' ada run --gpu share:81G -- true
}

whole_job_ends_a_sweep_of_shares() {
    local jobs=() whole
    for _ in {1..4}; do jobs+=("$(ada run --detach --gpu share:40G -- ./allocate 3000)"); done
    eventually allocated 2
    whole=$(bob run --detach --gpu 1 -- ./allocate 70000)
    eventually shows 'no free GPUs' bob jobs

    touch "finish.${jobs[0]}"
    ada wait "${jobs[0]}"
    eventually shows 'set aside for another job' ada jobs
    sleep 3
    allocated 2
    touch "finish.${jobs[1]}"
    eventually shows ' running ' bob jobs
    running 1

    touch "finish.$whole"
    eventually allocated 5
}

# outsider_takes_room USER: that user runs a program beside Ada's shares, without peermon.
outsider_takes_room() {
    ada run --detach --gpu share:2G -- ./allocate 100
    eventually allocated 1
    as "$1" env PEERMON_JOB_ID=outsider ./allocate 61440 0 &
    eventually shows 'shared, 18G left' bob gpus

    # These jobs have not taken their memory yet.
    for _ in {1..5}; do ada run --detach --gpu share:8G -- sleep 300; done
    eventually running 3
    eventually shows 'no room on a GPU' ada jobs
    sleep 3
    running 3

    touch finish.outsider
    eventually running 6
}

shares_and_root_take_no_further_room() {
    for _ in {1..7}; do ada run --detach --gpu share:10G -- ./allocate 5000; done
    PEERMON_JOB_ID=container ./allocate 5000 0 &
    eventually allocated 8
    sleep 4
    ada run --gpu share:10G --no-wait -- true
}

frameworks_are_capped() {
    local names='^(CUPY|PYTORCH|XLA|TF_|PEERMON_GPU_FRACTION)'
    same "$(ada run --gpu share:9G -- env | grep -E "$names" | sort | xargs)" \
        "$(echo CUPY_GPU_MEMORY_LIMIT=$((8 << 30)) PEERMON_GPU_FRACTION=0.1000 \
            PYTORCH_ALLOC_CONF=per_process_memory_fraction:0.1000 \
            TF_FORCE_GPU_ALLOW_GROWTH=true XLA_PYTHON_CLIENT_{MEM_FRACTION=0.1000,PREALLOCATE=false})"

    local own=(PYTORCH_CUDA_ALLOC_CONF=a TF_FORCE_GPU_ALLOW_GROWTH=b XLA_CLIENT_MEM_FRACTION=c XLA_PYTHON_CLIENT_PREALLOCATE=d)
    same "$(ada run --gpu share:9G --env CUPY_GPU_MEMORY_LIMIT=5% "${own[@]/#/--env=}" -- env | grep -E "$names" | sort | xargs)" \
        "CUPY_GPU_MEMORY_LIMIT=5% PEERMON_GPU_FRACTION=0.1000 ${own[*]}"

    same "$(ada run --gpu share:9G -- printenv APPTAINERENV_XLA_PYTHON_CLIENT_MEM_FRACTION)" 0.1000
    local for_containers=APPTAINERENV_CUPY_GPU_MEMORY_LIMIT
    same "$(ada run --gpu share:9G --env $for_containers=5% -- printenv $for_containers)" 5%

    # Neither a whole GPU nor a job that a share submits gets these limits.
    omits FRACTION ada run --gpu 1 -- env
    omits FRACTION ada run --gpu share:9G -- peermon run -p 1 -- env
    same "$(ada run --gpu share:9G -- peermon run -p 1 --gpu share:17G -- printenv PYTORCH_ALLOC_CONF)" \
        per_process_memory_fraction:0.2000
}

cap_joins_pytorch_options() {
    local advice=expandable_segments:True
    options() { ada run --gpu share:9G --env "PYTORCH_ALLOC_CONF=$1" -- "${@:2}" printenv PYTORCH_ALLOC_CONF; }
    same "$(options $advice)" $advice,per_process_memory_fraction:0.1000
    same "$(options per_process_memory_fraction:0.05)" per_process_memory_fraction:0.05
    same "$(options $advice peermon run -p 1 --)" $advice
    same "$(options $advice peermon run -p 1 --gpu share:17G --)" $advice,per_process_memory_fraction:0.2000
}

job_that_exceeds_its_share_is_killed() {
    local neighbour greedy
    neighbour=$(bob run --detach --gpu share:8G -- ./allocate 8192)
    greedy=$(ada run --detach --gpu share:8G -- sh -c './allocate 5000 & ./allocate 5000; wait; echo the rest goes on')

    exits 137 '' ada wait "$greedy"
    same "$(detail REASON ada jobs "$greedy")" \
        'the job used 10000 MiB of GPU memory, more than its share of 8192 MiB; ask for a larger share'
    shows 'killing process .*allocate.*more than its share' ada logs "$greedy"
    shows 'the rest goes on' ada logs "$greedy"
    same "$(detail STATE bob jobs "$neighbour")" running

    greedy=$(ada rerun "$greedy" --gpu share:10G --env DURATION=6)
    ada wait "$greedy"
}

job_on_another_users_gpu_is_killed() {
    local owner stray='export CUDA_VISIBLE_DEVICES=0; ./allocate 3000; exit 0'
    owner=$(bob run --detach --gpu 1 -- ./allocate 40960)
    # What the first sample after Bob's arrival shows would be pardoned.
    eventually shows ' 40.0/80.0 GiB' bob gpus

    exits 137 'a GPU that another user has reserved' ada run --gpu 1 -- sh -c "$stray"
    exits 137 'a GPU that another user has reserved' ada run -- sh -c "$stray"
    exits 137 'a GPU that another user has reserved' ada run --gpu 1 --mpi -- sh -c "$stray"
    same "$(detail STATE bob jobs "$owner")" running

    # These last longer than the sensor takes for two samples.
    local jobs=()
    jobs+=("$(ada run --detach --env DURATION=14 --env CUDA_VISIBLE_DEVICES=0 -- ./allocate 3000)")
    jobs+=("$(ada run --detach --env DURATION=14 -- ./allocate 1024 0)")
    ada run --gpu 1 --env DURATION=14 -- ./allocate 3000 2 2>warning
    grep -q 'Remove the line that sets CUDA_VISIBLE_DEVICES' warning
    ada wait "${jobs[@]}"
    bob run --env DURATION=14 -- sh -c "$stray"
}

only_the_latecomer_is_killed() {
    local early
    ada run --detach --gpu share:8G -- ./allocate 3000
    eventually allocated 1
    early=$(ada run --detach -- sh -c './allocate 3000 0 & until [ -e more ]; do sleep 0.2; done
        ./allocate 3000 0; echo "second $?"; wait $!; echo "first $?"')
    eventually allocated 2

    bob run --detach --gpu share:8G -- ./allocate 3000
    eventually allocated 3
    sleep 5
    omits killing ada logs "$early"

    # A further grant pardons nobody.
    touch more
    eventually allocated 4
    bob run --detach --gpu share:8G -- ./allocate 3000
    eventually shows 'second 137' ada logs "$early"
    touch finish
    eventually shows 'first 0' ada logs "$early"
}

# lapsed_shell_has_no_gpu COMMAND...: the command opens a shell with a GPU.
lapsed_shell_has_no_gpu() {
    as ada mkdir -p ~ada/.config/peermon
    printf '[ssh]\ngpu_idle_timeout = "2s"\n' >~ada/.config/peermon/peermon.toml
    mkfifo keys
    on 1 as ada script -qefc "$*" screen <keys &
    exec 3>keys
    eventually grep -qs 'has lapsed after' screen

    local owner holder
    holder=$(pgrep -u ada -x peermon-hold)
    owner=$(bob run --detach --gpu 1 -- ./allocate 40960)
    # The first sample after Bob's arrival is over.
    eventually shows ' 40.0/80.0 GiB' bob gpus
    echo "cd '$PWD'; ./allocate 15000; echo status \$?" >&3
    eventually grep -q 'status 137' screen
    grep -q 'killing process .* has lapsed, .* --gpu' screen
    same "$(detail STATE bob jobs "$owner")" running

    # What the shell leaves behind does not keep its holder.
    echo 'nohup sleep 300 >/dev/null 2>&1 & exit 0' >&3
    wait $!
    eventually ended "$holder"
}

# A program that sets its title loses its environment, as with `env -i`.
descendants_count_whatever_their_title() {
    exits 137 'more than its share' ada run --gpu share:2G -- sh -c 'setsid -w env -i DURATION=30 ./allocate 3000 0; exit'
    exits 137 '' on 1 as ada script -qec 'peermon run --gpu share:2G -t -- env -i DURATION=30 ./allocate 3000 0' screen \
        < <(sleep 60)
    grep -q 'more than its share' screen

    # Without ssh, a job that the share submits is its descendant too.
    local program='exec env -i DURATION=7 "$0/allocate" 9000 0'
    ada run --gpu share:2G -- peermon run -p 3 --gpu share:9G -- sh -c "$program" "$PWD"
    ada run --gpu share:2G -- sh -c 'smarterSSH -p 3 --gpu share:9G -- "$0"; exit' "${program/\$0/$PWD}"
}

orphan_of_a_nested_job_is_not_adopted() {
    local program='setsid env -i DURATION=8 sh -c "./allocate 9000 0 && touch survived" >/dev/null 2>&1 &'
    ada run --gpu share:2G -- sh -c 'peermon run -p 3 --gpu share:9G -- sh -c "$0"; sleep 10' "$program"
    eventually test -e survived
}

nothing_is_killed_on_a_guess() {
    bob run --detach --gpu 1 -- ./allocate 3000
    eventually allocated 1

    # Ada's process outside any job, and a job that her share has submitted, do not count against that share.
    as ada env DURATION=12 ./allocate 9000 0 &
    ada run --gpu share:2G --env DURATION=8 -- peermon run -p 1 --gpu share:9G -- ./allocate 9000
    wait $!

    # In a container, the driver lists the ids of other processes.
    ln -sfn 'pid:[4026532999]' "$LAB_DIR/3/self/ns/pid"
    ada run --gpu share:2G --env DURATION=8 -- sh -c './allocate 9000 0 & ./allocate 9000 && wait $!'
}

logins_and_workers_have_shares() {
    on 1 as ada smarterSSH --gpu share:2G -- "cd '$PWD'; ./allocate 3000; echo \$? \$PEERMON_GPU_FRACTION" \
        >output 2>errors </dev/null
    same "$(<output)" '137 0.0125'
    grep -q 'more than its share' errors

    ada workers -n 1 --gpu share:2G -- sh -c './allocate 3000; echo "survived $?"; exec sleep 300' &>output &
    eventually grep -q 'survived 137' output
    grep -q 'more than its share' output
    same "$(bob run --gpu share:78G --wait 30 -- printenv CUDA_VISIBLE_DEVICES)" 0
}

job_without_a_gpu_sees_none() {
    local visible='echo "[${CUDA_VISIBLE_DEVICES-unset}]"'
    same "$(ada run -- sh -c "$visible" 2>&1)" '[]'
    same "$(ada run --gpu 0 -- sh -c "$visible" 2>&1)" '[]'
    same "$(ada run --env CUDA_VISIBLE_DEVICES=0 -- sh -c "$visible" 2>&1)" '[0]'
    same "$(on 1 as ada smarterSSH -- "$visible" </dev/null 2>/dev/null)" '[unset]'

    on 1 as ada script -qec 'peermon run --gpu 1 -- true; peermon run --gpu 0 -- true; peermon run -- true' /dev/null \
        </dev/null >terminal
    same "$(grep -c -- '--gpu 1 asks for one' terminal)" 1
}

shares_keep_another_network_out() {
    local first second whole
    as cy peermon daemon --user --no-tcp --no-discovery --port 3000 --client-port 9 --advertise 127.0.0.9 \
        --proc-root "$LAB_DIR/3" &>>"$LAB_DIR/other.log" &
    disown
    cy() { on 9 as cy peermon "$@" </dev/null; }
    eventually cy run --gpu 1 --no-wait -- true

    # These jobs take no memory, so only the lock protects them while their daemon is down.
    first=$(ada run --detach --gpu share:8G -- ./allocate 0 9)
    eventually running 1
    second=$(bob run --detach --gpu share:8G -- ./allocate 0 9)
    eventually running 2
    stop_daemon 3 KILL
    whole=$(cy run --detach --gpu 1 -- touch started)
    touch "finish.$first"
    ada wait "$first"
    sleep 3
    test ! -e started

    # The other network waits, so the GPU takes no further share.
    start_daemon 3
    eventually shows 'shared, no room' bob gpus
    touch "finish.$second"
    cy wait "$whole"
}

renumbered_gpus_kill_nothing() {
    local user count=0
    for user in ada ada bob; do
        $user run --detach --gpu 1 -- ./allocate 3000
        eventually allocated $((count += 1))
    done

    # A new sensor does not know the lost card, so Bob's moves to the slot of Ada's.
    pkill -f 'peermon sense'
    touch /tmp/first-gpu-is-lost
    eventually grep -q '^GPU-1, .* Default, 0,' "$LAB_DIR/3/smi/gpus"
    on 3 peermon sense --proc-root "$LAB_DIR/3" &>>"$LAB_DIR/sensor.log" &
    disown
    eventually shows 'node3 +1 .* ada,bob' bob gpus
    sleep 7
    running 3
}

killed_background_process_leaves_a_message() {
    local job
    job=$(ada run --detach --gpu share:2G -- sh -c 'nohup ./allocate 3000 >/dev/null 2>&1 &')
    on 1 as ada smarterSSH --gpu share:2G -- "cd '$PWD'; nohup ./allocate 3000 >output 2>&1 </dev/null &" </dev/null
    eventually shows "job $job: killing process .* more than its share" ada logs "$job"
    eventually grep -q 'killing process .* more than its share' output
}
