# shellcheck shell=bash disable=SC2016,SC2154
# Running and waiting jobs survive logout, or their submission says why they will not.
use_system_network
submit='peermon run --detach --gpu 1 --exclude gpu1 -- ./job'

# submit_two USER [PREFIX]: submits from gpu1 and logs out. Sets $running, $waiting and $output.
submit_two() {
    add_job_script "$1"
    expect 0 as "$1" gpu1 "${2:-} sh -ec '$submit; until ls | grep -q ^runs; do sleep 2; done; $submit'"
    read -r running waiting < <(grep -Ex '[a-z2-7]{8}' <<<"$output" | xargs)
    wait_for_logout "$1" gpu1
    wait_for_logout "$1" gpu2
}

both_succeed() {
    # logind stops a user's service manager ten seconds after the last logout.
    sleep 15
    release_jobs "$1"
    ends_as "$1" "$running" 'done'
    ends_as "$1" "$waiting" 'done'
    ran_once "$1" 2
}

# Desktops start a terminal like this.
terminal='systemd-run --user --quiet --scope --unit terminal'

step "ssh"
new_user ada
submit_two "$ada"
not_printed linger
both_succeed "$ada"

step "a desktop with lingering"
new_user bob
as "$bob" gpu1 'loginctl enable-linger'
submit_two "$bob" "trap 'systemctl --user stop terminal.scope 2>/dev/null || true' EXIT; $terminal"
not_printed linger
both_succeed "$bob"

step "a desktop without lingering"
new_user carol
submit_two "$carol" "$terminal"
[ "$(grep -c 'loginctl enable-linger' <<<"$output")" = 1 ] || fail "there should be one warning"
eventually on gpu1 "! pgrep -u $carol"
on gpu1 "test ! -e /var/lib/systemd/linger/$carol"
expect 0 as "$carol" gpu1 'peermon jobs'
printed 'resumed 1 stalled job'
both_succeed "$carol"

step "ssh with KillUserProcesses, without and with lingering"
at_exit on_hosts 'rm -r /run/systemd/logind.conf.d; systemctl restart systemd-logind'
on_hosts 'mkdir /run/systemd/logind.conf.d
    printf "[Login]\nKillUserProcesses=yes\n" >/run/systemd/logind.conf.d/kill.conf
    systemctl restart systemd-logind'
new_user ada
expect 125 as "$ada" gpu1 'peermon run --detach -- true'
printed 'loginctl enable-linger'
on_hosts "loginctl enable-linger $ada"
submit_two "$ada"
both_succeed "$ada"
