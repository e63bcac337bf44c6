# shellcheck shell=bash disable=SC2154 # new_user sets $ada
# Jobs that are submitted in tmux survive the logout while tmux stays detached.
use_system_network
new_user ada
add_job_script "$ada"

# A tmux that is built for systemd keeps its server in the login's session, and gives each pane a scope under the user's
# service manager. Debian 12's is too old for that, so a shell stands in for the server.
on fs "install -o $ada /dev/stdin /export/home/$ada/pane" <<'END'
#!/bin/sh -e
peermon run --detach --gpu 1 --exclude gpu1 -- ./job
until ls | grep -q ^runs; do sleep 2; done
peermon run --detach --gpu 1 --exclude gpu1 -- ./job
END
server='systemd-run --user --quiet --scope --unit tmux-spawn-1 ./pane >screen 2>&1; touch submitted; sleep 3600'

step "submit in a pane"
expect 0 as "$ada" gpu1 "setsid -f sh -c '$server' </dev/null &>/dev/null; until [ -e submitted ]; do sleep 2; done; cat screen"
printed 'detached tmux.*enable-linger'
read -r running waiting < <(grep -Ex '[a-z2-7]{8}' <<<"$output" | xargs)

step "log out"
wait_for_logout "$ada" gpu1
# Without the server, logind would stop the user's service manager after ten seconds.
sleep 15
on gpu1 "pgrep -u $ada -f 'hold runner'"
release_jobs "$ada"
ends_as "$ada" "$running" 'done'
ends_as "$ada" "$waiting" 'done'
ran_once "$ada" 2
