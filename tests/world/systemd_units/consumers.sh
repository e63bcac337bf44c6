# shellcheck shell=sh
# Prints what the sandboxed daemon of a host without GPUs publishes about a user's build of many short processes.
PATH=/case:/usr/sbin:/usr/bin
unit=/run/systemd/system/peermon-sense.service

systemd-sysusers --inline 'g video -' 'u bob 1001'
mkdir -p $unit.d
sed 's|/usr/bin/peermon|/case/peermon|' /case/peermon-sense.service >$unit
printf '[Unit]\nDefaultDependencies=no\n' >$unit.d/test.conf
ln -s /dev/null /run/systemd/system/modprobe@.service

# Several at once, so that they get some CPU time on a busy machine.
seq 1000000 | setpriv --reuid bob timeout 120 xargs -P 4 -n 1 true &
systemctl daemon-reload
systemctl restart peermon.service

for _ in $(seq 100); do
    peermon query --self --all --output csv --fields processes_hidden,consumers | grep bob:xargs: && break
    sleep 1
done
kill $!
systemctl status --no-pager peermon-sense.service
