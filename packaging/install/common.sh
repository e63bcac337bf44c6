# shellcheck shell=sh disable=SC2154
# Shared helpers for messages, settings and health checks. Sourced by install.sh.

# fail CODE MESSAGE HINT: exits with 1 for a failure or 2 for a usage or configuration error.
fail() {
    printf 'install.sh: %s\nhint: %s\n' "$2" "$3" >&2
    exit "$1"
}

say() {
    printf '%s\n' "$*" >&2
}

has_terminal() {
    [ -t 0 ] && [ -t 2 ]
}

# confirm QUESTION: exits unless the user agrees. A script is not asked.
confirm() {
    has_terminal || return 0
    printf '%s [y/N] ' "$1" >&2
    read -r answer || true
    case $answer in [Yy] | [Yy][Ee][Ss]) return ;; esac
    say "nothing was changed"
    exit 1
}

has() {
    command -v "$1" >/dev/null 2>&1
}

# program ARGUMENT...: runs the new executable, and exits with its error if it fails.
program() {
    "$built" "$@" 2>"$work/wrong" || {
        code=$?
        sed '1s/^peermon [a-z]*: /install.sh: /' "$work/wrong" >&2
        exit $code
    }
    cat "$work/wrong" >&2
}

# setting KEY DEFAULT: prints a setting. require_settings reports errors later.
setting() {
    value=$("$built" settings get --file "$settings_file" "$1" 2>/dev/null) || true
    printf '%s\n' "${value:-$2}"
}

# set_setting KEY VALUE: does nothing if VALUE is empty.
set_setting() {
    if [ -n "$2" ] && [ "$(setting "$1" '')" != "$2" ]; then
        changing
        program settings set --file "$settings_file" "$1" "$2"
    fi
}

# has_files DIRECTORY: ignores hidden files, which `rm DIRECTORY/*` leaves.
has_files() {
    [ -n "$(ls "$1/" 2>/dev/null)" ]
}

# Call before any setting is written. A manifest alone does not prove an upgrade: the settings may have been deleted, or
# another host may share the prefix. The marker outlasts a failed join, which leaves the default settings behind.
mark_first_installation() {
    if has_files "$settings"; then
        return
    fi
    if ! { mkdir -p "$settings" && touch "$first_installation"; }; then
        fail 1 "cannot write to $settings" "check its permissions, and whether the disk is full or read-only"
    fi
}

# settle_network OPTION...: configures the key and seeds; may prompt for a code. It runs before the manifest is written,
# so that an interrupted run still counts as a first installation.
# shellcheck disable=SC2086 # Each is a word.
settle_network() {
    is_upgrade=no
    if [ -f "$manifest" ] && [ ! -e "$first_installation" ]; then
        is_upgrade=yes
        set -- --upgrade "$@"
    fi
    "$built" setup network "$@" $ways ${key_file:+"$key_file"} -- $joins || exit $?
    [ ! -e "$first_installation" ] || rm -f "$first_installation"
}

has_seeds() {
    grep -qs '^[[:space:]]*[^#[:space:]]' "$settings/machines.txt"
}

has_peers() {
    [ "$("$built" query --all --count --port "$(setting client.port 1981)" 2>/dev/null)" -gt 1 ] 2>/dev/null
}

# Call before settle_network. A host without seeds or peers may have a key that only it knows, as after the README.
note_lone_key() {
    # A loop over all hosts also makes the first one join itself.
    for seed in $joins; do
        [ "${seed%%[.:]*}" != "$(uname -n | cut -d . -f 1)" ] || return 0
    done
    if [ -n "$joins" ] && [ -z "$ways" ] && has_terminal && [ -e "$settings/gossip.key" ] && ! has_seeds && ! has_peers; then
        cat "$settings/machines.txt" >"$work/no-seeds" 2>/dev/null || true
    fi
}

# replace_lone_key [--user]: asks for an invitation code if that key gets no answer. A shared home has the right key
# already, so this cannot be known earlier. Succeeds if the daemon needs a restart.
# shellcheck disable=SC2086,SC2030 # Each is a word.
replace_lone_key() {
    [ -e "$work/no-seeds" ] && has_seeds || return 1
    for _ in $(seq 30); do
        ! has_peers || return 1
        sleep 0.2
    done

    # With seeds, neither peermon join nor a second attempt would replace the key.
    cat "$work/no-seeds" >"$settings/machines.txt"
    read -r inviter other_seeds <<END
$joins
END
    say "no response from $inviter, which may have a different key; run peermon invite there, or press Ctrl-D if it is off"
    "$peermon" join "$@" "$inviter" ||
        fail $? "peermon is installed, but has not joined $inviter" "when that host is up, run peermon invite there, and then this command again"
    (joins=$other_seeds && settle_network "$@") || exit
}

# require_settings [OPTION]: validates the settings before the running daemon is stopped. Other errors surface at
# startup.
require_settings() {
    "$built" daemon --check "$@" 2>"$work/wrong" || [ $? != 2 ] || {
        cat "$work/wrong" >&2
        fail 2 "the settings in $settings cannot be used (see above); nothing was stopped" "fix them, then run ./install.sh again"
    }
}

# answers SECONDS: waits for the daemon to respond. Does not read the settings.
answers() {
    tries=$(($1 * 5))
    until "$peermon" query --health >/dev/null 2>&1; do
        tries=$((tries - 1))
        [ $tries -gt 0 ] || return 1
        sleep 0.2
    done
}

# quoted TEXT: prints TEXT as one shell word.
quoted() {
    case $1 in
    *[!A-Za-z0-9/._+-]*) printf "'%s'\n" "$(printf '%s\n' "$1" | sed "s/'/'\\\\''/g")" ;;
    *) printf '%s\n' "$1" ;;
    esac
}

# print_next_steps [--user]: after an upgrade, omits the table, in which the restarted daemon would still be alone.
# shellcheck disable=SC2086,SC2031 # Each is a word.
print_next_steps() {
    if [ "$is_upgrade" = yes ]; then
        if [ "$is_program_replaced" = yes ]; then result='Upgraded to'; else result='This host runs'; fi
        printf '%s %s.\n' "$result" "$("$peermon" --version | head -n 1)"
        [ -n "$joins" ] || set -- "$@" --no-table
    fi
    "$peermon" setup next "$@" $joins
    suggest_commands
}

# Prints three commands that work as they are, even before PATH is changed.
suggest_commands() {
    invocation=peermon
    [ "$(command -v peermon)" = "$peermon" ] || invocation=$(quoted "$peermon")
    [ "$sysconfdir" = /etc ] || invocation="env PEERMON_CONFIG_DIR=$settings $invocation"

    if [ "${collector:-$(setting host.collector false)}" = true ]; then
        # A job would wait until another host joins.
        printf '\nNow list the hosts, check the daemon, or open the live view:\n'
        printf '    %s\n' "$invocation query --all" "$invocation status" "$invocation top"
    else
        printf '\nNow list the hosts, run a job, or open the live view:\n'
        printf '    %s\n' "$invocation query" "$invocation run -- echo hello" "$invocation top"
    fi
}
