//! Dask, torchrun, DeepSpeed, MPI, Snakemake, submitit, Hydra, Jupyter, GNU parallel and Ansible, on hosts that each have
//! a network namespace and an sshd.

use crate::doc_pages::read_page;
use crate::jobs::lab::run_on_network;
use crate::machine::SOURCE;
use crate::readme::code_blocks;
use crate::skip;

/// Where .ci/tools.sh installs the Python environments.
pub const PYTHON_ENVS_DIR: &str = "/var/cache/peermon-tests";

/// Shell commands that create `/tmp/NAME`.
pub fn write_file_script(name: &str, text: &str) -> String {
    format!("cat >/tmp/{name} <<'END_OF_FILE'\n{text}\nEND_OF_FILE\n")
}

/// The code block of `document` that contains `marker`.
fn example(document: &str, marker: &str) -> String {
    let mut texts = code_blocks(&read_page(document)).into_iter().map(|block| block.lines.join("\n"));
    texts.find(|text| text.contains(marker)).unwrap()
}

/// Shell commands that save the documented example containing `marker` as `/tmp/example`.
pub fn write_example_script(document: &str, marker: &str) -> String {
    write_file_script("example", &example(document, marker))
}

/// Runs `script` with a Python environment activated.
#[track_caller]
fn run_in_environment(environment: &str, script: &str) {
    let prefix = format!("{PYTHON_ENVS_DIR}/{environment}");
    if !skip::unless_installed(&[&format!("{prefix}/installed")]) {
        let guard = write_file_script("sitecustomize.py", include_str!("sitecustomize.py"));
        run_on_network(&format!(
            "{guard}export PATH={prefix}/bin:$PATH PYTHONPATH='/tmp:{SOURCE}/packaging/python'\n{script}\n\
             exits 1 '' cat /tmp/lab/outside.log"
        ));
    }
}

/// Runs a function of `dask_scenarios.py` on hosts with these numbers of GPUs.
#[track_caller]
fn run_dask_scenario(environment: &str, gpus: &str, scenario: &str) {
    let files = write_file_script("scenarios.py", include_str!("dask_scenarios.py"))
        + &write_example_script("jobs.md", "LabCluster(");
    run_in_environment(
        environment,
        &format!("{files}start_network {gpus}\ndeclare -f >/tmp/lab/functions\npython /tmp/scenarios.py {scenario}"),
    );
}

#[test]
fn dask_survives_power_loss_and_console_login() {
    run_dask_scenario("dask", "0 0 0 0", "faults");
}

#[test]
fn dask_is_private_to_its_user_and_scales_workers() {
    run_dask_scenario("dask", "1 1", "lifecycle");
}

#[test]
fn dask_reports_errors() {
    run_dask_scenario("dask", "0", "errors");
}

#[test]
fn dask_imports_the_callers_modules() {
    run_dask_scenario("dask", "0", "imports");
}

#[test]
fn workflow_shell_keeps_conda_environment() {
    run_in_environment("conda", include_str!("conda.bash"));
}

#[test]
fn workflow_dask_succeeds_20_times_under_conda() {
    run_dask_scenario("conda-dask", "0 0", "repeated");
}

#[test]
fn workflow_snakemake_retries_and_orders_jobs() {
    let files = write_file_script("Snakefile", &example("integrations.md", "rule train:"))
        + &write_example_script("integrations.md", "cluster-sync");
    run_in_environment("snakemake", &(files + include_str!("snakemake.bash")));
}

#[test]
fn workflow_submitit_reports_every_outcome() {
    let files = write_file_script("scenario.py", include_str!("submitit_scenario.py"))
        + &write_example_script("../packaging/python/README.md", "AutoExecutor");
    run_in_environment("hydra", &(files + include_str!("submitit.bash")));
}

#[test]
fn workflow_hydra_sweep_gets_reserved_gpus() {
    run_in_environment("hydra", &(write_example_script("integrations.md", "--multirun") + include_str!("hydra.bash")));
}

/// A script that runs a function of `mpi.bash`.
fn mpi_script(function: &str) -> String {
    write_file_script("all_reduce.py", include_str!("all_reduce.py")) + include_str!("mpi.bash") + function
}

#[test]
fn open_mpi_works_on_shared_hosts() {
    if !skip::unless_installed(&["/usr/bin/mpirun.openmpi"]) {
        run_on_network(&mpi_script("check_open_mpi libmpi.so.40 /etc/openmpi"));
    }
}

#[test]
fn workflow_open_mpi_5_works_on_shared_hosts() {
    let prefix = format!("{PYTHON_ENVS_DIR}/openmpi-5");
    run_in_environment("openmpi-5", &mpi_script(&format!("check_open_mpi {prefix}/lib/libmpi.so.40 {prefix}/etc")));
}

#[test]
fn workflow_open_mpi_5_runs_queued_jobs() {
    let bin = format!("{PYTHON_ENVS_DIR}/openmpi-5/bin");
    let script = format!("OMPI_CC=cc check_mpi {bin}/mpicc {bin}/mpirun {bin}/prted {bin}/../lib/libmpi.so.40");
    crate::jobs::mpi::run(&format!("{bin}/mpirun"), &script);
}

/// Runs a function of `jobs/mpi` that takes the compiler and `mpirun`.
#[track_caller]
fn check_open_mpi_5(function: &str) {
    let bin = format!("{PYTHON_ENVS_DIR}/openmpi-5/bin");
    crate::jobs::mpi::run(&format!("{bin}/mpirun"), &format!("OMPI_CC=cc {function} {bin}/mpicc {bin}/mpirun"));
}

#[test]
fn workflow_open_mpi_5_ranks_get_the_grace_period() {
    check_open_mpi_5("check_grace");
}

#[test]
fn workflow_open_mpi_5_traps_get_the_default_grace() {
    check_open_mpi_5("check_default_grace");
}

#[test]
fn workflow_open_mpi_5_script_without_wait_fails() {
    check_open_mpi_5("check_missing_wait");
}

#[test]
fn workflow_open_mpi_5_stops_while_it_starts() {
    check_open_mpi_5("check_early_cancellations");
}

#[test]
fn workflow_open_mpi_5_ranks_with_a_title_can_save() {
    check_open_mpi_5("check_titled_ranks");
}

#[test]
fn workflow_open_mpi_5_avoids_a_blocked_interface() {
    check_open_mpi_5("check_blocked_interface");
}

#[test]
fn mpich_works_on_shared_hosts() {
    if !skip::unless_installed(&["/usr/bin/mpiexec.hydra"]) {
        run_on_network(&mpi_script("check_mpich"));
    }
}

#[test]
fn mpi_recipe_keeps_virtual_environment() {
    if !skip::unless_installed(&["/usr/bin/mpirun.openmpi"]) {
        run_on_network(
            &(write_example_script("user-guide.md", "simulate.py") + &mpi_script("check_virtual_environment")),
        );
    }
}

#[test]
fn open_mpi_works_without_dns() {
    if !skip::unless_installed(&["/usr/bin/mpirun.openmpi"]) {
        run_on_network(&mpi_script("check_new_account libmpi.so.40 openmpi mpirun.openmpi --hostfile"));
    }
}

#[test]
fn mpich_works_without_dns() {
    if !skip::unless_installed(&["/usr/bin/mpiexec.hydra"]) {
        run_on_network(&mpi_script("check_new_account libmpich.so.12 mpich mpiexec.hydra -localhost $NET.1 -f"));
    }
}

#[test]
fn user_settings_override_default_nccl_and_pytorch_variables() {
    run_on_network(include_str!("rendezvous.bash"));
}

#[test]
fn gnu_parallel_survives_power_loss_and_console_login() {
    run_on_network(&(write_example_script("integrations.md", "live-hosts") + include_str!("parallel.bash")));
}

#[test]
fn ansible_does_not_expand_templates_in_drain_reason() {
    if !skip::unless_installed(&["/usr/bin/ansible"]) {
        run_on_network(include_str!("ansible.bash"));
    }
}

#[test]
fn torch_all_reduce_succeeds_across_hosts() {
    run_in_environment("torch", include_str!("torchrun.bash"));
}

#[test]
fn torch_deepspeed_gets_free_gpus() {
    run_in_environment(
        "torch",
        &(write_example_script("integrations.md", "--print-include") + include_str!("deepspeed.bash")),
    );
}

#[test]
fn jupyter_recipe_runs_on_a_reserved_gpu() {
    run_in_environment("jupyter", &(write_example_script("jobs.md", "jupyter server") + include_str!("jupyter.bash")));
}
