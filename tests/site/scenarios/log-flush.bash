# shellcheck shell=bash disable=SC2016,SC2154
# A running job's output reaches the server without the kernel's periodic write-back.
use_system_network
stay_logged_in
# With NFSv4 the server could recall the data from its writer.
new_user ada vers=3
add_job_script "$ada"
at_exit on gpu2 'sysctl -q vm.dirty_writeback_centisecs=500'
on gpu2 'sysctl -q vm.dirty_writeback_centisecs=0'
id=$(as "$ada" gpu1 "peermon run --detach --exclude gpu1 -- sh -c 'sleep 5; ./job; seq 5000'")
eventually has_started "$ada" "$id"
PATIENCE=120 eventually on fs "grep started /export/home/$ada/peermon-$id.out"
release_jobs "$ada"
expect 0 as "$ada" gpu1 "peermon wait $id; tail -n 1 peermon-$id.out"
printed '^5000$'
