# shellcheck shell=bash disable=SC2016,SC2154
# What one host has just written counts on the other, although that one has cached the old state.
use_system_network
stay_logged_in
for version in 4.2 3; do
    # The default is 3 to 60 s. Emulation is so slow that such a cache could expire in time to hide a fault.
    new_user ada "vers=$version,actimeo=900"
    add_job_script "$ada"
    submit='peermon run --detach --gpu 1 --exclude gpu1'

    step "NFS $version: the first job, after gpu2 has seen no records"
    as "$ada" gpu2 'peermon jobs'
    first=$(as "$ada" gpu1 "$submit -- ./job")
    eventually has_started "$ada" "$first"
    expect 0 as "$ada" gpu2 "peermon logs $first"
    as "$ada" gpu1 "ls peermon-$first.out"

    step "a job that gpu1 has seen waiting starts and ends on gpu2"
    second=$(as "$ada" gpu2 "$submit -- sh -c 'echo 42 | tee result'")
    expect 0 as "$ada" gpu1 "peermon jobs; test ! -e result; test ! -e peermon-$second.out"
    printed waiting
    release_jobs "$ada"
    ends_as "$ada" "$second" 'done'
    # Without ssh, only the records can tell.
    expect 0 as "$ada" gpu1 'PEERMON_SSH=false peermon jobs'
    not_printed 'stalled|lost|waiting|running'
    as "$ada" gpu1 "PEERMON_SSH=false peermon wait $first $second; cat result peermon-$second.out"

    step "a directory, a program and its mode are corrected in turn"
    run='peermon run --exclude gpu1 --chdir ~/work -- ./new'
    expect 125 as "$ada" gpu1 "$run"
    expect 127 as "$ada" gpu1 "mkdir work; $run"
    expect 126 as "$ada" gpu1 "cat /bin/true >work/new; $run"
    expect 0 as "$ada" gpu1 "chmod +x work/new; $run"
    expect 1 as "$ada" gpu1 "mv work old; mkdir work; cp /bin/false work/new; $run"

    step "a cancellation reaches its job through the home directory"
    block_jobs "$ada"
    third=$(as "$ada" gpu1 "$submit -- ./job")
    eventually has_started "$ada" "$third"
    as "$ada" gpu1 "PEERMON_SSH=false peermon cancel $third || true"
    ends_as "$ada" "$third" cancelled

    step "new settings"
    as "$ada" gpu1 'mkdir -p .config/peermon; peermon settings set --user client.port 4100'
    expect 3 as "$ada" gpu2 'peermon query'
    printed 4100
done
