# shellcheck shell=bash disable=SC2016,SC2154
# `net up` and `install.sh --user` in one NFSv3 home, beside the system's network.
use_system_network
copy_release
new_user ada vers=3

step "the first net up"
as "$ada" gpu1 'peermon net up gpu1 gpu2'

step "install.sh --user acts on gpu1 only"
as "$ada" gpu1 'loginctl enable-linger; /opt/peermon/install.sh --user'
wait_for_logout "$ada" gpu1
expect 0 as "$ada" gpu1 'systemctl --user is-active peermon; peermon query --all --count'
printed '^1$'
# For up to a minute, gpu2 would remember that the unit's directory was missing.
on gpu2 "systemctl stop user@\$(id -u $ada); echo 2 >/proc/sys/vm/drop_caches"
expect 0 as "$ada" gpu2 'systemctl --user show -p ActiveState -p UnitFileState peermon; peermon query --all --count; peermon gpus'
printed UnitFileState=enabled
printed ActiveState=inactive
printed '^2$'

step "an upgrade on gpu2 leaves gpu1 the program that it runs"
as "$ada" gpu2 'loginctl enable-linger; cp /opt/peermon/bin/peermon /tmp/peermon; echo newer >>/tmp/peermon
    PEERMON_BINARY=/tmp/peermon /opt/peermon/install.sh --user --join gpu1:$(peermon settings get --user gossip.port)
    rm /tmp/peermon
    systemctl --user is-active peermon
    until [ $(peermon query --count) = 2 ]; do sleep 2; done'
as "$ada" gpu1 'cat /proc/$(systemctl --user show --value -p MainPID peermon)/exe >/dev/null'

step "removal"
as "$ada" gpu2 'peermon net down --purge'
expect 0 as "$ada" gpu1 '/opt/peermon/install.sh --uninstall --user'
printed 'may still run on gpu2'
expect 0 as "$ada" gpu2 '/opt/peermon/install.sh --uninstall --user; systemctl --user show -p MainPID peermon'
printed '^MainPID=0'
expect 0 on fs "find /export/home/$ada -size +1M ! -name '.nfs*'"
not_printed .
