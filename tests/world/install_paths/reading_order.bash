# shellcheck shell=bash disable=SC2016,SC2154
# Follows the manual from the README on, in one shared home that is never reset. It extends scenarios.bash.
# Ada starts with a password and an empty home. Each command gets a terminal and a new login shell.
host=node1
directory='/mnt/the source'
exports=''
binary=/mnt/peermon

# Each host has its own system directories, processes and sshd.
start_bare_hosts() {
    local n
    sed -i "s|^ada:.*|ada:$(openssl passwd -6 secret):4242:4242::/home/ada:/bin/bash|" /etc/passwd
    printf '%s\n' '#!/bin/sh' 'case $1 in *yes/no*) echo yes ;; *password*) echo secret ;; esac' | install /dev/stdin /mnt/answer
    set_etc_hosts '127.0.0.1 localhost' '10.9.0.1 node1' '10.9.0.2 node2' '10.9.0.3 node3'
    create_bridge box lan

    for n in 1 2 3; do
        create_namespaces node$n node$n --pid
        connect_host node$n eth0 10.9.0.$n box lan
        cp -a /etc /mnt/etc$n
        install -d -m 1777 /mnt/tmp$n /mnt/tmp$n/lab
        run_on node$n sh -ec "
            mount --bind /mnt/etc$n /etc
            mount --bind $LAB_DIR /mnt/tmp$n/lab
            mount --rbind /mnt/tmp$n /tmp
            for dir in /run /usr/local /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs \$dir; done
            mkdir /run/sshd"
        add_sshd node$n 'AuthorizedKeysFile .ssh/authorized_keys'
    done
}

# commands_of PAGE HEADING: the commands in that section's code blocks, one per line.
commands_of() {
    sed -n "/^##\\? $2\$/,/^## /p" "$1" | awk '
        /^```/ { kind = substr($1, 4); next }
        kind == "console" && sub(/^\$ /, "") { print }
        kind == "sh" || kind == "bash" { printf "%s%s", $0, /&&$/ ? "" : "\n" }' | grep .
}

# on_terminal LINE
on_terminal() {
    local name=ada
    [[ $1 != sudo\ * ]] || name=root
    echo "$host: $1" >>"$LAB_DIR/commands.log"
    run_on "$host" setpriv --reuid $name --regid "$(id -g $name)" --clear-groups env --chdir "$directory" \
        HOME=/home/$name USER=$name SHELL=/bin/bash TERM=dumb PEERMON_BINARY="$binary" LINE="$exports ${1#sudo }" \
        timeout 180 script -qec 'bash -lc "$LINE"' /dev/null
}

# expected_warnings LINE: a pattern for those that the manual announces.
expected_warnings() {
    case $1 in
    *dns-update*) echo 'never publishes loopback' ;;
    *'net up'*) echo 'your other private daemon' ;;
    autoMPIgen* | 'peermon mpigen'*) echo 'exceed the idle CPUs\|no CPU is idle' ;;
    'peermon history node7'*) echo 'node7  *warning  *memory' ;;
    *) echo '^$' ;;
    esac
}

# type_line LINE: answers the questions that this command should ask. Any other warning than the expected ones fails.
type_line() {
    local line=$1 keys=''
    case $line in
    ssh-keygen* | ssh-copy-id* | 'for host'*) keys='\n' line="export SSH_ASKPASS=/mnt/answer SSH_ASKPASS_REQUIRE=force; $line" ;;
    *'asks for the code') keys="$(invitation_code)\n" ;;
    *'ssh-config prepare'*) keys='y\nn\n' ;;
    smarterSSH*) keys='exit\n' ;;
    esac

    on_terminal "$line" &>"$screen" < <(printf %b "$keys" && exec sleep 180 2>&-)
    has_no_panic "$screen"
    # On a busy machine, Open MPI loses a harmless race with its ssh to call setpgid.
    ! grep -i 'warning\|^warn\|^hint' "$screen" | grep -v -e 'Permanently added' -e 'plm:rsh: Warning: setpgid' -e "$(expected_warnings "$1")" >&2
}

invitation_code() { grep -Esom1 '^[0-9]+(-[0-9]+)+' "$LAB_DIR/invite.log"; }

# read_section PAGE HEADING: runs each command where its comment says.
read_section() {
    local lines line
    lines=$(commands_of "$@")
    while read -r line; do
        case $line in
        'cargo test'* | *'unless the hosts share your home'*) ;;
        *' invite '*)
            on_terminal "$line" &>"$LAB_DIR/invite.log" </dev/null &
            eventually invitation_code
            ;;
        # The three hosts may have only one core each.
        'autoMPIgen -n 64 '*) type_line "${line/-n 64/-n 3}" ;;
        *'# on node2'*) host=node2 type_line "$line" ;;
        *'# on node3'*) host=node3 type_line "$line" ;;
        *) type_line "$line" ;;
        esac
    done <<<"$lines"
}

install_as_in_readme() {
    start_bare_hosts
    read_section README.md peermon
    grep -o 'export PATH=[^`]*' README.md | enter 'cat >>~/.profile'
}

try_demo() {
    enter 'echo $$ >/tmp/demo.pid; exec peermon demo' &>"$LAB_DIR/demo.log" &
    local demo=$!
    eventually grep -q Ctrl-C "$LAB_DIR/demo.log"
    directory=/home/ada exports="$(grep 'export PEERMON_SOCKET' "$LAB_DIR/demo.log");" read_section README.md 'Try it'
    enter 'kill $(</tmp/demo.pid)'
    wait $demo
}

# read_manual ROUTE
read_manual() {
    install_as_in_readme
    try_demo

    read_section docs/quickstart.md 'Before you start'
    read_section docs/quickstart.md "$1"
    if [ "$1" = 'Over ssh' ]; then follow 'then run: '; fi
    eventually exits 0 'peermon query --min 3'
    read_section docs/quickstart.md 'Check the result'
    type_line 'peermon doctor'

    directory=/home/ada
    read_section docs/user-guide.md 'Logging in'
    enter 'cd; cp /bin/hostname a.out; echo "import os; print(os.uname().nodename)" >simulate.py'
    read_section docs/user-guide.md MPI
    shows '^node[1-3]'
    type_line 'peermon run -n 3 -- hostname'
    same "$(grep -c '^node[1-3]: node' "$screen")" 3
}

hidden_network_is_recovered() {
    install_as_in_readme
    submit running
    exits 0 'cd; peermon run --detach --name unwanted -- sh -c "touch unwanted; exec sleep 600"'
    eventually test -e ~ada/running -a -e ~ada/unwanted
    read_section docs/quickstart.md 'Before you start'
    read_section docs/quickstart.md 'Over ssh'
    has_hosts 1

    exits 0 'PEERMON_CLIENT_PORT=22728 peermon doctor'
    lacks 'other private daemon'
    exits 0 'peermon doctor'
    shows '^warn .*other private daemon'
    follow 'then run: '
    has_hosts 3
    type_line 'peermon doctor'

    exits 0 'peermon jobs --state running'
    shows unwanted
    exits 0 'peermon cancel unwanted'
    enter 'touch /tmp/release'
    has_result running

    exits 0 './install.sh --user'
    has_hosts 3
    exits 0 "$(grep -o 'peermon net up' "$screen")"
    lacks 'other private daemon'

    # After a reboot, the network's record remains, but hides nothing.
    exits 0 'kill $(cut -d " " -f 1 ~/.local/state/peermon/node1/net /tmp/peermon-$(id -u)/net 2>/dev/null)'
    eventually exits 3 'peermon query --status'
    exits 0 './install.sh --user'
    has_hosts 1
    exits 0 "peermon daemon --user --stop; sed -i '/^port *= *1981\$/d' ~/.config/peermon/peermon.toml; peermon net up"

    # The installer chooses another port if the default is taken.
    exits 0 'peermon settings set --user client.port 2981; peermon daemon --user --detach; peermon net up'
    follow 'then run: '
    has_hosts 3

    exits 0 'peermon net down; ./install.sh --user'
    has_hosts 1
}

# Two hosts with separate homes, which have each followed the README.
install_on_two_hosts() {
    install_as_in_readme
    run_on node2 mount -t tmpfs -o uid=4242,mode=755 tmpfs /home/ada
    host=node2 read_section README.md peermon
}

start_invitation() {
    rm -f "$LAB_DIR/invite.log"
    on_terminal "$1" &>"$LAB_DIR/invite.log" </dev/null &
    eventually invitation_code
}

# fails_on_terminal KEYS LINE
fails_on_terminal() {
    if on_terminal "$2" &>"$screen" < <(printf %b "$1"); then return 1; fi
    shows 'has not joined'
    lacks 'Now list the hosts'
}

# joins_after_mistakes INSTALLER INVITE
joins_after_mistakes() {
    start_invitation "$2"
    host=node2 fails_on_terminal '\004' "$1 --join node1:1288"
    host=node2 type_line "$1 --join node1:1288 --join node3 # asks for the code"
    shows '^node1 '
    eventually has_hosts 2
    host=node2 eventually has_hosts 2

    # Neither the quick start's last step nor an upgrade asks for a code, even if the seed is off.
    type_line "$1 --join node2:1288"
    run_on node1 ip link set eth0 down
    # This spelling is not in the seed list yet, so the daemon restarts and forgets node1.
    host=node2 on_terminal "$1 --join node1" &>"$screen" </dev/null
    shows 'warning: no response yet'
}

private_installations_join() {
    install_on_two_hosts
    # The key outlasts the daemon.
    host=node2 exits 0 './install.sh --uninstall --user'
    joins_after_mistakes './install.sh --user' 'peermon invite'
    host=node2 exits 0 'grep -x node3 ~/.config/peermon/machines.txt'
    host=node2 exits 0 'grep -x node1:1288 ~/.config/peermon/machines.txt'
}

system_installations_join() {
    start_bare_hosts
    type_line 'sudo ./install.sh'
    host=node2 type_line 'sudo ./install.sh'
    joins_after_mistakes 'sudo ./install.sh' 'sudo /usr/local/bin/peermon invite'
}

readme_hosts_join() {
    install_on_two_hosts
    start_invitation 'peermon invite --uses 2'
    host=node2 type_line './install.sh --user --join node1:1288 # asks for the code'
    eventually has_hosts 2
    host=node2 eventually has_hosts 2
}

# node2 and node3 have separate homes, and can get the program only from the archive.
separate_homes_need_one_build() {
    local n line
    install_as_in_readme
    install -d -o ada target target/release
    install /mnt/peermon target/release
    for n in 2 3; do run_on node$n mount -t tmpfs -o uid=4242,mode=755 tmpfs /home/ada; done

    read_section docs/quickstart.md 'Before you start'
    for n in 2 3; do type_line "ssh-copy-id node$n"; done
    read_section docs/quickstart.md 'Build only once'
    type_line "$(commands_of docs/quickstart.md 'Build only once' | sed -n 's/node2/node3/p')"

    start_invitation "$(commands_of docs/quickstart.md 'Without root' | grep ' invite ')"
    for n in 2 3; do
        line=$(commands_of docs/quickstart.md 'Without root' | grep "# on node$n")
        host=node$n binary='' type_line "cd ~/peermon-*; $line: asks for the code"
    done
    eventually has_hosts 3

    # The others meet after a restart, although node1 stays off.
    exits 0 'peermon daemon --user --stop'
    for n in 2 3; do host=node$n exits 0 'peermon daemon --user --stop'; done
    for n in 2 3; do host=node$n exits 0 'peermon daemon --user --detach'; done
    host=node2 eventually exits 0 'peermon query --min 2'
}

# Writes /mnt/peermon.deb, and lets packages start their services, which a container's policy forbids.
build_deb() {
    # Compressing an unoptimised program takes long.
    cp "$(DPKG_DEB_COMPRESSOR_LEVEL=0 PEERMON_BINARY=/mnt/peermon CARGO_TARGET_DIR=/mnt/built packaging/build deb)" /mnt/peermon.deb
    rm -f /usr/sbin/{policy-rc.d,runlevel}
    printf '%s\n' '#!/bin/sh' 'echo N 2' | install /dev/stdin /usr/sbin/runlevel
}

# node1 and node2 work. node3 has its own home, and runs BIND, which accepts updates from loopback.
start_lab_with_name_server() {
    install_as_in_readme
    host=node2 type_line './install.sh --user --join node1:1288'
    run_on node3 mount -t tmpfs -o uid=4242,mode=755 tmpfs /home/ada

    mkdir /mnt/named
    printf '%s\n' '@ 30 SOA node3 root 1 60 60 60 1' '@ 30 NS node3' 'node3 30 A 10.9.0.3' >/mnt/named/zone
    cat >/mnt/named/named.conf <<'END'
options { directory "/mnt/named"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; };
controls { };
zone "cs.example.edu" { type primary; file "zone"; allow-update { 127.0.0.1; }; };
END
    run_on node3 named -g -n 1 -c /mnt/named/named.conf &>"$LAB_DIR/named.log" &
    eventually grep -q 'running$' "$LAB_DIR/named.log"

    start_invitation 'peermon invite --uses 2'
    host=node3
}

readme_line() { commands_of README.md 'In a lab' | grep -e "$1" | sed 's/ *#.*//'; }
published() { run_on node3 dig +short @127.0.0.1 peermon.cs.example.edu | sort | xargs; }

# publishes_workers LINE
publishes_workers() { exits 0 "$1" && [ "$(published)" = '10.9.0.1 10.9.0.2' ]; }

# The README's line lists the workers and not the name server, in a shell and with cron's PATH.
check_name() {
    local line job
    line=$(readme_line '^peermon dns-update')
    job=$(grep -o '/usr/bin/peermon dns-update .*--cron' README.md)
    eventually has_hosts 3
    eventually publishes_workers "$line"

    printf '%s\n' 'server 127.0.0.1' 'update delete peermon.cs.example.edu' send | run_on node3 nsupdate
    same "$(published)" ''
    publishes_workers "env -i HOME=/home/ada PATH=/usr/bin:/bin sh -c '$job'"
}

# name_server_joins [INSTALLER]: follows the README on a host that is bare, or on which INSTALLER has run.
name_server_joins() {
    local line
    start_lab_with_name_server
    [ $# = 0 ] || type_line "$1"
    line=$(readme_line install.sh)
    line=${line/HOST/$(awk '$1 == "peermon" && $2 == "join" { print $3 }' "$LAB_DIR/invite.log" | tr -d '\r')}

    if [[ $* == *--user ]]; then
        exits 2 "$line"
        exits 0 "$(indented)"
    fi
    type_line "$line # asks for the code"
    check_name

    # The service starts with the same role at boot.
    exits 0 'sudo service peermon restart'
    check_name
}

packaged_name_server_joins() {
    local line
    build_deb
    start_lab_with_name_server
    run_on node3 umount /var/lib
    exits 0 'sudo dpkg --install /mnt/peermon.deb'
    shows 'sudo peermon join HOST'

    while read -r line; do
        [[ $line != *' join '* ]] || line+=' # asks for the code'
        type_line "$line"
    done < <(commands_of docs/dns.md Setup | grep '^sudo \(peermon\|service\) ')
    check_name
}

join_without_sudo_names_system_daemon() {
    local join
    start_lab_with_name_server
    type_line 'sudo ./install.sh --collector --links'
    exits 4 'peermon query'
    shows "'sudo [/a-z]*peermon join HOST' here"

    exits 2 'peermon join node1 </dev/null'
    lacks 'Enter the code'
    join=$(printed "for the system's, run: ")
    type_line "$join # asks for the code"
    check_name

    # Another port means another network, even while the system daemon has no peers.
    host=node1 start_invitation 'peermon invite --listen 1400'
    exits 0 'sudo service peermon stop'
    run_on node3 nft 'add table ip lab; add chain ip lab in { type filter hook input priority 0; }; add rule ip lab in udp dport 1288-1289 drop'
    exits 0 'sudo service peermon start'
    eventually has_hosts 1
    exits 0 "peermon join node1:1400 <<<$(invitation_code)"
    shows 'no private daemon'
}

right_key_needs_no_code() {
    install_as_in_readme
    on_terminal './install.sh --user --join node1' &>"$screen" </dev/null
    lacks 'Enter the code'

    # The hosts share this home, and so the key.
    exits 0 'peermon daemon --user --stop; : >~/.config/peermon/machines.txt'
    host=node2 on_terminal './install.sh --user --join node1' &>"$screen" </dev/null
    lacks 'Enter the code'
    exits 0 'grep -x node1 ~/.config/peermon/machines.txt'
}

join_without_terminal_prints_working_command() {
    install_on_two_hosts
    start_invitation 'peermon invite'
    host=node2 exits 1 './install.sh --user --join node1'
    shows 'another key'
    host=node2 exits 0 "$(printed 'then on this one: ') <<<$(invitation_code)"
    eventually has_hosts 2
}

isolated_host_warns_on_terminal() {
    local line lines=('smarterSSH -- true' 'peermon run -- true' 'cd; peermon run --detach -- true' 'peermon mpigen -n 1 /tmp/hosts')
    install_as_in_readme
    for line in "${lines[@]}"; do type_line "$line"; done

    exits 0 './install.sh --user --join node2'
    eventually exits 0 'peermon query 2>&1 | grep "no contact"'
    for line in "${lines[@]}"; do
        exits 0 "$line"
        lacks 'no contact'
        on_terminal "$line" &>"$screen" </dev/null
        same "$(grep -c 'no contact with any peer' "$screen")" 1
    done
}
