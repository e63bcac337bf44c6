# shellcheck shell=bash disable=SC2016,SC2154
# A sweep in an NFSv3 home, watched from the other host.
use_system_network
stay_logged_in
new_user ada vers=3
add_job_script "$ada"
submit_sweep "$ada"
on_hosts "findmnt -n -o OPTIONS /home/$ada | grep -q ,vers=3,"
expect 0 as "$ada" gpu2 'peermon jobs'
printed waiting
release_jobs "$ada"
expect 0 as "$ada" gpu2 'while list=$(peermon jobs); echo "$list"; [[ $list =~ waiting|running ]]; do sleep 2; done'
not_printed 'stalled|lost'
wait_for_sweep "$ada"
review_sweep "$ada"
rerun_failure "$ada" 7
