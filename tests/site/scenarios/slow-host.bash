# shellcheck shell=bash disable=SC2154
# The shipped units name a consumer and report a real out-of-memory kill to another host.
use_system_network
new_user bob

step "a busy service of another user"
on gpu2 "systemd-run --quiet --collect --unit hog --uid $bob -p RuntimeMaxSec=600 -p CPUQuota=50% sha256sum /dev/zero"
eventually on gpu1 "peermon query --all --fields consumers | grep $bob"
expect 0 on gpu1 'peermon show gpu2'
printed "$bob"
not_printed sha256sum

step "his own view under hidepid"
at_exit on gpu2 'mount -o remount,hidepid=0 /proc'
on gpu2 'mount -o remount,hidepid=2 /proc'
expect 0 as "$bob" gpu2 'peermon show'
printed "$bob +sha256sum"
on gpu2 'systemctl stop hog'

step "an out-of-memory kill"
on gpu2 "systemd-run --quiet --collect --uid $bob -p MemoryMax=30M -p MemorySwapMax=0 tail /dev/zero"
eventually on gpu1 'peermon events gpu2 | grep oom'
expect 0 on gpu1 'peermon events gpu2'
not_printed "$bob"

step "no daemon has crashed"
on_hosts '! journalctl --quiet --unit "peermon*" | grep "internal error"'
