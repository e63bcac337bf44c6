//! Jobs whose logins need a Kerberos ticket, with a real KDC. `tests/site` adds a home directory that needs one.

use super::detached;
use crate::skip;

#[track_caller]
fn run(script: &str) {
    if !skip::unless_installed(&["/usr/bin/kinit", "/usr/bin/keyctl", "/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local"]) {
        detached::run(&format!("{}\n{script}", include_str!("kerberos.bash")));
    }
}

#[test]
fn jobs_keep_ticket_after_logout() {
    run(r#"
start_kerberos_network 1
log_in
occupy_gpu
id=$(submit --gpu 1 -- klist -s)
log_out
copy=$(copies 3)
same "$(on 3 stat -c '%U %a' ${copy%/*} $copy | xargs)" 'ada 700 ada 600'
# This is how rpc.gssd opens it.
link=/tmp/$(basename ${copy%/*})
on 3 as_ada klist -s DIR:$link
test -L $link/tkt

# Another principal's ticket does not replace that of the jobs.
log_in -r 7d ada/other
on 2 peermon jobs
log_out
touch finish
eventually test -e $RECORDS/$id/end.json
ends_with 0 $FIRST
ends_with 0 $id
eventually has_no_copies
eventually has_no ' hold '
"#);
}

#[test]
fn keyring_and_directory_caches_are_kept() {
    run(r#"
start_kerberos_network 1
for cache in KEYRING:session:login DIR:/tmp/caches; do
    log_in
    occupy_gpu
    log_out
    id=$(KRB5CCNAME=$cache on 2 as_ada keyctl session - sh -ec \
        'echo secret | kinit >&2; /mnt/peermon run --detach --gpu 1 -- klist -s; kdestroy')
    touch finish
    eventually test -e $RECORDS/$id/end.json
    ends_with 0 $id
done
"#);
}

#[test]
fn copies_are_renewed() {
    run(r#"
start_kerberos_network 1
log_in -l 30s -r 1h
occupy_gpu
id=$(submit --gpu 1 -- klist -s)
eventually not as_ada klist -s
log_out
touch finish
eventually test -e $RECORDS/$id/end.json
ends_with 0 $FIRST
ends_with 0 $id
"#);
}

#[test]
fn expiry_is_named_and_new_ticket_resumes() {
    run(r#"
# With the slow default key exchange, the resumed jobs authenticate after the last logout.
SSHD=(/usr/sbin/sshd)
start_kerberos_network 1
log_in -l 20s -r 25s
occupy_gpu
id=$(submit --gpu 1 -- klist -s)
log_out
eventually not has_valid_copy 3
# Kerberos tolerates this much clock skew.
sleep 3
touch finish
eventually test -e $RECORDS/queue/node2/$id.stalled
job_field 1 $id reason | grep -q 'Kerberos ticket has expired'
eventually has_state 1 $FIRST failed
job_field 1 $FIRST reason | grep -q 'Kerberos ticket expired at'
eventually has_no_copies

log_in
exits 0 'resumed 1' on 2 peermon jobs
rerun=$(on 2 peermon rerun $FIRST)
log_out
ends_with 0 $id
ends_with 0 $rerun
"#);
}

#[test]
fn links_follow_logins_and_expiry() {
    run(r#"
start_kerberos_network 1
log_in -l 30s -r 30s
occupy_gpu
log_out
copy=$(copies 3)
name=$(basename ${copy%/*})
runtime=/run/user/$(id -u ada)

# logind creates this directory at each first login.
for login in 1 2; do
    rm -rf $runtime
    install -d -m 700 -o ada $runtime
    eventually test -L $runtime/$name/tkt
done
as_ada touch $runtime/krb5cc_login
eventually test ! -e $runtime/$name
rm $runtime/krb5cc_login

# An expired copy gives up its link in /tmp, unless that is its only one.
rm -r $runtime
eventually not has_valid_copy 3
as_ada touch /tmp/krb5cc_login
sleep 3
test -L /tmp/$name/tkt
install -d -m 700 -o ada $runtime
eventually test ! -e /tmp/$name

# Another user's cache is harmless.
chown root /tmp/krb5cc_login
eventually test -L /tmp/$name/tkt

# An expired copy has no link in the runtime directory.
test ! -e $runtime/$name

# The job can use a new ticket at once.
on 3 as_ada kinit -c $copy <<<secret >/dev/null
on 3 as_ada klist -s DIR:/tmp/$name
eventually test -L $runtime/$name/tkt
on 3 as_ada klist -s DIR:$runtime/$name

# A missing copy gets no link.
on 3 as_ada kdestroy -c $copy
sleep 2
rm -r /tmp/$name
sleep 3
test ! -e /tmp/$name
on 3 as_ada kinit -c $copy <<<secret >/dev/null
eventually test -L /tmp/$name/tkt

touch finish
ends_with 0 $FIRST
eventually has_no_copies
eventually test ! -e $runtime/$name
"#);
}

#[test]
fn renewer_keeps_no_reservation() {
    run(r#"
start_kerberos_network 1
log_in
occupy_gpu
# As after an expiry, the supervisor stays because it cannot record the end.
chmod 500 $RECORDS/$FIRST
touch finish
available
chmod 700 $RECORDS/$FIRST
ends_with 0 $FIRST
"#);
}

#[test]
fn submission_warns_about_ticket() {
    run(r#"
start_kerberos_network 1
log_in -l 1h -r 4h30m
occupy_gpu
is_quiet() { omits Kerberos submit --gpu 1 "$@" -- true; }
is_quiet --time 4h
exits 0 'ticket can last only 4 h' submit --gpu 1 --time 6h -- true
is_quiet --time 6h

# The kvno of older releases cannot export a ticket.
on 2 mount --bind /bin/false /usr/bin/kvno
KRB5CCNAME=KEYRING:session:login exits 0 'cannot copy the cache KEYRING' on 2 as_ada keyctl session - sh -ec \
    'echo secret | kinit -r 7d; /mnt/peermon run --detach --gpu 1 -- true'
grep -q 'MIT Kerberos 1.19' $LAB_DIR/stderr.log
on 2 mount -t proc proc /dev/shm
exits 0 'not a tmpfs' submit --gpu 1 -- true
"#);
}

#[test]
fn setting_forbids_copies_on_all_hosts() {
    run(r#"
start_kerberos_network 1
export XDG_CONFIG_HOME=/tmp/config
mkdir -p /tmp/config/peermon
printf '[ssh]\nkeep_kerberos_ticket = false\n' >/tmp/config/peermon/peermon.toml
log_in
occupy_gpu
id=$(submit --gpu 1 -- true)
has_no_copies
log_out
touch finish
eventually test -e $RECORDS/queue/node2/$id.stalled
job_field 1 $id reason | grep -q 'Kerberos ticket is gone'
log_in
ends_with 0 $id
"#);
}

#[test]
fn only_ssh_delegates_current_ticket() {
    run(r#"
start_kerberos_network 1
log_in -r 2d
exits 1 'No credentials cache' on 2 peermon run -o GSSAPIDelegateCredentials=no -- klist
id=$(submit -o GSSAPIDelegateCredentials=no -- sh -c 'find /dev/shm -name tkt; klist -s')
ends_with 1 $id
same "$(<peermon-$id.out)" ''

# An idle connection still has the earlier ticket.
limit() { "$@" klist | grep -m 1 'renew until'; }
for days in 3 4; do
    get_ticket -r ${days}d
    same "$(limit on 2 peermon run --)" "$(limit as_ada)"
done
"#);
}

#[test]
fn foreground_job_keeps_lasting_cache() {
    run(r#"
start_kerberos_network 1
KRB5CCNAME=DIR:/tmp/caches get_ticket
start_sshd 3 -o SetEnv=KRB5CCNAME=DIR:/tmp/caches
log_in
same "$(on 2 peermon run -- printenv KRB5CCNAME)" DIR:/tmp/caches
"#);
}

#[test]
fn copies_end_with_killed_owners() {
    run(r#"
start_kerberos_network 1 1
log_in
id=$(submit -n 2 --gpu 1 -- ./job)
eventually has_started $id
eventually has_no 'hold runner'
for host in 2 3 4; do eventually has_valid_copy $host; done
kill -KILL $(pids_of 'hold (launch|supervise)') || true
eventually has_no_copies

id=$(submit --exclude node4 -- ./job)
eventually has_started $id
eventually omits krb5cc on 2 ls /dev/shm
kill -KILL $(pids_of 'hold renew') $(pids_of 'hold supervise') || true
has_valid_copy 3
on 2 peermon run --exclude node4 -- true
eventually has_no_copies
"#);
}

#[test]
fn no_kerberos_program_runs_without_cache() {
    run(r#"
printf '#!/bin/sh\ntouch /tmp/klist_ran\n' | install /dev/stdin /tmp/klist
mount --bind /tmp/klist /usr/bin/klist
mount --bind /dev/null /etc/krb5.conf
start_ada_network 1
ends_with 0 $(submit -- true)
test ! -e /tmp/klist_ran
KRB5CCNAME=/tmp/cache submit -- true
test -e /tmp/klist_ran
"#);
}

#[test]
fn unusable_klist_is_reported() {
    run(include_str!("unusable_klist.bash"));
}

#[test]
fn alias_logs_in_with_ticket() {
    run(r#"
start_kerberos_network 0
log_in
printf '%s\n' 'BatchMode yes' 'Host node*' 'GSSAPIAuthentication yes' 'GSSAPIDelegateCredentials yes' >$ADA/.ssh/config
on 2 peermon ssh-config install
for host in 2 3; do on $host as_ada ssh lab klist -s; done
"#);
}
