# shellcheck shell=sh disable=SC2154,SC2034
# Per-user installation (--user). Sourced by install.sh; the entry points are at the bottom.

set_user_folders() {
    [ -n "${HOME:-}" ] || fail 2 "HOME is not set" "HOME=/home/you ./install.sh --user"
    binaries=$HOME/.local/bin
    # The XDG specification says to ignore relative paths.
    case ${XDG_DATA_HOME:-} in /*) data=$XDG_DATA_HOME ;; *) data=$HOME/.local/share ;; esac
    case ${XDG_CONFIG_HOME:-} in /*) config=$XDG_CONFIG_HOME ;; *) config=$HOME/.config ;; esac
    case ${XDG_STATE_HOME:-} in /*) state=$XDG_STATE_HOME ;; *) state=$HOME/.local/state ;; esac
    settings=$config/peermon
    unit=$data/systemd/user/peermon.service
    manifest=$data/peermon/installed
    # Has a file for each host on which this script ran, with the client port.
    hosts=$data/peermon/hosts
    peermon=$binaries/peermon
    settings_file=$settings/peermon.toml
    first_installation=$settings/.first-installation
    # The daemon is restarted each time.
    unfinished=
    for folder in "$binaries" "$settings" "$hosts" "${unit%/*}"; do revalidate "$folder"; done
}

# revalidate DIRECTORY: opens it and its ancestors, which makes an NFS client see other hosts' changes.
revalidate() {
    case $1 in /*/*) revalidate "${1%/*}" ;; esac
    true 2>/dev/null <"$1/" || true
}

user_systemd_runs() {
    has systemctl && systemctl --user show-environment >/dev/null 2>&1
}

# in_unit TEXT: escapes TEXT for a double-quoted systemd value and then for a sed replacement.
in_unit() {
    printf '%s\n' "$1" | sed 's/[\\"]/\\&/g; s/%/%%/g; s/[\\&|]/\\&/g'
}

# in_condition PATH: like in_unit, for the value of a condition, which is not quoted.
in_condition() {
    printf '%s\n' "$1" | sed 's/%/%%/g; s/[\\&|]/\\&/g'
}

# Stages the unit with this installation's executable and directories.
lay_out_unit() {
    mkdir -p "$stage$(dirname "$unit")"
    sed "s|@PEERMON@|$(in_unit "$peermon")|; s|@CONFIG@|$(in_unit "$config")|
        s|@HOSTS@|$(in_condition "$hosts")|" \
        "$source_folder/packaging/systemd/user/peermon.service" >"$stage$unit"
}

# for_detached COMMAND...: runs COMMAND with the file prefix in each runtime directory that this user owns, until it
# succeeds. Another user may own the one in /tmp.
for_detached() {
    for folder in "$state/peermon/$(uname -n)" "/tmp/peermon-$(id -u)"; do
        [ -O "$folder" ] && [ ! -L "$folder" ] && "$@" "$folder/$(setting client.port 1981)" && return
    done
    return 1
}

# Sets $process. This works even if the program or its socket was deleted.
find_daemon() {
    process=$(cat "$1.pid" 2>/dev/null) || return
    # After a power cut, another process may have this id. A leading option also starts the daemon.
    tr '\0' '\n' 2>/dev/null <"/proc/$process/cmdline" | head -n 2 | tr '\n' ' ' | grep -Eq 'peermon (daemon |-)'
}

# Removes a detached daemon's runtime files, but not its history and drain.
clear_detached() {
    rm -f "$1".sock "$1".lock "$1".pid "$1".log "$1".log.old
    rmdir "${1%/*}" 2>/dev/null
    rmdir "$state/peermon" "$state" 2>/dev/null
    false
}

# Removes the history and drain of every host that shares this home. The recorded ports take precedence, because the
# setting may select another daemon, such as that of peermon net up.
purge_state() {
    for client_port in $(cat "$hosts"/* 2>/dev/null | sort -u | grep . || setting client.port 1981); do
        for folder in "$state"/peermon/* "/tmp/peermon-$(id -u)"; do
            if [ -O "$folder" ] && [ ! -L "$folder" ]; then
                rm -f "$folder/$client_port".history* "$folder/$client_port.drained" "$folder/$client_port.sshd"
            fi
        done
    done
}

# Whether this user's running daemon was started with -c. Its role alone does not show that, because the user may just
# have changed the setting.
runs_with_collector_option() {
    for_detached find_daemon ||
        process=$("$built" query --status --json --port "$(setting client.port 1981)" 2>/dev/null | sed -n 's/.*"pid":\([0-9]*\).*/\1/p')
    [ -n "$process" ] && [ -O "/proc/$process" ] && tr '\0' '\n' <"/proc/$process/cmdline" | grep -Eqx -e '-u?c.*|--collector'
}

# The file that makes this host's daemon a collector. The setting would apply to all hosts that share this home.
collector_marker() {
    printf '%s\n' "$settings/collector.$(uname -n | cut -d . -f 1).$(setting client.port 1981)"
}

# Stops the daemon, and chooses ports for the next one. That one is a collector if this one has -c.
prepare_restart() {
    keeps_role=no
    if runs_with_collector_option; then
        keeps_role=yes
        # Store the role first, because the next steps may fail after the daemon has gone.
        touch "$(collector_marker)"
    fi

    stop_user_daemon
    program setup private-ports
    if [ $keeps_role = yes ]; then
        # The client port may have changed.
        touch "$(collector_marker)"
        say "this host stays a collector; to make it accept work, run: rm $(quoted "$(collector_marker)") && ./install.sh --user"
    fi
}

# Stops the previously installed daemon, whether it is detached or run by systemd.
stop_user_daemon() {
    [ ! -f "$unit" ] || ! user_systemd_runs || systemctl --user stop peermon.service 2>/dev/null || true
    for_detached find_daemon || return 0
    end_daemon_process
}

# Ends $process and waits for it.
end_daemon_process() {
    kill "$process" 2>/dev/null || return 0

    # Its ports are released only when it has exited completely.
    for _ in $(seq 100); do
        grep -qs '^State:[[:space:]][^ZX]' "/proc/$process/status" || return 0
        sleep 0.1
    done
    fail 1 "the running daemon (process $process) did not exit after SIGTERM" "kill -9 $process, then run ./install.sh again"
}

# real_path PATH: resolves symbolic links, even if the last directories are missing.
real_path() {
    readlink -f "$1" || printf '%s/%s\n' "$(real_path "${1%/*}")" "${1##*/}"
}

# Whether $process runs the installed program, which may have been deleted.
runs_installed_program() {
    executable=$(readlink "/proc/$process/exe" 2>/dev/null) || return
    [ "${executable% (deleted)}" = "$(real_path "$peermon")" ]
}

# Stops the daemon whose files were uninstalled from another host that shares this home. Fails if there is none.
stop_orphaned_daemon() {
    [ ! -e "$peermon" ] || return
    process=$(systemctl --user show --property MainPID --value peermon.service 2>/dev/null) || true
    if runs_installed_program; then
        systemctl --user stop peermon.service
    else
        for_detached find_daemon && runs_installed_program && end_daemon_process
    fi
}

start_user_daemon() {
    PEERMON_CLIENT_PORT=$(setting client.port 1981)
    export PEERMON_CLIENT_PORT
    printf '%s\n' "$PEERMON_CLIENT_PORT" >"$work/port"
    put "$work/port" "$hosts/$(uname -n)"
    if user_systemd_runs; then
        systemctl --user daemon-reload
        # Use the path, because the manager may have different XDG directories from this shell.
        systemctl --user enable --quiet "$unit"
        systemctl --user restart peermon.service ||
            fail 1 "the daemon failed to start (tried systemctl --user restart peermon)" "check journalctl --user -u peermon -n 20"
    else
        "$peermon" daemon --user --detach || exit $?
    fi
    answers 15 || fail 1 "the daemon does not answer (tried $peermon query --status)" "run $peermon daemon --user in the foreground to see the error"
}

confirm_second_network() {
    has_system_daemon || return 0
    say "This host already has peermon for all users. You can use it without installing anything:"
    say "    peermon query"
    say "A private daemon forms a second network, which your commands use instead. Your jobs then bypass the shared"
    say "queue and its limits, and colleagues cannot list them. To undo that, run ./install.sh --uninstall --user."
    [ -e "$hosts/$(uname -n)" ] || confirm "Install a private daemon anyway?"
}

# The record outlives its daemon.
runs_net_daemon() {
    read -r process _ 2>/dev/null <"${1%/*}/net" && kill -0 "$process" 2>/dev/null
}

is_home_shared() {
    [ -n "$(find "$hosts" -type f ! -name "$(uname -n)" 2>/dev/null)" ]
}

# Whether this is a plain upgrade, and the user has retired the installed daemon for the network of peermon net up.
uses_only_net() {
    [ -f "$manifest" ] && [ -z "$ways$joins" ] && [ -z "$(setting client.port '')" ] &&
        for_detached runs_net_daemon && ! "$built" query --health --port 1981 >/dev/null 2>&1
}

# The printed command also removes this host's record, or systemd would start the daemon again beside a system one.
confirm_shared_home() {
    is_home_shared || return 0
    say "Other hosts share this home directory, so uninstalling removes the program from all of them."
    say "This command stops only this host's daemon, and keeps the program:"
    say "    $(quoted "$peermon") daemon --user --stop && rm -f $(quoted "$hosts/$(uname -n)")"
    confirm "Uninstall for all hosts?"
}

confirm_unfinished_jobs() {
    [ -d "${XDG_STATE_HOME:-$HOME/.local/state}/peermon/jobs" ] || return 0
    "$peermon" jobs --json 2>/dev/null | grep -Eq '"state":"(waiting|running|stalled)"|"retry_pending":true' || return 0
    say "You have unfinished jobs, and those that wait for this daemon cannot start without it. Let them end first"
    say "with peermon wait --all, or move them to another daemon afterwards with peermon cancel and peermon rerun."
    confirm "Uninstall anyway?"
}

# Removes the line that the installer wrote, which would hide a system daemon. The gossip port stays, so that a later
# installation finds its peers.
forget_client_port() {
    client_port=$(setting client.port '')
    [ -n "$client_port" ] || return 0
    if [ ! -d "$hosts" ] || grep -qsxF "$client_port" "$hosts"/*; then
        sed -i "/^\[client]/,/^\[/{/^port = $client_port\$/d;}" "$(readlink -f "$settings_file")" || true
    fi
    [ -z "$(setting client.port '')" ] || say "to use another daemon, remove client.port from $settings_file"
}

# An alias from 2.9.1 or earlier knows only this installation's program. Makes it fall back to the one in PATH, where
# a later system installation is.
release_program_path() {
    old_command="\"exec \('[^']*/\.local/bin/peermon'\)\(.*\)\"\$"
    new_command='"test -x \1 \&\& exec \1\2; exec peermon\2"'
    for alias in "$HOME"/.ssh/peermon/*.conf; do
        [ ! -f "$alias" ] || sed -i "s|$old_command|$new_command|" "$alias" || true
    done
    if crontab -l 2>/dev/null | grep -q "^[^#]*/\.local/bin/peermon'* jobs"; then
        say "your crontab resumes jobs with the removed program; once peermon is installed again, run peermon ssh-config prepare"
    fi
}

install_user() {
    set_user_folders
    confirm_second_network
    build
    ! uses_only_net || start=no
    is_home_shared || note_lone_key
    # Without a manifest, nothing suggests an upgrade, and a refused option must leave no files.
    [ ! -f "$manifest" ] || mark_first_installation
    settle_network --user
    # In a shared home, the files may come from another host.
    [ -e "$hosts/$(uname -n)" ] || is_upgrade=no
    require_settings --user
    lay_out_files
    lay_out_python "$(python_folder 'site.getusersitepackages()')"
    if user_systemd_runs || is_ours "$unit"; then lay_out_unit; fi
    list_files
    begin_manifest
    keep_replaced_program
    put_files
    "$peermon" --version >/dev/null || fail 1 "cannot run the executable (tried $peermon --version)" "check whether $binaries is mounted noexec"
    if [ "$start" = no ]; then
        say "replaced the files; to upgrade your private network, run peermon net up on the host that manages it"
        return
    fi

    prepare_restart
    start_user_daemon
    if replace_lone_key --user; then
        stop_user_daemon
        start_user_daemon
    fi
    [ ! -e "$(collector_marker)" ] || collector=true
    print_next_steps --user
}

uninstall_user() {
    set_user_folders
    built=$peermon
    if [ ! -f "$manifest" ]; then
        if stop_orphaned_daemon; then
            # The daemon has saved its history again, even if another host had purged it.
            [ "$purge" = no ] || purge_state
            for_detached clear_detached || true
            say "stopped this host's daemon; its program was already removed"
            return
        fi

        [ "$purge" = no ] ||
            fail 1 "--purge needs an installation (no $manifest)" "the key and settings are in $settings, and each host's history and drain in $state/peermon/HOST; remove them by hand"
        fail 1 "peermon is not installed for you (no $manifest)" "use the same HOME and XDG_DATA_HOME as when you installed it"
    fi

    confirm_shared_home
    confirm_unfinished_jobs
    stop_user_daemon
    ! user_systemd_runs || systemctl --user disable --quiet peermon.service 2>/dev/null || true
    # Timestamps of reminders.
    rm -f "$state"/peermon/told-*
    [ "$purge" = no ] || purge_state
    for_detached clear_detached || true
    forget_client_port
    rm -f "$hosts/$(uname -n)" "$binaries"/.peermon.replaced.*
    options='--uninstall --user'
    [ "$purge" = no ] || options="$options --purge"
    for host in "$hosts"/*; do
        [ ! -e "$host" ] || say "a daemon may still run on ${host##*/}; run ./install.sh $options there too, or kill it"
    done
    rm -rf "$hosts"
    remove_files "$manifest"
    ! user_systemd_runs || systemctl --user daemon-reload
    release_program_path
    if [ "$purge" = yes ]; then
        rm -rf "$settings"
        say "uninstalled peermon and removed your key, settings, history and drains"
    else
        say "uninstalled peermon; kept your key and settings in $settings, and the history and drains in $state/peermon"
    fi
    ! has_system_daemon || say "the system's peermon remains; if your shell does not find it, run hash -r"
}
