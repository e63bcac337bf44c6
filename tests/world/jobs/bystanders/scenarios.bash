# shellcheck shell=bash disable=SC2016
# The scenarios of mod.rs, built on ../job_commands.bash.

# detail HEADING COMMAND...: a line of `jobs ID`.
detail() { "${@:2}" | sed -n "s/^$1  *//p"; }

# has_mib FIELD ID MIN MAX: checks a size of Ada's job.
has_mib() {
    local bytes
    bytes=$(fields "$1" ada 1 jobs "$2")
    [ "$bytes" != None ] && (($3 <= bytes >> 20 && bytes >> 20 < $4))
}

# Gives the hosts their own /etc/peermon. Call it before the lab starts.
use_private_etc() {
    overlay_etc
    install -D -m 644 /dev/null /etc/peermon/peermon.toml
}

jobs_are_killed_first() {
    use_private_etc
    start_group 0
    local console host own scores='echo $(cat /proc/self/oom_score_adj; sleep 2; cat /proc/$PPID/oom_score_adj)'
    own=$(login ada 1 ssh node3 cat /proc/self/oom_score_adj)
    for host in 1 3; do
        [[ $(ada $host run -- sh -c "$scores") =~ ^201\ (0|$own)$ ]]
    done
    same "$(ada 1 workers -n 1 -- sh -c 'yes $(cat /proc/self/oom_score_adj)' | head -n 1)" 'node3: 800'

    for console in ada:201 bob:800; do
        printf 'USER=%s\nSEAT=seat0\nACTIVE=1\n' "${console%:*}" >"$LAB_DIR/3/run/systemd/sessions/1"
        same "$(ada 1 run -- cat /proc/self/oom_score_adj)" "${console#*:}"
    done
    for console in ignore:201 avoid:800; do
        peermon settings set --file /etc/peermon/peermon.toml host.console "${console%:*}"
        same "$(ada 1 run -- cat /proc/self/oom_score_adj)" "${console#*:}"
    done
    stand_up 3
    same "$(login ada 3 choom -n 800 -- peermon run -- cat /proc/self/oom_score_adj)" 201

    peermon settings set --file /etc/peermon/peermon.toml host.kill_jobs_first true
    same "$(ada 1 run -- cat /proc/self/oom_score_adj)" 800

    peermon settings set --file /etc/peermon/peermon.toml host.kill_jobs_first false
    same "$(ada 1 run -- cat /proc/self/oom_score_adj)" "$own"
}

minimum_nice_holds_in_a_burst() {
    use_private_etc
    start_group 0
    exits 2 '0 to 19' peermon settings set --file /etc/peermon/peermon.toml host.min_job_nice 20
    peermon settings set --file /etc/peermon/peermon.toml host.min_job_nice 19
    login ada 1 sh -c 'mkdir -p .config/peermon; printf "[host]\nmin_job_nice = 0\n" >.config/peermon/peermon.toml'
    echo 'nice; [ ! -e /proc/self/autogroup ] || cut -d" " -f3 /proc/self/autogroup' >/tmp/priority

    seq 12 | login ada 3 xargs -P 12 -n 1 peermon run -- sh /tmp/priority >/tmp/values
    ada 1 run --nice 3 -- sh /tmp/priority >>/tmp/values
    login ada 1 script -qec "peermon run -t -- sh -c 'sh /tmp/priority >terminal'" /dev/null
    same "$(sort -u /tmp/values /home/ada/terminal)" 19
}

# A file stands in for the kernel's counter. tests/site has real kills.
only_counted_kill_is_out_of_memory() {
    start_group 0 0
    local host id count='echo oom_kill $(($(cut -d" " -f2 /tmp/vmstat) + 1)) 1<>/tmp/vmstat'
    echo oom_kill 0 | install -m 666 /dev/stdin /tmp/vmstat
    for host in 3 4; do
        on $host mount -t tmpfs tmpfs /sys/fs/cgroup
        on $host mount --bind /tmp/vmstat /proc/vmstat
    done

    exits 137 'out of memory' ada 1 run -- sh -c "$count; kill -9 \$\$"
    for hosts in 1 2; do
        id=$(ada 1 run --detach -n $hosts --memory 100M -- sh -c "$count; kill -9 \$\$")
        exits 137 'host ran out of memory' ada 1 wait "$id"
        log_has 'out of memory' ada 1 logs "$id"
    done

    # A large child dies, and the command still succeeds.
    id=$(ada 1 run --detach --memory 50M -- sh -c "/usr/bin/python3 /tmp/allocate.py 1 0 100 &
        until [ -e go ]; do sleep 0.2; done; $count; kill -9 \$!; wait")
    eventually has_mib total_memory_bytes "$id" 100 150
    sleep 3
    touch /home/ada/go
    ada 1 wait "$id"
    log_has 'out of memory' ada 1 jobs "$id"
    exits 1 '' log_has 'host ran out' ada 1 jobs "$id"

    # A child that no sample showed as large takes seconds to die. PTRACE_SEIZE with PTRACE_O_TRACEEXIT holds it.
    exits 137 'out of memory' ada 1 run -- /usr/bin/python3 -c 'import ctypes, os, subprocess, sys, time
child = subprocess.Popen(["sleep", "60"])
assert ctypes.CDLL(None).ptrace(0x4206, child.pid, 0, 0x40) == 0
child.kill()
os.system(sys.argv[1])
time.sleep(5)
sys.exit(137)' "$count"

    # The command's status arrives late. Its child is allowed to trace it (PR_SET_PTRACER), and so holds the status back.
    exits 137 'out of memory' ada 1 run -- /usr/bin/python3 -c 'import ctypes, os, sys, time
libc, command = ctypes.CDLL(None), os.getpid()
libc.prctl(0x59616D61, ctypes.c_ulong(command), 0, 0, 0)
if os.fork() == 0:
    assert libc.ptrace(0x4206, command, 0, 0) == 0
    os.kill(command, 9)
    os.waitid(os.P_PID, command, os.WEXITED | os.WNOWAIT)
    os.system(sys.argv[1])
    time.sleep(3)
else:
    os.wait()' "$count"

    # An earlier kill was another program's.
    id=$(ada 1 run --detach -- sh -c "$count; sleep 5; kill -9 \$\$")
    exits 137 '' ada 1 wait "$id"
    same "$(detail REASON ada 1 jobs "$id")" 'sh was killed by SIGKILL'
    test ! -s "/home/ada/peermon-$id.out"

    # The command fails just as its control group counts a kill, and no process was seen to be large.
    local group
    group=/sys/fs/cgroup/memory$(sed -n 's/.*:memory://p' /proc/self/cgroup)
    on 3 mkdir -p "$group"
    on 3 ln -s /tmp/vmstat "$group/memory.oom_control"
    on 3 ln -s /tmp/vmstat /sys/fs/cgroup/memory.events
    exits 1 'possibly of this job' ada 1 run --exclude node4 -- sh -c "$count; exit 1"
}

memory_of_all_processes_is_shown() {
    start_group 0 0
    local private shared
    private=$(ada 1 run --detach --memory 100M --exclude node4 -- /usr/bin/python3 /tmp/allocate.py 4 0 50)
    shared=$(ada 1 run --detach --memory 100M -n 2 -- /usr/bin/python3 /tmp/allocate.py 4 50 0)
    eventually has_mib total_memory_bytes "$private" 200 250
    eventually has_mib total_memory_bytes "$shared" 100 160
    detail MEMORY ada 3 jobs "$private" | grep 'MiB (all processes)'

    touch /home/ada/free
    eventually has_mib total_memory_bytes "$private" 1 50
    has_mib peak_total_memory_bytes "$private" 200 250

    touch /home/ada/finish
    ada 1 wait --all
    has_mib peak_total_memory_bytes "$private" 200 250
    has_mib peak_memory_bytes "$private" 50 100
    has_mib peak_total_memory_bytes "$shared" 100 160
    same "$(ada 1 logs "$private" | grep -c 'reserved 100.* --memory')" 1
    test ! -s "/home/ada/peermon-$shared.out"
}

growth_after_fork_is_measured() {
    start_group 0
    touch /home/ada/pause
    id=$(ada 1 run --detach -- /usr/bin/python3 /tmp/allocate.py 9 1024 100)
    eventually has_mib total_memory_bytes "$id" 1056 1100
    rm /home/ada/pause
    eventually has_mib peak_total_memory_bytes "$id" 1832 2000
}

mapped_file_is_no_excess() {
    start_group 0
    # The pages of a tmpfs would count, so this maps the system's libraries.
    cat >/tmp/map.py <<'END'
import glob, mmap, os, sys, time
paths = sorted({os.path.realpath(path) for path in glob.glob("/usr/lib/*/*.so.*") if os.path.isfile(path)}, key=os.path.getsize)
maps = []
while sum(map(len, maps)) < 100 << 20:
    maps.append(mmap.mmap(os.open(paths.pop(), os.O_RDONLY), 0, mmap.MAP_SHARED | mmap.MAP_POPULATE, mmap.PROT_READ))
if sys.argv[1] == "fork":
    os.fork()
time.sleep(300)
END
    for mode in single fork; do
        id=$(ada 1 run --detach --memory 20M -- /usr/bin/python3 /tmp/map.py $mode)
        eventually has_mib total_memory_bytes "$id" 60 1000
        ada 1 cancel "$id"
        exits 1 '' grep -e --memory "/home/ada/peermon-$id.out"
    done
}

root_cancels_jobs_on_its_host() {
    start_group 0 0
    local id single ranks waiting
    single=$(ada 1 run --detach --retries 1 --name single --cpus 4 --exclude node4 -- sh -c 'touch ready; exec sleep 900')
    ranks=$(ada 1 run --detach --retries 1 --name ranks -n 2 -- sh -c 'trap "exit 0" TERM; touch ready.$(hostname); sleep 900 & wait')
    # The daemon lists a job as running before its command starts.
    eventually test -e /home/ada/ready -a -e /home/ada/ready.node3 -a -e /home/ada/ready.node4
    eventually lists 'ranks:running single:running' on 3 peermon jobs --all
    # It looks up the user's name in the background.
    eventually lists 'ranks:running single:running' on 3 peermon jobs --user ada
    mapfile -t waiting < <(for _ in 1 2 3; do ada 1 run --detach --retries 1 --cpus 4 --exclude node4 -- true; done)
    bob 2 run --cpus 4 --exclude node4 -- true 2>/tmp/bob &
    eventually lists None:waiting on 2 peermon jobs --user bob
    eventually lists 'None:waiting None:waiting None:waiting' on 1 peermon jobs --user ada
    same "$(fields user on 3 peermon jobs --all --state running)" 'ada ada'
    same "$(detail NAME on 3 peermon jobs "$single")" single

    exits 6 'root on node3' on 4 peermon cancel "$single"
    exits 6 'another user' bob 3 cancel "$single"
    exits 0 'you have no' on 3 env HOME=/home/ada XDG_STATE_HOME=/home/ada/.local/state peermon cancel --all
    exits 0 'cancelled 0 jobs' on 3 peermon cancel --state waiting "$single"

    exits 0 'cancelled 1 job' on 2 peermon cancel "$(fields id bob 2 jobs)"
    eventually grep 'by an administrator' /tmp/bob
    exits 0 'cancelled 3 jobs' on 1 peermon cancel "${waiting[@]}"
    exits 0 'cancelled 2 jobs' on 3 peermon cancel "$single" "$ranks"
    for id in "$single" "$ranks" "${waiting[@]}"; do
        exits 143 'by an administrator' ada 1 wait "$id"
        same "$(fields state ada 1 jobs "$id")" cancelled
    done
    log_has 'by an administrator' ada 1 logs "$single"
    # The exiting runner removes a directory, which makes find fail despite its option.
    eventually exits 1 '' pgrep -u ada -f 'hold runner'
    same "$(find /home/ada/.local /home/ada/*.out -ignore_readdir_race -user root)" ''
}

cancellation_by_root_stays_in_batch() {
    start_group 0
    local id
    id=$(ada 1 run --detach --name s -- sh -c 'touch ready; exec sleep 900')
    eventually test -e /home/ada/ready
    eventually lists s:running on 3 peermon jobs --all
    exits 0 'cancelled 1 job' on 3 peermon cancel "$id"
    omits worker cat "$LAB_DIR/stderr.log"

    ada 1 run --detach --name s -- true
    exits 143 'by an administrator' ada 1 wait s
    ada 1 run --detach --name s -- true
    ada 1 wait s
}

wait_all_counts_cancellation_by_root() {
    start_group 0
    local id
    id=$(ada 1 run --detach --name s -- sh -c 'touch ready; exec sleep 900')
    eventually test -e /home/ada/ready
    eventually lists s:running on 3 peermon jobs --all
    exits 0 'cancelled 1 job' on 3 peermon cancel "$id"
    eventually lists s:cancelled ada 1 jobs

    exits 143 'by an administrator' ada 1 wait --all
    ada 1 wait --all
}

# Like the runner of an older release, this one sees none of root's requests.
root_hears_of_queue_that_ignores_it() {
    start_group 0
    local id
    ada 1 run --detach --cpus 4 -- sh -c 'touch ready; exec sleep 900'
    eventually test -e /home/ada/ready
    id=$(ada 1 run --detach --cpus 4 -- true)
    eventually lists None:waiting on 1 peermon jobs --all --state waiting

    exits 1 'still waiting' on 1 unshare --mount sh -c \
        "mkdir -p /run/peermon-cancel && mount -t tmpfs tmpfs /run/peermon-cancel && /mnt/peermon cancel $id"
    same "$(fields state ada 1 jobs "$id")" waiting
}

root_hears_how_to_keep_workers_away() {
    start_group 0
    ada 1 workers -n 1 -- sh -c 'echo $PEERMON_JOB_ID >worker; exec sleep 900' &
    eventually test -s /home/ada/worker
    eventually log_has running on 3 peermon jobs --all
    exits 0 'peermon drain' on 3 peermon cancel "$(</home/ada/worker)"
}

# Jobs with different ssh options need separate logins, as if they were on ten hosts. None ends until all have been signalled.
slow_jobs_do_not_delay_other_cancellations() {
    start_group 0
    separate_homes 3
    mkdir -m 777 /tmp/jobs
    local job='trap "touch /tmp/jobs/signalled.$$" TERM; touch /tmp/jobs/ready.$$
        until set -- /tmp/jobs/signalled.*; [ $# = 10 ]; do sleep 0.5; done'
    for number in {1..10}; do ada 1 run --detach --grace 300 -o "ConnectionAttempts=$number" -- sh -c "$job"; done
    eventually sh -c 'set -- /tmp/jobs/ready.*; [ $# = 10 ]'

    same "$(ada 1 cancel --all 2>&1)" 'peermon cancel: cancelled 10 jobs'
}
