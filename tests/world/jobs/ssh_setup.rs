//! `peermon ssh-config prepare`.

use super::lab::run;
use crate::skip;

#[test]
fn ssh_host_keys_are_saved_only_after_confirmation() {
    run(r#"
start_lab 1 1
# node4's name does not resolve, so it is reached by address with a HostKeyAlias.
sed /node4/d /etc/hosts >hosts && cat hosts >/etc/hosts
printf '# no newline' >~/.ssh/known_hosts
printf '%s\n' 'HashKnownHosts yes' 'RemoteCommand false' >~/.ssh/config
exits 1 'add --yes' peermon ssh-config prepare </dev/null >shown
for host in 3 4; do grep -F "$(ssh-keygen -lf "$LAB_DIR/$host/key.pub" | cut -d' ' -f2)" shown | grep -q "node$host"; done
echo n | exits 1 '' script -qec 'peermon ssh-config prepare' /dev/null
same "$(<~/.ssh/known_hosts)" '# no newline'
exits 1 '' grep Accepted "$LAB_DIR"/sshd-*.log
echo y | script -qec 'peermon ssh-config prepare --exclude node4' /dev/null
exits 5 'node4: the host key is not recorded' peermon ssh-config prepare </dev/null
peermon ssh-config prepare --yes | grep -qF 'logins work: node[3-4]'
same "$(grep -c '^|1|' ~/.ssh/known_hosts)" 2
echo 'BatchMode yes' >~/.ssh/config
for host in 3 4; do peermon run --where "name == node$host" -- true; done
exits 2 '' ls -d "${TMPDIR:-/tmp}"/peermon-login-*
"#);
}

#[test]
fn failed_logins_are_reported_with_their_causes() {
    run(r#"
start_lab 1 1 1 1
for host in 3 5 6; do echo "node$host $(host_key $host)"; done >~/.ssh/known_hosts
echo "node4 $(host_key 3)" >>~/.ssh/known_hosts
cp ~/.ssh/known_hosts before
# A shared connection must not hide that node5 now refuses the key.
share_connections 60
ssh node5 true
start_sshd 5 -o PubkeyAuthentication=no
stop_sshd 6
exits 5 'fail on 3 of 4 hosts' peermon ssh-config prepare --yes >output
grep -q 'logins work: node3$' output
for text in 'node4: its host key has changed' 'node5: .*Permission denied' 'ssh-copy-id -i .*/id_ed25519 root@node5' 'node6: .*Connection refused'; do
    grep -q "$text" "$LAB_DIR/stderr.log"
done
cmp before ~/.ssh/known_hosts
"#);
}

#[test]
fn only_successful_check_replaces_reminder() {
    run(r#"
start_lab 1 1
stop_sshd 4
exits 5 'Connection refused' peermon ssh-config prepare
script -qec 'peermon mpigen -n 1 hosts' /dev/null | grep 'shown once'

rm ~/.local/state/peermon/told-logins
start_sshd 4
peermon ssh-config prepare -l root
test ! -e ~/.local/state/peermon/told-logins
peermon ssh-config prepare
omits 'ssh-config prepare' script -qec 'peermon mpigen -n 1 hosts' /dev/null
"#);
}

#[test]
fn agents_of_other_servers_are_forwarded() {
    if !skip::unless_installed(&["/usr/sbin/dropbear"]) {
        run(include_str!("other_ssh_servers.bash"));
    }
}

#[test]
fn too_many_keys_are_reported() {
    run(r#"
start_lab 1
eval "$(ssh-agent)"
for number in 1 2 3 4 5 6; do ssh-keygen -q -t ed25519 -N '' -f "other$number" && ssh-add -q "other$number"; done
exits 1 'Too many authentication failures' peermon ssh-config prepare
grep -q 'IdentitiesOnly yes' "$LAB_DIR/stderr.log"
omits ssh-copy-id cat "$LAB_DIR/stderr.log"
printf '%s\n' 'IdentitiesOnly yes' 'IdentityFile ~/.ssh/id_ed25519' >>~/.ssh/config
peermon ssh-config prepare

# A host without a key of its own needs one, whatever a forwarded agent holds.
sed -i '/^Identit/d' ~/.ssh/config
mv ~/.ssh/id_ed25519 laptop_key
exits 1 'ssh-keygen' ssh -A -o IdentitiesOnly=yes -i laptop_key node3 /mnt/peermon ssh-config prepare --port 1
"#);
}

#[test]
fn dependence_on_a_forwarded_agent_is_reported() {
    run(r#"
start_lab 1
eval "$(ssh-agent)"
ssh-add -q
prepare_remotely() { ssh -A node3 /mnt/peermon ssh-config prepare --port 1; }
exits 0 '' prepare_remotely
same "$(<"$LAB_DIR/stderr.log")" ''
rm ~/.ssh/id_ed25519
exits 0 'node3 need your forwarded ssh agent' prepare_remotely
same "$(peermon ssh-config prepare 2>&1)" 'Unattended logins work: node3'
kill "$SSH_AGENT_PID"
eventually ended "$SSH_AGENT_PID"
exits 1 'agent is gone' peermon ssh-config prepare
"#);
}

#[test]
fn logins_avoid_a_host_that_refuses() {
    run(r#"
start_lab 0 0
set_load 4 30
eventually has_hosts 1 --where 'load > 20'
peermon ssh-config install --no-sticky
start_sshd 3 -o PubkeyAuthentication=no
for attempt in first second; do exits 255 '' script -qec 'smarterSSH -t -- true' $attempt; done
same "$(grep -l -- '--exclude node3' first second)" second
reaches() { same "$(ssh lab printenv HOST_NUMBER) $(smarterSSH -- printenv HOST_NUMBER)" "$1 $1"; }
exits 0 'node3' peermon run -- true
exits 0 'skipping node3' reaches 4
# Jobs ignore the record, and a success clears it.
start_sshd 3
same "$(peermon run -- printenv HOST_NUMBER)" 3
reaches 3
start_sshd 3 -o PubkeyAuthentication=no
exits 5 '' peermon ssh-config prepare
reaches 4
start_sshd 3
peermon ssh-config prepare
reaches 3
"#);
}

#[test]
fn startup_file_may_read_its_input() {
    super::detached::run(
        r#"
PRIVATE_HOMES=3 start_ada_network 0
id=$(submit --log $ADA/log -- ./job)
eventually on 3 grep -qs started $ADA/log
on 3 sh -c "echo 'read -t 1' >$ADA/.bashrc"
same "$(on 2 timeout 30 peermon logs $id)" started
on 2 timeout 30 peermon cancel $id
"#,
    );
}

#[test]
fn options_of_openssh_7_6_are_avoided() {
    super::detached::run(
        r#"
PRIVATE_HOMES=3 start_ada_network 0
cat >/tmp/bin/ssh <<'END'
#!/bin/sh
case $* in *RemoteCommand* | *accept-new*) echo 'Bad configuration option' >&2 && exit 255; esac
exec /usr/bin/ssh "$@"
END
chmod +x /tmp/bin/ssh
rm $ADA/.ssh/known_hosts
on 2 peermon ssh-config prepare --yes
id=$(submit --log $ADA/log -- ./job)
eventually on 3 grep -qs started $ADA/log
same "$(on 2 peermon logs $id)" started
# A newer client still overrides the setting.
rm /tmp/bin/ssh
echo 'RemoteCommand false' >$ADA/.ssh/config
on 2 peermon ssh-config prepare
same "$(on 2 peermon logs $id)" started
"#,
    );
}

#[test]
fn advice_ends_dependence_on_forwarded_agent() {
    run(r#"
start_lab 0
eval "$(ssh-agent)"
ssh-add -q
mv ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys
rm ~/.ssh/id_ed25519
start_sshd 3 -o AuthorizedKeysFile=.ssh/authorized_keys
exits 0 'need your forwarded' ssh -A node3 /mnt/peermon ssh-config prepare --port 1
yes '' | ssh -A node3 "$(cut -d"'" -f2 "$LAB_DIR/stderr.log")"
omits forwarded ssh -A node3 /mnt/peermon ssh-config prepare --port 1
"#);
}

#[test]
fn startup_file_that_replaces_the_shell_is_named() {
    run(r#"
start_lab 0
echo 'exec sh -l' >~/.bashrc
exits 1 'does not run its command' peermon ssh-config prepare
grep -o 'case .* esac' "$LAB_DIR/stderr.log" >~/.bashrc
peermon ssh-config prepare
peermon run -- true
"#);
}

#[test]
fn alias_works_wherever_smarter_ssh_does() {
    run(include_str!("alias_sites.bash"));
}

#[test]
fn alias_finds_key_in_its_own_known_hosts_file() {
    run(r#"
start_lab 0
log_in_with() {
    printf '%s\n' 'BatchMode yes' "$@" >~/.ssh/config
    peermon ssh-config install
    ssh lab true
}
echo "node3 $(host_key 3)" >~/.ssh/known_hosts
log_in_with 'Host node*' 'UserKnownHostsFile ~/.ssh/other_hosts'
log_in_with 'Host lab' 'StrictHostKeyChecking yes' 'Host node*' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null'
mv ~/.ssh/known_hosts ~/.ssh/lab_hosts
log_in_with 'Host lab' 'UserKnownHostsFile ~/.ssh/lab_hosts' 'Host node3' "HostName $NET.3"
"#);
}

#[test]
fn alias_keeps_own_settings_that_equal_the_defaults() {
    run(r#"
start_lab 0
printf '%s\n' 'Host lab' '  User root' '  Port=22' '  ProxyJump none' >>~/.ssh/config
printf '%s\n' 'Host node* # the lab' '  User nobody' '  Port 2222' '  ProxyCommand false' '  IdentitiesOnly yes' >>~/.ssh/config
peermon ssh-config install
same "$(ssh lab whoami)" root
same "$(ssh -G lab | grep ^identitiesonly)" 'identitiesonly yes'

mv ~/.ssh/config ~/.ssh/included
echo 'Include ~/.ssh/incl*' >~/.ssh/config
same "$(ssh lab whoami)" root
same "$(ssh -q -- lab whoami)" root
same "$(ssh -E ~/ssh.log lab whoami)" root
same "$(ssh -G -s lab sftp | grep '^port ')" 'port 22'

rm ~/.ssh/config
same "$(ssh -F ~/.ssh/included lab whoami)" root
same "$(ssh -F"$HOME/.ssh/included" lab whoami)" root
same "$(ssh -qF ~/.ssh/included lab whoami)" root
same "$(ssh -F /dev/null -F ~/.ssh/included lab whoami)" root
same "$(ssh lab -F ~/.ssh/included whoami)" root
same "$(ssh -F ~/.ssh/included lab whoami \| grep -F root)" root
"#);
}

#[test]
fn install_suggests_a_login_on_terminals() {
    run(r#"
start_lab 0
same "$(peermon ssh-config install 2>&1)" ''
advice=$(script -qec 'peermon ssh-config install --name best' /dev/null | cut -d"'" -f2)
same "$advice" 'ssh best'
same "$($advice printenv HOST_NUMBER)" 3
"#);
}

#[test]
fn alias_ignores_remote_command_of_host() {
    run(r#"
start_lab 0
printf '%s\n' 'Host node*' '  RemoteCommand echo host' 'Match final all' >>~/.ssh/config
peermon ssh-config install
same "$(ssh lab echo given)" given
same "$(echo echo shell | ssh -T lab | tail -n 1)" shell

printf '%s\n' 'Host lab' '  RemoteCommand echo alias' >>~/.ssh/config
same "$(ssh lab)" alias
same "$(ssh lab echo given || echo refused)" refused
"#);
}

#[test]
fn alias_ignores_terminal_of_remote_command() {
    run(r#"
start_lab 0
printf '%s\n' 'Host node*' '  RequestTTY yes' '  RemoteCommand echo host' 'Match final all' >>~/.ssh/config
peermon ssh-config install
seq 3 >~/original
script -qec 'ssh lab cat original >copy' /dev/null
cmp ~/original copy
script -qec 'ssh -t lab test -t 1' /dev/null
same "$(ssh -G lab | grep ^requesttty)" 'requesttty auto'

printf '%s\n' 'Host lab' '  RequestTTY yes' >>~/.ssh/config
script -qec 'ssh lab test -t 1' /dev/null
"#);
}

#[test]
fn alias_gives_own_jump_host_an_address() {
    run(r#"
start_lab 0
peermon ssh-config install
same "$(ssh -J node3 lab printenv HOST_NUMBER)" 3

printf '%s\n' 'Host lab' '  ProxyJump gate' >>~/.ssh/config
same "$(ssh -G lab | grep '^hostname ')" "hostname $NET.3"

# The gateway is also the best host.
sed -i 's/ProxyJump gate/ProxyJump node3/' ~/.ssh/config
same "$(ssh lab printenv HOST_NUMBER)" 3
"#);
}

/// Five idle hosts with unknown keys, and the busier node8 with a known one. The files in `~/.ssh` do not change.
const UNKNOWN_KEYS_LAB: &str = r#"
start_lab 1 1 1 1 1 1
set_load 8 30
eventually has_hosts 1 --where 'load > 20'
echo "node8 $(host_key 8)" >~/.ssh/known_hosts
attempts() { cat "$LAB_DIR"/sshd-[3-7].log | grep -c preauth; }

# check_attempts COUNT: waits for the count first, because sshd may log an attempt after ssh has exited.
check_attempts() {
    eventually has_logged_attempts "$1"
    same "$(attempts)" "$1"
}
has_logged_attempts() { [ "$(attempts)" -ge "$1" ]; }
"#;

#[test]
fn sweep_skips_unknown_host_keys() {
    run(&format!(
        "{UNKNOWN_KEYS_LAB}{}",
        r#"
for number in 1 2 3 4 5 6; do peermon run --detach --gpu 1 -- ./train 0.3; done 2>warnings
grep -q "unknown keys: node.*ssh-config prepare" warnings
omits 'waits until' cat warnings
eventually awk 'END { exit NR != 6 }' runs
same "$(cut -d. -f1 runs | sort -u)" 8

# The refusals are remembered.
before=$(attempts)
for number in 1 2; do peermon run --detach --gpu 1 -- ./train 0.3; done
eventually awk 'END { exit NR != 8 }' runs
same "$(attempts)" "$before"

# Without a prompt, jobs in the foreground and workers skip them too.
exits 0 'ssh-config prepare' peermon run -- true
peermon workers -n 1 -- sh -c 'touch worked; sleep 600' &
eventually test -e worked
kill $!

peermon ssh-config prepare --yes
id=$(peermon run --detach --retries 1 --exclude node8 -- true)
peermon wait --timeout 50 "$id"
"#
    ));
}

#[test]
fn queue_stalls_if_no_host_key_is_known() {
    run(&format!(
        "{UNKNOWN_KEYS_LAB}{}",
        r#"
# Each host is tried by the check, and by the first attended launch, which could have used a shared connection.
for number in 1 2; do exits 255 'ssh-config prepare' peermon run --detach --exclude node8 -- true; done
check_attempts 10

on 8 peermon drain --reason repair
eventually has_hosts 5
id=$(peermon run --detach --where 'name == node8' -- true)
: >~/.ssh/known_hosts
on 8 peermon undrain
eventually grep -rqs 'host key of node8 is not known' ~/.local/state/peermon/jobs/queue --include "$id.reason"
peermon ssh-config prepare --yes
peermon wait --timeout 50 "$id"
"#
    ));
}

#[test]
fn changed_or_declined_host_keys_count() {
    run(&format!(
        "{UNKNOWN_KEYS_LAB}{}",
        r#"
: >~/.ssh/config
SSH_ASKPASS_REQUIRE=force SSH_ASKPASS=false exits 255 'is not known' peermon run -- true
check_attempts 3

cat "$LAB_DIR"/[3-7]/key.pub >revoked
exits 255 'has changed' peermon run -o "RevokedHostKeys \"$PWD/revoked\"" -- true
check_attempts 6

echo "node3,node4,node5,node6,node7 $(host_key 8)" >>~/.ssh/known_hosts
exits 255 'has changed' peermon run -- true
check_attempts 9
"#
    ));
}
