//! `peermon run --max-running` while hosts fail.

#[test]
fn sweep_continues_after_a_reboot() {
    let script = r#"
PRIVATE_HOMES='3 4'
start_ada_network 0 0
submit --name fit --max-running 1 --exclude node4 -- ./job >first
eventually has_started "$(<first)"
submit --name fit --max-running 1 -- touch second-ran >second

# Another host must not take the held job for stalled.
sleep 6
has_state 1 "$(<second)" waiting
test ! -e second-ran

reboot 3
eventually test -e second-ran
"#;
    super::lab::run_on_network(&[include_str!("detached.bash"), script].join("\n"));
}

#[test]
fn limited_sweeps_survive_faults() {
    let functions =
        [include_str!("amounts.bash"), include_str!("job_commands.bash"), include_str!("limited_sweeps.bash")];
    super::lab::run_on_network(&format!("{}\nlimited_sweeps_survive_faults", functions.join("\n")));
}
