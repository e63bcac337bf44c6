//! Two users share GPUs, and a job that takes what is not its own is killed. The scripts are the functions of
//! `scenarios.bash`, and `driver.py` stands in for the GPUs' driver.

use crate::skip;

const DRIVERS: [&str; 3] = ["nvml", "smi", "kfd"];

#[track_caller]
fn run(scenario: &str) {
    if skip::unless_installed(&["/usr/bin/cc"]) {
        return;
    }
    let files = [("driver.py", include_str!("driver.py")), ("stub.c", include_str!("../../../data/nvml/stub.c"))];
    let files = files.map(|(name, text)| format!("cat >/tmp/{name} <<'END_OF_FILE'\n{text}END_OF_FILE\n"));
    let functions = concat!(include_str!("../amounts.bash"), include_str!("scenarios.bash"));
    super::lab::run(&format!("{}{functions}{scenario}", files.concat()));
}

#[test]
fn eight_shares_fill_a_gpu() {
    run("start_gpu_lab nvml 2; eight_shares_fill_a_gpu");
}

#[test]
fn whole_job_ends_a_sweep_of_shares() {
    run("start_gpu_lab nvml 1; whole_job_ends_a_sweep_of_shares");
}

#[test]
fn other_users_outsider_takes_room() {
    run("start_gpu_lab nvml 1; outsider_takes_room bob");
}

#[test]
fn own_outsider_takes_room() {
    run("start_gpu_lab nvml 1; outsider_takes_room ada");
}

#[test]
fn shares_and_root_take_no_further_room() {
    run("start_gpu_lab nvml 1; shares_and_root_take_no_further_room");
}

#[test]
fn cap_joins_pytorch_options() {
    run("start_gpu_lab nvml 1; cap_joins_pytorch_options");
}

#[test]
fn frameworks_are_capped() {
    run("start_gpu_lab nvml 1; frameworks_are_capped");
}

#[test]
fn job_that_exceeds_its_share_is_killed() {
    for driver in DRIVERS {
        run(&format!("start_gpu_lab {driver} 1; job_that_exceeds_its_share_is_killed"));
    }
}

#[test]
fn job_on_another_users_gpu_is_killed() {
    run("start_gpu_lab nvml 3; job_on_another_users_gpu_is_killed");
}

#[test]
fn only_the_latecomer_is_killed() {
    run("start_gpu_lab nvml 1; only_the_latecomer_is_killed");
}

#[test]
fn lapsed_job_shell_has_no_gpu() {
    run("start_gpu_lab nvml 1; lapsed_shell_has_no_gpu peermon run --gpu 1 -t");
}

#[test]
fn lapsed_login_has_no_gpu() {
    run("start_gpu_lab nvml 1; lapsed_shell_has_no_gpu smarterSSH --gpu 1");
}

#[test]
fn descendants_count_whatever_their_title() {
    run("start_gpu_lab nvml 1; descendants_count_whatever_their_title");
}

#[test]
fn orphan_of_a_nested_job_is_not_adopted() {
    run("start_gpu_lab nvml 1; orphan_of_a_nested_job_is_not_adopted");
}

#[test]
fn nothing_is_killed_on_a_guess() {
    run("start_gpu_lab nvml 2; nothing_is_killed_on_a_guess");
}

#[test]
fn logins_and_workers_have_shares() {
    run("start_gpu_lab nvml 1; logins_and_workers_have_shares");
}

#[test]
fn job_without_a_gpu_sees_none() {
    run("start_gpu_lab nvml 1; job_without_a_gpu_sees_none");
}

#[test]
fn shares_keep_another_network_out() {
    run("start_gpu_lab nvml 1; shares_keep_another_network_out");
}

#[test]
fn renumbered_gpus_kill_nothing() {
    run("start_gpu_lab smi 3; renumbered_gpus_kill_nothing");
}

#[test]
fn killed_background_process_leaves_a_message() {
    run("start_gpu_lab nvml 1; killed_background_process_leaves_a_message");
}
