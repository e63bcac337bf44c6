# shellcheck shell=bash disable=SC2016,SC2317 # Jobs expand their own variables, and functions are called by name.
# Extends ../detached.bash. Commands run on host 3, which accepts jobs.

pm() { on 3 peermon "$@"; }

# Prints "ssh" or "local".
TRANSPORT='if [ -n "$HOST_NUMBER" ]; then echo ssh; else echo local; fi'

# prints TEXT COMMAND...: the command must also succeed.
prints() {
    local output
    output=$("${@:2}") && same "$output" "$1"
}

inherits_what_remote_job_inherits() {
    start_ada_network 0 0
    cat >state <<'END'
#!/usr/bin/perl
open my $status, '<', '/proc/self/status';
for (<$status>) {
    # The C library decides about signals 32 and 33.
    print "$1 $2\n" if /^(SigIgn|SigBlk):.*(.{7})$/;
    print if /^Cpus_allowed:/;
}
print join(' ', map { s|.*/||r } glob '/proc/self/fd/*'), "\n";
print open(my $terminal, '<', '/dev/tty') || -t STDIN || -t STDERR ? "terminal\n" : "no terminal\n";
END
    cat >caller <<'END'
#!/bin/bash
exec 7</etc/passwd 200</etc/passwd
exec taskset -c "$(awk '{ print $39 }' /proc/self/stat)" env --ignore-signal=HUP,INT,QUIT,USR1,TSTP --block-signal=XCPU peermon "$@"
END
    chmod +x state caller
    cp state /tmp/state

    for other in 3 4; do
        on 3 script -qec "./caller run --exclude node$other -- ./state >run.$other" /dev/null
        on 3 script -qec "./caller ssh --exclude node$other -- /tmp/state >login.$other" /dev/null
        on 3 script -qec "./caller run --exclude node$other --detach --log detached.$other -- ./state >id" /dev/null
        pm wait "$(<id)"
    done
    for kind in run login detached; do
        grep -qx 'no terminal' $kind.4
        diff $kind.3 $kind.4
    done
    exits 1 '' grep Accepted "$LAB_DIR/sshd-3.log"
}

works_while_sshd_is_down() {
    start_ada_network 1 0
    set_load 4 8
    eventually compgen -G "$ADA/.local/state/peermon/node3/*.sshd"
    stop_sshd 3
    eventually exits 0 'sshd is down' pm query --explain
    eventually prints node4 pm query --where 'load1 > 7'

    prints node3 pm run -- hostname
    prints node3 pm ssh -- hostname
    prints node4 pm query -n 1
    eventually prints node4 on 2 peermon ssh -i
    pm run -n 2 -- true
    on 3 script -qec 'peermon run --gpu 1 -t -- tty' /dev/null | grep /dev/pts
    echo 'echo "GPU=$ROCR_VISIBLE_DEVICES $(tty)"; exit' | on 3 script -qec 'peermon ssh --gpu 1 --wait' /dev/null |
        grep 'GPU=0 /dev/pts'
    exits 0 'may not reach node3' pm ssh-config prepare
    exits 125 'ssh is needed because an ssh option' pm run --exclude node4 --no-wait -o Compression=yes -- true

    id=$(pm run --detach -l ada --gpu 1 --log own.log -- ./job)
    eventually prints started pm logs "$id"
    pm cancel "$id"
}

ssh_configuration_can_ask_for_login() {
    start_ada_network 0
    echo 'User ada' >"$ADA/.ssh/config"
    prints local pm run -- sh -c "$TRANSPORT"

    # The host's name resolves to 127.0.1.1 there.
    HF_HOME=/data prints '/data 3' pm run -o Compression=yes -- sh -c 'echo $HF_HOME $HOST_NUMBER'

    echo 'LocalForward 8000 localhost:80' >"$ADA/.ssh/config"
    prints local pm run -- sh -c "$TRANSPORT"
    prints ssh pm ssh -- "$TRANSPORT"

    echo 'User root' >"$ADA/.ssh/config"
    cat "$ADA/.ssh/id_ed25519.pub" >>~/.ssh/id_ed25519.pub
    prints root pm ssh -- id -un
}

container_is_not_the_host() {
    start_ada_network 0
    prints local pm run -- sh -c "$TRANSPORT"
    # In a container, the host's name resolves to loopback. The cluster key and ssh's host check vouch for it.
    prints ssh on 3 unshare --pid --fork --mount-proc peermon run -- sh -c "$TRANSPORT"

    # Another machine, which has the daemon's socket and even the host's name.
    socket=$(on 3 ss -Hxl | grep -o '/\S*/3\.sock')
    prints ssh on 2 unshare --uts sh -c 'hostname node3; exec "$@"' sh peermon run --socket "$socket" -- sh -c "$TRANSPORT"

    # As under Apptainer, only the root directory differs.
    cat >contain <<'END'
mkdir /run/image
mount --make-unbindable -t tmpfs -o mode=755 tmpfs /run/image
for name in bin sbin lib lib64 usr etc dev proc home mnt run tmp; do
    [ ! -e /$name ] || mount --rbind -o X-mount.mkdir /$name /run/image/$name
done
exec chroot /run/image "$@"
END
    prints ssh on 3 unshare --mount sh -e contain peermon run -- sh -c "$TRANSPORT"
}

detached_job_outlives_submitting_job() {
    start_ada_network 2
    stop_sshd 3
    outer=$(pm run --detach --gpu 1 -- sh -c '/mnt/peermon run --detach -- ./job >queued
        /mnt/peermon run --detach --no-wait --gpu 1 -- ./job >direct; exec ./job')
    eventually has_started "$outer"
    eventually has_started "$(<queued)"

    pm cancel "$outer"
    pm run --gpu 1 --wait 50 -- true
    touch finish
    pm wait "$(<queued)" "$(<direct)"
}

desktop_job_uses_ssh_to_survive() {
    mount -t tmpfs tmpfs /var/lib
    mkdir -p /var/lib/systemd/linger
    start_ada_network 0
    log_in_for_each_job
    kill_user_processes
    echo 0::/user.slice/user-2000.slice/user@2000.service/app.slice/terminal.scope >/tmp/terminal_cgroup
    # Only the submitting process has this cgroup, so these cases concern its check. tests/site has the real thing.
    submit_on_desktop() {
        rm -rf "$RECORDS"
        on 3 setsid -w sh -c 'mount --bind /tmp/terminal_cgroup /proc/$$/cgroup; exec peermon run --detach -- true' >id &&
            pm wait "$(<id)" && eventually has_no ' hold '
    }

    submit_on_desktop
    prints 1 grep -c Accepted "$LAB_DIR/sshd-3.log"

    touch /var/lib/systemd/linger/ada
    submit_on_desktop
    prints 1 grep -c Accepted "$LAB_DIR/sshd-3.log"

    rm /var/lib/systemd/linger/ada
    stop_sshd 3
    exits 0 'will end with the desktop session' submit_on_desktop

    start_sshd 3
    mv "$ADA/.ssh/id_ed25519" /tmp/key
    for _ in 1 2; do exits 0 'will end with the desktop session' submit_on_desktop; done
    prints 1 grep -c 'authenticating user ada' "$LAB_DIR/sshd-3.log"

    # Once the key works, the queue must not rely on that refusal.
    refusals=$ADA/.local/state/peermon/refused
    compgen -G "$refusals/*"
    mv /tmp/key "$ADA/.ssh/id_ed25519"
    SSH_ASKPASS_REQUIRE=force SSH_ASKPASS=false submit_on_desktop
    prints '' ls "$refusals"
}

password_user_still_gets_other_hosts() {
    start_ada_network 1 1
    rm "$ADA"/.ssh/id_*
    printf '#!/bin/sh\necho secret\n' | install /dev/stdin /tmp/askpass
    export SSH_ASKPASS_REQUIRE=force SSH_ASKPASS=/tmp/askpass

    pm run --detach --gpu 1 --exclude node4 -- ./job
    eventually prints node4 pm query --gpu 1
    id=$(pm run --detach --gpu 1 -- ./job)
    eventually prints node4 cat "runs.$id"
}

keyless_queue_finishes_on_own_host() {
    start_ada_network 1 1 1 1 1
    rm "$ADA"/.ssh/id_*
    pm run --detach --gpu 1 --name first --exclude 'node[4-7]' -- ./job >id
    eventually has_started "$(<id)"
    pm run --detach --gpu 1 --name second -- hostname

    count_refusals() { cat "$LAB_DIR"/sshd-*.log | grep -c 'authenticating user ada'; }
    eventually prints 3 count_refusals
    touch finish
    eventually grep -qx node3 -r --include 'peermon-*.out' .
    prints 3 count_refusals
}

# from_shell GROUPS NICE SETUP ARGUMENT...: runs peermon from a shell of Ada's that has run SETUP.
from_shell() {
    on 3 env HOME="$ADA" USER=ada nice -n "$2" setpriv --reuid 2000 --regid 2000 --groups "$1" \
        bash -ec "$3"'; exec /mnt/peermon "$@"' bash "${@:4}"
}

context_is_the_submitters() {
    start_ada_network 1 1
    local base groups nice setup other expected
    base=$(nice)
    cat >context <<END
#!/bin/bash
echo \$(id -G | tr ' ' ,) \$((\$(nice) - $base)) \$(ulimit -v) \$(ulimit -n) \$(umask) \$ROCR_VISIBLE_DEVICES >>seen
[ "\$PEERMON_JOB_ATTEMPT" = 2 ]
END
    chmod +x context
    # This job keeps a runner with a narrow context alive.
    from_shell 2000 9 'ulimit -v 8000000 -n 256; umask 077' run --detach --retries 1 -- ./job

    # Over ssh, the groups, nice value and address space are those of the login.
    while IFS='|' read -r -u 3 other groups nice setup expected; do
        local job=(--exclude "$other" --gpu 1 --nice 1 -- ./context)
        setup+='; export ROCR_VISIBLE_DEVICES=5'
        exits 1 'ROCR_VISIBLE_DEVICES is ignored' from_shell "$groups" "$nice" "$setup" run "${job[@]}"
        id=$(from_shell "$groups" "$nice" "$setup" run --detach "${job[@]}")
        exits 1 '' pm wait "$id"
        exits 1 '' pm wait "$(from_shell "$groups" 0 : rerun "$id")"
        pm wait "$(from_shell "$groups" "$nice" "$setup" run --detach --retries 1 "${job[@]}")"
        same "$(uniq -c seen | xargs)" "5 $expected"
        rm seen
    done 3<<'END'
node4|2000,77|0|ulimit -Sn 900; umask 022|2000,77 1 unlimited 900 0022 0
node4|2000,77|3|ulimit -v 9000000 -n 500; umask 027|2000,77 4 9000000 500 0027 0
node3|2000,77|3|ulimit -v 9000000 -n 500; umask 027|2000 1 unlimited 500 0027 0
END

    local link=(run --exclude node4 --nice 5)
    from_shell 2000,77 0 : "${link[@]}" -- /mnt/peermon "${link[@]}" --detach -- /mnt/peermon "${link[@]}" -- nice >id
    pm wait "$(<id)"
    prints "$(pm "${link[@]}" -- nice)" pm logs "$(<id)"
}

missing_context_is_reported() {
    start_ada_network 0
    from_shell 2000 0 : run --detach --retries 1 -- ./job
    runner=$(pid_of 'hold runner')

    # A runner from this shell would lower the limit of the first job's retry.
    exits 0 'your queue: groups;' from_shell 2000,77 0 'ulimit -n 256' run --detach --log out -- true >id
    pm wait "$(<id)"
    grep 'your queue: groups$' out
    eventually prints "$runner" pids_of 'hold runner'

    pm wait "$(from_shell 2000,77 0 'ulimit -n 256' run --detach --no-wait --log direct -- id -G)"
    prints '2000 77' cat direct
}

logs_repeat_nothing() {
    start_ada_network 0 0
    for other in node3 node4; do
        id=$(pm run --detach --exclude $other --retries 1 --log $other -- sh -c 'echo $PEERMON_JOB_ATTEMPT; [ $PEERMON_JOB_ATTEMPT = 2 ]')
        prints $'1\n2' pm logs -f "$id"
        prints $'1\n2' pm logs "$id"

        id=$(pm run --detach --exclude $other --log bar.$other -- sh -c 'seq 3; printf "\rstep %s" $(seq 20000); echo; echo end')
        pm wait "$id"
        prints $'3\r\n\rstep 20000\r\nend\r' on 3 script -qec "peermon logs -n 3 $id" /dev/null
        pm logs -n 3 "$id" | cmp - <(tail -n 3 bar.$other)
    done
}

login_keeps_site_variables() {
    overlay_etc
    start_ada_network 1
    printf '%s\n' 'https_proxy="http://proxy"' ' export SITE=lab' '#OFF=1' 'ROCR_VISIBLE_DEVICES=' >/etc/environment
    export https_proxy=http://proxy SITE=lab OFF=1 OWN=1 ROCR_VISIBLE_DEVICES=
    prints local pm ssh -- "$TRANSPORT"
    prints 'http://proxy lab' pm ssh -- 'echo $https_proxy $SITE $OFF $OWN'
    prints 0 pm ssh --gpu 1 -- printenv ROCR_VISIBLE_DEVICES
    prints '' pm run --export minimal -- sh -c 'echo $SITE'
}
