# shellcheck shell=bash
# MPI on hosts that resolve their own name to 127.0.1.1, cannot resolve the login host, and have several interfaces.
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
mkdir -p "$LAB_DIR"
mount -t tmpfs -o mode=755 tmpfs /home
create_account ada 2000
start_network 0 0
for host in 1 3 4; do on $host mount -t sysfs sysfs /sys; done

# add_docker HOST: a bridge with a running container.
add_docker() {
    create_bridge "$1" docker0 172.17.0.1/16
    on "$1" ip link add veth0 up master docker0 type veth peer name container0
    on "$1" ip link set container0 up
    # With --advertise, a daemon lists its addresses only when it starts.
    eventually on "$1" grep -q up /sys/class/net/docker0/operstate
    restart_daemon "$1"
}

# advice OPTION...: writes the file `hosts`, and prints the launcher options that mpigen recommends.
advice() (
    set -o pipefail
    # The jobs of the earlier checks are still pending.
    peermon mpigen -n 2 -s 1 --no-pending "$@" hosts 2>&1 | sed -E '/the cause is pending work/d; s/.* (mpirun|mpiexec) //' | xargs
)
advises() { [ "$(advice "${@:2}")" = "$1" ]; }

# all_reduce LIBRARY LAUNCHER...
all_reduce() { same "$(timeout 120 "${@:2}" /usr/bin/python3 /tmp/all_reduce.py "$1" | grep ^sum)" $'sum {2}\nsum {2}'; }

# check_binding PARAMETER USER_FILE SITE_FILE
check_binding() {
    local show=(grep Cpus_allowed_list /proc/self/status) job=(peermon run --cpus 1 --) bound
    bound=$(mpirun -np 1 --bind-to core "${show[@]}")
    same "$("${job[@]}" mpirun -np 1 "${show[@]}")" "$("${show[@]}")"
    same "$("${job[@]}" mpirun -np 1 --bind-to core "${show[@]}")" "$bound"
    same "$("${job[@]}" mpirun -np 1 --map-by slot:PE=1 "${show[@]}")" "$bound"
    echo "mpirun -np 1 --map-by slot:PE=1 ${show[*]}" >job.sh
    same "$("${job[@]}" sh job.sh)" "$bound"
    same "$("${job[@]}" bash -e job.sh)" "$bound"
    same "$("${job[@]}" nice -n 5 env A=1 bash -o pipefail job.sh)" "$bound"
    # The manual's remedy for a script that peermon does not read.
    sed 's/--map-by/--bind-to core &/' job.sh >nested.sh
    same "$("${job[@]}" sh -c '. ./nested.sh')" "$bound"
    same "$(env "$1=core" "${job[@]}" mpirun -np 1 "${show[@]}")" "$bound"
    mkdir -p "${2%/*}"
    echo "${1#*_MCA_} = core" | tee "$2" >site.conf
    same "$("${job[@]}" mpirun -np 1 "${show[@]}")" "$bound"
    sed -i 's/^/# /' "$2"
    same "$("${job[@]}" printenv "$1")" none
    for host in 3 4; do on $host mount --bind site.conf "$3"; done
    same "$("${job[@]}" mpirun -np 1 "${show[@]}")" "$bound"
    for host in 3 4; do on $host umount "$3"; done

    same "$(PMIX_MCA_gds='hash' OMPI_MCA_orte_tag_output=1 "${job[@]}" printenv PMIX_MCA_gds OMPI_MCA_orte_tag_output)" $'hash\n1'
    PMIX_RANK=0 OMPI_MCA_orte_hnp_uri=enclosing exits 1 '' "${job[@]}" printenv OMPI_MCA_orte_hnp_uri
}

# A job binds as mpirun alone does. Early releases of Open MPI 5 do not know this name.
check_renamed_binding() {
    local show=(mpirun -np 1 grep Cpus_allowed_list /proc/self/status)
    same "$(peermon run --env PRTE_MCA_bindto=core -- "${show[@]}")" "$(PRTE_MCA_bindto=core "${show[@]}")"
}

check_yielding() {
    local show=(peermon run -- sh -c 'ompi_info --parsable --all | grep when_idle:value: | cut -d: -f7')
    same "$("${show[@]}")" true
    same "$(OMPI_MCA_mpi_yield_when_idle=0 "${show[@]}")" false
    mkdir -p ~/.openmpi
    echo 'mpi_yield_when_idle = 0' >>~/.openmpi/mca-params.conf
    same "$("${show[@]}")" false
    sed -i /yield/d ~/.openmpi/mca-params.conf
}

# The manual's recipe, which is in /tmp/example.
check_virtual_environment() (
    /usr/bin/python3 -m venv --without-pip /tmp/venv
    printf '%s\n' 'import sys; sys.stdout.write(sys.prefix + "\n")' >simulate.py
    printf 'node%s slots=1\n' 3 4 >hosts
    same "$(PATH=/tmp/venv/bin:$PATH bash /tmp/example)" $'/tmp/venv\n/tmp/venv'
)

# check_open_mpi LIBRARY SITE_DIRECTORY
check_open_mpi() {
    local options=(--mca btl_tcp_if_include "$NET.0/24")
    if [[ $(mpirun --version) == *') 4.'* ]]; then
        check_binding OMPI_MCA_hwloc_base_binding_policy ~/.openmpi/mca-params.conf "$2/openmpi-mca-params.conf"
    else
        check_binding PRTE_MCA_hwloc_default_binding_policy ~/.prte/mca-params.conf "$2/prte-mca-params.conf"
        check_renamed_binding
    fi
    check_yielding
    exits 0 'add --mpi' peermon run --cpus 1 -- mpirun true
    same "$(advice)" ''
    omits btl_tcp_if_include script -qec 'peermon mpigen -n 2 --no-pending hosts' /dev/null
    create_bridge 1 virbr0 192.168.122.1
    same "$(advice)" "${options[*]}"
    ip link del virbr0
    for host in 3 4; do add_docker $host; done
    eventually advises "${options[*]}"
    # A host can be unavailable for a moment after its daemon's restart.
    OMPI_MCA_btl_tcp_if_exclude=lo,docker0 eventually advises ''
    same "$(sort hosts)" $'node3 slots=1\nnode4 slots=1'
    all_reduce "$1" "$(command -v mpirun)" "${options[@]}" --bind-to none --hostfile hosts
    all_reduce "$1" peermon run --cpus 2 -- mpirun --host localhost:2 -np 2
}

check_mpich() {
    local options=(-genv UCX_NET_DEVICES eth1 -localhost "$NET.1")
    same "$(advice --format mpich)" "-localhost $NET.1"
    for host in 3 4; do
        on $host sh -ec "ip link set eth$host down; ip link set eth$host name eth1; ip link set eth1 up"
        add_docker $host
    done
    eventually advises "${options[*]}" --format mpich
    UCX_NET_DEVICES=eth1 HYDRA_IFACE=eth1 eventually advises '' --format mpich
    # mpiexec can die of SIGPIPE if it forwards the end of its input.
    exec < <(sleep 600)
    all_reduce libmpich.so.12 mpiexec.hydra "${options[@]}" -f hosts
    all_reduce libmpich.so.12 peermon run --cpus 2 -- mpiexec.hydra -n 2
}

AS_ADA=(setpriv --reuid ada --regid 2000 --clear-groups env -i --chdir /home/ada HOME=/home/ada PATH="$PATH")
as_ada() { "${AS_ADA[@]}" "$@"; }

# check_new_account LIBRARY FORMAT LAUNCHER...: the launcher's last option takes the host file.
check_new_account() {
    local host logins write=(as_ada peermon mpigen -n 2 -s 1 --no-pending --format "$2" hosts)
    local launch=("${AS_ADA[@]}" "${@:3}" hosts)
    for host in 1 3 4; do
        printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' $host >"$LAB_DIR/$host/hosts"
    done
    write_seeds /home/ada "$NET.0/24" "$NET.1:2002"
    chown -R ada /home/ada
    as_ada peermon daemon --user --collector --port 3000 --advertise "$NET.1" --name login &>"$LAB_DIR/ada.log" &
    eventually as_ada peermon query --min 2
    exec < <(sleep 600)

    as_ada peermon ssh-config prepare --yes
    logins=$(cat "$LAB_DIR"/sshd-*.log | grep -c Accepted)
    omits 'trusted keys' "${write[@]}"
    same "$(cat "$LAB_DIR"/sshd-*.log | grep -c Accepted)" "$logins"
    all_reduce "$1" "${launch[@]}"

    # Keys that the user has accepted at smarterSSH's prompt.
    rm /home/ada/.ssh/known_hosts
    for host in 3 4; do as_ada smarterSSH --host node$host -o StrictHostKeyChecking=accept-new -- true </dev/null; done
    exits 0 'trusted keys of node[3-4]' "${write[@]}"
    all_reduce "$1" "${launch[@]}"

    # Addresses whose keys ssh neither checks nor stores.
    printf '%s\n' "Host $NET.*" 'UserKnownHostsFile /dev/null' 'StrictHostKeyChecking no' >/home/ada/.ssh/config
    omits launcher "${write[@]}"
    omits /dev/null as_ada peermon ssh-config prepare --yes
    all_reduce "$1" "${launch[@]}"
    sed -i /Strict/d /home/ada/.ssh/config
    exits 0 'settings for node[3-4] will not apply' "${write[@]}"

    # Further ways to authenticate do no harm, but a missing one may.
    printf '%s\n' "Host $NET.*" 'IdentityFile ~/.ssh/extra' 'GSSAPIAuthentication yes' \
        'Host *' 'IdentityFile ~/.ssh/id_ed25519' 'GSSAPIAuthentication no' >/home/ada/.ssh/config
    omits launcher "${write[@]}"
    sed -i '1c Host node3' /home/ada/.ssh/config
    exits 0 'settings for node3 will not apply' "${write[@]}"

    # A stricter check of addresses matters only for an unknown key.
    printf '%s\n' 'Host node*' 'StrictHostKeyChecking accept-new' >/home/ada/.ssh/config
    omits launcher "${write[@]}"
    all_reduce "$1" "${launch[@]}"
    echo $'Host *\nUserKnownHostsFile ~/.ssh/empty' >>/home/ada/.ssh/config
    exits 0 'settings for node[3-4] will not apply' "${write[@]}"
    rm /home/ada/.ssh/config

    # An address that ssh knows with another key keeps it.
    as_ada ssh-keygen -q -R "$NET.3"
    echo "$NET.3 $(host_key 4)" >>/home/ada/.ssh/known_hosts
    cp /home/ada/.ssh/known_hosts before
    exits 0 "ssh-keygen -R '$NET.3'" "${write[@]}"
    cmp before /home/ada/.ssh/known_hosts

    # Settings that apply only to a name, and then the warning's remedy.
    start_sshd 3 -p 2222
    printf 'Host node3\n    Port 2222\n' >/home/ada/.ssh/config
    exits 0 'settings for node3 will not apply' "${write[@]}"
    printf '    %s\n' "HostName $NET.3" 'HostKeyAlias node3' >>/home/ada/.ssh/config
    omits 'will not apply' "${write[@]}"
    grep -q ^node3 /home/ada/hosts
    all_reduce "$1" "${launch[@]}"
}
