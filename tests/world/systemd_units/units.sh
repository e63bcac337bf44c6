# shellcheck shell=sh
# Starts the shipped units inside the test container and prints "works: UNIT" for each one that does its job.
# Drop-ins only skip the normal boot, shorten the timer and supply a fake GPU driver. The sandboxes are unchanged.
PATH=/case:/usr/sbin:/usr/bin
units=/run/systemd/system
deadline=$(($(date +%s) + 120))

# expect UNIT PATTERN COMMAND...: polls until the command's output matches.
expect() {
    unit=$1 pattern=$2
    shift 2
    until "$@" 2>/dev/null | grep -q -e "$pattern"; do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo "FAILED: $unit: no '$pattern' from $*"
            "$@"
            systemctl status --no-pager --full "$unit"
            return
        fi
        sleep 0.5
    done
    echo "works: $unit"
}

systemd-sysusers /case/packaging/sysusers.d/*.conf
systemd-sysusers --inline 'g video -' 'u ada 1000 - /run/ada'
for file in /case/packaging/systemd/peermon-*; do
    unit=$units/${file##*/}
    mkdir -p "$unit.d"
    sed 's|/usr/bin/peermon|/case/peermon|' "$file" >"$unit"
    printf '[Unit]\nDefaultDependencies=no\n' >"$unit.d/test.conf"
done

# GPU
mkdir -p /run/driver/nvidia/gpus/0000:01:00.0 /run/driver/nvidia/capabilities/mig /etc/nvidia
printf 'Device Minor: \t 3\n' >/run/driver/nvidia/gpus/0000:01:00.0/information
touch /run/driver/nvidia/capabilities/mig/monitor
# Only root, outside the sandbox, can write this log.
printf '#!/bin/sh\necho "$@" >>/etc/nvidia/calls\n' >/etc/nvidia/nvidia-modprobe
chmod 755 /etc/nvidia/nvidia-modprobe
echo NVRM >/run/driver/nvidia/version
echo 'gpu NVIDIA_A100 40960 0 0 0 0' >/run/nvml
mount --bind /run/driver /proc/driver
ln -s /dev/null $units/modprobe@.service
cat >>$units/peermon-sense.service.d/test.conf <<END
[Service]
Environment=LD_LIBRARY_PATH=/case NVML_STUB=/run/nvml PATH=/etc/nvidia:/usr/bin
BindReadOnlyPaths=/run/driver:/proc/driver
END

# A custom metric, and a health check that warns
mkdir /etc/peermon/facts.d
printf '#!/bin/sh\necho licences=12\n' >/etc/peermon/facts.d/licences
chmod 755 / /etc/peermon /etc/peermon/facts.d /etc/peermon/facts.d/licences
touch /run/reboot-required

# A separate home partition
mkdir -p /home
mount -t tmpfs -o size=8m tmpfs /home

# Name server
mkdir -p /etc/bind /var/lib/bind
tsig-keygen -a hmac-sha256 peermon-key >/etc/bind/peermon.key
install -o peermon-dns -m 600 /etc/bind/peermon.key /etc/peermon/dns.key
printf '@ 30 SOA ns root 1 60 60 60 1\n@ 30 NS ns\nns 30 A 127.0.0.1\n' >/var/lib/bind/cs.example.edu.db
echo 'options { directory "/var/lib/bind"; recursion no; dnssec-validation no; notify no; }; controls { };' |
    cat - /case/packaging/dns/named.conf >/etc/bind/named.conf
named -n 1 -c /etc/bind/named.conf
printf '[Timer]\nOnActiveSec=3\nOnUnitInactiveSec=3\n' >>$units/peermon-dns.timer.d/test.conf

# A user's service manager
mkdir -p /run/ada/.config/systemd/user /run/ada/.config/peermon /run/user/1000
sed 's|@PEERMON@|/case/peermon|; s|@CONFIG@|/run/ada/.config|; s|@HOSTS@|/run/ada|' /case/packaging/systemd/user/peermon.service \
    >/run/ada/.config/systemd/user/peermon.service
printf '[host]\nname = "private"\n[gossip]\nport = 2288\n[client]\nport = 2981\n' >/run/ada/.config/peermon/peermon.toml
touch "/run/ada/$(uname -n)"
chown -R ada /run/ada /run/user/1000
cat >$units/ada.service <<END
[Unit]
DefaultDependencies=no
[Service]
Type=notify
User=ada
Delegate=yes
Environment=XDG_RUNTIME_DIR=/run/user/1000
ExecStart=/usr/lib/systemd/systemd --user
END
as_ada() {
    setpriv --reuid ada --regid ada --clear-groups env HOME=/run/ada XDG_RUNTIME_DIR=/run/user/1000 "$@"
}

systemctl daemon-reload
# This must also start the sense, facts and home units.
systemctl restart peermon.service
systemctl start peermon-serve.service peermon-dns.timer ada.service
as_ada systemctl --user enable --now peermon.service

expect peermon.service '^node1$' peermon query
expect peermon-serve.service node1 curl -fsS http://127.0.0.1:9180/api/v1/hosts
expect peermon-serve.service '^peermon_alive 1' curl -fsS http://127.0.0.1:9180/metrics
expect peermon-sense.service A100 peermon query --all --json
expect peermon-sense.service '-c 255 -c 3 -f /proc/driver/nvidia/capabilities/mig/monitor' xargs -a /etc/nvidia/calls
expect peermon-facts.service '"licences":12' peermon query --all --json
expect peermon-home.service '^4096 2048 2048 2048 ' cat /run/peermon-home/usage
expect peermon-dns.service '^10.9.8.7$' dig +short @127.0.0.1 peermon.cs.example.edu
expect peermon-dns.timer 'OnCalendar=.* \*:\*:00/15 UTC ; next_elapse=[A-Z]' systemctl show -p TimersCalendar peermon-dns.timer
expect user/peermon.service '^private$' as_ada peermon query
# Only the most severe finding is reported, so a false "readonly" failure would hide this warning.
expect peermon-facts.service '"check":"reboot' peermon query --all --json
echo finished
