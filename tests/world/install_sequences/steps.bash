# shellcheck shell=bash
# The steps of a sequence, and a model of what each must leave behind. Runs inside the container, once per step.
set -eEu
trap 'echo "failed: $BASH_COMMAND" >&2' ERR

# The model. `prefix` is /usr for the package, and empty without an installation.
prefix='' release='' has_removed_deb=no has_settings=no has_state=no has_units=no
# shellcheck source=/dev/null
[ ! -e /root/model ] || . /root/model

has_systemd() { [ -d /run/systemd/system ]; }
peermon() { "$prefix/bin/peermon" "$@"; }
installer() { PEERMON_BINARY=/mnt/$1/peermon "/mnt/$1/source/install.sh" "${@:2}"; }

start_systemd() { eventually systemctl is-active --quiet multi-user.target 2>/dev/null; }
start_sysv() { run_scripts start /etc/rc2.d/S*; }
stop_services() {
    if has_systemd; then systemctl stop 'peermon*'; else run_scripts stop /etc/rc6.d/K*; fi
}

# run_scripts ACTION SCRIPT...: like init, continues after a failure.
run_scripts() {
    local script
    for script in "${@:2}"; do
        [ ! -x "$script" ] || "$script" "$1" || true
    done
}

# The files that differ from the machine's, and the daemon's process.
snapshot() {
    find /.layers/*/upper /opt ! -type d -printf '%p %M %u:%g %s %T@ %l\n' | sort
    pgrep --full '^[^ ]*peermon daemon$' || true
}

# refuses COMMAND...: it fails with a hint and changes nothing.
refuses() {
    snapshot >/root/before
    if "$@" 2>/root/refusal; then
        echo "not refused: $*" >&2
        return 1
    fi
    grep '^hint: ' /root/refusal
    snapshot | diff /root/before -
}

# install_at PREFIX RELEASE: there is no terminal, so a question from dpkg is a failure.
install_at() {
    local command=(installer "$2")
    case $1 in
    /usr) command=(dpkg --install "/mnt/$2/peermon.deb") ;;
    /opt/*) command+=(--prefix "$1") ;;
    esac

    if [[ -n $prefix && $prefix != "$1" ]]; then
        refuses "${command[@]}"
    else
        "${command[@]}"
        prefix=$1 release=$2 has_removed_deb=no
    fi
}

step_install() { install_at /usr/local current; }
step_prefix() { install_at /opt/peermon current; }
step_deb() { install_at /usr current; }
step_previous_deb() { install_at /usr previous; }
# sequences.bash has already rebooted the container.
step_reboot() { :; }

# Keeps to the host's kind of installation, because the previous release's own faults are not under test.
step_previous() {
    [ $has_removed_deb = no ] || prefix=/usr
    install_at "${prefix:-/usr/local}" previous
    has_units=no
}

# What remains of PeerMon 1.1's manual setup after the first step of docs/migration.md.
step_legacy() {
    id peermon || adduser --system peermon
    mkdir -p /etc/peermon
    echo 10.9.8.7:1288 >/etc/peermon/machines.txt
    echo 10.9.8 >/etc/peermon/valid_ips.txt
    sha256sum /etc/peermon/* >/root/settings
}

step_remove() {
    case $prefix in
    '') refuses installer current --uninstall ;;
    /usr)
        dpkg --remove peermon
        has_removed_deb=yes
        ;;
    *)
        installer current --uninstall --prefix "$prefix"
        has_units=no
        ;;
    esac
    prefix=''
}

# Purges the kinds of installation that the host does not have.
step_foreign_purge() {
    [ "$prefix" = /usr ] || dpkg --purge peermon
    [ "$prefix" = /usr/local ] || refuses installer current --uninstall --purge
    [ "$prefix" = /opt/peermon ] || refuses installer current --uninstall --purge --prefix /opt/peermon
}

step_purge() {
    [ -z "$prefix" ] || step_foreign_purge

    if [[ $prefix == /usr || $has_removed_deb == yes ]]; then
        dpkg --purge peermon
    elif [ -d /etc/peermon ]; then
        installer current --uninstall --purge --prefix "${prefix:-/usr/local}"
    else
        refuses installer current --uninstall --purge
    fi

    test ! -e /etc/peermon
    test ! -e /var/lib/peermon
    rm -f /root/settings
    prefix='' has_removed_deb=no has_settings=no has_state=no has_units=no
}

# `service` does not wait for systemd's result if any unit has failed.
reload() {
    if has_systemd; then systemctl reload peermon; else /etc/init.d/peermon reload; fi
}

step_reload() {
    echo 'prot = 1' >>/etc/peermon/peermon.toml
    if reload; then return 1; fi
    sed -i /^prot/d /etc/peermon/peermon.toml

    peermon settings set host.labels room=reloaded
    reload
    eventually prints reloaded query --all --json
    sha256sum /etc/peermon/* >/root/settings
}

# prints TEXT ARGUMENT...
prints() { [[ $(peermon "${@:2}") == *"$1"* ]]; }
runs_installed_program() { [ "/proc/$(systemctl show --value -p MainPID "$1")/exe" -ef "$prefix/bin/peermon" ]; }

check_host() {
    [ ! -e /root/settings ] || sha256sum --quiet --check /root/settings
    if [ -z "$prefix" ]; then
        if pgrep --list-full --full '^[^ ]*peermon (daemon|serve)'; then return 1; fi
        return 0
    fi

    prints '"keyed":true' status --json
    cmp --bytes 1000000 "/mnt/$release/peermon" "$prefix/bin/peermon"
    if has_systemd; then
        systemctl is-enabled --quiet peermon
        runs_installed_program peermon
    else
        compgen -G '/etc/rc2.d/S*peermon'
        test "/proc/$(</run/peermon/1981.pid)/exe" -ef "$prefix/bin/peermon"
    fi

    if [ $has_units = yes ]; then
        systemctl is-active --quiet peermon-dns.timer
        eventually runs_installed_program peermon-serve
    fi
    if [ $has_state = yes ]; then
        eventually prints exam drain --list
        peermon history recorded --since 50m --csv >/dev/null
    fi
}

# Gives a new installation something to lose. Every conffile in /etc/peermon is edited.
use_host() {
    if [ $has_settings = no ]; then
        peermon settings set gossip.interval 1
        echo '# edited' | tee -a /etc/peermon/{machines,valid_ips}.txt >/dev/null
        sha256sum /etc/peermon/* >/root/settings
        has_settings=yes
    fi

    if [ $has_state = no ]; then
        peermon drain --reason exam
        service peermon stop
        install -o peermon -m 600 /mnt/history /var/lib/peermon/1981.history
        service peermon start
        has_state=yes
    fi

    if has_systemd && [ $has_units = no ]; then
        systemctl enable --quiet peermon-serve peermon-dns.timer
        systemctl restart peermon-serve peermon-dns.timer
        has_units=yes
    fi
}

run_step() {
    "step_$1"
    check_host
    [ -z "$prefix" ] || use_host
    declare -p prefix release has_removed_deb has_settings has_state has_units >/root/model
}
