# shellcheck shell=sh disable=SC2154
# Installs, starts and stops the system service. Sourced by install.sh.

# The test that sd_booted(3) uses.
systemd_runs() {
    [ -d /run/systemd/system ] && has systemctl
}

# OpenRC starts only its own scripts.
openrc_runs() {
    [ -d /run/openrc ] && has openrc-run && ! systemd_runs
}

# adapted FILE: prints FILE with the package paths replaced by this installation's.
adapted() {
    path=$binaries:
    [ "$binaries" != /usr/bin ] || path=
    sed "s|/usr/bin/peermon|$peermon|g; s|/usr/share/peermon|$data/peermon|g; s|/etc/peermon|$settings|g
        s|^PATH=/usr/sbin:|PATH=$path/usr/sbin:|" "$1"
}

# lay_adapted MODE TARGET FILE
lay_adapted() {
    mkdir -p "$stage$(dirname "$2")"
    adapted "$3" >"$stage$2"
    chmod "$1" "$stage$2"
}

lay_out_services() {
    for file in "$source_folder"/packaging/systemd/*.*; do
        lay_adapted 644 "$units/${file##*/}" "$file"
    done
    lay 644 "$prefix/lib/sysusers.d" "$source_folder"/packaging/sysusers.d/*
    # Example cron jobs and name server configurations.
    for file in "$source_folder"/packaging/cron/* "$source_folder"/packaging/dns/*; do
        lay_adapted 644 "$data/peermon/examples/${file##*/}" "$file"
    done
    # An image may boot with either init system. Files from an earlier installation are kept.
    if [ -n "$destdir" ] || ! systemd_runs || is_ours "$init_script"; then
        script=$init_script
        if [ -z "$destdir" ] && openrc_runs; then
            script=$data/peermon/init
            lay_adapted 755 "$init_script" "$source_folder/packaging/openrc/peermon"
        fi
        lay_adapted 755 "$script" "$source_folder/packaging/sysv/peermon"
        if [ "$cron" = yes ] || is_ours "$health_check"; then
            lay_adapted 644 "$health_check" "$source_folder/packaging/cron/peermon-health"
        fi
    fi
}

# service enable|disable: controls startup at boot.
service() {
    if systemd_runs; then
        systemctl daemon-reload
        [ "$1" != enable ] || systemctl enable --quiet peermon.service
        [ "$1" != disable ] || systemctl disable --now --quiet peermon.service peermon-dns.timer peermon-serve.service
    elif openrc_runs || { has rc-update && ! has update-rc.d; }; then
        case $1 in enable) rc-update -q add peermon default ;; disable) rc-update -q del peermon default ;; esac
    elif has update-rc.d; then
        case $1 in enable) update-rc.d peermon defaults ;; disable) update-rc.d -f peermon remove ;; esac
    elif [ "$1" = enable ]; then
        say "no supported init system found; arrange for '$init_script start' to run at boot"
    fi
}

stop_daemon() {
    if systemd_runs; then systemctl stop peermon.service; elif [ -x "$init_script" ]; then "$init_script" stop; fi || true
}

# Moves a running dashboard to the new program. After a removal, also starts the units that are still enabled.
refresh_optional_units() {
    for optional in peermon-serve.service peermon-dns.timer; do
        if systemctl is-active --quiet $optional || { [ "$was_running" = no ] && systemctl is-enabled --quiet $optional; }; then
            systemctl restart $optional || say "cannot restart $optional; check journalctl -u $optional -n 20"
        fi
    done
}

# Restarts the daemon only if something changed or it is not running. The files are already in place, so the outage is
# short.
bring_up() {
    if [ ! -f "$unfinished" ] && answers 1; then
        return
    fi
    was_running=no
    if systemd_runs && systemctl is-active --quiet peermon.service; then was_running=yes; fi
    stop_daemon
    run="$init_script start" hint="run $peermon daemon in the foreground to see the error, then run ./install.sh again"
    ! systemd_runs || run="systemctl restart peermon.service" hint="check journalctl -u peermon -n 20, then run ./install.sh again"
    if ! $run || ! answers 15; then
        fail 1 "the daemon does not answer (tried $peermon query --status)" "$hint"
    fi
    ! systemd_runs || refresh_optional_units
    rm -f "$unfinished"
}
