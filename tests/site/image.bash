# shellcheck shell=bash disable=SC2154 # run sets $site and $cache
# Builds the guests' disk image. The Debian system and the configured image are cached separately.

readonly MIRROR=${PEERMON_TESTS_MIRROR:-http://deb.debian.org/debian}
readonly PACKAGES=(
    linux-image-cloud-amd64 linux-headers-cloud-amd64 make kmod udev
    systemd systemd-sysv libpam-systemd dbus dbus-user-session polkitd cron
    openssh-server sudo procps iproute2 nftables netbase jq strace tmux
    nfs-common nfs-kernel-server autofs quota e2fsprogs
    krb5-user krb5-kdc krb5-admin-server keyutils sssd-kcm kstart
)

install_debian() {
    ! grep -sqxF "${PACKAGES[*]}" "$cache/debian.packages" || return 0
    rm -rf --one-file-system "$cache"/debian*
    # shellcheck disable=SC2016 # mmdebstrap passes the root directory as $1.
    unshare --mount mmdebstrap --quiet --mode=root --variant=apt --include="${PACKAGES[*]}" --dpkgopt=force-unsafe-io \
        --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"' \
        --setup-hook='echo MODULES=list >"$1/etc/initramfs-tools/conf.d/site"' \
        --setup-hook='printf "virtio_pci\nvirtio_blk\n" >"$1/usr/share/initramfs-tools/modules.d/site"' \
        bookworm "$cache/debian" "deb $MIRROR bookworm main"
    echo "${PACKAGES[*]}" >"$cache/debian.packages"
}

build_image() {
    local root=$cache/root checksum
    checksum=$(cat "$site/image.bash" "$site"/guest/* | sha256sum)
    ! grep -sqxF "$checksum" "$cache/image.checksum" || return 0
    install_debian
    rm -rf "$root" "$cache"/image*
    cp -a "$cache/debian" "$root"
    cp -r "$site/guest" "$root/root/guest"
    env -i PATH=/usr/sbin:/usr/bin unshare --pid --fork --mount-proc --root "$root" bash /root/guest/configure
    cp "$root/vmlinuz" "$root/initrd.img" "$root/root/.ssh/id_ed25519" "$root/etc/ssh/ssh_known_hosts" "$cache"
    mke2fs -q -t ext4 -d "$root" "$cache/image" 6G
    rm -rf "$root"
    echo "$checksum" >"$cache/image.checksum"
}
