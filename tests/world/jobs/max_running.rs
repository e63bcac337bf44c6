//! `peermon run --max-running` while hosts fail, and `peermon limit` from another host.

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
fn limit_reaches_the_submitting_host() {
    let script = r#"
start_group 1
separate_homes 3
has_count() { [ "$(ada 2 jobs fit | grep -c "$2")" = "$1" ]; }
for number in 1 2 3; do
    ada 2 run --detach --gpu 1 --name fit -- sh -c "touch /tmp/ran$number; until [ -e /tmp/end$number ]; do sleep 0.1; done"
done
eventually test -e /tmp/ran1

# Host 1 shares the records.
exits 0 'paused 3 jobs' ada 1 limit fit 0
has_count 2 paused
touch /tmp/end1
bob 2 run --gpu 1 -- true
test ! -e /tmp/ran2

# Host 3 knows the jobs only from the daemon's list.
exits 0 'jobs to 1' ada 3 limit fit 1
eventually test -e /tmp/ran2
has_count 1 'held by --max-running 1'

stop_sshd 2
exits 7 'cannot limit the jobs from node2' ada 1 limit fit 0
touch /tmp/end{2,3}
ada 2 wait fit
"#;
    super::lab::run_on_network(&[include_str!("amounts.bash"), include_str!("job_commands.bash"), script].join("\n"));
}

#[test]
fn limited_sweeps_survive_faults() {
    let functions =
        [include_str!("amounts.bash"), include_str!("job_commands.bash"), include_str!("limited_sweeps.bash")];
    super::lab::run_on_network(&format!("{}\nlimited_sweeps_survive_faults", functions.join("\n")));
}
