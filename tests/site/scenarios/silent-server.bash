# shellcheck shell=bash disable=SC2016,SC2154
# While the file server does not answer, commands say what they wait for. They and the jobs then continue.
use_system_network
stay_logged_in
new_user ada
add_job_script "$ada"
id=$(as "$ada" gpu1 'peermon run --detach --gpu 1 -- ./job')
eventually has_started "$ada" "$id"

# A new login would block too, so this one starts first.
as "$ada" gpu1 'mkdir /tmp/$USER; cd /tmp/$USER
    until [ -e silent ]; do sleep 1; done
    peermon jobs 2>jobs & jobs=$!
    peermon jobs --all 2>all & all=$!
    smarterSSH -N 2>ssh & ssh=$!
    wait $jobs
    wait $all
    kill $ssh' &
login=$!
eventually on gpu1 "test -d /tmp/$ada"
at_exit on fs 'nft flush ruleset'
on fs "nft 'add table ip silent; add chain ip silent input { type filter hook input priority 0; }; add rule ip silent input tcp dport 2049 drop'"
on gpu1 "touch /tmp/$ada/silent"
for command in jobs all ssh; do
    PATIENCE=120 eventually on gpu1 "grep 'waiting for the file system of /home/$ada' /tmp/$ada/$command"
done
on fs 'nft flush ruleset'
wait $login
release_jobs "$ada"
ends_as "$ada" "$id" 'done'
