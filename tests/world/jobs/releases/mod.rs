//! GPUs are free as soon as `run` has ended. The scripts are the functions of `scenarios.bash`.

#[track_caller]
fn run(scenario: &str) {
    super::lab::run(&format!("{}\n{scenario}", include_str!("scenarios.bash")));
}

#[test]
fn signalled_caller_returns_its_grant() {
    run("signalled_caller_returns_its_grant");
}

#[test]
fn next_job_sees_released_gpus() {
    run("next_job_sees_released_gpus");
}
