# shellcheck shell=bash disable=SC2016
# Runs after hosts.bash, on a machine with private overlays. $user types the commands on $host, in the source directory.
user=ada host=box
screen=$LAB_DIR/screen.log

mkdir -p "$LAB_DIR"
mount -t tmpfs -o mode=755 tmpfs /home
sed -i '/^\(ada\|bob\):/d' /etc/passwd /etc/group
printf '%s\n' ada:x:4242:4242::/home/ada:/bin/sh bob:x:4243:4243::/home/bob:/bin/sh >>/etc/passwd
for name in ada bob root; do install -d -o $name /home/$name; done
set_etc_hosts '127.0.0.1 localhost' '127.0.1.1 box'
add_gpu gpu 0
mount --bind "$LAB_DIR/gpu/sysfs/class" /sys/class
cd '/mnt/the source' || exit

# enter LINE: runs it in the user's shell, or in root's if it starts with sudo.
enter() {
    local name=$user
    [[ $1 != sudo\ * ]] || name=root
    echo "$user@$host: $1" >>"$LAB_DIR/commands.log"
    run_on "$host" setpriv --reuid "$name" --regid "$(id -g "$name")" --clear-groups \
        env HOME="/home/$name" PATH="/home/$name/.local/bin:$PATH" PEERMON_BINARY=/mnt/peermon bash -ec "${1#sudo }"
}

# exits STATUS LINE: saves the output for the following checks.
exits() {
    local status=0
    enter "$2" &>"$screen" || status=$?
    [ $status = "$1" ] && has_no_panic "$screen"
}
shows() { grep -q -e "$1" "$screen"; }
lacks() { ! grep -e "$1" "$screen"; }

# printed PREFIX: the rest of the lines that contain it.
printed() { sed -n "s/.*$1//p" "$screen" | tr -d '\r' | grep .; }
follow() {
    local line
    line=$(printed "$1")
    exits 0 "$line"
}
indented() { sed -n 's/^    //p' "$screen" | tr -d '\r'; }

daemon_count() { pgrep --count --full '^[^ ]*peermon (daemon|-p)'; }
has_hosts() { [ "$(enter "peermon query --all --count ${2:-}")" = "$1" ]; }
uses_system_daemon() { exits 0 'peermon doctor' && shows 'answers at /run/peermon/' && lacks '^warn'; }

# submit NAME: the job takes the only GPU until /tmp/release exists.
submit() {
    eventually exits 0 'peermon gpus | grep MI210'
    exits 0 "cd; peermon run --detach --gpu 1 --name $1 -- sh -c 'touch $1; until [ -e /tmp/release ]; do sleep 0.1; done; echo result'"
}
has_result() { exits 0 "peermon wait --timeout 60 $1; peermon logs $1" && shows '^result'; }

trial_becomes_system_installation() {
    local key steps
    exits 0 './install.sh --user'
    key=$(<~ada/.config/peermon/gossip.key)
    submit running
    submit waiting

    exits 2 'sudo ./install.sh'
    shows 'private daemon of ada'
    lacks --port
    steps=$(indented)
    touch /tmp/release
    exits 0 "timeout 60 $steps"
    exits 0 'sudo ./install.sh'

    same "$(daemon_count)" 1
    uses_system_daemon
    has_result running
    has_result waiting
    same "$(<~ada/.config/peermon/gossip.key)" "$key"

    # Back to a private daemon, although /etc/peermon remains.
    exits 0 'sudo ./install.sh --uninstall'
    [ -s /etc/peermon/gossip.key ]
    exits 0 './install.sh --user'
    lacks 'already has peermon'
    exits 0 'peermon daemon --user --stop'
    exits 3 'peermon query'
    follow 'start it with: '
    # Until its exec, the GPU sensor has the daemon's command line.
    eventually exits 0 'peermon gpus | grep MI210'
    same "$(daemon_count)" 1
    has_result waiting
    same "$(<~ada/.config/peermon/gossip.key)" "$key"
}

newcomer_returns_to_shared_queue() {
    exits 0 'sudo ./install.sh'
    exits 1 'echo | PEERMON_BINARY=/none script -qec "./install.sh --user" /dev/null'
    shows 'nothing was changed'
    same "$(ls -A ~ada)" ''
    exits 0 "$(indented)"
    exits 1 'echo y | PEERMON_BINARY=/none script -qec "./install.sh --user" /dev/null'
    shows 'no executable to install'

    exits 0 './install.sh --user'
    shows 'second network'
    cp -a ~ada/.config/peermon /tmp/saved
    submit stranded
    submit stranded
    exits 0 'peermon doctor'
    shows '^warn .*system daemon (client port 1981) and your private daemon'
    exits 1 'echo | script -qec "./install.sh --uninstall --user" /dev/null'
    shows 'unfinished jobs'

    exits 0 './install.sh --uninstall --user'
    shows 'peermon cancel and peermon rerun'
    same "$(daemon_count)" 1
    uses_system_daemon
    cmp {/tmp/saved,~ada/.config/peermon}/gossip.key
    exits 0 'peermon cancel stranded; peermon rerun stranded'
    user=bob eventually exits 0 'peermon jobs --all | grep -w running'
    touch /tmp/release
    exits 0 'peermon wait --timeout 60 stranded'

    # Earlier releases left the port behind.
    cp {/tmp/saved,~ada/.config/peermon}/peermon.toml
    exits 1 'peermon doctor'
    shows 'system daemon at port 1981, remove client.port'
}

# Adds the host `far` at 10.9.0.2, with its own homes.
add_second_host() {
    ip link del lan0
    create_bridge box lan 10.9.0.1
    create_namespaces far far
    connect_host far eth0 10.9.0.2 box lan
    run_on far mount -t tmpfs -o uid=4242,mode=755 tmpfs /home/ada
}

# Runs the invite and join commands that far has just printed.
follow_invitation() {
    local invite join old_key
    invite=$(printed 'run on that host: ' | cut -d';' -f1)
    join=$(printed 'then on this one: ')
    old_key=$(run_on far cat ~ada/.config/peermon/gossip.key)
    enter "$invite" >/tmp/code &
    eventually test -s /tmp/code
    host=far exits 0 "$join </tmp/code"

    same "$(run_on far cat "$(printed 'kept the previous key in ')")" "$old_key"
    eventually has_hosts 2
    host=far eventually has_hosts 2
}

separate_installations_join() {
    add_second_host
    host=far exits 0 './install.sh --user'
    touch /tmp/release
    host=far submit early
    exits 0 './install.sh --user'
    host=far exits 1 "$(indented | grep -e --join)"
    follow_invitation
    host=far has_result early

    host=far exits 0 './install.sh --uninstall --user'
    same "$(daemon_count)" 1
    exits 0 'peermon run -- true'
}

legacy_start_lines_join() {
    add_second_host
    link_commands peermon
    printf '%s\n' 10.9.0.1 10.9.0.2 >machines.txt
    for name in box far; do
        host=$name enter 'peermon -p 1288 -f machines.txt' &>"$LAB_DIR/$name.log" &
        host=$name eventually has_hosts 1
        grep -q 'peermon invite.*peermon join' "$LAB_DIR/$name.log"
    done
    host=far exits 1 'peermon doctor'
    lacks 'remove it'
    follow_invitation
}

nameless_owner_is_shown_by_id() {
    local command
    install -d -o 61100 /home/nameless
    HOME=/home/nameless setpriv --reuid 61100 --regid 61100 --clear-groups /mnt/peermon daemon --user --detach
    for command in query 'daemon --user'; do
        if enter "/mnt/peermon $command" &>"$screen"; then return 1; fi
        shows 'user 61100'
        lacks 'user user\|net join'
    done
}

hints_manage_lone_daemon() {
    link_commands peermon
    for user in ada root; do
        exits 1 'peermon doctor'
        lacks '/etc/peermon\|^warn'
        same "$(grep -c ^FAIL "$screen")" 1
        shows ': peermon daemon --user --detach$'
    done

    user=ada
    exits 0 'peermon daemon --user --detach'
    shows 'created the cluster key'
    exits 0 'peermon daemon --stop'
    exits 3 'peermon query'
    follow 'start it with: '
    lacks 'created the cluster key'
    exits 0 'peermon doctor'
    lacks '^warn'

    # A restart must keep the options, or this daemon would lose its key.
    exits 0 'peermon daemon --stop; cd; mv .config/peermon/gossip.key "my key"; peermon daemon -u --detach --key-file "my key"'
    exits 0 'peermon settings set mpigen.format mpich'
    lacks restart
    exits 0 'peermon settings set gossip.network renamed'
    follow 'restart the daemon: '
    exits 2 'peermon restart'
    follow 'restart the daemon: '
    exits 0 'peermon status'
    shows 'renamed, protected by a cluster key'
}

init_script_manages_sensors() {
    exits 0 'sudo ./install.sh'
    eventually exits 0 'peermon gpus | grep MI210'

    printf '#!/bin/sh\necho "account=$(id -un)"\n' | install -D /dev/stdin /etc/peermon/facts.d/who
    exits 0 'sudo peermon settings set host.share_users true'
    user=root follow 'restart the daemon: '
    eventually exits 0 'peermon query --json | grep peermon-facts'
    eventually exits 0 'peermon gpus | grep MI210'
    exits 0 'sudo /etc/init.d/peermon start'
    same "$(pgrep --count --full 'peermon sense$')" 1

    su -s /bin/sh peermon -c 'setsid -f /usr/local/bin/peermon sense' &>/dev/null
    exits 0 'sudo ./install.sh --uninstall --purge'
    omits peermon cat /etc/passwd
    omits 'peermon sense' ps -e -o args
}

crontab_line_resumes_local_queue() {
    exits 0 'sudo ./install.sh'
    submit running
    submit waiting
    eventually test -e ~ada/running
    # As in a reboot, no process of these two jobs can react to the end of another.
    local pids
    mapfile -t pids < <(pgrep --uid ada)
    kill -STOP "${pids[@]}" || true
    kill -KILL "${pids[@]}" || true
    [ ! -e ~ada/waiting ]

    exits 0 "$(sed -n 's|^@reboot sleep 60; /|/|p' packaging/man/src/peermon-run.txt)"
    eventually test -e ~ada/waiting
}

loopback_recipe_forms_network() {
    link_commands peermon
    exits 0 "$(sed -n '/^## Three daemons/,/^```$/p' docs/quickstart.md | sed '1,/^```/d; $d')"
    eventually has_hosts 3 '-p 3001'
    same "$(enter 'peermon query --all -p 3001' | sort | xargs)" 'node1 node2 node3'
    exits 0 "$(grep -o 'for n in.*--stop.*done' docs/quickstart.md)"
    exits 3 'peermon query -p 3003'
}

# boot_image STATUS OPTION...: copies a new image over this machine and starts its service.
boot_image() {
    rm -rf /mnt/image /etc/peermon
    exits 0 "sudo ./install.sh --destdir /mnt/image --prefix /usr ${*:2}"
    cp -R --remove-destination /mnt/image/. /
    systemd-sysusers /usr/lib/sysusers.d/peermon*.conf
    if shows 'also run: '; then user=root follow 'also run: '; fi
    exits "$1" 'sudo /etc/init.d/peermon start'
}
is_keyed() { exits 0 'peermon status --json' && shows "\"keyed\":$1"; }

image_requires_key() {
    boot_image 2
    shows require_key

    boot_image 0 --open
    is_keyed false
    /etc/init.d/peermon stop

    /mnt/peermon keygen /mnt/key
    boot_image 0 --key-file /mnt/key
    is_keyed true
}

lost_key_stops_daemon() {
    exits 0 'sudo ./install.sh'
    /etc/init.d/peermon stop
    rm /etc/peermon/gossip.key
    exits 2 'sudo /etc/init.d/peermon start'
    shows require_key
    exits 2 'sudo ./install.sh'
}

legacy_seeds_get_key_advice() {
    local join code
    add_second_host
    host=far exits 0 './install.sh --user'
    mkdir /etc/peermon
    echo 10.9.0.2:1288 >/etc/peermon/machines.txt

    exits 0 'sudo ./install.sh'
    shows 'install the others with --join'
    shows 'remove /etc/peermon/gossip.key .* --open'
    join=$(printed 'otherwise run ')

    host=far enter 'peermon invite' &>"$LAB_DIR/invite.log" &
    code=$(eventually grep -Eom1 '[0-9]{3}-[0-9]{3}-[0-9]{3}' "$LAB_DIR/invite.log")
    exits 0 "sudo ${join/HOST/10.9.0.2} <<<$code"
    user=bob eventually has_hosts 2

    rm /etc/peermon/gossip.key
    exits 0 'sudo ./install.sh --open'
    user=bob is_keyed false
}

reused_pid_is_ignored() {
    local pid_file=/home/ada/.local/state/peermon/box/1981.pid
    exits 0 './install.sh --user'
    kill -KILL "$(<$pid_file)"
    eventually ended "$(<$pid_file)"
    exits 0 "sh -c 'sleep 600; :' peermon -u & echo \$! | tee $pid_file >/tmp/bystander"

    exits 0 './install.sh --user'
    if ended "$(</tmp/bystander)"; then return 1; fi

    echo 'prot = 1' >>~ada/.config/peermon/peermon.toml
    exits 0 './install.sh --uninstall --user'
    eventually ended "$(pgrep --full '^[^ ]*peermon daemon' || echo none)"
}

manual_start_keeps_history() {
    exits 0 'sudo ./install.sh'
    eventually exits 0 'peermon history box --csv'
    exits 0 'sudo peermon drain --reason exam'
    eventually exits 0 'peermon events | grep exam'
    exits 0 'sudo peermon undrain; /etc/init.d/peermon stop'

    exits 0 'sudo peermon daemon --detach'
    exits 0 'sudo /etc/init.d/peermon restart'
    exits 0 'peermon events'
    shows exam
}

second_network_gets_key_advice() {
    exits 0 'sudo ./install.sh'
    exits 2 'sudo peermon daemon -p 1289 -l 1982'
    shows '^hint: .* -p 1290; '

    exits 2 'peermon daemon --user -l 1982'
    shows '^hint: .*--key-file FILE'
    exits 2 'peermon daemon -p 1289 -l 1982'
    shows '^hint: .*--key-file FILE'
}

manual_start_keeps_drain() {
    exits 0 'sudo ./install.sh'
    exits 0 'sudo peermon drain --reason exam; /etc/init.d/peermon stop'

    exits 0 'sudo peermon daemon --detach'
    eventually exits 0 'peermon query --check drained'
    exits 0 'sudo peermon undrain; /etc/init.d/peermon restart'
    eventually exits 0 'peermon query --min 1'
}

daemon_without_socket_is_stopped() {
    local files=/home/ada/.local/state/peermon/box/1981 daemon
    exits 0 './install.sh --user'
    daemon=$(<$files.pid)
    rm $files.sock

    exits 0 './install.sh --uninstall --user'
    ended "$daemon"
}

legacy_start_line_is_replaced() {
    local pid_file=/home/ada/.local/state/peermon/box/1981.pid daemon
    exits 0 './install.sh --user'
    exits 0 'peermon daemon --user --stop; peermon -u --detach'
    daemon=$(<$pid_file)

    exits 0 './install.sh --user'
    ended "$daemon"
    has_hosts 1
}
