# packaging/build rpm fills in the placeholders and supplies prebuilt files.
Name: peermon
Version: @VERSION@
Release: 1
Summary: Peer-to-peer load monitor for labs and clusters
License: MIT OR Apache-2.0
Packager: @MAINTAINER@
# File dependencies, because the package names differ between distributions.
Requires(pre): /usr/sbin/useradd
Requires(pre): /usr/sbin/groupadd
AutoReqProv: yes
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

%description
Each host runs a small daemon that shares its CPU, memory and GPU metrics with
its peers, without a central server. peermon query lists the best hosts,
smarterSSH logs in to one, and autoMPIgen writes MPI host files.

%install
cp -a @TREE@/. %{buildroot}/
rm -rf %{buildroot}/etc/init.d

%pre
make_user() {
    getent group "$1" >/dev/null || groupadd --system "$1"
    getent passwd "$1" >/dev/null || useradd --system --gid "$1" --no-create-home --home-dir /nonexistent \
        --shell /sbin/nologin --comment "$2" "$1"
    # A user from PeerMon 1.1 may have another group.
    [ "$(id -gn "$1")" = "$1" ] || usermod --gid "$1" "$1" ||
        echo "make $1 the primary group of user $1 in your directory service" >&2
}
make_user peermon "peermon daemon"
make_user peermon-dns "peermon dns-update"
make_user peermon-facts "peermon facts"

%post
# Prints install.sh's advice if a private daemon has the service's ports. Any other owner of a port is left to the service.
advise_on_private_daemon() {
    gossip_port=$(/usr/bin/peermon settings get --or-default gossip.port 2>/dev/null) || return 0
    client_port=$(/usr/bin/peermon settings get --or-default client.port 2>/dev/null) || return 0
    advice=$(/usr/bin/peermon setup ports "$gossip_port" "$client_port" 2>&1) || :
    case $advice in
    *'a private daemon'*)
        printf '%%s\n' "$advice" | sed '1s/^install\.sh: //; s/^hint: then repeat this command; //' >&2
        echo "then run: sudo systemctl restart peermon" >&2
        ;;
    esac
}

# Let the daemon read a key that root created before the group existed.
key=/etc/peermon/gossip.key
if [ -f $key ] && [ "$(stat -c %%U:%%a $key)" = root:600 ]; then
    chgrp peermon $key
    chmod 640 $key
fi
systemctl daemon-reload >/dev/null 2>&1 || :
# An upgrade keeps a daemon that is running without a key open.
upgrade=
[ $1 -eq 1 ] || upgrade=--upgrade
[ -e $key ] || /usr/bin/peermon setup network $upgrade 2>&1 | sed 's/^install\.sh: //' >&2
if [ $1 -eq 1 ]; then
    advise_on_private_daemon
    # 80-peermon.preset enables the service unless a local preset overrides it.
    systemctl preset peermon.service >/dev/null 2>&1 || :
    if systemctl --quiet is-enabled peermon.service >/dev/null 2>&1; then
        systemctl enable --now peermon.service >/dev/null 2>&1 || :
    fi
elif /usr/bin/peermon daemon --check; then
    systemctl try-restart peermon.service peermon-serve.service >/dev/null 2>&1 || :
fi

# Links the library into site-packages whenever Python is installed or upgraded. A file trigger works on all
# distributions. rpm matches it against directories only, so it cannot name /usr/bin/python3.
%transfiletriggerin -- /usr/bin
for link in /usr/lib/python3*/*-packages/peermonlib; do
    [ "$(readlink "$link")" != /usr/share/peermon/python/peermonlib ] || rm -f "$link"
done
folder=$(cd / && python3 -B -I -c 'import site
print(next(folder for folder in site.getsitepackages() if folder.startswith("/usr/lib/")))' 2>/dev/null) || folder=
if [ -d "$folder" ] && [ ! -e "$folder/peermonlib" ]; then
    ln -s /usr/share/peermon/python/peermonlib "$folder/peermonlib"
fi

%preun
rm -rf /usr/share/peermon/python/peermonlib/__pycache__
if [ $1 -eq 0 ]; then
    for link in /usr/lib/python3*/*-packages/peermonlib; do
        [ "$(readlink "$link")" != /usr/share/peermon/python/peermonlib ] || rm -f "$link"
    done
    systemctl disable --now peermon.service peermon-dns.timer peermon-serve.service >/dev/null 2>&1 || :
fi

%postun
systemctl daemon-reload >/dev/null 2>&1 || :

%files
%license /usr/share/licenses/peermon
%dir /etc/peermon
%config(noreplace) /etc/peermon/*
/usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/systemd/system-preset/*
/usr/share/peermon
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/doc/peermon
%doc /usr/share/man/man1/*
