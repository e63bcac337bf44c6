//! The examples of docs/slurm.md, and mistakes that only the real ssh can find.

use super::lab::{run, run_on_network};
use crate::doc_pages::read_page;
use crate::readme::code_blocks;

#[test]
fn documented_array_is_converted() {
    let mut script = format!("{}\nstart_ada_network 1 1\n", include_str!("detached.bash"));
    let scripts = code_blocks(&read_page("slurm.md")).into_iter().filter(|block| block.kind == "sh");
    for (name, block) in ["slurm.sh", "fit.sh", "submit.sh"].into_iter().zip(scripts) {
        script += &format!("cat >{name} <<'END'\n{}\nEND\n", block.lines.join("\n"));
    }
    script += r#"
echo 'import os, sys; print(sys.argv[2], os.environ["PEERMON_GPUS"], os.environ["PEERMON_CPUS"])' >fit.py
exits 125 "$(grep -o 'peermon run.* -- ' submit.sh)" submit slurm.sh
same "$(on 2 bash -e submit.sh 2>&1 >ids)" ''
same "$(for id in $(<ids); do cat fit-$id.out; done)" $'1 0 2\n2 0 2\n3 0 2'
# The input of a remote command is an idle pipe.
mkfifo idle
same "$(as_ada ssh node3 /mnt/peermon run -p 3 --detach true 2>&1 >id <>idle)" ''
"#;
    run_on_network(&script);
}

#[test]
fn bad_ssh_options_fail_before_any_login() {
    run(r#"
start_lab 0
exits 125 'use --log out.txt' peermon run --detach -o out.txt -- true
exits 125 'ssh rejects' peermon run -o Prot=22 -- true
exits 125 'ssh rejects' peermon run -F missing -- true
exits 125 'ssh rejects' peermon run -L 8888 -- true
exits 125 'ssh rejects' peermon workers -n 1 -o Port=x -- true
peermon run -o 'Compression no' -- true
"#);
}

#[test]
fn taken_port_fails_before_queueing() {
    run(r#"
start_lab 1
peermon run --gpu 1 -L 127.0.0.1:8888:node3:22 -- sh -c 'touch started; until [ -e finish ]; do sleep 0.1; done' &
eventually test -e started
for port in 8888 localhost:8888 '*:8888' '[127.0.0.1]:8888'; do
    exits 125 'port 8888' timeout 50 peermon run --gpu 1 -L "$port:localhost:1" -- true
done
# A waiting job keeps its port, and can then use it.
peermon run --gpu 1 -L 8889:node3:22 -- bash -c 'head -c 4 </dev/tcp/127.0.0.1/8889' >banner 2>messages &
eventually grep -q waiting messages
exits 125 'port 8889' peermon run -L 8889:localhost:1 -- true
touch finish
wait $!
same "$(<banner)" SSH-
"#);
}
