//! What two accounts see of each other's jobs.

#[test]
fn other_users_names_are_hidden_unless_sharing_is_enabled() {
    let script = r#"
use_system_daemons
# A system daemon does not start its own GPU sensor.
create_host() { { eventually test -S "/run/peermon/$1.sock" && peermon sense --port "$1" --proc-root "$LAB_DIR/$1"; } & }
start_lab 2
# sees USER FIELD VALUE...: the values of a field in the list of all jobs, from the other login host.
sees() {
    [ "$(on 2 as "$1" peermon jobs --all --json 2>/dev/null |
        python3 -c 'import json, sys; print(*(job[sys.argv[1]] for job in json.load(sys.stdin)["jobs"]))' "$2")" = "${*:3}" ]
}
gpu_users() { [ "$(on 2 as "$1" peermon gpus | grep -ow 'ada\|bob' | xargs)" = "$2" ]; }
submit_as() { as "$1" peermon run --gpu 1 --name "$2" -- sleep 600 &>>/tmp/lab/jobs.log </dev/null & }

submit_as ada bert
eventually sees ada state running
sleep 1
submit_as bob vit
eventually sees ada state running running
submit_as bob next
eventually sees ada state running running waiting
sees ada user ada None None
sees ada name bert None None
sees bob user None bob bob
sees bob name None vit next
eventually gpu_users ada ada
eventually gpu_users bob bob
exits 0 share_users on 2 as ada peermon jobs --all >/dev/null

# The server does not give away the names of its own account's jobs.
on 2 as bob peermon serve --listen 9180 &>/tmp/lab/serve.log &
api() { python3 -c 'import urllib.request as r; print(r.urlopen("http://127.0.0.1:9180/api/v1/jobs").read().decode())'; }
eventually api >/tmp/api.json 2>/dev/null
same "$(grep -o '"own":false' /tmp/api.json | wc -l) $(grep -c 'bob\|vit\|sleep' /tmp/api.json || true)" '3 0'

# Only the target shares names, so the job that waits on a login host stays anonymous.
printf '[host]\nshare_users = true\n' >"$LAB_DIR/etc/peermon.toml"
kill -HUP "$(<"$LAB_DIR/3/pid")"
eventually sees ada user ada bob None
sees ada name bert vit None
eventually gpu_users ada 'ada bob'
"#;
    super::lab::run(&format!("{}\n{script}", include_str!("amounts.bash")));
}

#[test]
fn owner_is_named_after_name_service_recovers() {
    let script = r#"
use_system_daemons
start_lab 0
# root_sees HOST USER STATE
root_sees() { on "$1" peermon jobs --all 2>/dev/null | grep " $2 .* $3 " >/tmp/lab/listed.log; }
submit_job() { as ada peermon run --cpus 4 -- sleep 600 &>>/tmp/lab/jobs.log </dev/null & }

submit_job
eventually root_sees 3 ada running
submit_job
eventually root_sees 1 ada waiting

cp /etc/passwd /tmp/passwd
grep -v ^ada: /tmp/passwd >"$LAB_DIR/passwd"
restart_daemon 3
restart_daemon 1
eventually root_sees 3 'user 61002' running
eventually root_sees 1 'user 61002' waiting

cat /tmp/passwd >"$LAB_DIR/passwd"
eventually root_sees 1 ada waiting
eventually root_sees 3 ada running
on 3 peermon cancel "$(cut -d ' ' -f 1 /tmp/lab/listed.log)"
"#;
    super::lab::run(&format!("{}\n{script}", include_str!("amounts.bash")));
}

#[test]
fn cancel_works_while_daemon_cannot_name_user() {
    let script = r#"
use_system_daemons
start_lab 0
is_running() { as ada peermon jobs 2>&1 | grep -q 'secret.* running\| running .*secret'; }
as ada peermon run --name secret -- sleep 600 &>>/tmp/lab/jobs.log </dev/null &
job=$!
eventually is_running
as bob peermon run -- true

# Only the daemons lose the accounts.
cp /etc/passwd /tmp/passwd
grep -vE '^(ada|bob|cy):' /tmp/passwd >"$LAB_DIR/passwd"
export -f as
as_known() { unshare --mount bash -ec 'mount --bind /tmp/passwd /etc/passwd; as "$@"' bash "$@"; }

for user in bob cy; do
    omits secret as_known $user peermon jobs --all
    exits 0 'you have no' as_known $user peermon cancel --all
done

# The sshd needs the account too.
stop_sshd 3
SSHD=(unshare --mount sh -ec 'mount --bind /tmp/passwd /etc/passwd; exec "$@"' sh "${SSHD[@]}")
start_sshd 3
exits 0 'cancelled 1 job' as_known ada peermon cancel --all
exits 143 '' wait $job
"#;
    super::lab::run(&format!("{}\n{script}", include_str!("amounts.bash")));
}
