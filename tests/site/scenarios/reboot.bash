# shellcheck shell=bash disable=SC2016,SC2154
# A reboot lets a job save its work and records it as lost. The host's own waiting jobs resume afterwards.
use_system_network
new_user ada
add_job_script "$ada"
interrupted=$(as "$ada" gpu1 "peermon run --detach --gpu 1 --exclude gpu1 --grace 60s -- \
    sh -c 'trap \"sleep 3; echo checkpoint saved; exit\" TERM; ./job & wait'")
surviving=$(as "$ada" gpu2 'peermon run --detach --gpu 1 --exclude gpu2 -- ./job')
eventually has_started "$ada" "$interrupted"
eventually has_started "$ada" "$surviving"
waiting=$(as "$ada" gpu2 'peermon run --detach --gpu 1 -- ./job')

step "gpu2 reboots"
reboot_guest gpu2
expect 255 as "$ada" gpu1 "peermon wait $interrupted"
expect 0 as "$ada" gpu1 "peermon logs $interrupted"
printed 'checkpoint saved'
expect 0 as "$ada" gpu2 'peermon jobs'
printed 'resumed 1 stalled job'
eventually has_started "$ada" "$waiting"
release_jobs "$ada"
as "$ada" gpu1 "peermon wait $surviving $waiting"
ran_once "$ada" 3
