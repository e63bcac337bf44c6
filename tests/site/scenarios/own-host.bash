# shellcheck shell=bash disable=SC2016,SC2154
# A detached job on the submitting host outlives the login, desktop or service that submitted it, through ssh only if it must.
use_system_network

# add_submit_script USER: ./submit starts a job on gpu1 that notes its control group, and waits until it runs.
add_submit_script() {
    add_job_script "$1"
    on fs "install -o $1 /dev/stdin /export/home/$1/submit" <<'END'
#!/bin/sh -e
cd
peermon run --detach --exclude gpu2 -- sh -c 'echo "ssh=${SSH_CONNECTION:+yes} $(cat /proc/self/cgroup)" >place; exec ./job'
until ls | grep -q ^runs; do sleep 2; done
END
}

# submit USER COMMAND...: COMMAND runs ./submit. Sets $output.
declare -A job_ids
submit() {
    add_submit_script "$1"
    expect 0 "${@:2}"
    job_ids[$1]=$(grep -Ex '[a-z2-7]{8}' <<<"$output")
}

# runs_in USER PATTERN
runs_in() {
    expect 0 on fs "cat /export/home/$1/place"
    printed "$2"
}

remove_key() { on fs "rm /export/home/$1/.ssh/id_*"; }

terminal="trap 'systemctl --user stop terminal.scope 2>/dev/null || true' EXIT
    systemd-run --user --quiet --scope --unit terminal ./submit"
# systemd ends all processes of the service when ./submit exits.
in_service() { on gpu1 "systemd-run --quiet --wait --pipe --uid $1 /bin/sh -c /home/$1/submit"; }

step "an ssh login without a key"
new_user ada
remove_key "$ada"
submit "$ada" as "$ada" gpu1 ./submit
not_printed 'warning|password'
runs_in "$ada" '^ssh= .*/session-'

step "a desktop with lingering and without a key"
new_user bob
remove_key "$bob"
on gpu1 "loginctl enable-linger $bob"
submit "$bob" as "$bob" gpu1 "$terminal"
not_printed warning
runs_in "$bob" '^ssh= .*/user@.*/run-'

step "a desktop without lingering"
new_user carol
submit "$carol" as "$carol" gpu1 "$terminal"
runs_in "$carol" '^ssh=yes .*/session-'

step "a service without lingering"
new_user dave
submit "$dave" in_service "$dave"
runs_in "$dave" '^ssh=yes .*/session-'

step "a service with lingering and without a key"
new_user erin
remove_key "$erin"
on gpu1 "loginctl enable-linger $erin; systemctl start user@\$(id -u $erin)"
submit "$erin" in_service "$erin"
runs_in "$erin" '^ssh= .*/user@.*/run-'

step "a desktop with neither"
new_user frank
remove_key "$frank"
submit "$frank" as "$frank" gpu1 "$terminal"
printed 'will end with the desktop session.*enable-linger'
ends_as "$frank" "${job_ids[$frank]}" lost

# By now logind has had the time to stop the other users' service managers too.
step "the other jobs are still running"
for user in "$ada" "$bob" "$carol" "$dave" "$erin"; do
    wait_for_logout "$user" gpu1
    release_jobs "$user"
    ends_as "$user" "${job_ids[$user]}" 'done'
    ran_once "$user" 1
done
