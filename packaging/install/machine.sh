# shellcheck shell=sh disable=SC2154,SC2034
# System-wide installation. Sourced by install.sh; the entry points are at the bottom.

set_machine_folders() {
    binaries=$prefix/bin
    data=$prefix/share
    settings=$sysconfdir/peermon
    # systemd searches only these prefixes.
    units=/etc/systemd/system
    case $prefix in /usr | /usr/local) units=$prefix/lib/systemd/system ;; esac
    # init and cron use fixed paths.
    init_script=/etc/init.d/peermon
    health_check=/etc/cron.d/peermon-health
    manifest=$data/peermon/installed
    unfinished=$data/peermon/unfinished
    # Records --sysconfdir for upgrading and uninstalling.
    folder_said=$data/peermon/sysconfdir
    peermon=$binaries/peermon
    settings_file=$destdir$settings/peermon.toml
    key=$destdir$settings/gossip.key
    first_installation=$destdir$settings/.first-installation
    export PEERMON_CONFIG_DIR="$destdir$settings"
}

# require_room DIRECTORY KIB: checks free space and write access in the nearest existing ancestor.
require_room() {
    folder=$1
    while [ ! -d "$folder" ]; do folder=$(dirname "$folder"); done
    [ -w "$folder" ] || fail 1 "cannot write to $folder" "check whether it is mounted read-only, or choose other directories with --prefix and --sysconfdir"
    free=$(df -Pk "$folder" | awk 'NR == 2 { print $4 }')
    [ "${free:-$2}" -ge "$2" ] ||
        fail 1 "not enough space in $1: $free KiB free, $2 KiB needed" "free some space (df $folder), then run ./install.sh again"
}

# A new key file must be private and share a key with the existing one, or this host would lose its peers.
require_key() {
    set --
    [ ! -f "$key" ] || set -- "$key"
    set -- "$@" ${key_file:+"$key_file"}
    [ $# = 0 ] || program keygen --check "$@"
}

# Fails if an upgrade would abandon this host's key and settings. Under a shared prefix, the record may be another host's.
refuse_forgotten_sysconfdir() {
    recorded=$(cat "$folder_said" 2>/dev/null) || return 0
    if has_files "$recorded/peermon" && [ "$(readlink -f "$recorded/peermon")" != "$(readlink -f "$settings")" ]; then
        fail 2 "peermon was installed with --sysconfdir $recorded" "run ${SUDO_USER:+sudo }./install.sh --sysconfdir $recorded, keeping your other options"
    fi
}

# Call before the manifest lists the links, or every later run would try them too. Existing links need no write access.
refuse_impossible_links() {
    if [ "$links" = yes ] && [ ! -w /usr/bin ] && [ ! -L /usr/bin/peermon ]; then
        fail 1 "--links: cannot write to /usr/bin" "omit --links, and call $peermon by its full path in a crontab"
    fi
}

lay_out_machine() {
    lay_out_files
    # An image's Python cannot be queried. Use Debian's version-independent directory; other packages move the library.
    case $destdir:$prefix in
    :*) lay_out_python "$(python_folder 'site.getsitepackages()[0]')" ;;
    *:/usr) lay_out_python /usr/lib/python3/dist-packages ;;
    *) lay_out_python "$data/peermon/python" ;;
    esac
    lay_out_services
    # cron's PATH has only /usr/bin and /bin.
    if [ "$binaries" != /usr/bin ] && { [ "$links" = yes ] || is_ours /usr/bin/peermon; }; then
        mkdir -p "$stage/usr/bin"
        ln -sf "$binaries/peermon" "$binaries/smarterSSH" "$binaries/autoMPIgen" "$stage/usr/bin"
    fi
}

# Existing settings change only if an option asks for it.
install_settings() {
    mkdir -p "$destdir$settings"
    for file in "$source_folder"/packaging/etc/*; do
        name=${file##*/}
        if [ ! -e "$destdir$settings/$name" ]; then
            adapted "$file" >"$work/default"
            # No installer runs when an image boots, so a missing key must stop its daemon. --open reverts this.
            [ -z "$destdir" ] || sed -i 's/^# require_key = false$/require_key = true/' "$work/default"
            put "$work/default" "$destdir$settings/$name"
        fi
    done
    set_setting gossip.interval "$interval"
    set_setting gossip.port "$wanted_port"
    set_setting client.port "$wanted_client_port"
    set_setting host.collector "$collector"
}

# A host that gets a key also requires it, so that losing the file does not open the host.
settle_machine_network() {
    had_key=no
    [ ! -e "$key" ] || had_key=yes
    settle_network --mark "$unfinished"
    if [ $had_key = yes ] || [ ! -e "$key" ]; then
        return
    fi

    set_setting gossip.require_key true
    if [ -z "$ways$joins" ] && has_seeds; then
        say "generated a new key; the hosts in $settings/machines.txt cannot meet this one until they share it"
        say "hint: if this is the first host, install the others with --join; otherwise run ${SUDO_USER:+sudo }$peermon join --replace HOST"
        say "hint: to use no key, like PeerMon 1.1, remove $key and install every host with --open"
    fi
}

# Stages the files for an image or package.
lay_out_image() {
    manifest='' unfinished='' stage=$destdir
    require_key
    lay_out_machine
    install_settings
    # Run the executable only if necessary: it may be cross-compiled.
    [ -z "$ways$joins" ] || settle_network --image
    say "staged peermon in $destdir; nothing was started and no accounts were created"
    say "in the image, run systemd-sysusers (or adduser --system --group peermon), then systemctl enable peermon"
    if [ -f "$key" ]; then
        say "also run: chown root:peermon $settings/gossip.key && chmod 640 $settings/gossip.key"
    elif grep -q '^require_key = true' "$settings_file"; then
        say "the daemon will not start without $settings/gossip.key; supply it later, or pass --key-file or --open"
    fi
}

install_machine() {
    umask 022
    set_machine_folders
    if [ -n "$destdir" ]; then
        build
        lay_out_image
        return
    fi
    ! is_packaged ||
        fail 1 "peermon is installed here as a package" "upgrade the package (apt install ./peermon_*.deb), or remove it first; the settings and key are kept"
    [ -f "$manifest" ] || refuse_other_prefix
    [ "$sysconfdir_given" = yes ] || refuse_forgotten_sysconfdir
    refuse_impossible_links
    build
    "$built" --version >/dev/null ||
        fail 1 "cannot run the executable (tried $built --version)" "check its architecture, or unset PEERMON_BINARY to build on this host"
    # Allow 1 MiB for man pages and completions.
    require_room "$prefix" $(($(du -k "$built" | cut -f1) + 1024))
    require_room "$settings" 64
    require_key
    client_port=${wanted_client_port:-$(setting client.port 1981)}
    # During an upgrade, the running daemon holds the ports.
    if [ "$start" = yes ] && [ ! -f "$manifest" ]; then
        program setup ports "${wanted_port:-$(setting gossip.port 1288)}" "$client_port"
    fi
    take_over_removed_deb
    lay_out_machine
    mkdir -p "$stage$sysconfdir"
    printf '%s\n' "$sysconfdir" >"$stage$folder_said"
    list_files

    each_account make_account
    mark_first_installation
    install_settings
    note_lone_key
    settle_machine_network
    begin_manifest
    require_settings
    keep_replaced_program
    put_files
    service enable
    if [ "$start" = no ]; then
        say "peermon is installed and will start at boot; to start it now, run: ${SUDO_USER:+sudo }service peermon restart"
        return
    fi
    # Select the system daemon regardless of root's private settings.
    export PEERMON_SOCKET="/run/peermon/$client_port.sock"
    bring_up
    if replace_lone_key; then
        changing
        bring_up
    fi
    print_next_steps
}

uninstall_machine() {
    set_machine_folders
    said=$(cat "$folder_said" 2>/dev/null) || said=$sysconfdir
    [ "$said" = "$sysconfdir" ] ||
        fail 2 "peermon was installed with --sysconfdir $said" "run ${SUDO_USER:+sudo }./install.sh --uninstall --sysconfdir $said, keeping your other options"
    [ "$purge" = no ] || refuse_shared_purge
    if [ -f "$manifest" ]; then
        stop_daemon
        service disable || true
        # Remove the runtime files of all ports, runtime drop-ins and the restart marker.
        rm -rf /run/peermon /run/peermon.stopped /run/peermon-sensors.log /run/systemd/system/peermon.service.d "$unfinished"
        [ "$purge" = no ] || rm -rf "$settings" /var/lib/peermon
        rm -f "$binaries"/.peermon.replaced.*
        remove_files "$manifest"
        ! systemd_runs || systemctl daemon-reload
    elif is_packaged; then
        fail 1 "peermon is installed here as a package" "run apt remove peermon or dnf remove peermon; apt purge peermon also deletes the settings and key"
    elif [ "$purge" = no ] || [ ! -d "$settings" ]; then
        fail 1 "peermon is not installed here (no $manifest)" "if it was installed with --prefix, pass the same value; if with --user, run ./install.sh --uninstall --user without sudo"
    fi
    if [ "$purge" = yes ]; then
        rm -rf "$settings" /var/lib/peermon
        each_account remove_account
        say "uninstalled peermon and removed its settings and key"
    else
        say "uninstalled peermon; kept the key and settings in $settings (remove them with --purge)"
    fi
}
