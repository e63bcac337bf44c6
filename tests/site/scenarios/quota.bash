# shellcheck shell=bash disable=SC2016,SC2154
# A job that exceeds its owner's quota keeps its exit status, and the next one starts when there is room again.
use_system_network
stay_logged_in
new_user ada
add_job_script "$ada"
submit='peermon run --detach --gpu 1 --exclude gpu1'
running=$(as "$ada" gpu1 "$submit -- sh -c './job; seq 240000; exit 7'")
eventually has_started "$ada" "$running"
waiting=$(as "$ada" gpu1 "$submit -- ./job")

step "over quota"
on fs "setquota -u $ada 1 1 0 0 /export/home"
release_jobs "$ada"
expect 7 as "$ada" gpu1 "peermon wait $running"
printed 'log is incomplete.*quota'
eventually as "$ada" gpu1 "peermon jobs $waiting | grep -i quota"
expect 125 as "$ada" gpu1 "$submit -- true"
printed quota

step "room again"
on fs "setquota -u $ada 0 0 0 0 /export/home"
ends_as "$ada" "$running" failed
ends_as "$ada" "$waiting" 'done'
eventually as "$ada" gpu1 "peermon logs -n 3 $running 2>&1 | grep -i quota"
ran_once "$ada" 2
