# shellcheck shell=bash
# Prepares the namespaces of a benchmark for the job tests' lab, with $PEERMON_BINARY as the program.
for script in hosts.bash jobs/{lab,network,detached}.bash; do
    # shellcheck disable=SC1090
    source "$(dirname "${BASH_SOURCE[0]}")/../../tests/world/$script"
done
exec 3<"$PEERMON_BINARY"
for directory in /mnt /tmp /run; do mount -t tmpfs -o mode=755 tmpfs $directory; done
chmod 1777 /tmp
cat <&3 >/mnt/peermon
chmod 755 /mnt/peermon
cd / || exit
export HOME=/mnt/home
mkdir $HOME /mnt/stand-ins
ip link add lan0 type veth peer name lan1

# elapsed COMMAND...: prints the seconds that the command takes.
elapsed() {
    local start=$EPOCHREALTIME
    "$@" >/dev/null
    awk "BEGIN { print $EPOCHREALTIME - $start }"
}

has_jobs() { [ "$(on 1 peermon jobs --json | grep -o "\"$2\"" | wc -l)" = "$1" ]; }
