# shellcheck shell=bash
# The scenarios of mod.rs, built on ../lab.bash.

signalled_caller_returns_its_grant() {
    start_lab 1
    echo 'if mkdir /tmp/first-login 2>/dev/null; then sleep 300; fi' >~/.bashrc
    env --default-signal=HUP peermon run --gpu 1 -- true &
    eventually test -d /tmp/first-login

    kill -HUP $!
    available
}

next_job_sees_released_gpus() {
    start_lab 1
    mkfifo stopped
    (
        read -r holder <stopped
        sleep 0.5
        kill -CONT "$holder"
    ) &

    # The job delays its holder, as a busy host might. Until the standby has started, it has the holder's name too.
    peermon run --gpu 1 -- sh -c 'until pgrep -x peermon-standby >/dev/null; do sleep 0.1; done
        pkill -STOP -x peermon-hold; pgrep -x peermon-hold >stopped'
    same "$(peermon run -- true 2>&1)" ''
}
