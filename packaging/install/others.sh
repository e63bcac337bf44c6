# shellcheck shell=sh disable=SC2154
# Deals with this host's other system-wide installations, which share the service, state and accounts. Sourced by
# install.sh.

# has_deb STATE
has_deb() {
    dpkg -s peermon 2>/dev/null | grep -q "^Status: .* $1\$"
}

is_packaged() {
    has_deb installed || rpm -q peermon >/dev/null 2>&1
}

# /etc/peermon proves nothing, because uninstalling keeps it.
has_system_daemon() {
    for file in /run/peermon/*.sock /etc/init.d/peermon /etc/systemd/system/multi-user.target.wants/peermon.service; do
        [ ! -e "$file" ] || return 0
    done
    return 1
}

refuse_other_prefix() {
    # The unit is installed even without systemd.
    custom=$(sed -n 's|^ExecStart=\(.*\)/bin/peermon daemon.*|\1|p' /etc/systemd/system/peermon.service 2>/dev/null) || true
    for other in /usr/local /usr $custom; do
        if [ -f "$other/share/peermon/installed" ] && [ "$(readlink -f "$other")" != "$(readlink -f "$prefix")" ]; then
            fail 1 "peermon is installed in $other" "pass --prefix $other, or first run ${SUDO_USER:+sudo }./install.sh --uninstall --prefix $other"
        fi
    done
}

# Fails if a purge would delete the key and settings of another installation.
refuse_shared_purge() {
    refuse_other_prefix
    if [ -f "$manifest" ]; then
        ! is_packaged || fail 1 "the peermon package also uses the key and settings" "omit --purge"
    elif has_deb config-files; then
        fail 1 "the key and settings belong to a removed package" "run ${SUDO_USER:+sudo }apt purge peermon"
    elif ! is_packaged && has_system_daemon; then
        fail 1 "another installation uses the key and settings (found $file)" "stop its daemon and remove that file, then try again"
    fi
}

# A removed .deb masks the units and still owns the settings and init script, so a later `apt purge` would delete them
# and the key. dpkg gives up files only in a purge. This one keeps the settings, and omits the script that deletes the rest.
take_over_removed_deb() {
    shared="/etc/peermon/peermon.toml /etc/peermon/machines.txt /etc/peermon/valid_ips.txt"
    ! is_ours "$init_script" || shared="$shared $init_script"

    if has_deb config-files; then
        say "taking over the key and settings of the removed peermon package"
        DPKG_MAINTSCRIPT_PACKAGE=peermon deb-systemd-helper unmask peermon.service peermon-dns.timer
        # With these records, a later package would leave its service disabled.
        rm -f /var/lib/systemd/deb-systemd-helper-enabled/peermon* /var/lib/systemd/deb-systemd-helper-enabled/*/peermon*
        is_ours "$init_script" || update-rc.d -f peermon remove
        rm -f "$(dpkg-query --control-path peermon postrm)"

        for file in $shared; do
            [ ! -e "$file" ] || mv "$file" "$file.peermon-kept"
        done
        dpkg --purge peermon >"$work/purge" 2>&1 || cat "$work/purge" >&2
    fi

    # This also completes an interrupted run.
    for file in $shared; do
        [ ! -e "$file.peermon-kept" ] || mv "$file.peermon-kept" "$file"
    done
    ! has_deb config-files || fail 1 "dpkg failed (see above)" "wait until apt has finished, then run ./install.sh again"
}
