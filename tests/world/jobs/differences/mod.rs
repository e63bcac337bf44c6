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
fn gpu_intruder_is_reported() {
    run("gpu_intruder_is_reported");
}

#[test]
fn killed_control_master_is_named() {
    run("killed_control_master_is_named");
}
