//! `peermon run --mpi` with real MPI libraries. `engines` runs the same checks with Open MPI 5.

use super::lab::run_on_network;
use crate::engines::{PYTHON_ENVS_DIR, write_example_script, write_file_script};
use crate::skip;

const OPEN_MPI: &str = "/usr/bin/mpirun.openmpi";
const MPICH: &str = "/usr/bin/mpirun.mpich";

/// Runs `script` with the functions of `scenarios.bash` and `traps.bash`, if `mpirun` is installed.
#[track_caller]
pub fn run(mpirun: &str, script: &str) {
    let mpi4py = format!("{PYTHON_ENVS_DIR}/mpi4py");
    if !skip::unless_installed(&[mpirun, &format!("{mpi4py}/installed")]) {
        let source = write_file_script("report.c", include_str!("report.c"))
            + &write_file_script("save.c", include_str!("save.c"))
            + &write_example_script("jobs.md", "mpirun ./pi");
        let functions =
            [include_str!("../detached.bash"), include_str!("scenarios.bash"), include_str!("traps.bash")].join("\n");
        run_on_network(&format!("{source}MPI4PY={mpi4py}\n{functions}\n{script}"));
    }
}

#[test]
fn open_mpi_runs_queued_jobs() {
    run(OPEN_MPI, &format!("check_mpi mpicc.openmpi {OPEN_MPI} /usr/bin/orted libmpi.so.40"));
}

#[test]
fn mpich_runs_queued_jobs() {
    run(MPICH, &format!("check_mpi mpicc.mpich {MPICH} /usr/bin/hydra_pmi_proxy libmpich.so.12"));
}

#[test]
fn open_mpi_ranks_get_the_grace_period() {
    run(OPEN_MPI, &format!("check_grace mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn mpich_ranks_get_the_grace_period() {
    run(MPICH, &format!("check_grace mpicc.mpich {MPICH}"));
}

#[test]
fn open_mpi_traps_get_the_default_grace() {
    run(OPEN_MPI, &format!("check_default_grace mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn mpich_traps_get_the_default_grace() {
    run(MPICH, &format!("check_default_grace mpicc.mpich {MPICH}"));
}

#[test]
fn open_mpi_script_without_wait_fails() {
    run(OPEN_MPI, &format!("check_missing_wait mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn mpich_script_without_wait_fails() {
    run(MPICH, &format!("check_missing_wait mpicc.mpich {MPICH}"));
}

#[test]
fn open_mpi_stops_while_it_starts() {
    run(OPEN_MPI, &format!("check_early_cancellations mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn mpich_stops_while_it_starts() {
    run(MPICH, &format!("check_early_cancellations mpicc.mpich {MPICH}"));
}

#[test]
fn open_mpi_ranks_with_a_title_can_save() {
    run(OPEN_MPI, &format!("check_titled_ranks mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn mpich_ranks_with_a_title_can_save() {
    run(MPICH, &format!("check_titled_ranks mpicc.mpich {MPICH}"));
}

#[test]
fn open_mpi_spares_a_slower_rank() {
    run(OPEN_MPI, &format!("check_uneven_ranks mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn open_mpi_avoids_a_blocked_interface() {
    run(OPEN_MPI, &format!("check_blocked_interface mpicc.openmpi {OPEN_MPI}"));
}

#[test]
fn firewall_or_dead_host_ends_the_job() {
    run(MPICH, &format!("start_mpi_lab mpicc.mpich {MPICH}; check_firewall; remove_firewall; check_dead_host"));
}

#[test]
fn users_take_turns_and_cannot_enter_other_jobs() {
    let script = r#"
use_system_daemons
start_sized_lab 4 4 4
cat >run.sh <<'END'
mkdir lock || echo $USER >>collisions
echo "$HYDRA_LAUNCHER_EXEC" >agent.$USER
mpirun.openmpi sh -c 'echo >>ranks.$USER; until [ -e finish.$USER ]; do sleep 0.2; done'
rmdir lock
END
chmod 666 collisions
has_ranks() { [ "$(cat "ranks.$1" 2>/dev/null | wc -l)" = 9 ]; }
as ada peermon run -n 3 --cpus 3 --mpi -- sh run.sh </dev/null &
first=$!
eventually has_ranks ada
as bob peermon run -n 3 --cpus 3 --mpi -- sh run.sh </dev/null 2>bob.log &
eventually grep -q waiting bob.log

agent=$(<agent.ada)
exits 126 'Permission denied' as bob env "$agent" node4 touch "$PWD/entered"
exits 125 'Permission denied' as bob peermon hold mpi-agent -- "$agent" node4 touch "$PWD/entered"
test ! -e entered

touch finish.ada
wait $first
eventually has_ranks bob
touch finish.bob
wait $!
test ! -s collisions
test ! -e "${agent%/*}"
"#;
    if !skip::unless_installed(&[OPEN_MPI]) {
        super::lab::run(&[include_str!("../amounts.bash"), script].join("\n"));
    }
}
