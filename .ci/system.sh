# shellcheck shell=bash disable=SC2154 # stages.sh sets $target, $stages and $filters
# The stages that tests/run and .ci/run share.

# The options of all unoptimised builds. They must agree, or the library is compiled twice.
dev_options=()

# One optimised library serves both the simulated fleets and the program that the system tests run.
optimised_tests() {
    cargo test --locked --profile optimised --test fleets "$@"
}

stage_build() {
    optimised_tests --no-run
    cargo test --locked --no-run --test world "${dev_options[@]}"
}

stage_fleets() {
    renice -n 19 -p $BASHPID >/dev/null
    optimised_tests -- "${filters[@]}"
}

use_program() {
    [ -n "${PEERMON_BINARY:-}" ] || optimised_tests --no-run
    PEERMON_BINARY=$(realpath -e "${PEERMON_BINARY:-$target/optimised/peermon}")
    export PEERMON_BINARY
}

# Debian 12 has Open MPI 4, but version 5 binds ranks differently.
use_open_mpi_5() {
    local prefix=$tools/openmpi-5
    if [ -x "$prefix/bin/mpirun" ] || micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge openmpi=5; then
        PEERMON_TESTS_MPIRUN=$(realpath "$prefix")/bin/mpirun
        export PEERMON_TESTS_MPIRUN
    else
        echo "cannot install Open MPI 5; testing only the mpirun in PATH" >&2
    fi
}

stage_system() {
    use_open_mpi_5
    install_dask || echo "cannot install Dask; its tests cannot run" >&2
    install_openssh || echo "cannot install a current OpenSSH; its tests cannot run" >&2
    install_jupyter || echo "cannot install Jupyter; its test cannot run" >&2
    use_program
    nextest system --test world "${dev_options[@]}"
}

stage_timing() {
    use_program
    nextest timing --test world "${dev_options[@]}"
}

# Runs $stages in order. Fleets only compute and system tests mostly wait, so those two overlap.
run_stages() {
    local name
    for name in "${stages[@]}"; do
        if [ "$name" = build ] && [ ${#filters[@]} -gt 0 ]; then
            # Each stage builds what it needs, and a passing build must not hide a filter that matches nothing.
            continue
        elif [ "$name" = fleets ] && [[ ${stages[*]} == *"fleets system"* ]]; then
            # Background jobs ignore Ctrl-C unless the signal is reset.
            (trap - INT && run_stage fleets) &
        else
            run_stage "$name"
            wait
        fi
    done
}
