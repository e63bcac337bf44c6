# shellcheck shell=sh disable=SC2154
# Installs and runs `peermon net agent`. The remote sh reads this script from stdin, after assignments to `looks` and
# `size`; the executable follows if it must be copied. Reply lines start with `peermon-net`. The last is `done`, or
# `failed KIND` after `words` lines. Secrets never appear in process arguments.
set -u
umask 077
LC_ALL=C
PATH=$PATH:/usr/local/bin:/usr/bin:/bin
export LC_ALL PATH

folder=${XDG_DATA_HOME:-}
case $folder in
/*) ;;
*) folder=$HOME/.local/share ;;
esac
folder=$folder/peermon/net
program=$folder/bin/peermon
new=$folder/bin/.new.$(cat /proc/sys/kernel/random/uuid)

say() {
    printf 'peermon-net %s\n' "$*"
}

# fail KIND TEXT: reports an error and removes the temporary file.
fail() {
    rm -f "$new"
    printf '%s\n' "$2" | sed 's/^/peermon-net words /'
    say failed "$1"
    exit 1
}

# revalidate DIRECTORY: opens it and its ancestors, which makes an NFS client see other hosts' changes.
revalidate() {
    case $1 in /*/*) revalidate "${1%/*}" ;; esac
    true 2>/dev/null <"$1/"
}
revalidate "$folder/bin"
revalidate "$folder/peermon"

if [ "$looks" = yes ]; then
    words=$(mkdir -p "$folder/bin" "$folder/peermon" 2>&1) || fail write "$words"
    # Hosts that read the same marker share a home directory. The first to create it wins.
    if [ ! -s "$folder/home" ]; then
        words=$({ cat /proc/sys/kernel/random/uuid >"$new"; } 2>&1) || fail write "$words"
        ln "$new" "$folder/home" 2>/dev/null || [ -s "$folder/home" ] || mv -f "$new" "$folder/home"
        rm -f "$new"
    fi
    say home "$(cat "$folder/home")"
    say folder "$folder"
    say system "$(uname -sm)"
    say libc "$(getconf GNU_LIBC_VERSION 2>/dev/null || ldd --version 2>&1 | head -n 1)"
    say uid "$(id -u)"
    say user "$(id -un 2>/dev/null)"
    say name "$(uname -n)"
    # Client address and port, then server address and port.
    say reached "${SSH_CONNECTION:-}"
    sed 's/^/peermon-net udp /' /proc/net/udp /proc/net/udp6 2>/dev/null
    sed -n '/ 0A /s/^/peermon-net tcp /p' /proc/net/tcp /proc/net/tcp6 2>/dev/null
fi

# Test the new executable before renaming it into place.
if [ "$size" -gt 0 ]; then
    words=$({ cat >"$new"; } 2>&1) || fail write "$words"
    arrived=$(wc -c <"$new")
    [ "$arrived" -ge "$size" ] || fail cut "received only $arrived of $size bytes of the executable"
    [ "$arrived" -eq "$size" ] || fail more "received $arrived bytes for an executable of $size bytes"
    words=$({ chmod 700 "$new" && "$new" -v; } 2>&1) || fail run "$words"
    # Other hosts with this home may still run the old executable, and NFS would take a deleted one from under them.
    find "$folder/bin" -name '.peermon.replaced.*' -ctime +30 -exec rm -f {} + 2>/dev/null
    ln "$program" "$folder/bin/.peermon.replaced.${new##*.}" 2>/dev/null
    words=$(mv -f "$new" "$program" 2>&1) || fail write "$words"
fi

version=$("$program" -v 2>/dev/null | head -n 1)
say version "$version"
if [ -z "$version" ]; then
    # If the executable was deleted, use the running daemon's copy, found through its record.
    state=${XDG_STATE_HOME:-}
    case $state in /*) ;; *) state=$HOME/.local/state ;; esac
    for runtime in "$state/peermon/$(uname -n)" "/tmp/peermon-$(id -u)"; do
        if [ -O "$runtime" ] && [ -f "$runtime/net" ]; then
            pid=$(sed -n 's/^\([0-9][0-9]*\) .*/\1/p' "$runtime/net")
            program=/proc/${pid:-none}/exe
            break
        fi
    done
    case $(readlink "$program") in /*/peermon/net/bin/*) ;; *) say 'done' && exit ;; esac
fi
"$program" net agent <<'END'
QUESTION
END
case $? in 0 | 126 | 127) say 'done' ;; esac
