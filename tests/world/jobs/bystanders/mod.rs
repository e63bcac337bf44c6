//! What protects a host's other users from jobs. The scripts are the functions of `scenarios.bash`.

mod new_user;

#[track_caller]
fn run(scenario: &str) {
    let create_program = format!("cat >/tmp/allocate.py <<'END'\n{}END", include_str!("allocate.py"));
    let functions =
        [include_str!("../amounts.bash"), include_str!("../job_commands.bash"), include_str!("scenarios.bash")];
    super::lab::run_on_network(&format!("{}\n{create_program}\n{scenario}", functions.join("\n")));
}

#[test]
fn jobs_are_killed_first() {
    run("jobs_are_killed_first");
}

#[test]
fn minimum_nice_holds_in_a_burst() {
    run("minimum_nice_holds_in_a_burst");
}

#[test]
fn only_counted_kill_is_out_of_memory() {
    run("only_counted_kill_is_out_of_memory");
}

#[test]
fn memory_of_all_processes_is_shown() {
    run("memory_of_all_processes_is_shown");
}

#[test]
fn root_cancels_jobs_on_its_host() {
    run("root_cancels_jobs_on_its_host");
}

#[test]
fn cancellation_by_root_stays_in_batch() {
    run("cancellation_by_root_stays_in_batch");
}

#[test]
fn wait_all_counts_cancellation_by_root() {
    run("wait_all_counts_cancellation_by_root");
}

#[test]
fn root_hears_of_queue_that_ignores_it() {
    run("root_hears_of_queue_that_ignores_it");
}

#[test]
fn root_hears_how_to_keep_workers_away() {
    run("root_hears_how_to_keep_workers_away");
}

#[test]
fn slow_jobs_do_not_delay_other_cancellations() {
    run("slow_jobs_do_not_delay_other_cancellations");
}

#[test]
fn growth_after_fork_is_measured() {
    run("growth_after_fork_is_measured");
}

#[test]
fn mapped_file_is_no_excess() {
    run("mapped_file_is_no_excess");
}
