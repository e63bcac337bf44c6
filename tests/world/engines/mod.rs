//! Dask, torchrun, DeepSpeed, GNU parallel and Ansible, on hosts that each have a network namespace and an sshd.

use crate::doc_pages::page;
use crate::jobs::lab::run_on_network;
use crate::machine::SOURCE;
use crate::readme::blocks;
use crate::skip;

/// Where .ci/tools.sh installs the Python environments.
const ENVIRONMENTS: &str = "/var/cache/peermon-tests";

/// Shell commands that create `/tmp/NAME`.
fn file(name: &str, text: &str) -> String {
    format!("cat >/tmp/{name} <<'END_OF_FILE'\n{text}\nEND_OF_FILE\n")
}

/// Shell commands that save the documented example containing `marker` as `/tmp/example`.
fn example(document: &str, marker: &str) -> String {
    let mut texts = blocks(&page(document)).into_iter().map(|block| block.lines.join("\n"));
    file("example", &texts.find(|text| text.contains(marker)).unwrap())
}

/// Runs `script` with a Python environment activated.
#[track_caller]
fn run_in(environment: &str, script: &str) {
    let prefix = format!("{ENVIRONMENTS}/{environment}");
    if !skip::without(&[&format!("{prefix}/installed")]) {
        let guard = file("sitecustomize.py", include_str!("sitecustomize.py"));
        run_on_network(&format!(
            "{guard}export PATH={prefix}/bin:$PATH PYTHONPATH='/tmp:{SOURCE}/packaging/python'\n{script}\n\
             exits 1 '' cat /tmp/lab/outside.log"
        ));
    }
}

/// Runs a function of `dask_scenarios.py` on hosts with these numbers of GPUs.
#[track_caller]
fn dask(gpus: &str, scenario: &str) {
    let files = file("scenarios.py", include_str!("dask_scenarios.py")) + &example("jobs.md", "LabCluster(");
    run_in(
        "dask",
        &format!("{files}start_network {gpus}\ndeclare -f >/tmp/lab/functions\npython /tmp/scenarios.py {scenario}"),
    );
}

#[test]
fn dask_survives_power_loss_and_console_user() {
    dask("0 0 0 0", "faults");
}

#[test]
fn dask_is_private_and_scales() {
    dask("1 1", "lifecycle");
}

#[test]
fn dask_reports_errors() {
    dask("0", "errors");
}

#[test]
fn parallel_survives_power_loss_and_console_user() {
    run_on_network(&(example("integrations.md", "live-hosts") + include_str!("parallel.bash")));
}

#[test]
fn ansible_does_not_expand_user_text() {
    if !skip::without(&["/usr/bin/ansible"]) {
        run_on_network(include_str!("ansible.bash"));
    }
}

#[test]
fn torch_all_reduce() {
    run_in("torch", include_str!("torchrun.bash"));
}

#[test]
fn torch_deepspeed_gets_free_gpus() {
    run_in("torch", &(example("integrations.md", "--print-include") + include_str!("deepspeed.bash")));
}
