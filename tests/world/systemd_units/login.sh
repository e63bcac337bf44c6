# shellcheck shell=sh
# Starts a user's service manager, as a login does, in a home where another host has installed the unit.
set -ex
systemctl stop peermon
umount /etc/peermon
rmdir /etc/peermon
echo 'ada:x:1000:1000::/run/ada:/bin/sh' >>/etc/passwd
echo 'ada:x:1000:' >>/etc/group

units=/run/ada/.local/share/systemd/user
hosts=/run/ada/.local/share/peermon/hosts
state=/run/ada/.local/state/peermon/$(uname -n)
mkdir -p $units/default.target.wants $hosts /run/user/1000 "$state" /run/systemd/system
sed "s|@PEERMON@|/case/peermon|; s|@CONFIG@|/run/ada/.config|; s|@HOSTS@|$hosts|" \
    /case/user/peermon.service >$units/peermon.service
ln -s ../peermon.service $units/default.target.wants
touch $hosts/elsewhere "$state/dns-peermon.lock"
chown -R ada /run/ada /run/user/1000
printf '%s\n' '[Unit]' DefaultDependencies=no '[Service]' Type=notify User=ada Delegate=yes \
    Environment=XDG_RUNTIME_DIR=/run/user/1000 'ExecStart=/usr/lib/systemd/systemd --user' >/run/systemd/system/ada.service
systemctl daemon-reload
# The system's unit would count as a system installation.
mount -t tmpfs tmpfs /etc/systemd/system

as_ada() { setpriv --reuid ada --regid ada --clear-groups env HOME=/run/ada XDG_RUNTIME_DIR=/run/user/1000 PATH="/case:$PATH" "$@"; }
# follow_hint ARGUMENT...: runs the command that ends the hint of this peermon command.
follow_hint() { as_ada sh -c "$(as_ada peermon "$@" 2>&1 | sed -n 's/^hint: [^:]*: //p')"; }
# login_leaves STATE
login_leaves() {
    systemctl restart ada
    [ "$(as_ada systemctl --user is-system-running --wait)" = running ]
    [ "$(as_ada systemctl --user is-active peermon)" = "$1" ]
}

login_leaves inactive
as_ada peermon query 2>&1 | grep 'peermon daemon.* --detach'

# Only a daemon has run here, as on a name server.
as_ada peermon daemon -p 1288 -c --detach
as_ada peermon daemon --stop
login_leaves inactive
as_ada peermon query 2>&1 | grep 'peermon daemon.* --detach'

# The installer has run here.
touch "$hosts/$(uname -n)"
login_leaves active

follow_hint daemon -c
login_leaves active
as_ada peermon query --self --all --json | grep '"collector":true'

# The host's name gains its domain, and loses it.
name=$(uname -n)
for next in "$name.cs.example.edu" "$name"; do
    systemctl stop ada
    rm -rf "/run/ada/.local/state/peermon/$next"
    mv "$hosts/$name"* $hosts/moved
    mv $hosts/moved "$hosts/$(uname -n)"
    hostname "$next"
    login_leaves active
    as_ada peermon query --self --all --json | grep '"collector":true'
    as_ada systemctl --user stop peermon
    as_ada peermon query 2>&1 | grep 'systemctl --user start peermon'
done

mkdir /etc/peermon
login_leaves inactive
set +x
echo finished
