# shellcheck shell=bash disable=SC2016
# What docs/teaching-lab.md assumes: Debian hosts with systemd and sshd, an administrator, a name server and a package.
# Each host is a container whose /etc, /usr and /var are overlays on this machine's, and survive its reboots.
# Runs after hosts.bash and cgroups.bash.
SOURCE='/mnt/the source'
NET=10.9.1
WORK_DIR=$LAB_DIR/server/root/home/ada/lab
HOSTS=()

destroy_lab() {
    local host init
    for host in "${HOSTS[@]}"; do
        if init=$(init_of "$host"); then kill -KILL "$init"; fi
    done
    wait
    eventually remove_cgroups
}

# create_disk HOST
create_disk() {
    local root=$LAB_DIR/$1/root dir layer
    for dir in etc usr var; do
        layer=$LAB_DIR/$1/$dir
        mkdir -p "$root/$dir" "$layer/upper" "$layer/work"
        mount -t overlay -o "lowerdir=/$dir,upperdir=$layer/upper,workdir=$layer/work" overlay "$root/$dir"
    done
    cp -P /bin /sbin /lib* "$root"
    mkdir "$root/home" "$root/root"

    # Drop this machine's identity and services, and the slow indexing of man pages.
    rm -rf "$root"/etc/{systemd/system/*,rc?.d/*,ssh/ssh_host_*,fstab,resolv.conf,localtime,peermon}
    rm -f "$root"/{usr/sbin/policy-rc.d,var/lib/man-db/auto-update}
    openssl rand -hex 16 >"$root/etc/machine-id"
    echo "$1" >"$root/etc/hostname"
    printf '%s\n' '127.0.0.1 localhost' "$NET.1 server" "$NET.2 node1" "$NET.3 node2" >"$root/etc/hosts"
    echo "nameserver $NET.1" >"$root/etc/resolv.conf"
    # It is about noon, so that the exam does not end during the test.
    ln -s "/usr/share/zoneinfo/Etc/GMT$(printf %+d $(($(date -u +%-H) - 12)))" "$root/etc/localtime"

    # As on a real host, the daemon must see the same boot id as its clients. ProtectProc= would hide the container's.
    echo 'C /run/boot-id 0444 - - - /proc/sys/kernel/random/boot_id' >"$root/etc/tmpfiles.d/boot-id.conf"
    printf '%s\n' '[Service]' 'BindReadOnlyPaths=/run/boot-id:/proc/sys/kernel/random/boot_id' |
        install -D -m 644 /dev/stdin "$root/etc/systemd/system/peermon.service.d/boot-id.conf"

    ssh-keygen -q -t ed25519 -N '' -f "$root/etc/ssh/ssh_host_ed25519_key"
    systemctl --quiet --root "$root" enable ssh
    useradd --prefix "$root" --create-home --shell /bin/bash --password '*' ada
    echo 'ada ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/ada"
    cp -R "$LAB_DIR/.ssh" "$root/home/ada"
}

# Step 2 of docs/dns.md.
add_name_server() {
    local root=$LAB_DIR/server/root
    tsig-keygen -a hmac-sha256 peermon-key | tee "$root/etc/bind/peermon.key" >"$WORK_DIR/dns.key"
    cp "$SOURCE/packaging/dns/named.conf" "$root/etc/bind/named.conf"
    echo 'options { directory "/var/cache/bind"; recursion no; dnssec-validation no; notify no; };' >>"$root/etc/bind/named.conf"
    printf '%s\n' '@ 30 SOA ns root 1 60 60 60 1' '@ 30 NS ns' "ns 30 A $NET.1" >"$root/var/lib/bind/cs.example.edu.db"
    systemctl --quiet --root "$root" enable named
}

# create_lab server [node1 [node2]]
create_lab() {
    local host file
    create_login_key ada "$LAB_DIR"
    cp "$LAB_DIR/ada.pub" "$LAB_DIR/.ssh/authorized_keys"
    echo 'StrictHostKeyChecking accept-new' >"$LAB_DIR/.ssh/config"
    create_cgroups
    trap destroy_lab EXIT
    create_bridge switch br0

    for host; do
        HOSTS+=("$host")
        create_namespaces "$host" "$host"
        connect_host "$host" eth0 "$NET.${#HOSTS[@]}" switch br0
        create_disk "$host"
    done

    mkdir "$WORK_DIR"
    add_name_server
    cp -R "$SOURCE/packaging/ansible/roles" "$WORK_DIR"
    for file in ansible.cfg inventory.yml lab.yml memory.conf awake.conf; do
        block "# $file" >"$WORK_DIR/$file"
    done
    block 'peermon serve --listen' admin.md >"$WORK_DIR/dashboard.conf"

    for host; do
        power_on "$host"
        on "$host" chown -R ada: /home/ada
    done
}

power_on() {
    ip link set "cable$1" up
    (
        enter_cgroups "$1"
        exec systemd-nspawn --quiet --boot --directory "$LAB_DIR/$1/root" --machine "$1" --register=no --keep-unit \
            --network-namespace-path "/proc/$(<"$LAB_DIR/$1/holder")/ns/net" \
            --console=read-only --link-journal=no --resolv-conf=off --timezone=off
    ) &>"$LAB_DIR/$1.log" &
    echo $! >"$LAB_DIR/$1/nspawn"
    eventually on "$1" systemctl --quiet is-active multi-user.target 2>/dev/null
}

power_off() {
    kill "$(<"$LAB_DIR/$1/nspawn")"
    wait "$(<"$LAB_DIR/$1/nspawn")"
    ip link set "cable$1" down
}

init_of() { pgrep --exact --parent "$(<"$LAB_DIR/$1/nspawn")" systemd; }

# on HOST COMMAND...: runs the command as root.
on() {
    local init
    init=$(init_of "$1") && nsenter --target "$init" --all env HOME=/root "${@:2}"
}

# admin SCRIPT: runs it as the administrator, in her directory on the server. `printed` searches its output.
admin() {
    echo "$SECONDS s: $1"
    on server setpriv --reuid ada --regid ada --init-groups --reset-env \
        env --chdir /home/ada/lab LC_ALL=C.UTF-8 bash -ec "${1:?}" &>"$LAB_DIR/admin.log" || return
}

printed() { grep -Eq -- "$1" "$LAB_DIR/admin.log" || { echo "not printed: $1" >&2 && return 1; }; }

# exits STATUS COMMAND...
exits() {
    local status=0
    "${@:2}" || status=$?
    same "$status" "$1"
}

# block TEXT [PAGE]: prints the code block that contains the text, by default from the guide.
block() { awk -v RS='```' -v text="$1" 'NR % 2 == 0 && index($0, text)' "$SOURCE/docs/${2:-teaching-lab.md}" | tail -n +2 | grep .; }

# follow TEXT: runs that block.
follow() { admin "$(block "$1")"; }

# build_package SOURCE PROGRAM
build_package() {
    local package
    package=$(DPKG_DEB_COMPRESSOR_LEVEL=0 PEERMON_BINARY=$2 "$1/packaging/build" deb)
    mv "$package" "$WORK_DIR/peermon.deb"
}

mkdir -p "$LAB_DIR"
