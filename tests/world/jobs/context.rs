//! The caller's environment, limits and terminal, and the GPUs that a job can see.

use super::lab::{run, run_on_network};

#[test]
fn job_inherits_the_callers_environment() {
    run(r#"
start_lab 0 0
module() { echo "loaded $1"; }
export -f module
export LD_LIBRARY_PATH=/opt/kit TOKEN=secret1 DISPLAY=:7 SLURM_JOB_ID=5 CUDA_VISIBLE_DEVICES=3
show='echo "${LD_LIBRARY_PATH-} ${TOKEN-} ${DISPLAY-}${SLURM_JOB_ID-}${CUDA_VISIBLE_DEVICES-}" $(umask) $(ulimit -Sn) $(ulimit -Ss)'
umask 027
ulimit -Sn 300 -Ss 4096
same "$(peermon run -- bash -c "$show; ps axww >processes")" '/opt/kit secret1  0027 300 4096'
exits 1 '' grep secret1 processes
same "$(peermon run -n 2 -- bash -c "$show" | cut -d' ' -f2- | uniq)" '/opt/kit secret1  0027 300 4096'
same "$(peermon run -- bash -c 'module load')" 'loaded load'
same "$(peermon run -- module 'a b')" 'loaded a b'
[[ $(peermon run --export minimal -- bash -c "$show") == '   0027 '* ]]
exits 0 'using /tmp' env TMPDIR=/missing peermon run -- mktemp
# A nested job gets its own rendezvous.
same "$(MASTER_PORT=7 peermon run -- printenv MASTER_PORT)" 7
[ "$(PEERMON_JOB=1 MASTER_PORT=7 peermon run -- printenv MASTER_PORT)" -ge 1024 ]
worker_sees() { peermon workers -n 1 --nice 0 "$@" -- bash -c "while sleep 0.1; do $show; done" | head -n 1 | cut -d' ' -f2,3,5; }
same "$(worker_sees)" '/opt/kit  0027'
same "$(worker_sees --export all)" '/opt/kit secret1 0027'
printf '[ssh]\nexport = "minimal"\n' >~/.config/peermon/peermon.toml
exits 1 '' peermon run -- printenv TOKEN
same "$(peermon run --export all -- printenv TOKEN)" secret1
exits 125 'auto, all or minimal' peermon run --export TOKEN -- true
"#);
}

#[test]
fn environment_is_withheld_from_other_accounts_and_unverified_hosts() {
    run(r#"
mount -t tmpfs tmpfs /home
start_lab 0
create_account bob 61002
cp ~/.ssh/id_ed25519.pub /home/bob/.ssh/id_ed25519.pub
export TOKEN=secret
exits 1 'another account (bob)' peermon run -l bob --chdir / -- printenv TOKEN
same "$(umask 077; peermon run -l bob --chdir / -- sh -c umask)" 0022
same "$(peermon run -l bob --chdir / --export all -- printenv TOKEN)" secret
echo 127.0.0.99 node3 >/tmp/lab/hosts
same "$(peermon run -- printenv TOKEN)" secret
echo 'StrictHostKeyChecking accept-new' >>~/.ssh/config
exits 125 'does not resolve to that host' peermon run -- printenv TOKEN
: >/tmp/lab/hosts
exits 125 '[ssh] names' peermon run -- printenv TOKEN
printf '[ssh]\nnames = ["node*"]\n' >~/.config/peermon/peermon.toml
same "$(peermon run -- printenv TOKEN)" secret
"#);
}

#[test]
fn job_without_gpu_request_sees_no_amd_gpu() {
    run(r#"
start_lab 2
visible() { peermon run "$@" -- sh -c 'echo "${ROCR_VISIBLE_DEVICES-all}"'; }
same "$(visible)" ''
peermon run --gpu 1 -- sh -c 'touch first; exec sleep 300' &
eventually test -e first
same "$(visible)" ''
peermon run -- env | grep -x HIP_VISIBLE_DEVICES=
same "$(visible --env ROCR_VISIBLE_DEVICES=0)" 0
"#);
}

/// Runs bash in a tmux window. `keys` types a line, and `shows` waits for text on the screen.
const TERMINAL_SCRIPT: &str = r#"
command -v tmux >/dev/null
screen() { tmux -L test capture-pane -p -J; }
is_shown() { screen | grep -q -- "$1"; }
shows() { eventually is_shown "$1" || { screen >&2 && false; }; }
keys() { tmux -L test send-keys "$1" Enter; }
PS1='$ ' SHELL=/bin/bash tmux -L test -f /dev/null new-session -d -x 150 -y 40 'bash --norc'
"#;

#[test]
fn remote_job_terminal_behaves_like_local_terminal() {
    run(&format!(
        "start_lab 1{TERMINAL_SCRIPT}{}",
        r#"
echo 'export HIP_VISIBLE_DEVICES=5' >~/.bashrc
keys 'export KIT=loaded; stty -g >before; peermon run --gpu 1 -t; echo "left with $?"; stty -g >after'
shows 'running on node3'
shows '.bashrc sets HIP_VISIBLE_DEVICES'
shows "tmux -L [a-z2-7]\{8\}'"
keys 'echo "in $HOST_NUMBER $ROCR_VISIBLE_DEVICES $KIT $PWD $(stty size)"'
shows 'in 3 0 loaded /tmp/my project 40 150'
reserved
tmux -L test resize-window -x 100 -y 30
keys 'until [ "$(stty size)" = "30 100" ]; do sleep 0.1; done; sh -c "echo \$\$ >sleeper; exec sleep 300"'
eventually test -s sleeper
tmux -L test send-keys C-z
shows Stopped
keys fg
is_resumed() { grep -q '^State:.S' "/proc/$(<sleeper)/status"; }
eventually is_resumed
tmux -L test send-keys C-c
eventually ended "$(<sleeper)"
keys 'nohup sleep 300 >/dev/null 2>&1 & echo $! >background; exit 4'
shows 'left with 4'
eventually test -s after
cmp before after
exits 1 '' ended "$(<background)"
reserved
kill "$(<background)"
available

# The terminal is restored after a signal too.
keys 'clear; rm after; peermon run -t -- sh -c "touch raw; sleep 300"; echo "status $?"; stty -g >after'
eventually test -e raw
kill -HUP "$(pgrep -f '^peermon run -t')"
shows 'received SIGHUP; stopping the job on node3'
shows 'status 129'
eventually cmp -s before after
keys 'clear; TERM=vt220 peermon run -t --export minimal -- printenv TERM; echo "ended with $?"'
shows '^vt220'
shows 'ended with 0'
keys 'clear; peermon run -t -- pyhton; echo "status $?"'
shows 'status 127'
keys 'clear; peermon run -- python3 -c "import time; print(6 * 7); time.sleep(300)"'
shows '^42'
exits 1 '' peermon run -- printenv PYTHONUNBUFFERED >output
exits 0 'standard input is not one' peermon run -t -- true
"#
    ));
}

#[test]
fn only_foreground_jobs_show_ssh_prompts() {
    run(&format!(
        "start_lab 1 1{TERMINAL_SCRIPT}{}",
        r#"
: >~/.ssh/config
: >~/.ssh/known_hosts
keys 'parallel --will-cite -j2 peermon run --gpu 1 -- echo {} ::: 1 2 2>errors; echo "failed $?"'
shows 'failed 2'
grep -q "host key of node.* 'peermon ssh-config prepare'" errors
keys 'clear; peermon run -n 2 --gpu 1 -- hostname; echo "status $?"'
shows 'status 255'
shows 'ssh-config prepare'
exits 1 '' is_shown 'running on\|sshd is running'
exits 255 'ssh-config prepare' peermon workers -n 2 -- true
keys 'clear; peermon run --exclude node4 -- printenv HOST_NUMBER'
shows 'continue connecting'
keys yes
shows '^3'
"#
    ));
}

#[test]
fn interactive_ssh_settings_do_not_affect_jobs() {
    run_on_network(
        r#"
start_network 1 1
printf '%s\n' 'RemoteCommand tmux attach' 'RequestTTY yes' 'LocalForward 8888 localhost:8888' 'ExitOnForwardFailure yes' \
    'PermitLocalCommand yes' 'LocalCommand echo local' >>~/.ssh/config
same "$(peermon run -- echo one 2>&1)" one
same "$(peermon run -n 2 -- sh -c 'sleep 1; echo two' 2>&1 | sort)" $'node3: two\nnode4: two'
same "$(peermon workers -n 1 --nice 0 --exclude node4 -- yes | head -n 1)" 'node3: y'
"#,
    );
}

#[test]
fn value_after_sort_flag_suggests_matching_filter_option() {
    run(r#"
start_lab 0
exits 125 "'--mem-free 8G'" peermon run --mem 8G -- hostname
exits 125 "'--cores 4'" peermon run -c 4 -- hostname
exits 125 "'--cores 4'" peermon workers -n 1 -c 4 -- hostname
peermon run --mem true
"#);
}
