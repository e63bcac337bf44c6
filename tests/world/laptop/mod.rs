//! `peermon connect`, the laptop's configuration and sticky aliases, through real sshds.

use crate::doc_pages::read_page;
use crate::readme::code_blocks;

#[track_caller]
fn run(script: &str) {
    crate::jobs::lab::run(&format!("{}\nstart_campus\n{script}", include_str!("lab.bash")));
}

/// The user guide's code block that contains `text`.
fn guide_block(text: &str) -> String {
    let mut blocks = code_blocks(&read_page("user-guide.md")).into_iter().map(|block| block.lines.join("\n"));
    blocks.find(|block| block.contains(text)).unwrap()
}

#[test]
fn documented_setup_and_file_transfers_work() {
    let [publish, account, transfers] = ["ssh-config keys", "IdentityFile", "scp data.tar"].map(guide_block);
    let account = account.replace("User ada", "User root");
    run(&format!(
        r#"
on gate env USER=admin PATH="/mnt/my tools:$PATH" PEERMON_CLIENT_PORT=7 bash -e <<'END'
{publish}
END
# The student has a greeting and no known hosts on the gateway, and a key that ssh does not try by default.
rm $GATE_HOME/.ssh/known_hosts
echo 'echo Welcome' >$GATE_HOME/.bashrc
mv ~/.ssh/id_ed25519 ~/.ssh/my_key
cp $GATE_HOME/known_hosts.lab ~/.ssh
cat $GATE_HOME/lab.txt - >>~/.ssh/config <<'END'
{account}
END
head -c 5000000 /dev/urandom >data.tar
{transfers}
cmp data.tar /tmp/lab/node1/home/data.tar
printf 'Host gate\n RequestTTY force\n RemoteCommand false\n' >>~/.ssh/config
exits 255 unreachable ssh 10.7.0.1 true
rsync lab:data.tar copy
cmp data.tar copy
ssh lab cat <data.tar | cmp - data.tar
same "$(ssh lab 'wc -c' <data.tar)" 5000000
exits 7 '' ssh lab 'git init -q --bare -b main thesis; exit 7'
same "$(</tmp/lab/stderr.log)" ''
git init -q -b main thesis
git -C thesis -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m draft
git -C thesis push -q lab:thesis main
git clone -q lab:thesis clone
same "$(git -C clone log --format=%s)" draft
same "$(grep -c 'Connection from' /tmp/lab/sshd-node1.log)" "$(grep -c 'Accepted publickey' /tmp/lab/sshd-node1.log)"
same "$(ls $GATE_HOME/.ssh)" ''
same "$(wc -l <~/.ssh/known_hosts.lab)" 3
eventually all_closed
"#
    ));
}

#[test]
fn relay_forwards_tcp_half_close() {
    run(r#"
on node1 python3 -c '
import socket, time
server = socket.create_server(("10.7.0.1", 99))
print(flush=True)
first = server.accept()[0]
first.sendall(b"SSH-2.0-test ")
first.sendall(b"%d" % len(first.makefile("rb").read()))
first.close()
second = server.accept()[0]
second.sendall(b"SSH-2.0-test\n")
time.sleep(600)' >listening &
eventually test -s listening
same "$(head -c 3000000 /dev/zero | ssh gate /mnt/peermon connect -p 7 --ssh-port 99)" 'SSH-2.0-test 3000000'
# The relay ends with its reader, even if the host never closes.
gate connect --ssh-port 99 | head -n 1 >banner &
eventually test -s banner
eventually all_closed
"#);
}

#[test]
fn simultaneous_connections_choose_same_host() {
    run(r#"
set_up_alias --random
same "$(seq 10 | xargs -P10 -I{} ssh lab hostname | sort | uniq -c | awk '{ print $1 }')" 10
same "$(pending)" 1
exits 0 using gate connect -r --mem-free 1G --exclude node1,node2
exits 0 '' gate connect --exclude 'node[2,1]' --mem-free=1024M --random
same "$(</tmp/lab/stderr.log)" ''
"#);
}

#[test]
fn chosen_host_is_reused_until_drained_or_expired() {
    run(r#"
set_up_alias --where 'load < 50 && (!(load > 50) || label.note == "5% $off")'
ssh -fNM -S master lab
set_load node1 90
eventually matches 'load > 50'
drain node1
last_used 9
same "$(ssh lab hostname)" node1
last_used 9
ssh -S master -O exit lab
eventually all_closed
exits 0 'node1 is drained' ssh lab true
set_load node1 0
undrain node1
eventually ranked node1 node2 node3
eventually all_closed
last_used 7
same "$(ssh lab hostname)" node2
eventually all_closed
# Until its recent load has fallen, node1 ties with node2.
eventually matches 'name == node1 && recent_load < 15'
last_used 9
same "$(ssh lab hostname)" node1
ssh -fNM -S master lab
drain node1
same "$(ssh lab-new hostname) $(ssh lab hostname) $(ssh -S master lab hostname)" 'node2 node2 node1'
"#);
}

#[test]
fn ssh_alias_uses_previous_host_after_daemons_stop() {
    run(r#"
set_up_alias
ssh -fNM -S master lab
stop_daemon node1
eventually ranked node2 node3
gate ssh-config keys | cmp - ~/.ssh/known_hosts.lab
same "$(ssh lab hostname)" node1
ssh -S master -O exit lab
eventually all_closed
exits 0 'node1 is down' ssh lab true
ssh -fN lab
for machine in node2 node3 gate; do stop_daemon $machine; done
exits 0 'using your previous host node2' ssh lab hostname >host
same "$(<host)" node2
run_daemon gate --collector --advertise 10.7.0.100
eventually matches 'name == gate'
same "$(ssh lab hostname)" node2
"#);
}

#[test]
fn skips_unresponsive_sshds() {
    run(r#"
set_up_alias
signal_sshd STOP node1
signal_sshd STOP node2
exits 0 'skipped node2: no ssh banner' ssh lab hostname >host
same "$(<host)" node3
signal_sshd CONT node1
signal_sshd CONT node2
signal_sshd STOP node3
{ sleep 1.5; signal_sshd CONT node3; } &
same "$(ssh lab hostname)" node3
signal_sshd STOP node3
same "$(ssh lab hostname)" node1
ssh -fN lab
on node1 ip link set lan down
same "$(ssh lab hostname)" node2
"#);
}

#[test]
fn long_queue_stays_on_slow_host() {
    run(r#"
on node1 python3 -c '
import socket, time
server = socket.create_server(("10.7.0.1", 99))
print(flush=True)
while True:
    connection = server.accept()[0]
    time.sleep(3)
    connection.sendall(b"SSH-2.0-slow\n")
    connection.close()' >listening &
eventually test -s listening
same "$(gate connect --ssh-port 99 </dev/null)" SSH-2.0-slow

# node2 would be the better choice. The queue takes 72 seconds, which is longer than the wait for one holder of the lock.
start_sshd node2 -p 99
drain node3
set_load node1 90
eventually ranked node2 node1
touch banners
for _ in {1..24}; do gate connect --ssh-port 99 </dev/null >>banners & connections+=($!); done
wait "${connections[@]}"
same "$(sort banners | uniq -c | xargs)" '24 SSH-2.0-slow'
"#);
}

#[test]
fn stuck_connection_moves_no_other() {
    run(r#"
set_up_alias
same "$(ssh lab hostname)" node1
set_load node1 90
eventually ranked node2 node3 node1
exec 9<$STATE/*/lock
flock 9
same "$(seq 3 | xargs -P3 -I{} ssh lab hostname | xargs)" 'node1 node1 node1'
"#);
}

#[test]
fn queued_connections_leave_hung_host_together() {
    run(r#"
set_up_alias --random
first=$(ssh lab hostname)
signal_sshd STOP "$first"
seq 6 | xargs -P6 -I{} ssh lab hostname >hosts
same "$(uniq -c hosts | awk '{ print $1 }')" 6
omits "$first" cat hosts
"#);
}

#[test]
fn corrupt_sticky_host_file_does_not_block_login() {
    run(r#"
set_up_alias
# The stored form, which later versions must still find and read.
stored=$STATE/$(printf %s --port=7 | sha256sum | head -c 16)
mkdir -p $stored
echo 'node3 10.7.0.3' >$stored/host
same "$(ssh lab hostname)" node3
for damage in '' node2 '\xff\0' '../node2 10.7.0.2'; do
    printf "$damage" >$STATE/*/host
    exits 0 'cannot read' gate connect
    same "$(cat $STATE/*/host)" 'node1 10.7.0.1'
done
on gate sh -c 'cd; mount -t tmpfs -o size=4k full .local/state/peermon/sticky-hosts; echo >.local/state/peermon/sticky-hosts/filler'
exits 0 'No space left' ssh lab true
on gate mount -o remount,ro ~/.local/state/peermon/sticky-hosts
exits 0 'may reach different hosts' ssh lab true
"#);
}

#[test]
fn ssh_alias_trusts_only_host_keys_known_to_gateway() {
    run(r#"
known=$GATE_HOME/.ssh/known_hosts
start_sshd gate -p 2200
start_sshd node1 -p 2222
printf 'GlobalKnownHostsFile "/tmp/site keys"\nHost node1\n Port 2222\n' >$GATE_HOME/.ssh/config
printf '%s\n' "[node1]:2222 $(host_key node1)" "node1 $(host_key gate)" "elsewhere $(host_key gate)" >$known
ssh-keygen -q -H -f $known
echo damaged >>$known
echo "node*,!node1,!node3 $(host_key node2)" >'/tmp/site keys'
via=root@gate:2200
exits 5 'no trusted host key for node3' set_up_alias
same "$(sort -k4 ~/.ssh/known_hosts.lab | xargs)" "lab $(host_key node1) node1 lab $(host_key node2) node2"
same "$(ssh lab hostname)" node1
same "$(ssh -G lab | grep ^stricthostkeychecking)" 'stricthostkeychecking true'
exits 1 'no trusted host key' set_up_alias --name third --exclude 'node[1-2]' --ssh-port 2223
start_sshd node3 -p 2223
exits 255 'Host key verification failed' ssh third true

mkdir /tmp/lab/ca
ssh-keygen -q -t ed25519 -N '' -f /tmp/lab/ca/key
certify() {
    ssh-keygen -q -s /tmp/lab/ca/key -I node3 -h -n $1 /tmp/lab/node3/key.pub
    start_sshd node3 -p 2223 -c /tmp/lab/node3/key-cert.pub
}
printf '@cert-authority %s\n' "node* $(host_key ca)" "*.example.org $(host_key gate)" >>'/tmp/site keys'
exits 0 "'third' as a principal" gate ssh-config keys --name third --exclude 'node[1-2]' >~/.ssh/known_hosts.third
same "$(<~/.ssh/known_hosts.third)" "@cert-authority third $(host_key ca)"
certify node3
exits 255 'not a listed principal' ssh third true
certify node3,third
same "$(ssh third hostname)" node3

printf '@revoked %s\n' "* $(host_key node1)" "retired $(host_key node3)" >>$known
for name in lab third; do
    exits 5 'key for node1' gate ssh-config keys --name $name >~/.ssh/known_hosts.$name
    exits 255 REVOKED ssh $name true
done
echo 'RevokedHostKeys /tmp/krl' >>$GATE_HOME/.ssh/config
exits 5 '/tmp/krl is not applied' gate ssh-config keys
printf '[ssh]\nnames = ["node2"]\n' >$GATE_HOME/.config/peermon/peermon.toml
exits 0 'using node2' ssh lab true
gate ssh-config keys >/dev/null
drain node2
same "$(gate ssh-config keys | grep -v ^@)" "lab $(host_key node2) node2"
"#);
}

#[test]
fn connect_command_applies_valid_options_and_rejects_others() {
    run(r#"
eventually matches 'gpus_free == 1'
set_up_alias --gpu 24G --cores 2 --mem-free 1.5G --max-age 1m --min 1 --seed 3 --policy cpu --cpu-delta 0.5 --exclude-self
grep -q 'my tools' ~/.ssh/config
exits 0 'reserves nothing' ssh lab hostname >host
same "$(<host)" node3
matches 'gpus_free == 1'
exits 2 "did you mean '--new'" gate connect --nwe
exits 2 node1 gate connect node1
exits 2 'unknown pool' gate connect --pool big
exits 4 'no host is eligible' gate connect --cores 64
exits 3 '--ssh-port 2222' gate connect -p 2222
exits 7 --ssh-port gate connect --ssh-port 2222
ssh -tt gate /mnt/peermon connect | grep -q 'cannot use a terminal'
exits 2 --via gate ssh-config print
for via in '' 'a b' @gate gate:ssh a,b ssh://gate; do exits 2 --via gate ssh-config print --via "$via"; done
gate ssh-config print --via 'ada@ad.example.org@[fd00::1]:2200' | grep -q -- '-p 2200 ada@ad.example.org@fd00::1 '
exits 2 --name gate ssh-config print --via lab
exits 2 "did you mean 'load'" gate ssh-config print --via gate --where 'laod < 1'
exits 2 'line breaks' gate ssh-config print --via gate --where $'load\n< 1'
exits 1 'no host is stored' gate ssh-config forget -m
exits 125 'expected USER@' gate ssh node1
omits '([' cat /tmp/lab/stderr.log
echo Prot 22 >$GATE_HOME/.ssh/config
exits 1 'ssh -G' gate ssh-config keys
"#);
}

#[test]
fn installed_ssh_alias_keeps_choosing_same_host() {
    run(r#"
cp ~/.ssh/id_ed25519 $GATE_HOME/.ssh
gate ssh-config install -p 7 --sticky --name any --random
same "$(seq 8 | on gate xargs -P8 -I{} ssh any hostname | sort | uniq -c | awk '{ print $1 }')" 8
same "$(pending)" 1
gate ssh-config install -p 7
on gate ssh -fNM -S /tmp/master lab
drain node1
sleep 1
same "$(on gate ssh lab hostname)" node1
on gate ssh -S /tmp/master -O exit lab
eventually all_closed
same "$(on gate ssh lab hostname)" node2
undrain node1
same "$(on gate ssh lab hostname)" node2
on gate ssh -G lab | grep -qx 'hostkeyalias node2'
gate ssh-config forget
same "$(on gate ssh lab hostname)" node1
"#);
}

#[test]
fn reused_connections_add_no_pending_load() {
    run(r#"
cp ~/.ssh/id_ed25519 $GATE_HOME/.ssh
printf 'ControlMaster auto\nControlPath /tmp/master-%%n\nControlPersist 600\n' >$GATE_HOME/.ssh/config
for probe in '' --no-probe; do
    gate ssh-config install -p 7 --random $probe
    for _ in 1 2 3 4; do on gate ssh lab true; done
    same "$(pending)" 1
done
# With one master per host, each session does run on the chosen host.
gate ssh-config install -p 7 --no-sticky
for _ in 1 2 3 4; do on gate ssh -S /tmp/master-%C lab true; done
[ "$(pending)" -gt 2 ]
"#);
}
