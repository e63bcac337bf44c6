# shellcheck shell=bash
# Plants a fault for each check of check.py, without noting it in the history. Nothing is wrong with the `sound` jobs.
start_chaos_lab
has_traced() { grep -q " $1 $2 " "$LAB_DIR/trace"; }
record_of() { dirname "$(grep -l "\"name\": \"$1\"" /home/*/.local/state/peermon/jobs/*/job.json)"; }

# finish_job NAME STATUS OPTION...
finish_job() {
    submit_job "$1" ada 0 "$2" --detach "${@:3}"
    wait $!
    exits "$2" '' peermon_as ada wait "$1"
}

# start_job NAME OPTION...
start_job() {
    submit_job "$1" bob 300 0 --detach "${@:2}"
    eventually has_traced start "$1"
}

start_job owner --gpu 1 --cpus 3 --where 'name == "node5"'
note cancel owner
note cancel_returned owner 0
cancelled=$SECONDS
note submit intruder bob 2 --gpu 1 --cpus 3
on 5 env ROCR_VISIBLE_DEVICES=0 PEERMON_CPUS=3 /mnt/local/job intruder 1 0 >/dev/null
note returned intruder 0

finish_job sound 0
finish_job twice 0
on 3 /mnt/local/job twice 0 0 >/dev/null
finish_job forged 3
sed -i 's/"failed"/"done"/; s/"exit_code": 3/"exit_code": 0/' "$(record_of forged)/end.json"
finish_job misreported 3
sed -i 's/"exit_code": 3/"exit_code": 4/' "$(record_of misreported)/end.json"
finish_job abandoned 3
sed -i '/ submit abandoned /s/$/ --retries 1/' "$LAB_DIR/history"
finish_job excessive 3 --retries 1
sed -i '/ submit excessive /s/ --retries 1//' "$LAB_DIR/history"
finish_job overlapping 3 --retries 1
on 3 /mnt/local/job overlapping 0 3 >/dev/null || :
finish_job forgotten 0
rm -r "$(record_of forgotten)"

note submit cut_off ada 1 --mpi
echo "$EPOCHREALTIME end cut_off 3 1 0 - 0 cut_off 143" >>"$LAB_DIR/trace"
echo cut_off >>"$LAB_DIR/last_lines"
note returned cut_off 0

finish_job stripped 0 --export minimal
submit_job unwarned ada 0 0 --export minimal
wait $!

note limit ada 0
note limit_returned ada 0
SWEEP=fit submit_job unpaused ada 0 0 --detach
wait $!
peermon_as ada wait fit
note limit ada none
note limit_returned ada 0
SWEEP=fit limit_sweep cy 1

start_job unasked --where 'name == "node3"'
peermon_as bob cancel unasked 2>/dev/null
start_job vanished --where 'name == "node3"'
on 3 pkill -KILL -f 'peermon hold supervise$|^/bin/bash /mnt/local/job vanished'

submit_job impossible ada 0 0 --detach --gpu 9
submit_job impatient ada 0 0 --detach --gpu 1 --where 'name == "node5"' --wait 1
wait $!
exits 125 '' peermon_as ada wait impatient
submit_job stuck cy 0 0 --detach --gpu 1 --where 'name == "node5"'
wait $!
eventually pkill -KILL -u cy -f 'peermon hold runner'

# A background process keeps the reservation.
peermon run --gpu 1 --where 'name == "node4"' -- sh -c 'sleep 300 >/dev/null 2>&1 &' </dev/null

until ((SECONDS > cancelled + 12)); do sleep 1; done
peermon_as bob cancel owner 2>/dev/null
PATIENCE=3 settle
exits 1 '' check_history
