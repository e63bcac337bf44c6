# shellcheck shell=sh
# Restarts the sandboxed daemon without a /home partition, with one that may not be local, and with a full one.
PATH=/case:/usr/sbin:/usr/bin
unit=/run/systemd/system/peermon-home.service

mkdir -p $unit.d
cp /case/peermon-home.service $unit
printf '[Unit]\nDefaultDependencies=no\n' >$unit.d/test.conf
systemctl daemon-reload

systemctl restart peermon peermon-home
echo "no partition: $(systemctl is-active peermon-home)"

mount -t ramfs ramfs /home
systemctl restart peermon peermon-home
echo "other type: $(systemctl is-active peermon-home)"
umount /home

mount -t tmpfs -o size=9m tmpfs /home
fallocate -l 9m /home/file
# A daemon that starts before the first report would take a minute longer.
systemctl stop peermon
systemctl start peermon-home
timeout 30 sh -c 'until [ -e /run/peermon-home/usage ]; do sleep 0.2; done'
systemctl start peermon
for _ in $(seq 120); do
    peermon show | grep disk.home && break
    sleep 1
done

echo "visible files: $(find "/proc/$(systemctl show --value -p MainPID peermon)/root/home/" -mindepth 1 2>&1 | wc -l)"
peermon doctor
systemctl status --no-pager peermon-home
