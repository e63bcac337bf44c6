# shellcheck shell=bash
# Gives each container its own control group. Containers that shared one would take each other's services for their own.
CGROUPS=()

create_cgroups() {
    local unified legacy
    unified=$(findmnt --noheadings --first-only --output TARGET --types cgroup2) || true
    legacy=$(sed -n 's/^[0-9]*:name=systemd://p' /proc/self/cgroup)
    local name=peermon-test-$SRANDOM
    [ -z "$unified" ] || CGROUPS+=("$unified$(sed -n 's/^0:://p' /proc/self/cgroup)/$name")
    [ -z "$legacy" ] || CGROUPS+=("/sys/fs/cgroup/systemd$legacy/$name")
    mkdir "${CGROUPS[@]}"
}

# enter_cgroups NAME: moves this subshell to a new group.
enter_cgroups() {
    local cgroup
    for cgroup in "${CGROUPS[@]}"; do
        echo 0 >"$(mktemp -d "$cgroup/$1.XXXX")/cgroup.procs"
    done
}

# Fails while a container still has processes.
remove_cgroups() {
    find "${CGROUPS[@]}" -mindepth 1 -type d -delete && rmdir "${CGROUPS[@]}"
}
