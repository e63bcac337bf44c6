# shellcheck shell=bash disable=SC2154 # the helpers set the users' names, $released and $output
# Jobs with GSSAPI logins and a sec=krb5 home outlive the login and its ticket. All users' tickets age at the same time.
. tests/site/kerberos.bash
use_system_network
use_kerberos
occupy_gpu2

lifetime=240
submit='peermon run --detach --exclude gpu1'
running_job="$submit --name running --log running.log --time 1h -- \
    sh -c 'until [ -e $released ]; do echo working; sleep 5; done; echo last line; touch result || exit 3'"
waiting_job="$submit --name waiting --gpu 1 -- touch started"

step "submission warns about a ticket that cannot be renewed"
new_kerberos_user expiring ${lifetime}s 0s
expect 0 with_password "$expiring" gpu1 "$running_job; $waiting_job"
printed 'Kerberos ticket can last only'

step "users submit with each kind of cache, and log out"
new_kerberos_user file ${lifetime}s 1d
expect 0 with_password "$file" gpu1 "$running_job; $waiting_job"
not_printed warning
new_kerberos_user keyring ${lifetime}s 1d
new_kerberos_user kcm ${lifetime}s 1d
for login in "$keyring KEYRING:persistent:\$UID" "$kcm KCM:"; do
    expect 0 with_password "${login% *}" gpu1 "export KRB5CCNAME=${login#* }; echo secret | kinit; $waiting_job; kdestroy"
    not_printed warning
done

step "a user stays logged in on the job's host, with a cache that expires"
new_kerberos_user present ${lifetime}s 1d
expect 0 with_password "$present" gpu1 "$running_job"
PATIENCE=1800 with_password "$present" gpu2 "touch /tmp/logged-in-$present; until [ -e /tmp/log-out-$present ]; do sleep 5; done" &
long_login=$!
eventually on gpu2 "test -e /tmp/logged-in-$present && find /tmp -maxdepth 1 -type d -user $present | grep krb5cc"
# rpc.gssd cannot use our link in /tmp if it examines a file cache last.
on gpu2 "until [ \$(find /tmp -maxdepth 1 -user $present -name 'krb5cc*' -printf '%y\n' | tail -n 1) = f ]; do
    install -o $present /dev/null /tmp/krb5cc_stale_\$RANDOM
done"

step "the logins' tickets expire, and with them the kernel's NFS credentials"
sleep $((lifetime + 30))
expect 2 on gpu2 "runuser -u $expiring -- sh -c 'echo >/home/$expiring/locked-out'"
expect 0 on_hosts "find /tmp -type f -user $file -path '*krb5cc*' ! -name primary"
not_printed krb5cc

step "running jobs still have their home, and waiting jobs start"
release_gpu2
eventually on fs "cd /export/kerberos; ls {$file,$present}/result {$file,$keyring,$kcm}/started; grep 'last line' $file/running.log"
expect 0 with_password "$file" gpu1 'peermon wait running waiting; peermon jobs; cat running.log'
not_printed incomplete
on gpu2 "rm -f /tmp/krb5cc_stale_*; touch /tmp/log-out-$present"
wait $long_login

step "after an expiry, the result is true and a new login resumes the queue"
on fs "test ! -e /export/kerberos/$expiring/started"
expect 3 with_password "$expiring" gpu1 'peermon jobs; peermon wait waiting; peermon jobs running; peermon wait running'
printed 'Kerberos ticket of your waiting jobs had expired'
printed 'log is incomplete.*Kerberos ticket expired at'
not_printed lost
eventually on fs "grep -a 'incomplete here.*Kerberos ticket' /export/kerberos/$expiring/running.log"

step "no copy is left"
for user in "$expiring" "$file" "$keyring" "$kcm" "$present"; do
    eventually on_hosts "! find /dev/shm /tmp -maxdepth 1 -user $user | grep krb5cc"
done
