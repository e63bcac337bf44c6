# shellcheck shell=bash disable=SC2016,SC2154
# docs/gpu-group.md with root: installs the last release, upgrades it under a sweep, and removes it.
remove_system_network
copy_release
in_parallel "${HOSTS[*]}" copy_to "$state/previous" /opt/previous
new_user ada
new_user bob
new_user carol
on_hosts "usermod -aG sudo $ada"
add_job_script "$bob"
add_job_script "$carol"

step "install and join"
as "$ada" gpu1 'sudo /opt/previous/install.sh'
as "$ada" gpu1 'sudo peermon invite' | as "$ada" gpu2 'sudo /opt/previous/install.sh --join gpu1'
on_hosts 'peermon settings set host.share_users true; systemctl restart peermon'
wait_for_free_gpus

step "a sweep"
submit_sweep "$carol"

step "upgrade, on gpu1 from a home that root cannot enter"
expect 1 as "$ada" gpu1 'cp -r /opt/peermon source; cd source; sudo ./install.sh'
printed root_squash
as "$ada" gpu1 "cd source; ${output##*run: }; sudo ./install.sh" &
as "$ada" gpu2 'sudo /opt/peermon/install.sh'
wait $!
on_hosts 'cmp -n $(wc -c </opt/peermon/bin/peermon) /opt/peermon/bin/peermon /proc/$(systemctl show --value -p MainPID peermon)/exe'

finish_walk_through "$bob" "$carol"

step "removal"
on_hosts '/opt/peermon/install.sh --uninstall --purge'
expect 0 on_hosts 'find /usr/local /etc /var/lib -iname "*peermon*"; getent passwd peermon || true'
not_printed .
eventually on_hosts '! pgrep peermon'
