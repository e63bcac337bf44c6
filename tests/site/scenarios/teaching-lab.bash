# shellcheck shell=bash disable=SC2016,SC2154
# Real out-of-memory kills beside a desktop program, and the recipes of docs/teaching-lab.md.
use_system_network
stay_logged_in
new_user ada
new_user bob
add_job_script "$ada"

# block WORD: prints the guide's code block that contains WORD.
block() { awk -v RS='```' "NR % 2 == 0 && /$1/" docs/teaching-lab.md | tail -n +2 | grep .; }

# install_drop_in FILE: copies the guide's file to gpu2, as its playbook does. These hosts have no Ansible.
install_drop_in() {
    local directory
    directory=$(block '# lab.yml' | sed -n "s/.*src: $1, dest: \([^,]*\),.*/\1/p")
    block "# $1" | on gpu2 "install -D -m 644 /dev/stdin ${directory:?}$1 && systemctl daemon-reload"
}

submit() { as "$ada" gpu1 "peermon run --detach --exclude gpu1 $*"; }

# ran_out_of_memory ID STATE
ran_out_of_memory() {
    ends_as "$ada" "$1" "$2"
    expect 0 as "$ada" gpu1 "peermon jobs $1; peermon logs $1"
    printed '^REASON +out of memory'
    printed '^peermon: out of memory'
}

# ./fill COUNT starts that many processes of 110 MiB, and ends all when one is killed. The guest would otherwise thrash for minutes.
on fs "install -o $ada /dev/stdin /export/home/$ada/fill" <<'END'
#!/bin/bash
exec 3> >(exec sleep 600)
for _ in $(seq "$1"); do dd if=/dev/zero bs=110M count=1 >&3 || kill 0 & done
wait
END

step "a job exhausts the memory beside a desktop program"
as "$bob" gpu2 'systemd-run --user --quiet --unit desktop sh -c "dd if=/dev/zero bs=60M count=1 | sleep 3600"'
on gpu2 "loginctl enable-linger $bob"
eventually on gpu2 "grep -x 200 /proc/\$(pgrep -u $bob -x dd)/oom_score_adj"
ran_out_of_memory "$(submit --memory 100M -- ./fill 10)" failed
on gpu2 "pgrep -u $bob -x dd"
expect 0 on gpu2 'dmesg -c | grep "Out of memory: Killed"'
printed 'oom_score_adj:201'
not_printed 'oom_score_adj:([^2]|200)'

step "kill -9 is something else"
ends_as "$ada" "$(submit "-- sh -c 'kill -9 \$\$'")" failed
not_printed 'out of memory'

step "capping each user's memory"
at_exit on gpu2 'rm -r /etc/systemd/system/user-.slice.d; systemctl daemon-reload'
install_drop_in memory.conf
ran_out_of_memory "$(submit -- tail /dev/zero)" failed
not_printed 'host ran out'
on gpu2 "dmesg | grep 'oom_memcg=/user.slice/user-$(on gpu2 "id -u $ada").slice'"

step "keeping desktops awake"
can_suspend() { on gpu2 'busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager CanSuspend'; }
expect 0 can_suspend
printed yes
at_exit on gpu2 'rm -r /etc/systemd/sleep.conf.d'
install_drop_in awake.conf
expect 0 can_suspend
printed '"n[ao]"'

step "a minimum nice value"
at_exit on gpu2 'peermon settings set host.min_job_nice 0; sed -i /^kill_jobs_first/d /etc/peermon/peermon.toml'
on gpu2 "$(block '# inventory.yml' | sed -En 's/^ *(host.kill_jobs_first|host.min_job_nice):/peermon settings set \1/p')"
job=$(submit "-- sh -c 'echo nice=\$(nice); exec ./job'")
eventually has_started "$ada" "$job"

step "clearing a room"
expect 6 on gpu1 "peermon cancel $job"
at_exit on gpu2 'peermon undrain'
on gpu2 'peermon drain --reason exam'
expect 0 on gpu2 "$(block 'peermon cancel' | cut -d "'" -f 2)"
printed 'cancelled 1 job'
ends_as "$ada" "$job" cancelled
expect 0 as "$ada" gpu1 "peermon jobs $job; peermon logs $job"
printed '^REASON .*by an administrator'
printed '^nice=10'
