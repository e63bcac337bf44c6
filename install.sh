#!/bin/sh
# Installs peermon. See usage below, or ./install.sh --help.
#
# This file parses the options. The procedures are in packaging/install/user.sh and machine.sh.
set -eu

# shellcheck disable=SC2034 # packaging/install/build.sh asks for it.
OLDEST_RUST=1.100

usage() {
    cat <<'END'
Usage: sudo ./install.sh [OPTIONS]               Install or upgrade system-wide and start the daemon
       sudo ./install.sh --uninstall [--purge]   Uninstall; --purge also removes settings, key, history and accounts
       ./install.sh --user [--join HOST[:PORT]]  Install a private daemon under ~/.local, without root
       ./install.sh --uninstall --user           Uninstall it; --purge also removes settings, key and history

Network:
  --join HOST[:PORT]   Join HOST's network; prompts for a code from peermon invite if it needs HOST's key
  --open               Use no key: anyone on the local networks can join, read metrics and forge them

System-wide installation:
  --key-file FILE      Install the cluster key in FILE, copied from another host
  --new-key            Generate a key for a network that has none
  --port PORT          Use UDP ports PORT and PORT+1 for gossip [default: 1288]
  --client-port PORT   Use this TCP port for local clients [default: 1981]
  --interval SECS      Report metrics every SECS seconds [default: 20]
  --collector          Receive metrics but accept no work
  --links              Also link the commands into /usr/bin, which is in cron's PATH
  --no-start           Install and enable the service without starting or stopping it
  --cron               Check the daemon every minute from cron (hosts without systemd)
  --prefix DIR         Install under DIR [default: /usr/local]
  --sysconfdir DIR     Keep the configuration in DIR/peermon [default: /etc]
  --destdir DIR        Only stage the files under DIR, for an image or package; needs no root

Environment:
  PEERMON_BINARY       Install this executable instead of building one
  CARGO_HOME, CARGO_TARGET_DIR, XDG_CONFIG_HOME, XDG_DATA_HOME and XDG_RUNTIME_DIR have their usual meanings.
END
}

if ! source_folder=$(CDPATH='' cd -- "$(dirname -- "$0")" 2>/dev/null && pwd); then
    cat >&2 <<END
install.sh: $(id -un) cannot reach this script's directory; NFS usually gives root no access to a private home (root_squash)
hint: install from a copy on a local disk; in that directory, run: copy=\$(mktemp -d) && cp -a . "\$copy" && cd "\$copy"
END
    exit 1
fi
if [ ! -d "$source_folder/packaging/install" ]; then
    printf 'install.sh: cannot find packaging/install in %s\nhint: run the script from a complete source tree or release archive\n' "$source_folder" >&2
    exit 1
fi
for part in common build files others user accounts service machine; do
    # shellcheck source=/dev/null
    . "$source_folder/packaging/install/$part.sh"
done

see_help="see ./install.sh --help"

# must_be PATTERN WHAT: validates the current option's value.
must_be() {
    printf '%s\n' "$value" | grep -Eqx -e "$1" || fail 2 "$option requires $2, not '$value'" "$see_help"
}

# Sets the variables that the procedures read.
# shellcheck disable=SC2034
read_options() {
    user=no uninstall=no purge=no start=yes cron=no collector='' links=no machine_option='' ways=''
    joins='' key_file='' wanted_port='' wanted_client_port='' interval='' destdir='' prefix=/usr/local
    sysconfdir=/etc sysconfdir_given=no
    # 1 to 65534, because gossip also uses the next port.
    port='([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-4])'
    # These paths are written unquoted into units and scripts.
    folder='(/[A-Za-z0-9_+-][A-Za-z0-9._+-]*)+/?'
    while [ $# -gt 0 ]; do
        option=${1%%=*}
        # An option takes a value if the usage text shows one in capitals.
        wants=$(usage | awk -v option="$option" '$1 == option && $2 ~ /^[A-Z]/ && $2 !~ /[a-z]/ { print $2 }')
        if [ "$option" != "$1" ]; then
            [ -n "$wants" ] || fail 2 "$option takes no value" "$see_help"
            value=${1#*=}
        elif [ -n "$wants" ]; then
            [ $# -ge 2 ] || fail 2 "$option requires $wants" "$see_help"
            shift
            value=$1
        fi
        shift
        case $option in --user | --uninstall | --purge | --join | --open) ;; *) machine_option=$option ;; esac
        case $option in
        --user) user=yes ;;
        --uninstall) uninstall=yes ;;
        --purge) purge=yes ;;
        --open | --new-key) ways="$ways $option" ;;
        --collector) collector=true ;;
        --no-start) start=no ;;
        --cron) cron=yes ;;
        --links) links=yes ;;
        --join) must_be "([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+])(:$port)?|[0-9A-Fa-f]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*" "a host" && joins="$joins $value" ;;
        --key-file) key_file=$value ways="$ways $option" ;;
        --port) must_be "$port" "a port" && wanted_port=$value ;;
        --client-port) must_be "$port" "a port" && wanted_client_port=$value ;;
        --interval) must_be '0\.[2-9][0-9]*|([1-9][0-9]?|[12][0-9]{2})(\.[0-9]+)?|300' "0.2 to 300 seconds" && interval=$value ;;
        --prefix) must_be "$folder" "an absolute path without spaces or special characters" && prefix=${value%/} ;;
        --sysconfdir) must_be "$folder" "an absolute path without spaces or special characters" && sysconfdir=${value%/} sysconfdir_given=yes ;;
        --destdir) must_be '/.+' "an absolute path" && destdir=${value%/} ;;
        -h | --help) usage && exit ;;
        *) fail 2 "unknown option '$option'" "see ./install.sh --help" ;;
        esac
    done
    # shellcheck disable=SC2086 # Each is a word.
    set -- $ways
    [ $# -lt 2 ] || fail 2 "$1 cannot be used with $2" "$see_help"
    [ $purge = no ] || [ $uninstall = yes ] || fail 2 "--purge requires --uninstall" "sudo ./install.sh --uninstall --purge"
    [ $uninstall = no ] || [ -z "$destdir" ] ||
        fail 2 "--destdir cannot be used with --uninstall" "stage the image again without peermon, or delete its files from $destdir"
    [ $user = no ] || [ -z "$machine_option" ] ||
        fail 2 "$machine_option cannot be used with --user" "see ./install.sh --help"
}

# check_prerequisites OPTION...
check_prerequisites() {
    [ "$(uname -s)" = Linux ] ||
        fail 1 "peermon runs only on Linux, and this is $(uname -s)" "a laptop needs only ssh to use a lab; see 'From a laptop' in docs/user-guide.md"
    if [ $user = yes ] || [ -n "$destdir" ] || [ "$(id -u)" = 0 ]; then
        return
    fi

    options=
    for word; do options="$options $(quoted "$word")"; done
    hint="run sudo ./install.sh$options"
    [ -n "$machine_option" ] || hint="$hint, or ./install.sh --user$options for a private installation"
    fail 2 "a system-wide installation requires root" "$hint"
}

read_options "$@"
check_prerequisites "$@"
# The caller's environment may select a different daemon.
unset PEERMON_SOCKET PEERMON_CLIENT_PORT PEERMON_CONFIG_DIR
# Debian's plain su keeps the user's PATH, which lacks the tools for accounts and services.
[ $user = yes ] || PATH=$PATH:/usr/sbin:/sbin
case $user-$uninstall in
yes-no) install_user ;;
yes-yes) uninstall_user ;;
no-no) install_machine ;;
no-yes) uninstall_machine ;;
esac
