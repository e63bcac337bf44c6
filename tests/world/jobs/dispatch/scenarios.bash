# shellcheck shell=bash
# Extends broken_hosts.bash. Each scenario is one test of mod.rs.

QUEUE=$RECORDS/queue/node2

refusals() { awk '/authenticating user ada/ { count++ } END { print count + 0 }' "$LAB_DIR"/sshd-*.log; }

# details_match ID PATTERN
details_match() { on 2 peermon jobs "$1" >"$LAB_DIR/details.log" 2>&1 && grep -Eq "$2" "$LAB_DIR/details.log"; }

own_failures_delay_good_job_briefly() {
    start_ada_network 1 1
    occupy 4
    mapfile -t typos < <(submit_sweep 7 -- sh -c 'exit 1')
    good=$(submit --gpu 1 -- sh -c hostname)

    eventually waits_because "${typos[3]}" 'avoids node3: your last jobs on node3 all failed'
    eventually details_match "${typos[3]}" '^HISTORY .* (tried|avoided) node3: .*sh exited with status 1'
    eventually details_match "${typos[3]}" '^NEXT TRY .* on node3'
    eventually grep -Eq "${typos[3]} (tried|avoided) node3" "$QUEUE/log"

    on 2 peermon wait --timeout 200 "$good"
    same "$(on 2 peermon logs "$good")" node3
}

sweep_after_failed_one_uses_all_hosts() {
    start_ada_network 1 1 1
    submit_sweep 30 --name bad -- sh -c 'sleep 3; exit 1' >/dev/null
    # Each of these ends only once all three are running.
    submit_sweep 3 --name good -- bash -c 'hostname >>runs; until sed -n 3p runs | grep -q .; do sleep 1; done' >/dev/null

    on 2 peermon wait --timeout 250 good
    same "$(sort runs | xargs)" 'node3 node4 node5'
    omits Confirmed cat "$RECORDS"/avoided/*
}

damaged_queue_file_fails_only_its_job() {
    start_ada_network 1
    occupy 3
    mapfile -t ids < <(submit_sweep 9 -- true)
    eventually waits_because "${ids[8]}" earlier

    truncate -s 100 "$QUEUE/${ids[4]}"
    rm "$QUEUE/${ids[6]}"
    eventually has_state 1 "${ids[6]}" failed
    touch finish
    exits 125 'is damaged' on 2 peermon wait --timeout 200 "${ids[@]}"

    same "$(count_state failed)" 2
    details_match "${ids[4]}" "$QUEUE/${ids[4]} is damaged"
    details_match "${ids[6]}" "$QUEUE/${ids[6]} is missing"
}

file_deleted_without_runner_fails_its_job() {
    start_ada_network 1
    occupy 3
    id=$(submit --gpu 1 -- true)
    reboot 2
    eventually has_hosts 1

    rm "$QUEUE/$id"
    exits 125 "$QUEUE/$id is missing" on 2 peermon wait --timeout 50 "$id"
}

polling_repeats_no_refused_login() {
    PRIVATE_HOMES=3 start_ada_network 1
    log_in_for_each_job
    occupy 3
    id=$(submit --gpu 1 -- true)
    mv "$ADA/.ssh/id_ed25519" /tmp/key
    touch finish
    eventually test -e "$QUEUE/$id.stalled"

    for _ in {1..10}; do
        has_state 2 "$id" stalled
        eventually has_no 'hold runner'
    done
    # One login tried to start the job, and one asked how the first job had ended.
    same "$(refusals)" 2

    mv /tmp/key "$ADA/.ssh/id_ed25519"
    ends_with 0 "$id"
}

jobs_that_differ_in_env_are_checked_together() {
    start_ada_network 1
    create_sim 0
    occupy 3
    for seed in {1..20}; do last=$(submit --gpu 1 --env "SEED=$seed" -- ./sim); done
    rm sim
    before=$(logins)
    touch finish

    eventually details_match "$last" '^NEXT TRY'
    eventually grep -q 'delayed for 8s' "$QUEUE/log"
    waits_because "$last" 'command not found'
    test $(($(logins) - before)) -lt 10
}

rerun_avoids_host_that_failed_it() {
    start_ada_network 1 1
    create_sim 3
    unmount_data 3
    submit_sweep 6 --name sim -- ./sim >/dev/null
    await_all sim
    failures=$(grep -c node3 runs)

    # The host would take a job again, and the other one is busy.
    rm -rf /tmp/peermon-jobs-2000/[0-9]* "$RECORDS/avoided"
    occupy 4
    mapfile -t reruns < <(on 2 peermon rerun --failed)
    eventually waits_because "${reruns[0]}" 'its previous attempt failed on node3'

    touch finish
    on 2 peermon wait --timeout 100 sim
    same "$(grep -c node3 runs)" "$failures"
}

# start_long_job COMMAND...: occupies node4 with one of three Python modules, which run their arguments.
start_long_job() {
    start_ada_network 1 1
    echo 'import os, sys; os.execvp(sys.argv[1], sys.argv[1:])' | tee train.py evaluate.py >plot.py
    eventually has_started "$(submit --gpu 1 --exclude node3 -- "$@" ./job)"
}

corrected_rerun_uses_free_gpu() {
    start_long_job python3 train.py
    id=$(submit --gpu 1 -- python3 train.py cat input)
    ends_with 1 "$id"
    # Only a job that has run for a minute could count against node3.
    sleep 61

    touch input
    on 2 peermon wait --timeout 150 "$(on 2 peermon rerun "$id")"
}

other_module_is_no_evidence() {
    start_long_job python3 -m train
    submit_sweep 7 -- python3 -m evaluate false >/dev/null
    on 2 peermon wait --timeout 200 "$(submit --gpu 1 -- python3 -m plot true)"
}

cancellation_ends_pause() {
    start_long_job python3 train.py
    mapfile -t typos < <(submit_sweep 6 --name typo -- python3 train.py false)
    good=$(submit --gpu 1 -- python3 train.py true)
    has_failures() { [ "$(count_state failed)" = "$1" ]; }
    until has_failures 4; do
        [ $SECONDS -lt 300 ]
        sleep 2
    done

    # The fourth failure was a trial, so the next one is three minutes later.
    failed_at=$(for id in "${typos[@]}"; do job_field 2 "$id" ended_at; done | sort -n | tail -n 1)
    # shellcheck disable=SC2317 # `eventually` calls it
    shows_next_trial() {
        details_match "$good" '^NEXT TRY' &&
            (($(date +%s -d "$(awk '/^NEXT TRY/ { print $3 }' "$LAB_DIR/details.log")") >= failed_at + 178))
    }
    eventually shows_next_trial

    on 2 peermon cancel typo
    on 2 peermon wait --timeout 200 "$good"
    (($(job_field 2 "$good" started_at) < failed_at + 178))
}
