# shellcheck shell=bash disable=SC2016,SC2154
# docs/gpu-group.md without root: Ada shares a network of the last release, upgrades it under a sweep, and removes it.
remove_system_network
copy_release
in_parallel "${HOSTS[*]}" copy_to "$state/previous" /opt/previous
new_user ada vers=3
new_user bob
new_user carol
add_job_script "$bob"
add_job_script "$carol"

# cargo_install USER RELEASE: the guests have no compiler, so this only renames the program into place, as Cargo does.
cargo_install() {
    as "$1" gpu1 "install -D $2/bin/peermon .cargo/bin/new; mv .cargo/bin/{new,peermon}; echo 'PATH=~/.cargo/bin:\$PATH' >.bashrc"
}

step "install and join"
cargo_install "$ada" /opt/previous
cargo_install "$bob" /opt/peermon
cargo_install "$carol" /opt/previous
as "$ada" gpu1 "peermon net up 'gpu[1-2]' --share $bob,$carol"
as "$bob" gpu1 "peermon net join $ada"
as "$carol" gpu1 "peermon net join $ada"

step "a sweep"
submit_sweep "$carol"

step "upgrade"
cargo_install "$ada" /opt/peermon
as "$ada" gpu1 'peermon net up --show-users'
for host in "${HOSTS[@]}"; do
    as "$ada" "$host" 'cmp /opt/peermon/bin/peermon /proc/$(cat .local/state/peermon/$HOSTNAME/*.pid)/exe'
done
cargo_install "$carol" /opt/peermon

finish_walk_through "$bob" "$carol"

step "removal"
as "$bob" gpu2 'peermon net leave'
as "$ada" gpu2 'peermon net down --purge'
eventually on_hosts '! pgrep peermon'
expect 0 on fs "find /export/home/$ada/.local -type f ! -name lock"
not_printed .
