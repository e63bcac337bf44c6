# shellcheck shell=sh
# Reloads a daemon whose settings are valid only with an option from a drop-in.
/case/peermon keygen /etc/peermon/lab.key
/case/peermon settings set gossip.require_key true
mkdir -p /run/systemd/system/peermon.service.d
printf '%s\n' '[Service]' 'ExecStart=' 'ExecStart=/case/peermon daemon --key-file /etc/peermon/lab.key' \
    >/run/systemd/system/peermon.service.d/key.conf
systemctl daemon-reload
systemctl restart peermon

/case/peermon settings set host.labels room=reloaded
systemctl reload peermon
for _ in $(seq 300); do
    if /case/peermon query --all --json | grep -q reloaded; then
        echo the label is applied
        break
    fi
    sleep 0.2
done
