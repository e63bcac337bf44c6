# shellcheck shell=sh disable=SC2154
# Creates and removes the accounts listed in packaging/sysusers.d. Sourced by install.sh.

# each_account COMMAND…: calls it with NAME COMMENT.
each_account() {
    for file in "$source_folder"/packaging/sysusers.d/*.conf; do
        while read -r kind name _ comment; do
            [ "$kind" != u ] || "$@" "$name" "$(printf '%s\n' "$comment" | tr -d '"')"
        done <"$file"
    done
}

# entry passwd|group NAME: prints the database entry.
entry() {
    if has getent; then getent "$1" "$2"; else grep "^$2:" "/etc/$1"; fi
}

# make_account NAME COMMENT: creates a system user and group with the shadow or BusyBox tools.
make_account() {
    if ! entry group "$1" >/dev/null; then
        if has groupadd; then groupadd --system "$1"; else addgroup -S "$1"; fi || cannot_make "group $1"
    fi
    if ! entry passwd "$1" >/dev/null; then
        if has useradd; then
            useradd --system --gid "$1" --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin --comment "$2" "$1"
        else
            adduser -S -D -H -h /nonexistent -s /sbin/nologin -G "$1" -g "$2" "$1"
        fi || cannot_make "user $1"
    elif [ "$(id -gn "$1")" != "$1" ] && has usermod; then
        # PeerMon 1.1's instructions (adduser --system peermon) put the user in nogroup.
        usermod --gid "$1" "$1" || say "make $1 the primary group of user $1 in your directory service"
    fi
}

cannot_make() {
    fail 1 "cannot create $1" "create $1 manually or in your directory service, then run ./install.sh again"
}

# remove_account NAME COMMENT: removes the user and group if the installer created them.
remove_account() {
    [ "$(entry passwd "$1" | cut -d: -f5 | cut -d, -f1)" = "$2" ] || return 0
    if has userdel; then userdel "$1"; else deluser "$1"; fi
    entry group "$1" >/dev/null || return 0
    if has groupdel; then groupdel "$1"; else delgroup "$1"; fi
}
