# shellcheck shell=sh
# Runs the init script where systemd runs the daemon, as with the Debian package. The first failed check ends the script.
set -ex
sed 's|/usr/bin/peermon|/case/peermon|' /case/sysv/peermon >/case/init-script
init() { sh /case/init-script "$1"; }
main_process() { systemctl show --property MainPID --value peermon; }
systemctl start peermon

for action in restart force-reload; do
    before=$(main_process)
    init $action
    systemctl is-active peermon
    [ "$(main_process)" != "$before" ]
done

before=$(main_process)
/case/peermon settings set host.labels room=reloaded
init reload
timeout 60 sh -c 'until /case/peermon query --all --json | grep -q reloaded; do sleep 0.2; done'
init status
init health

# A configuration error does not stop the daemon.
cp /etc/peermon/peermon.toml /run/valid.toml
echo 'prot = 1' >>/etc/peermon/peermon.toml
if init restart; then exit; fi
[ "$(main_process)" = "$before" ]
cp /run/valid.toml /etc/peermon/peermon.toml

init stop
[ "$(main_process)" = 0 ]
if init health || init status; then exit; fi
init start
systemctl is-active peermon
set +x
echo finished
