//! The evening and the next morning of docs/gpu-group.md, beside a host that fails every job.

use super::lab::run_on_network;
use crate::doc_pages::read_page;
use crate::readme::code_blocks;

/// Runs the page's examples, which are in /tmp/bob, /tmp/carol and /tmp/morning. Carol's account is cy.
const SCRIPT: &str = r#"
start_group 2 2 2 2
cp /usr/bin/dash /mnt/stand-ins/python
# Without this line in the crontab, `prepare` would ask to add one on any machine that has cron.
printf '%s\n' '#!/bin/sh' 'echo @reboot peermon jobs' | install /dev/stdin /mnt/stand-ins/crontab
install -d -m 777 /home/project /home/project/data
cd /home/project
touch data/set
echo 'cat data/set && sleep 1 && echo trained' >train.py
on 3 mount -t tmpfs tmpfs data
# The hosts have four cores. The shell gets a command, because no user is there to leave it.
sed -i 's/--cpus 8/--cpus 4 --exclude node3/; s/ -t$/ -t --exclude node3 -- true/' /tmp/bob
# session USER HOST SCRIPT: the login ends before the jobs do.
session() { login $1 1 ssh -tt $NET.$2 "cd $PWD; PATH=$PATH PEERMON_CLIENT_PORT=$2 bash -e $3" </dev/null; }
session cy 2 /tmp/carol >ids
session bob 2 /tmp/bob >screen
has_ended() { [ "$(find /home/$1/.local/state -name end.json | wc -l)" = $2 ] || { sleep 2 && false; }; }
for count in {1..200}; do ! has_ended cy 100 || break; done
eventually has_ended bob 1
grep -v bert /tmp/morning >/tmp/carol
grep -v fit /tmp/morning >/tmp/bob
session cy 5 /tmp/carol >screen
grep 'avoiding node3.*python exited with status 1' screen
test "$(sed -n 's/^100 jobs:.* \([0-9]*\) done.*/\1/p' screen)" -ge 90
grep -q 'failed .* cat: data/set: No such file' screen
grep -q '^==> .* fit: --seed [0-9]* <==' screen
cy() { login cy "$1" /mnt/peermon "${@:2}"; }
# A trial of the broken host may fail one of the reruns.
succeeds_or_reruns() { cy 5 wait --timeout 100 fit || { cy 5 rerun fit --failed --exclude node3 && false; }; }
eventually succeeds_or_reruns
same "$(cy 5 jobs fit | grep -c ' done ')" 100
session bob 5 /tmp/bob >screen
grep -q '^trained' screen
omits avoiding cat screen
# The host still takes other users' jobs.
for host in 4 5 6; do set_load $host 3; done
runs_on_node3() { [ "$(ada 2 run --gpu 1 -- hostname </dev/null)" = node3 ]; }
eventually runs_on_node3
"#;

#[test]
fn sweep_reaches_morning_beside_broken_host() {
    let mut blocks = code_blocks(&read_page("gpu-group.md"));
    blocks.retain(|block| block.kind == "bash");
    let mut script = format!("{}\n{}\n", include_str!("amounts.bash"), include_str!("job_commands.bash"));
    for (name, block) in ["morning", "carol", "bob"].into_iter().zip(blocks.iter().rev()) {
        script += &format!("cat >/tmp/{name} <<'END'\n{}\nEND\n", block.lines.join("\n"));
    }
    run_on_network(&(script + SCRIPT));
}
