# shellcheck shell=bash disable=SC2016,SC2154
# Which processes the kernel kills when another user's program takes all the memory.
use_system_network
stay_logged_in
new_user ada
new_user bob

# hold SIZE: a command that keeps that much memory.
hold() { echo "sh -c 'exec 3<>/tmp/unread; exec dd if=/dev/zero bs=$1 count=1 >&3'"; }
on gpu2 'mkfifo -m 666 /tmp/unread; dmesg -C'
at_exit on gpu2 'rm /tmp/unread'

# holds USER MIB: whether the user's dd processes have that much.
holds() { on gpu2 "ps -u $1 -o comm,rss | awk '/^dd / { sum += \$2 } END { exit sum < $2 * 1024 }'"; }

submit() { as "$ada" gpu1 "peermon run --detach --exclude gpu1 $*"; }

# Leaves the kernel's list of victims in $output.
run_away() {
    expect 137 as "$bob" gpu2 'tail /dev/zero || exit'
    expect 0 on gpu2 'dmesg -c | grep "Out of memory: Killed"'
    printed '\(tail\)'
}

# in_pane COMMAND: runs it in a scope that stops after a kill, like a tmux pane.
in_pane() { as "$ada" gpu2 "systemd-run --user --quiet --scope -p OOMPolicy=stop bash -c ${1@Q}"; }

step "small jobs outlive a runaway"
for command in "$(hold 150M)" "$(hold 21M)" 'sleep 3600'; do submit "-- $command"; done
as "$bob" gpu2 "setsid -f $(hold 150M) </dev/null &>/dev/null"
eventually holds "$ada" 170
eventually holds "$bob" 149
eventually on gpu2 "pgrep -u $ada -x sleep"
run_away
[ "$(wc -l <<<"$output")" = 1 ] || fail "only the runaway should be killed"
holds "$ada" 170

step "a job in a pane is no likelier a victim than the pane's other commands"
in_pane '[ "$(peermon run --exclude gpu1 -- cat /proc/self/oom_score_adj)" = "$(cat /proc/self/oom_score_adj)" ]'

step "with kill_jobs_first, jobs are told the cause and the pane stays open"
at_exit on gpu2 'sed -i /^kill_jobs_first/d /etc/peermon/peermon.toml'
on gpu2 'peermon settings set host.kill_jobs_first true'
job=$(submit "--memory 50M -- $(hold 21M)")
in_pane "peermon run --exclude gpu1 -- $(hold 21M); echo status \$?; sleep 10; echo still open" &>"$state/pane" &
pane=$!
eventually holds "$ada" 210
run_away
ends_as "$ada" "$job" failed
printed 'host ran out of memory'
wait $pane
expect 0 cat "$state/pane"
printed 'status 137'
printed 'still open'
