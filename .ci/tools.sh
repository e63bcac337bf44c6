# shellcheck shell=bash disable=SC2154 # stages.sh sets $target
# Installs what the checks need: Debian packages and $ENGINES on the system (as root only), everything else in target/tools.

tools=$target/tools
# Debian keeps ip and nft in sbin, which is not in an ordinary user's PATH.
PATH=$PATH:/usr/sbin:/sbin

# COMMAND:PACKAGE for each program that .ci/run needs.
readonly GATE_TOOLS="ip:iproute2 nft:nftables unshare:util-linux nsenter:util-linux setpriv:util-linux script:bsdutils
    hostname:hostname mount:mount dash:dash shellcheck:shellcheck strace:strace rsync:rsync
    ssh:openssh-client scp:openssh-client sshd:openssh-server dropbear:dropbear-bin
    mpirun:openmpi-bin mpiexec.hydra:mpich parallel:parallel tcsh:tcsh fish:fish zsh:zsh tmux:tmux
    named:bind9 rndc:bind9 tsig-keygen:bind9 knotd:knot pdns_server:pdns-backend-sqlite3 dig:bind9-dnsutils nsupdate:bind9-dnsutils
    cc:gcc python3:python3 systemd-analyze:systemd systemd-nspawn:systemd-container dbus-daemon:dbus openssl:openssl sudo:sudo
    git:git curl:curl pgrep:procps update-rc.d:init-system-helpers adduser:adduser"

# The further programs of tests/run and .ci/release.
readonly OTHER_TOOLS="nodeset:clustershell scontrol:slurm-client lintian:lintian rpmbuild:rpm jq:jq
    haproxy:haproxy nginx:nginx-light prometheus:prometheus chromium:chromium chromedriver:chromium-driver ansible:ansible-core
    kinit:krb5-user krb5kdc:krb5-kdc kadmin.local:krb5-admin-server keyctl:keyutils mkfs.ext4:e2fsprogs
    debootstrap:debootstrap busybox:busybox-static qemu-aarch64-static:qemu-user-static cron:cron"

# missing_tools 'COMMAND:PACKAGE...': prints the packages of the commands that are not installed.
missing_tools() {
    local tool
    for tool in $1; do
        command -v "${tool%%:*}" >/dev/null || echo "${tool##*:}"
    done
}

missing_gate_packages() {
    local module
    missing_tools "$GATE_TOOLS"
    [ -n "$(find /usr/lib /lib/ -maxdepth 3 -name pam_systemd.so -print -quit 2>/dev/null)" ] || echo libpam-systemd
    /usr/bin/python3 -c 'import ensurepip, venv' 2>/dev/null || echo python3-venv
    for module in paramiko invoke asyncssh; do
        /usr/bin/python3 -c "import importlib.util as u; exit(not u.find_spec('$module'))" 2>/dev/null || echo "python3-$module"
    done
}

missing_packages() {
    missing_gate_packages
    missing_tools "$OTHER_TOOLS"
    # Ansible would download this, but the tests' hosts have no network.
    /usr/bin/python3 -c 'import apt' 2>/dev/null || echo python3-apt
    dpkg -s libopenmpi-dev libmpich-dev >/dev/null 2>&1 || printf '%s\n' libopenmpi-dev libmpich-dev
    # Debian's default busybox is dynamically linked.
    ! ldd /bin/busybox >/dev/null 2>&1 || echo busybox-static
    [ -e /usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1 ] || echo libc6-arm64-cross
}

# apt_install PACKAGE...: installs packages without starting their services.
apt_install() (
    policy=/usr/sbin/policy-rc.d
    if [ ! -e $policy ]; then
        trap 'rm -f $policy' EXIT
        printf '#!/bin/sh\nexit 101\n' >$policy && chmod 755 $policy
    fi
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends install "$@" </dev/null
)

# install_packages FUNCTION: installs the packages that FUNCTION prints.
install_packages() {
    local missing
    mapfile -t missing < <("$1" | sort -u)
    if [ ${#missing[@]} -gt 0 ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
        echo "installing ${missing[*]}"
        apt_install "${missing[@]}"
        mapfile -t missing < <("$1" | sort -u)
    fi
    if [ ${#missing[@]} -gt 0 ]; then
        echo "warning: some tests cannot run; as root, run: apt-get install ${missing[*]}" >&2
    fi
}

# use_conda NAME PACKAGE...: puts conda-forge packages first in PATH. Fails without micromamba.
# Their dependencies are left out: the system's C compiler and libraries serve instead.
use_conda() {
    local prefix=$tools/$1
    shift
    if [ ! -e "$prefix/installed" ]; then
        command -v micromamba >/dev/null || return 1
        rm -rf "$prefix"
        micromamba create --quiet --yes --no-deps --prefix "$prefix" --channel conda-forge "$@" || return 1
        touch "$prefix/installed"
    fi
    PATH=$prefix/bin:$PATH
}

# use_cargo_tool CRATE VERSION: an installed copy that is new enough, else conda-forge's build, else a build of the crate.
use_cargo_tool() {
    local found
    PATH=$tools/crates/bin:$PATH
    if found=$("$1" --version 2>/dev/null | awk 'NR == 1 { print $2 }') && printf '%s\n' "$2" "$found" | sort -CV; then
        return
    fi
    use_conda "$1-$2" "$1=$2" || cargo install --quiet --locked --root "$tools/crates" "$1@$2"
}

use_cargo_deny() { use_cargo_tool cargo-deny 0.19.0; }

# use_python_tools REQUIREMENT...: puts a virtual environment with these packages first in PATH.
use_python_tools() {
    [ -x "$tools/python/bin/pip" ] || python3 -m venv "$tools/python"
    "$tools/python/bin/pip" install --quiet --disable-pip-version-check --no-compile "$@"
    PATH=$tools/python/bin:$PATH
}

# Debian 13's gVisor is statically linked, so it also runs on Debian 12.
install_runsc() {
    [ ! -e "$tools/runsc/installed" ] || return 0
    tests/scripts/trixie-packages "$tools/runsc" runsc && touch "$tools/runsc/installed"
}

# Test labs hide /root, /tmp and /mnt, where the source tree may be, so their Python environments are kept outside it.
readonly ENGINES=/var/cache/peermon-tests

# Only root can run the tests that need these environments, so the installers do nothing for other users.
# install_venv NAME REQUIREMENT...
install_venv() {
    local prefix=$ENGINES/$1
    shift
    [ "$(id -u)" = 0 ] && ! grep -sqxF "$*" "$prefix/installed" || return 0
    /usr/bin/python3 -m venv --clear "$prefix" &&
        "$prefix/bin/pip" install --quiet --disable-pip-version-check "$@" &&
        echo "$*" >"$prefix/installed"
}

install_dask() { install_venv dask distributed==2026.11.0 cryptography asyncssh; }
install_jupyter() { install_venv jupyter jupyter-server; }
install_mpi4py() { install_venv mpi4py mpi4py==4.1.2; }
install_snakemake() { install_venv snakemake snakemake==9.27.1 snakemake-executor-plugin-cluster-sync==0.1.5; }

# Debian 12's OpenSSH has neither PerSourcePenalties nor today's messages.
install_openssh() {
    local prefix=$ENGINES/openssh
    [ "$(id -u)" = 0 ] && [ ! -e $prefix/installed ] || return 0
    rm -rf $prefix
    micromamba create --quiet --yes --prefix $prefix --channel conda-forge 'openssh>=10' && touch $prefix/installed
}

# Nothing is pinned and the environment is always rebuilt, so that it has the current Python and OpenSSL.
install_conda_dask() {
    local prefix=$ENGINES/conda-dask
    [ "$(id -u)" = 0 ] || return 0
    rm -rf $prefix
    micromamba create --quiet --yes --prefix $prefix --channel conda-forge python openssl distributed cryptography &&
        $prefix/bin/python -c 'import ssl, sys; print("Python", sys.version.split()[0], ssl.OPENSSL_VERSION)' &&
        touch $prefix/installed
}

install_conda() {
    local prefix=$ENGINES/conda
    [ "$(id -u)" = 0 ] && [ ! -e $prefix/installed ] || return 0
    rm -rf $prefix
    micromamba create --quiet --yes --prefix $prefix --channel conda-forge conda && touch $prefix/installed
}

# The plugins are found through the package's metadata, so this installs the current source. A build leaves files beside it.
install_hydra() {
    local prefix=$ENGINES/hydra
    [ "$(id -u)" = 0 ] || return 0
    install_venv hydra submitit==1.5.4 hydra-core==1.3.8 && rm -rf $prefix/source && cp -R packaging/python $prefix/source &&
        $prefix/bin/pip install --quiet --disable-pip-version-check "$prefix/source[hydra]"
}

install_open_mpi_5() {
    local prefix=$ENGINES/openmpi-5
    [ "$(id -u)" = 0 ] && [ ! -e $prefix/installed ] || return 0
    rm -rf $prefix
    micromamba create --quiet --yes --prefix $prefix --channel conda-forge openmpi=5 && touch $prefix/installed
}

install_torch() {
    local prefix=$ENGINES/torch packages=(python=3.12 pip numpy pytorch-cpu=2 nomkl) deepspeed=deepspeed==0.19.8
    [ "$(id -u)" = 0 ] && ! grep -sqxF "${packages[*]} $deepspeed" $prefix/installed || return 0
    rm -rf $prefix
    micromamba create --quiet --yes --prefix $prefix --channel conda-forge "${packages[@]}" &&
        DS_ACCELERATOR=cpu $prefix/bin/pip install --quiet --disable-pip-version-check --root-user-action ignore $deepspeed &&
        echo "${packages[*]} $deepspeed" >$prefix/installed
}

# nextest PROFILE ARGUMENT...: runs the tests that PROFILE selects in .config/nextest.toml.
nextest() {
    use_cargo_tool cargo-nextest 0.9.132
    # A filter may match in another stage only; `finish` fails if it matched nowhere.
    local if_empty=fail
    [ ${#filters[@]} = 0 ] || if_empty=pass
    cargo-nextest nextest run --locked --no-tests $if_empty --profile "$@" -- "${filters[@]}"
}
