//! Jobs that do not get the program, GPU or connection that their user expects. The scripts are in `scenarios.bash`.

#[track_caller]
fn run(scenario: &str) {
    super::detached::run(&format!("{}\n{scenario}", include_str!("scenarios.bash")));
}

#[test]
fn other_interpreter_is_reported() {
    run("other_interpreter_is_reported");
}

#[test]
fn other_script_is_reported() {
    run("other_script_is_reported");
}

#[test]
fn one_current_host_is_found() {
    run("one_current_host_is_found");
}

#[test]
fn outdated_script_delays_no_other_job() {
    run("outdated_script_delays_no_other_job");
}

#[test]
fn submitted_and_current_versions_are_accepted() {
    run("submitted_and_current_versions_are_accepted");
}

#[test]
fn sweep_with_shared_home() {
    run("sweep_with_shared_home 100");
}

#[test]
fn sweep_without_names() {
    run("sweep_without_names 100");
}

#[test]
fn gpu_intruder_is_reported() {
    run("gpu_intruder_is_reported");
}

#[test]
fn killed_control_master_is_named() {
    run("killed_control_master_is_named");
}
