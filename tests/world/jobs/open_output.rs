//! Jobs whose command has succeeded and left processes that have its output open.

/// `./monitor` leaves a process that keeps printing, and counts its lines in `ticks`.
const MONITOR: &str = r#"
create_monitor() {
    printf '[ssh]\ngpu_idle_timeout = "3s"\n' >"$1/.config/peermon/peermon.toml"
    cat >monitor <<'END'
#!/bin/sh
while sleep 0.1; do echo tick; echo tock >&2; echo >>ticks; done &
echo $! >writer
END
    chmod +x monitor
}
# has_lines FILE COUNT
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
keeps_growing() { eventually has_lines "$1" $(($(wc -l <"$1") + 10)); }
"#;

#[test]
fn idle_foreground_job_ends() {
    super::lab::run(&format!(
        "{MONITOR}{}",
        r#"
start_lab 1
create_monitor ~
timeout 40 peermon run --gpu 1 --cpus 3 --time 1h -- ./monitor >output 2>errors
grep -q "held open by monitor (pid $(<writer))" errors
peermon run --gpu 1 --cpus 3 --wait 20 -- true
keeps_growing ticks
"#
    ));
}

#[test]
fn detached_job_ends_once_idle() {
    super::detached::run(&format!(
        "{MONITOR}{}",
        r#"
start_ada_network 1
create_monitor $ADA
id=$(submit --gpu 1 --cpus 3 --log log -- sh -c './job && ./monitor')
eventually has_started $id
use_gpu 3 0 90
eventually all_gpus utilization_percent 90
touch finish
eventually grep -qs "held open by monitor (pid" log
eventually grep -qs "monitor (pid $(<writer))" $RECORDS/notes/$id
sleep 5
has_state 2 $id running
use_gpu 3 0 0
ends_with 0 $id
on 2 peermon run --gpu 1 --cpus 3 --wait 20 -- true
eventually has_no ' hold '
keeps_growing log
"#
    ));
}
