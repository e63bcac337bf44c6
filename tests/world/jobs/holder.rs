//! The processes that keep a job's reservation.

use super::lab::run;

#[test]
fn killed_holder_is_replaced() {
    run(r#"
start_lab 3
smarterSSH -f --gpu 1 -- 'echo $$ >/tmp/session; exec sleep 300'
peermon run --gpu 1 -- sh -c 'echo $$ >command; exec sleep 300' &
background=$(peermon run --gpu 1 -- sh -c 'nohup sleep 300 >log 2>&1 & echo $!')
eventually test -s /tmp/session -a -s command
has_three() { [ "$(pgrep -cx "$1" -r R,S)" = 3 ]; }
eventually has_three peermon-standby
for name in peermon-hold peermon-standby peermon-hold; do
    pids=$(pgrep -x $name)
    kill -9 $pids
    for pid in $pids; do eventually ended $pid; done
    eventually has_three peermon-hold
    eventually has_three peermon-standby
done
restart_daemon 3
# A new daemon grants nothing for five seconds.
sleep 7
eventually reserved
kill -9 "$(</tmp/session)" "$(<command)" $background
eventually free_gpus 3
has_none() { ! pgrep -x 'peermon-(hold|standby)' -r R,S; }
eventually has_none
"#);
}

#[test]
fn command_lines_hide_job_name() {
    super::detached::run(
        r#"
start_ada_network 1
id=$(submit --gpu 1 --name merger -- ./job)
eventually has_started $id
eventually pids_of 'hold watch'
ps -eww -o args >processes
exits 1 '' grep merger processes
# Without the record, the name comes from the holder.
rm -r $RECORDS/$id
is_listed() { [[ $(on 1 peermon jobs) == *merger* ]]; }
eventually is_listed
"#,
    );
}
