//! Jobs with conda-forge's OpenSSH, whose sshd blocks an address after a few failed logins.

use crate::skip;

/// Where .ci/tools.sh installs it.
const PREFIX: &str = "/var/cache/peermon-tests/openssh";

const SETUP: &str = r#"
# This sshd needs /var/empty.
mkdir -p /tmp/var/{empty,cache}
mount --bind /var/cache /tmp/var/cache
mount --rbind /tmp/var /var
failed_logins() { grep -c 'closed by authenticating user' $LAB_DIR/sshd-$1.log || true; }
was_never_blocked() { exits 1 '' grep -E 'activating|drop connection' $LAB_DIR/sshd-*.log; }
"#;

#[track_caller]
fn run(script: &str) {
    if !skip::unless_installed(&[&format!("{PREFIX}/installed")]) {
        super::detached::run(&format!(
            "SSHD=({PREFIX}/bin/sshd)\nln -s {PREFIX}/bin/ssh{{,-add,-agent}} /mnt/stand-ins\n{SETUP}{script}"
        ));
    }
}

#[test]
fn local_agent_queues_jobs() {
    run(r#"
start_ada_network 1
export SSH_CONNECTION="$NET.1 50000 $NET.2 22"
eval "$(as_ada ssh-agent -s)"
mv $ADA/.ssh/id_ed25519 $ADA/key
exits 255 'Permission denied' submit -- true
# A new key in the agent outdates the refusal.
as_ada ssh-add -q $ADA/key
ids=$(for _ in {1..5}; do on 2 timeout 60 peermon run --detach --gpu 1 -- ./job; done 2>errors)
same "$(<errors)" ''
touch finish
for id in $ids; do ends_with 0 $id; done
was_never_blocked
"#);
}

#[test]
fn forwarded_agent_loop_fails_one_login() {
    run(r#"
start_ada_network 0 0
eval "$(as_ada ssh-agent -s)"
as_ada ssh-add -q
rm $ADA/.ssh/id_ed25519
ids=$(as_ada ssh -A node4 "cd '$PWD'; seq 8 | xargs -n1 -P2 /mnt/peermon run -p 4 --detach --exclude node4 -- true")
for id in $ids; do ends_with 0 $id; done
same "$(failed_logins 3)" 1
was_never_blocked
"#);
}

#[test]
fn refused_loop_is_not_blocked() {
    run(r#"
start_ada_network 0
start_sshd 3 -o AuthorizedKeysFile=/tmp/keys
exits 255 'Permission denied' submit -- true
for _ in {1..4}; do
    exits 255 'not repeated' submit -- true
    exits 255 'not repeated' submit --no-wait -- true
done
# sshd logs a failure after the client has left.
has_logged_both() { [ "$(failed_logins 3)" -ge 2 ]; }
eventually has_logged_both
same "$(failed_logins 3)" 2
was_never_blocked
cp $LAB_DIR/ada.pub /tmp/keys
on 2 peermon ssh-config prepare
ends_with 0 "$(submit -- true 2>errors)"
same "$(<errors)" ''
"#);
}

#[test]
fn refusing_host_is_tried_once() {
    run(r#"
start_ada_network 1 6
start_sshd 4 -o AuthorizedKeysFile=none
blocker=$(submit --gpu 1 --exclude node4 -- ./job)
eventually has_started $blocker
# Several jobs get their turn there at once.
seq 6 | on 2 xargs -n1 -P6 peermon run --detach --gpu 1 -- true >ids
eventually grep -q 'closed by authenticating user' $LAB_DIR/sshd-4.log
touch finish
# Each of these starts a new runner.
for _ in {1..3}; do
    eventually has_no ' hold '
    submit --gpu 1 -- true >>ids
done
eventually has_no ' hold '
for id in $(<ids); do ends_with 0 $id; done
same "$(failed_logins 4)" 1
# In a terminal, `wait` lets waiting jobs try again.
on 2 script -qec 'for _ in 1 2 3 4 5 6 7 8; do peermon wait $(peermon run --detach --gpu 1 -- true); done' screen
was_never_blocked
"#);
}

#[test]
fn busy_sshd_behind_proxy_is_retried() {
    run(r#"
start_ada_network 0
# Like a busy sshd, it closes the first three connections before the banner.
cat >proxy <<'END'
echo >>attempts
[ $(wc -l <attempts) -le 3 ] || exec ssh -W 10.77.0.3:22 node3
read -r client_banner
END
same "$(on 2 peermon run --wait 90 -o 'ProxyCommand sh proxy' -- hostname)" node3
"#);
}

#[test]
fn followed_log_outlasts_channel_timeout() {
    run(r#"
PRIVATE_HOMES=3 start_ada_network 0
id=$(submit --log $ADA/log -- ./job)
eventually has_started $id
start_sshd 3 -o 'ChannelTimeout *=6s'
on 2 peermon logs -f $id >output &
eventually grep -qs started output
# A later session that stays idle is closed.
exits 255 '' as_ada ssh node3 'sleep 1; echo; sleep 300'
touch finish
wait $!
grep -q finished output
"#);
}

#[test]
fn refusals_elsewhere_stall_no_job() {
    run(r#"
start_ada_network 1 0 0 0
for host in 4 5 6; do
    start_sshd $host -o AuthorizedKeysFile=none
    exits 255 'Permission denied' submit --where "name == node$host" -- true
done
eventually has_started "$(submit --gpu 1 -- ./job)"
"#);
}
