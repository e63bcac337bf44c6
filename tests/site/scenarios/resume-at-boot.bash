# shellcheck shell=bash disable=SC2154 # the helpers set the users' names and $output
# The manual's crontab lines resume a queue at boot, and attempt no login if its agent or ticket is gone.
. tests/site/kerberos.bash
use_system_network
use_kerberos
occupy_gpu2

# recipe CHECK: the line that uses this program.
recipe() { grep "^@reboot.*$1" packaging/man/src/peermon-run.txt; }
submit='crontab -; peermon run --detach --exclude gpu1 --gpu 1 --name waiting -- touch started'

step "four users queue a job; only the key and the KCM cache will survive the reboot"
on gpu1 "sed -i '/libdefaults/a default_ccache_name = KCM:' /etc/krb5.conf"
at_exit on gpu1 'sed -i /default_ccache_name/d /etc/krb5.conf'
new_user key
new_user agent
new_kerberos_user kcm 10h 7d
new_kerberos_user file 10h 7d
at_exit on gpu1 "cd /var/spool/cron/crontabs; rm -f $key $agent $kcm $file"
recipe ssh-keygen | as "$key" gpu1 "$submit"
recipe ssh-keygen | as "$agent" gpu1 "eval \$(ssh-agent); ssh-add; ssh-keygen -p -a 1 -N secret -f .ssh/id_ed25519; $submit"
recipe klist | with_password "$kcm" gpu1 "unset KRB5CCNAME; echo secret | kinit; $submit"
recipe klist | with_password "$file" gpu1 "$submit"

step "the submitting host reboots"
reboot_guest gpu1
since=$(on gpu2 'date +%s')
release_gpu2
eventually on fs "ls /export/home/$key/started /export/kerberos/$kcm/started"

step "the other two have attempted no login"
eventually on gpu1 "! pgrep -u $agent,$file"
expect 0 on gpu1 'journalctl --boot --identifier CRON'
printed "\($agent\) CMD"
printed "\($file\) CMD"
expect 0 on gpu2 "journalctl --unit ssh --since @$since"
printed "Accepted gssapi.* for $kcm"
not_printed "(for|authenticating user) ($agent|$file) "

step "a new login resumes the queue with its own ticket"
expect 0 with_password "$file" gpu1 'peermon jobs'
printed 'resumed 1'
eventually on fs "ls /export/kerberos/$file/started"
