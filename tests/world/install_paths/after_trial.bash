# shellcheck shell=bash disable=SC2016,SC2154
# Leaves the trial without root, by following the hints. It extends reading_order.bash.

# node1 and node2 share ada's home, and each has the installer's daemon.
install_in_shared_home() {
    type_line './install.sh --user'
    host=node2 type_line './install.sh --user --join node1:1288'
}

has_daemon() { enter '/mnt/peermon query --health -p '"${1:-1981}"; }
lacks_daemon() { exits 3 '/mnt/peermon query --health -p 1981'; }

second_host_leaves_shared_home() {
    start_bare_hosts
    mv /home/ada /home/real
    ln -s real /home/ada
    install_in_shared_home
    host=node2 exits 0 'peermon daemon --user --detach -p 1300 -l 1982'
    host=node2 exits 0 'cd; peermon run --detach --where "name == node2" -- sh -c "echo \$\$ >job; exec sleep 600"'
    eventually test -s /home/ada/job
    exits 0 './install.sh --uninstall --user'

    host=node2 exits 2 'sudo ./install.sh'
    lacks 'wait --all'
    host=node2 has_daemon
    host=node2 exits 0 "$(indented)"
    host=node2 lacks_daemon
    host=node2 has_daemon 1982
    host=node2 exits 0 'kill -0 $(<~/job)'

    host=node2 exits 1 './install.sh --uninstall --user'
    shows 'not installed for you'
    host=node2 exits 0 'sudo ./install.sh'
}

other_program_keeps_running() {
    exits 0 'mkdir ~/bin; cp /mnt/peermon ~/bin; ~/bin/peermon daemon --user --detach; rm ~/bin/peermon'
    exits 1 './install.sh --uninstall --user'
    has_daemon

    exits 2 'sudo ./install.sh'
    exits 0 "$(indented)"
    eventually exits 0 'sudo ./install.sh'
}

name_server_leaves_shared_home() {
    start_bare_hosts
    install_in_shared_home

    if host=node2 on_terminal './install.sh --uninstall --user' &>"$screen" <<<n; then return 1; fi
    shows 'removes the program from all'
    host=node2 has_daemon
    host=node2 exits 0 "$(indented)"
    host=node2 exits 0 'sudo ./install.sh --collector'
    host=node2 uses_system_daemon
    exits 0 'smarterSSH -i'

    # node1 is now the only host of the installation.
    on_terminal './install.sh --uninstall --user' &>"$screen" </dev/null
    lacks 'y/N'
}

is_collector() { eventually exits 0 "peermon query --self --all --json" && shows '"collector":true'; }
is_worker() { eventually exits 0 "peermon query --self --all --json ${1:-}" && shows '"collector":false'; }
restart_daemon() { exits 0 'peermon daemon --user --stop; peermon daemon --user --detach'; }

installer_keeps_collector_option() {
    local way_back
    start_bare_hosts
    type_line './install.sh --user'

    # Without the installer, the option lasts for one run.
    host=node2 exits 0 'peermon daemon -p 1288 -c --detach'
    host=node2 restart_daemon
    host=node2 is_worker

    host=node2 exits 0 'peermon daemon --user --stop; peermon daemon -p 1288 -c --detach'
    host=node2 exits 0 './install.sh --user --join node1:1288'
    lacks 'echo hello'
    way_back=$(printed 'accept work, run: ')
    host=node2 is_collector
    host=node2 exits 0 './install.sh --user'
    host=node2 is_collector
    exits 0 './install.sh --user'
    is_worker

    host=node2 exits 0 "$way_back"
    host=node2 is_worker

    # The shared setting applies to every host, and the installer does not make it last.
    exits 0 'peermon settings set --user host.collector true; ./install.sh --user'
    is_collector
    exits 0 'peermon settings set --user host.collector false; ./install.sh --user'
    is_worker
}

installer_keeps_role_of_foreground_daemon() {
    exits 0 'mkdir -m 700 /tmp/runtime'
    enter 'XDG_RUNTIME_DIR=/tmp/runtime /mnt/peermon -p 1288 -c' &>"$LAB_DIR/daemon.log" &
    eventually has_daemon
    exits 0 'XDG_RUNTIME_DIR=/tmp/runtime ./install.sh --user'
    is_collector
}

collector_hint_changes_one_daemon() {
    start_bare_hosts
    install_in_shared_home
    host=node2 exits 2 'peermon daemon -p 1288 -c'
    host=node2 follow 'that it needs: '
    host=node2 restart_daemon
    host=node2 is_collector

    restart_daemon
    is_worker
    host=node2 exits 0 'peermon daemon --user --detach -p 1300 -l 1982'
    host=node2 is_worker '-p 1982'

    host=node2 exits 2 'peermon daemon'
    host=node2 follow 'that it needs: '
    host=node2 is_worker
}

history_and_drain_last_until_purge() {
    local state=/home/ada/.local/state/peermon
    exits 0 './install.sh --user; peermon drain --reason exam; ./install.sh --uninstall --user'
    test -s $state/box/1981.history
    exits 1 './install.sh --uninstall --user --purge'
    shows $state
    exits 0 './install.sh --user'
    eventually exits 0 'peermon drain --list | grep exam'

    exits 0 "mkdir $state/other; touch $state/other/{1981,1982}.history; ./install.sh --uninstall --user --purge"
    same "$(find $state -type f)" $state/other/1982.history
    test ! -e /home/ada/.config/peermon
}

# The form that 2.9.1 wrote.
write_old_alias() {
    printf '%s\n' "Match originalhost old exec \"exec '/home/ada/.local/bin/peermon' ssh-config pick --folder '/home/ada/.ssh' '--name' 'old'\"" \
        '    Include "/home/ada/.ssh/peermon/picks/old:*"' | install -o ada -m 600 /dev/stdin /home/ada/.ssh/peermon/old.conf
}

alias_survives_trial() {
    exits 0 './install.sh --user; peermon ssh-config install --no-probe'
    write_old_alias
    printf '%s\n' '#!/bin/sh' 'echo @reboot /home/ada/.local/bin/peermon jobs' | install /dev/stdin /mnt/stand-ins/crontab

    exits 0 './install.sh --uninstall --user'
    shows 'crontab.*ssh-config prepare'
    exits 0 'sudo ./install.sh'
    eventually exits 0 'ssh -G lab | grep -x "hostkeyalias box"'
    exits 0 'ssh -G old | grep -x "hostkeyalias box"'
}

old_alias_survives_reinstallation() {
    exits 0 './install.sh --user; peermon ssh-config install --no-probe'
    write_old_alias
    exits 0 './install.sh --uninstall --user; ./install.sh --user'
    # As under cron, or in an editor that the desktop has started.
    eventually exits 0 'PATH=/usr/bin:/bin ssh -G old | grep -x "hostkeyalias box"'
}

purge_follows_installed_port() {
    local state=/home/ada/.local/state/peermon
    exits 0 './install.sh --user'
    # The user's commands now go to the network of peermon net up.
    exits 0 "peermon daemon --user --stop; touch $state/box/22728.history; peermon settings set --user client.port 22728"
    exits 0 './install.sh --uninstall --user --purge'
    same "$(find $state -name '*.history*')" $state/box/22728.history
}

purge_reaches_second_host() {
    start_bare_hosts
    install_in_shared_home
    exits 0 './install.sh --uninstall --user --purge'
    host=node2 exits 0 "$(printed 'node2; run ' | sed 's/ there too.*//')"
    host=node2 lacks_daemon
    same "$(find /home/ada/.local -path '*/state/*' -type f)" ''
}

collector_gets_its_table() {
    start_bare_hosts
    exits 0 'mkdir -p ~/.config/peermon; echo slow >~/.config/peermon/machines.txt'
    # A name server that never answers keeps the seed's name unresolved for a while.
    run_on node1 sh -c 'rm -f /etc/resolv.conf; printf "%s\n" "nameserver 10.9.0.9" "options timeout:1 attempts:1" >/etc/resolv.conf'
    exits 0 '/mnt/peermon daemon -p 1288 -c --detach; ./install.sh --user'
    lacks 'no address to advertise'
    shows '^node1 .*collector'
}

# move_node2_to HOST
move_node2_to() {
    : >"$LAB_DIR/invite.log"
    host=$1 enter 'sudo peermon invite' &>"$LAB_DIR/invite.log" &
    eventually invitation_code
    host=node2 exits 0 "sudo peermon join --replace $1 <<<$(invitation_code)"
}

doctor_drops_old_seeds() {
    local name file restart
    start_bare_hosts
    for name in node1 node2 node3; do host=$name exits 0 'sudo ./install.sh --interval 1'; done
    move_node2_to node1
    move_node2_to node3

    host=node3 exits 0 'sudo /etc/init.d/peermon stop'

    # The old seed's refusals isolate the night's last host.
    host=node2 eventually exits 0 "peermon status --json | grep '\"isolated\":true'"
    host=node2 exits 1 'sudo peermon doctor'
    read -r file _ restart < <(printed 'old hosts from ' | cut -d ';' -f 1)
    host=node2 exits 0 "sudo sed -i '/node1\|10.9.0.1/d' $file"
    host=node2 exits 0 "sudo ${restart#sudo }"

    # The next night lasts longer than the 10 s after which silence counts as isolation.
    host=node3 exits 0 'sudo /etc/init.d/peermon start'
    host=node2 eventually exits 0 'peermon query --min 2'
    host=node3 exits 0 'sudo /etc/init.d/peermon stop'
    sleep 15
    host=node2 exits 0 "peermon status --json | grep '\"isolated\":false'"
}

upgrade_prints_no_lone_table() {
    local install
    for install in 'sudo ./install.sh' './install.sh --user'; do
        exits 0 "$install"
        shows '^NAME '
        lacks Upgraded

        exits 0 "$install"
        lacks '^NAME \|Upgraded'

        cp /mnt/peermon /mnt/newer
        echo newer >>/mnt/newer
        exits 0 "${install/.\//PEERMON_BINARY=/mnt/newer ./}"
        shows '^Upgraded to peermon [0-9]'
        lacks '^NAME '
    done
}

deb_replaces_trial() {
    local restart steps
    build_deb
    exits 0 './install.sh --user'
    exits 0 'sudo dpkg --install /mnt/peermon.deb'
    shows '^a private daemon of ada'
    lacks 'repeat this command'
    steps=$(indented)
    restart=$(printed 'then run: ')
    has_daemon

    exits 0 'sudo dpkg --install /mnt/peermon.deb'
    lacks 'private daemon of ada'

    exits 0 "$steps"
    exits 0 "$restart"
    eventually uses_system_daemon
}

package_ignores_other_owner_of_port() {
    build_deb
    python3 -c 'import socket, time; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(("", 1288)); time.sleep(600)' &>/dev/null &
    eventually exits 2 'sudo /mnt/peermon setup ports 1288 1981'
    exits 0 'sudo dpkg --install /mnt/peermon.deb'
    lacks 'then run: \|install.sh'
}
