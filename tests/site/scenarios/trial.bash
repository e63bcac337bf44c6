# shellcheck shell=bash disable=SC2154 # the helpers set the user's name and $output
# On one host, a trial becomes a system installation. A colleague then installs his own daemon, and returns.
remove_system_network
copy_to gpu1 "$state/release" /opt/peermon
at_exit remove_system_network
stay_logged_in
new_user ada
new_user bob

step "a trial"
as "$ada" gpu1 'loginctl enable-linger; /opt/peermon/install.sh --user
    systemctl --user is-active peermon
    cp .config/peermon/gossip.key first.key
    .local/bin/peermon run --detach --gpu 1 --name trial -- echo result'

step "the system installation"
expect 2 on gpu1 /opt/peermon/install.sh
printed "private daemon of $ada"
as "$ada" gpu1 "cd /opt/peermon; $(sed -n 's/^    //p' <<<"$output")"
on gpu1 /opt/peermon/install.sh
expect 0 as "$ada" gpu1 'cmp first.key .config/peermon/gossip.key; peermon wait trial; peermon logs trial'
printed '^result'

step "a colleague follows the README"
expect 0 as "$bob" gpu1 '/opt/peermon/install.sh --user'
printed 'second network'
expect 0 as "$bob" gpu1 'peermon doctor'
printed 'system daemon .* and your private daemon'
as "$bob" gpu1 '/opt/peermon/install.sh --uninstall --user'

step "one network"
for name in "$ada" "$bob"; do
    expect 0 as "$name" gpu1 'peermon run --gpu 1 -- true; peermon doctor'
    printed 'answers at /run/peermon/'
    not_printed 'private daemon'
done
