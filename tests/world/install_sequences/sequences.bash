# shellcheck shell=bash
# Runs after hosts.bash. Chooses the sequences, and gives each a new container in which steps.bash runs its steps.
init=$1 selection=$2
root=/tmp/root
STEPS=(install prefix deb previous legacy remove purge reboot)

list_sequences() {
    local first second seed count starts=(install prefix deb previous previous_deb) turn=0 sequence
    for first in "${STEPS[@]}" previous_deb; do
        for second in "${STEPS[@]}"; do
            case $first in
            # These need an installation to act on.
            remove | purge | reboot) echo "${starts[turn++ % 5]} $first $second" ;;
            *) echo "$first $second" ;;
            esac
        done
    done

    echo 'previous_deb remove install foreign_purge reboot remove deb'
    echo 'deb remove prefix foreign_purge reload'
    echo 'previous install reboot'
    echo 'previous_deb deb foreign_purge reload reboot'

    for seed in 1 2 3 4 5 6; do
        RANDOM=$seed
        sequence=${starts[RANDOM % 5]}
        for ((count = 3 + seed % 2; count > 0; count--)); do
            sequence+=" ${STEPS[RANDOM % ${#STEPS[@]}]}"
        done
        echo "$sequence"
    done
}

# build_deb RELEASE: first drops symbols and most man pages, because the steps copy the files often.
build_deb() {
    local deb
    strip "/mnt/$1/peermon"
    rm "/mnt/$1"/source/packaging/man/peermon-*.1
    deb=$(PEERMON_BINARY=/mnt/$1/peermon "/mnt/$1/source/packaging/build" deb)
    mv "$deb" "/mnt/$1/peermon.deb"
}

build_releases() {
    mkdir /mnt/current
    mv /mnt/peermon /mnt/current/
    mv '/mnt/the source' /mnt/current/source

    # Compression would take most of the time.
    # shellcheck disable=SC2016
    printf '#!/bin/bash\nexec /usr/bin/dpkg-deb "${@/-Zxz/-Znone}"\n' >/mnt/stand-ins/dpkg-deb
    chmod 755 /mnt/stand-ins/dpkg-deb
    build_deb current
    build_deb previous
}

# No container can produce this history again. The port differs, or its daemon would count as the same host, renamed.
record_history() {
    local peermon=/mnt/previous/peermon
    $peermon daemon --user --detach --name recorded --port 2288 --interval 1
    eventually $peermon history recorded --since 50m --csv
    $peermon daemon --user --stop
    cp ~/.local/state/peermon/*/1981.history /mnt/history
}

# The disk has this machine's programs, but none of its services or packages.
create_disk() {
    local dir
    mount -t tmpfs -o mode=755 tmpfs $root
    for dir in etc usr; do
        mkdir -p $root/$dir $root/.layers/$dir/{upper,work}
        mount -t overlay -o "lowerdir=/$dir,upperdir=$root/.layers/$dir/upper,workdir=$root/.layers/$dir/work" overlay $root/$dir
    done
    for dir in bin sbin lib lib64; do ln -s usr/$dir $root/$dir; done
    mkdir -p $root/{opt,root,var/tmp,var/log,var/lib/dpkg/{info,updates}}

    rm -rf $root/etc/{systemd/system,init.d,rc?.d}/* $root/etc/fstab $root/usr/lib/systemd/system/*.wants
    rm -rf $root/usr/lib/systemd/system-generators $root/usr/sbin/{policy-rc.d,runlevel}
    printf '#!/bin/sh\necho N 2\n' >$root/usr/sbin/runlevel
    chmod 755 $root/usr/sbin/runlevel

    # An option such as force-confold would hide dpkg's questions.
    rm -f $root/etc/dpkg/dpkg.cfg.d/*
    printf '%s\n' 'Package: base' 'Status: install ok installed' 'Version: 1' 'Architecture: all' 'Maintainer: none' \
        'Description: none' 'Provides: adduser, libc6 (= 99), libgcc-s1 (= 99)' >$root/var/lib/dpkg/status
    touch $root/var/lib/dpkg/info/base.list
}

find_init() { leader=$(pgrep --parent "$container" --exact 'systemd|sleep'); }
inside() { nsenter --target "$leader" --all env HOME=/root bash -c "$(declare -f eventually); . /mnt/sequences/steps.bash; $1" </dev/null; }

boot() {
    local command=(sleep infinity)
    [ "$init" = sysv ] || command=(/usr/lib/systemd/systemd systemd.unit=multi-user.target)
    # The container uses the isolated machine's network. It shares its control group too, so only one systemd may run at a time.
    systemd-nspawn -q -D $root --register=no --keep-unit --console=pipe --resolv-conf=off --link-journal=no --bind-ro=/mnt \
        "${command[@]}" </dev/null &
    container=$!
    eventually find_init
    inside "start_$init"
}

power_off() {
    kill -KILL "$leader"
    wait "$container" || true
}

run_sequence() {
    local step
    create_disk
    trap 'power_off; umount --lazy $root' EXIT
    boot

    for step; do
        echo "== $step"
        if [ "$step" = reboot ]; then
            inside stop_services
            power_off
            boot
        fi
        inside "run_step $step"
    done
}

mkdir -p "$LAB_DIR" $root
build_releases
record_history &>"$LAB_DIR/history.log"
trap - ERR

failures=0
mapfile -t sequences < <(if [ -n "$selection" ]; then tr , '\n' <<<"$selection"; else list_sequences; fi)
for sequence in "${sequences[@]}"; do
    # As a condition, the function would ignore set -e.
    # shellcheck disable=SC2086 # Each is a word.
    (run_sequence $sequence) &>"$LAB_DIR/sequence.log" &
    if wait $!; then
        echo "passed with $init at $SECONDS s: $sequence"
    else
        echo "FAILED with $init: $sequence"
        tail -n 25 "$LAB_DIR/sequence.log"
        failures=$((failures + 1))
    fi
done
[ $failures = 0 ]
