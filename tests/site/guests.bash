# shellcheck shell=bash disable=SC2154 # run sets $cache and $state
# Boots the guests on a bridge in the current network namespace, which has no other interface.

# start_guest NAME NUMBER [QEMU-OPTION...]: NUMBER ends its IP and MAC addresses.
start_guest() {
    # With random addresses, QEMU translates the libraries again for every process, which is four times slower.
    local kernel_options=(root=/dev/vda rw console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check cryptomgr.notests
        norandmaps init_on_alloc=0 fsck.mode=skip "systemd.hostname=$1" systemd.default_timeout_start_sec=600)
    ip tuntap add dev "$1" mode tap
    ip link set dev "$1" master site up
    printf 'Host %s\nHostName 10.77.0.%s\n' "$1" "$2" >>"$state/ssh_config"
    # With -snapshot, writes go to a file that is already deleted.
    qemu-system-x86_64 -accel tcg -M q35 -cpu qemu64 -m 1024 -nodefaults -display none -snapshot -daemonize \
        -kernel "$cache/vmlinuz" -initrd "$cache/initrd.img" -append "${kernel_options[*]}" -serial "file:$logs/site-$1.console" \
        -drive "file=$cache/image,format=raw,if=virtio" -device virtio-rng-pci \
        -netdev "tap,id=nic,ifname=$1,script=no,downscript=no" -device "virtio-net-pci,netdev=nic,mac=52:54:00:00:00:$2,romfile=" "${@:3}"
}

boot_guests() {
    local guest
    ip link add name site type bridge
    ip address add 10.77.0.1/24 dev site
    ip link set dev site up
    cat >"$state/ssh_config" <<END
BatchMode yes
ConnectTimeout 120
LogLevel ERROR
IdentityAgent none
IdentityFile $cache/id_ed25519
UserKnownHostsFile $cache/ssh_known_hosts
Match user root
ControlMaster auto
ControlPath $state/%r@%n
ControlPersist yes
END
    mke2fs -q -t ext4 -O quota "$state/homes" 4G >/dev/null
    start_guest fs 10 -drive "file=$state/homes,format=raw,if=virtio"
    start_guest gpu1 11
    start_guest gpu2 12
    rm "$state/homes"
    for guest in "${GUESTS[@]}"; do
        PATIENCE=900 wait_for_boot "$guest"
    done
    on fs 'mount -o usrquota /dev/vdb /export/home; systemctl start nfs-server'
    on gpu1 'uname -sr; dpkg-query -W systemd openssh-server nfs-kernel-server krb5-user'
}
