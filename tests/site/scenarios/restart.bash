# shellcheck shell=bash disable=SC2016,SC2154
# Restarting the service brings the GPU sensor back at once, and fails no request.
use_system_network
stay_logged_in
new_user ada
for round in 1 2 3; do
    step "restart $round"
    on gpu2 'systemctl restart peermon'
    expect 0 as "$ada" gpu1 'peermon run --gpu 1 --exclude gpu1 -- printenv CUDA_VISIBLE_DEVICES'
    expect 0 on gpu2 'systemctl show -p NRestarts -p SubState peermon-sense'
    printed NRestarts=0
    printed SubState=running
done
