# shellcheck shell=bash disable=SC2016
# Runs after teaching_lab/lab.bash. Ada administers three desktops and a name server. Sam is a student, whose laptop is in another
# subnet and has no peermon. This script's machine is the router.
DESKTOPS=(node1 node2 node3)
FAR_NET=10.9.2
NAME=peermon.cs.example.edu

# readme_block TEXT: the README's code block that contains the text.
readme_block() { block "$1" ../README.md; }

# as_ada HOST LINE: runs it in the source directory.
as_ada() {
    echo "$SECONDS s, $1: $2"
    on "$1" setpriv --reuid ada --regid ada --init-groups --reset-env env --chdir /home/ada/source bash -ec "$2"
}

as_sam() { run_on laptop setpriv --reuid sam --regid 5000 --clear-groups --reset-env env --chdir /home/sam SHELL=/bin/bash "$@"; }

# Gives a host what Debian would: cron, three types of host key, and accounts. Its source directory is like a release archive.
prepare_host() {
    local root=$LAB_DIR/$1/root
    echo "$NET.4 node3" >>"$root/etc/hosts"
    on "$1" ip route add default via "$NET.254"
    on "$1" sh -ec 'ssh-keygen -A; systemctl restart ssh; systemctl start cron'

    mkdir -p "$root/home/ada/source/bin"
    cp -R "$SOURCE"/{install.sh,packaging,completions} "$root/home/ada/source"
    strip -o "$root/home/ada/source/bin/peermon" /mnt/peermon
    on "$1" chown -R ada: /home/ada

    # A copy of Sam's key stands in for the lab's shared home.
    on "$1" useradd --create-home --shell /bin/bash --password '*' sam
    install -D -t "$root/home/sam/.ssh" -m 600 /home/sam/id_ed25519
    cp "$LAB_DIR/sam.pub" "$root/home/sam/.ssh/authorized_keys"
    on "$1" chown -R sam: /home/sam
}

create_laptop() {
    add_address switch br0 "$NET.254"
    create_bridge switch br1 "$FAR_NET.254"
    echo 1 >/proc/sys/net/ipv4/ip_forward

    mount -t tmpfs -o mode=755 tmpfs /home
    create_account sam 5000
    # Sam has no .ssh yet. An agent holds his key.
    mv /home/sam/.ssh/id_ed25519 /home/sam
    rm -r /home/sam/.ssh

    create_namespaces laptop laptop
    connect_host laptop eth0 "$FAR_NET.1" switch br1
    run_on laptop ip route add default via "$FAR_NET.254"
    echo "nameserver $NET.1" >"$LAB_DIR/resolv.conf"
    run_on laptop mount --bind "$LAB_DIR/resolv.conf" /etc/resolv.conf
}

invitation_code() { grep -Esom1 '^[0-9]+(-[0-9]+)+' "$LAB_DIR/invite.log"; }

# join HOST LINE: the installer asks for the code on a terminal.
join() {
    as_ada "$1" "script -qec '$2' /dev/null" < <(invitation_code && exec sleep 300 2>&-)
    kill $!
}

connect_hosts() {
    as_ada node1 'sudo ./install.sh'
    as_ada node1 'sudo peermon invite --uses 3' &>"$LAB_DIR/invite.log" &
    eventually invitation_code
    join node2 'sudo ./install.sh --join node1'
    join node3 'sudo ./install.sh --join node1'
    join server "$(readme_block --collector | sed -n '1 { s/ *#.*//; s/HOST/node1/; p }')"
}

publishes_all_desktops() { [ "$(dig +short "@$NET.1" $NAME | sort | xargs)" = "$NET.2 $NET.3 $NET.4" ]; }
delete_name() { printf '%s\n' 'server 127.0.0.1' "update delete $NAME A" send | on server nsupdate -k /etc/peermon/dns.key; }

start_updates() {
    on server install -m 600 /etc/bind/peermon.key /etc/peermon/dns.key
    as_ada server "$(grep -o 'sudo peermon settings set dns[^`]*' "$SOURCE/README.md")"
    readme_block '* * * * *' | on server crontab -
    # cron may wait for a whole minute.
    eventually publishes_all_desktops || eventually publishes_all_desktops

    # A line that ran once a minute would need two minutes for this.
    local start=$SECONDS
    for _ in 1 2; do
        delete_name
        eventually publishes_all_desktops
    done
    [ $((SECONDS - start)) -lt 100 ]
}

# Sam's terminal is a tmux on the laptop.
screen() { as_sam tmux capture-pane -p | tee "$LAB_DIR/screen.log"; }
shows() { screen | grep -E -- "$1" >/dev/null; }
has_prompt_of() { [[ $(screen | grep . | tail -n 1) == *@$1:*'$' ]]; }
current_host() { screen | sed -n 's/^sam@\(node.\):.*/\1/p' | tail -n 1; }

# enter LINE PROMPT_HOST: types the line on an empty screen, and waits for the prompt.
enter() {
    as_sam tmux send-keys "clear; $1" Enter
    eventually eval "! shows 'clear;' && has_prompt_of '$2'"
}

student_line() { readme_block 'cat lab_keys' | grep -e "$1" | sed 's/ *#.*//'; }
log_in() { enter "$(student_line '^ssh ')" 'node?'; }
log_out() { enter exit laptop; }

lists_open_sessions() {
    enter "$(student_line --recent)" 'node?'
    [ "$(screen | awk '$3 == "for" { print $1 }' | sort | xargs)" = "$(printf '%s\n' "$@" | sort | xargs)" ]
}

create_lab server "${DESKTOPS[@]}"
create_laptop
for host in server "${DESKTOPS[@]}"; do prepare_host "$host"; done
connect_hosts
start_updates

# Ada has no known hosts yet.
rm -r "$LAB_DIR/node1/root/home/ada/.ssh"
as_ada node1 "$(readme_block ssh-keyscan)"
cp "$LAB_DIR/node1/root/home/ada/source/lab_keys" /home/sam

as_sam tmux new-session -d -x 150 -y 40 'PS1="\u@\h:\w$ " ssh-agent bash --norc'
eventually has_prompt_of laptop
enter 'ssh-add id_ed25519' laptop
enter "$(student_line lab_keys)" laptop

echo "$SECONDS s: twenty logins"
for _ in {1..20}; do
    log_in
    current_host >>"$LAB_DIR/logins.log"
    log_out
done
[ "$(sort -u "$LAB_DIR/logins.log" | wc -l)" -ge 2 ]

echo "$SECONDS s: tmux"
log_in
home=$(current_host)
enter 'tmux new-session -d "echo my thesis; exec sleep 3600"' "$home"
log_out

log_in
while [ "$(current_host)" = "$home" ]; do
    log_out
    log_in
done
eventually lists_open_sessions "$home" "$(current_host)"
screen

as_sam tmux send-keys "clear; $(student_line attach | sed "s/node2/$home/")" Enter
# This account has never connected from one desktop to another.
eventually shows 'continue connecting'
as_sam tmux send-keys yes Enter
eventually shows '^my thesis'
