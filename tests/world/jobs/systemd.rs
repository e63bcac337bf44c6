//! Detached jobs on a desktop and at shutdown, with stand-ins for systemd.

use super::detached::run;

#[test]
fn desktop_submission_leaves_terminal_scope() {
    run(r#"
mount -t tmpfs tmpfs /var/lib
mkdir -p /var/lib/systemd/linger
start_ada_network 0
kill_user_processes
rm /tmp/bin/busctl
echo 0::/user.slice/user-2000.slice/user@2000.service/app.slice/terminal.scope >/tmp/terminal_cgroup
# Submits two jobs in a new login, and collects the warnings in the file `warnings`.
submit_on_desktop() {
    local id dir=$(as_ada mktemp -d)
    truncate -s 0 warnings
    as_ada truncate -s 0 /tmp/scopes
    for _ in 1 2; do
        id=$(XDG_RUNTIME_DIR=$dir on 2 sh -c \
            'mount --bind /tmp/terminal_cgroup /proc/$$/cgroup; exec peermon run --detach -- true' 2>>warnings)
        eventually has_no 'hold runner'
        ends_with 0 $id
    done
}
submit_on_desktop
same "$(grep -c "when you log out.*'loginctl enable-linger'" warnings)" 1
grep -q 'OOMPolicy=continue -- .* hold runner' /tmp/scopes

sed -i s/terminal/tmux-spawn-1/ /tmp/terminal_cgroup
submit_on_desktop
same "$(grep -c "detached tmux.*'loginctl enable-linger'" warnings)" 1

touch /var/lib/systemd/linger/ada
# An older systemd rejects the property.
sed -i '1a case $* in *OOMPolicy*) exit 1; esac' /tmp/bin/systemd-run
submit_on_desktop
same "$(<warnings)" ''
grep -q 'collect -- .* hold runner' /tmp/scopes

sed -i '1a exit 1' /tmp/bin/systemd-run
submit_on_desktop
same "$(grep -c 'when you log out.*systemd-run' warnings)" 1
"#);
}

#[test]
fn shutdown_leaves_time_for_checkpoint() {
    run(r#"
start_ada_network 1
id=$(submit --gpu 1 --grace 50s -- sh -c 'trap "sleep 2 && echo saved; exit" TERM; ./job & wait')
eventually has_started $id
eventually has_no 'hold launch'
# systemd stops a login's scope with TERM and HUP to every process. Here the supervisor is paused until all have them.
supervisor=$(pid_of 'hold supervise$')
scope="$(pgrep -s $supervisor) $(pids_of 'hold (watch|standby)')"
kill -STOP $supervisor
for signal in TERM HUP CONT; do kill -$signal $scope || true; done
ends_with 255 $id
grep -qx saved peermon-$id.out
exits 1 '' grep cancelled peermon-$id.out

# The holder may get its signal first.
id=$(submit --gpu 1 -- ./job)
eventually has_started $id
kill $(pids_of "hold watch $id")
ends_with 255 $id
exits 1 '' grep cancelled peermon-$id.out
"#);
}
