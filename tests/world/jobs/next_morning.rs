//! Finding, repeating and steering the jobs of a sweep.

use crate::doc_pages::read_page;
use crate::readme::code_blocks;

const FUNCTIONS: &str = r#"
pm() { on 2 peermon "$@"; }
on_terminal() { on 2 script -qec "peermon $*" /dev/null | tr -d '\r' | sed 's/\x1b\[[0-9]*m//g'; }
# detail ID HEADING
detail() { pm jobs "$1" | sed -n "s/^$2  *//p"; }
is_saved() { test -e $RECORDS/saved/$1; }
"#;

#[track_caller]
fn run(script: &str) {
    super::detached::run(&format!("{FUNCTIONS}{script}"));
}

#[test]
fn failed_jobs_are_found_and_repeated() {
    run(r#"
start_ada_network 2 2
cat >sim <<'END'
#!/bin/sh
echo "$1 $TOKEN $RATE $(umask) $(ulimit -n) $PWD $PEERMON_GPUS" >>runs
echo loading
[ $(($1 % 10)) != 0 ] || [ -e mended ] || { printf '\033[31mKeyError:\033[0m %s\n' $1 >&2; exit 3; }
END
chmod +x sim
(export TOKEN=night; umask 027; ulimit -Sn 300
for seed in {1..30}; do submit --gpu 1 --env RATE=1 --name seed$seed -- ./sim $seed; done >ids)
exits 3 'failed with exit code 3' pm wait --timeout 200 'seed*'
same "$(pm jobs 'seed*' --failed | awk 'NR > 1 { print $2, $3, $(NF - 1), $NF }' | sort | xargs)" \
    'seed10 failed KeyError: 10 seed20 failed KeyError: 20 seed30 failed KeyError: 30'
same "$(pm jobs | wc -l)" 31
same "$(on_terminal jobs | tail -n +8)" $'(24 not shown; to list them, use --state or a pipe)\n30 jobs: 3 failed, 27 done'
same "$(on_terminal jobs --state done | wc -l)" 29
same "$(pm logs -n 1 'seed[12]0' | sed 's/^==> [a-z2-7]*//; s/\x1b\[[0-9]*m//g' | grep -c 'seed.0 <==$\|^KeyError\|^loading')" 4
same "$(ls $RECORDS/saved | grep -vc next-scan) $(stat -c %a $RECORDS/saved/* | sort -u)" '3 600'

# Today's shell has another directory, environment and limits. Two commands run at once.
project=$PWD failed=$(sed -n 10p ids)
touch mended
: >runs
rerun() { (cd /; TOKEN=day pm rerun 'seed*' --failed --gpu 2 --env RATE=2 --time 12h); }
rerun >first &
rerun >second
wait $!
same "$(cat first second | wc -l)" 3
same "$(rerun)" ''
pm wait --timeout 100 'seed*'
same "$(sort runs | cut -d' ' -f1 | xargs) $(cut -d' ' -f2- runs | sort -u)" "10 20 30 night 2 0027 300 $project 0,1"
same "$(pm jobs --failed)" ''
same "$(pm jobs 'seed*' | grep -c ' done ') $(pm jobs 'seed*' | wc -l)" '30 31'
successor=$(detail $failed 'RERUN AS')
same "$(detail $successor 'RERUN OF') $(detail $successor LIMIT) $(detail $successor DIRECTORY)" "$failed 12h $project"
exits 0 "already been rerun as $successor" pm rerun $failed
exits 1 'is done' pm rerun $successor
ends_with 3 $failed
# grep fails if the runner or a supervisor removes a file during the search.
eventually has_no 'hold runner|hold supervise$'
exits 1 '' grep -r night $RECORDS
"#);
}

#[test]
fn reused_name_starts_new_batch() {
    run(r#"
start_ada_network 1
first=$(submit --name try -- false)
eventually test -e $RECORDS/$first/end.json
submit --name try -- true
exits 1 "job $first failed" pm wait try
submit --name try -- echo corrected
pm wait try
same "$(pm logs try)" corrected
same "$(pm jobs try | wc -l) $(pm jobs try --failed | wc -l)" '4 0'
same "$(pm rerun try)" ''

running=$(submit --gpu 1 --name try -- ./job)
eventually has_started $running
for _ in 1 2; do submit --gpu 1 --name try -- ./job; done
exits 0 'cancelled 2 jobs' pm cancel 't*' --state waiting
exits 0 'cancelled 0 jobs' pm cancel 't*' --state waiting
exits 1 'none of your jobs' pm cancel 'x*'
has_state 2 $running running
# The wait follows the reruns of jobs that it has seen fail.
on 2 peermon wait --timeout 100 try 2>messages &
waiter=$!
same "$(pm rerun try | wc -l)" 2
exits 124 'timed out' pm wait --all --timeout 0
touch finish
pm wait --all --timeout 100
wait $waiter
same "$(cat runs.* | wc -l)" 3
"#);
}

#[test]
fn job_shows_its_usage() {
    run(r#"
PRIVATE_HOMES='3 4' start_ada_network 1 1
work='import time; data = b"x" * (80 << 20)
while time.process_time() < 1: pass
print("first\nlast")'
single=$(submit --gpu 1 -- /usr/bin/python3 -c "$work") ranks=$(submit -n 2 --gpu 1 -- /usr/bin/python3 -c "$work")
pm wait --timeout 100 --all
is_between() { awk "BEGIN { exit !($2 <= $1 && $1 < $3) }"; }
is_between $(job_field 2 $single cpu_seconds) 0.99 1.9
is_between $(job_field 2 $ranks cpu_seconds) 1.98 3.8
for id in $single $ranks; do
    is_between $(job_field 2 $id peak_memory_bytes) $((80 << 20)) $((150 << 20))
    detail $id 'PEAK MEMORY' | grep -q 'MiB .*largest process'
    detail $id 'LAST LINE' | grep -q 'last$'
    eventually eval "! is_saved $id"
done
pm jobs | grep "^$single  - .* /usr/bin/python3"
on_terminal jobs | grep "^$single  /usr/bin/python3"
# A log that is not shared.
on 3 mount -t tmpfs -o mode=777 tmpfs /srv
id=$(submit --where 'name == node3' --log /srv/log -- seq 9)
pm wait $id
same "$(pm logs -n 2 $id | xargs)" '8 9'
"#);
}

#[test]
fn saved_environment_expires_or_is_not_kept() {
    run(r#"
start_ada_network 1
old=$(submit --gpu 1 --name old -- sh -c 'exit 3') recent=$(submit -- false)
pm wait $old $recent || true
sed -i "s/\"at\": [0-9]*/\"at\": $(date -d '8 days ago' +%s)/" $RECORDS/$old/end.json
touch -d '8 days ago' $RECORDS/$old/end.json
exits 1 "&& peermon run --gpu 1 --name old --detach -- sh -c 'exit 3'" pm rerun $old
exits 1 '' is_saved $old
# Any job command removes a copy when it is due.
pm logs $recent
is_saved $recent
sed -i "s/\"at\": [0-9]*/\"at\": $(date -d '8 days ago' +%s)/" $RECORDS/$recent/end.json
touch -d '8 days ago' $RECORDS/$recent/end.json
date -d '1 day ago' +%s | tr -d '\n' >$RECORDS/saved/next-scan
pm logs $old
exits 1 '' is_saved $recent

printf '[ssh]\nkeep_environment = false\n' >$ADA/.config/peermon/peermon.toml
id=$(TOKEN=night submit -- false)
ends_with 1 $id
# grep fails if the runner or the supervisor removes a file during the search.
eventually has_no 'hold runner|hold supervise$'
exits 1 '' grep -r night $RECORDS
exits 1 'environment was not kept' pm rerun $id
"#);
}

#[test]
fn lost_job_needs_force() {
    run(r#"
start_ada_network 1 1
id=$(submit --gpu 1 --exclude node4 -- ./job)
eventually has_started $id
power_off 3
has_left_list() { job_field 2 $id reason | grep -q 'no contact'; }
eventually has_left_list
exits 1 'is running' pm rerun $id
exits 1 "cancel --force $id" pm rerun --failed
pm cancel --force $id
exits 1 'may still be running' pm rerun --failed
touch finish
ends_with 0 "$(pm rerun --force --failed --exclude node3)"
"#);
}

#[test]
fn one_id_reads_one_record() {
    run(r#"
start_ada_network 1
ids=$(for _ in {1..5}; do submit -- true; done) id=${ids##*$'\n'}
pm wait --timeout 100 $ids
eventually has_no ' hold '
for command in jobs logs wait cancel; do
    on 2 strace -fo trace -e trace=%file peermon $command $id
    same "$(grep -o '[a-z2-7]*/\(start\|end\).json' trace | cut -d/ -f1 | sort -u)" $id
done
"#);
}

#[test]
fn open_output_is_explained_for_any_job() {
    run(r#"
PRIVATE_HOMES=4 start_ada_network 1 1
names_sleep() { pm jobs "$@" | grep -q 'held open by sleep'; }
on 2 peermon run --gpu 1 --exclude node4 -- sh -c 'sleep 200 &' </dev/null 2>messages &
eventually names_sleep
id=$(submit --gpu 1 --exclude node3 -- sh -c 'sleep 200 &')
eventually names_sleep $id
pm cancel --all
eventually eval '[ -z "$(ls $RECORDS/notes)" ]'
"#);
}

#[test]
fn recipes_of_the_manual_work() {
    let page = read_page("jobs.md");
    let blocks = code_blocks(&page[page.find("## Sweeps").unwrap()..page.find("### Broken hosts").unwrap()]);
    let recipes: Vec<String> = blocks.iter().map(|block| block.lines.join("\n")).collect();
    assert_eq!(recipes.len(), 2);
    run(&format!(
        r#"
start_ada_network 2
# In a job, these stand for an installed peermon, mail and python.
as_ada mkdir bin
printf '#!/bin/sh\nPEERMON_CLIENT_PORT=$(hostname | tr -dc 0-9) exec /mnt/peermon "$@"\n' >bin/peermon
printf '#!/bin/sh\necho "$*" >sent; cat >>sent\n' >bin/mail
printf '#!/bin/sh\necho "$* $PEERMON_GPUS" >>runs\n' >bin/python
chmod +x bin/*
submit --name fit -- ./job 3
submit --name bert -- ./job
cat >recipes <<'END'
{}
END
on 2 as_ada env PATH="$PWD/bin:$PATH" bash -e recipes
test ! -e sent
touch finish
eventually grep -qs '^evaluate.py [01]$' runs
eventually grep -qs 'fit *failed' sent
same "$(head -n 1 sent)" '-s sweep ended ada'
"#,
        recipes.join("\n")
    ));
}

#[test]
fn interactive_work_overtakes_own_sweep() {
    run(r#"
start_ada_network 1
waiting_count_is() { [ "$(pm jobs --json | grep -o '"state": *"waiting"' | wc -l)" = $1 ]; }
printf '#!/bin/sh\necho $1 >>/tmp/order\nsleep 1\n' >/tmp/note
chmod +x /tmp/note
eventually has_started "$(submit --gpu 1 -- ./job)"
for _ in {1..5}; do submit --gpu 1 -- /tmp/note sweep; done
eventually waiting_count_is 5
sleep 1
pm run --gpu 1 -- /tmp/note piped </dev/null &
piped=$!
eventually waiting_count_is 6
on 2 script -qefc 'peermon run --gpu 1 -- /tmp/note run' run.log < <(sleep 600) &
eventually grep -qs 'queue position 1 on node3' run.log
# The login comes from another host.
echo /tmp/note login | on 1 peermon ssh --gpu 1 --wait 2>login.log &
eventually grep -qs 'queue position 2 on node3' login.log
touch finish
wait $piped
same "$(uniq /tmp/order | xargs)" 'run login sweep piped'
"#);
}

#[test]
fn jobs_of_one_name_are_told_apart() {
    run(r#"
start_ada_network 2 2
for seed in {1..21}; do submit --name fit -- true --seed $seed --data all; done >ids
pm wait --timeout 200 fit
same "$(on_terminal jobs --state done | grep -o ' --seed [0-9]*$' | sort -u | wc -l)" 21
same "$(on_terminal logs $(head -2 ids) | grep -c '^==> .* fit: --seed [12] <==$')" 2
same "$(pm logs $(head -2 ids) | grep -c '^==> .* fit <==$')" 2
same "$(pm jobs | grep -o ' --seed [0-9]*$' | sort -u | wc -l) $(pm jobs | wc -l)" '21 22'

for number in 4 5; do submit --name twice -- echo $number and then $number; done
pm wait --timeout 200 twice
on_terminal jobs twice | grep -F ' 4 ... 4'

latest=$(submit --name latest -- sleep 1)
pm wait --timeout 200 $latest
same "$(on_terminal jobs | grep -c "^$latest .* done ")" 1
"#);
}
