# shellcheck shell=bash
# The file of host keys that docs/dns.md publishes, with a student's default ssh settings. /etc/hosts points the name at each host in turn.
NAME=peermon.cs.example.edu
STEPS=$(awk -v RS='```' 'NR % 2 == 0 && /ssh-keyscan/' '/mnt/the source/docs/dns.md' | tail -n +2)

point_name_at() { printf '%s\n' "$(grep node /etc/hosts)" "$NET.$1 $NAME peermon" >/etc/hosts; }

add_key_types() {
    local type
    for type in ecdsa rsa; do
        ssh-keygen -q -t $type -N '' -f "$LAB_DIR/$1/$type"
        echo "HostKey $LAB_DIR/$1/$type" >>"$LAB_DIR/$1/sshd_config"
    done
    start_sshd "$1"
}

# The administrator and the student take turns at using ~/.ssh/known_hosts.
publish_keys() {
    local status=0
    mv ~/.ssh/known_hosts student.keys
    cp admin.keys ~/.ssh/known_hosts
    bash -ec "$STEPS" || status=$?
    mv ~/.ssh/known_hosts admin.keys
    mv student.keys ~/.ssh/known_hosts
    return $status
}

append_keys() { cat lab_keys >>~/.ssh/known_hosts; }

# logins_work HOST...: twice, because the first login may delete keys.
logins_work() {
    local host
    for host in "$@" "$@"; do
        point_name_at "$host"
        same "$(ssh $NAME printenv HOST_NUMBER 2>&1)" "$host"
    done
}

start_lab 0 0 0
for host in 3 4 5; do add_key_types $host; done
# The administrator knows one host only by its ECDSA key.
echo "node4 $(cut -d' ' -f1,2 "$LAB_DIR/4/ecdsa.pub")" >admin.keys
publish_keys

: >~/.ssh/known_hosts
append_keys
logins_work 3 4 5
append_keys
logins_work 5 4 3

# The short name may be another machine.
exits 255 'Host key verification failed' ssh peermon true
exits 1 '' ssh-keygen -F peermon
exits 1 '' ssh-keygen -F peermon.

# The student logged in before there was a file, and has seen the alarm. Then an editor dropped the final newline.
: >~/.ssh/known_hosts
point_name_at 4
ssh -o StrictHostKeyChecking=accept-new $NAME true
point_name_at 3
exits 255 'IDENTIFICATION HAS CHANGED' ssh $NAME true
truncate -s -1 ~/.ssh/known_hosts
append_keys
logins_work 3 4 5

# A new host needs the current file.
add_host 6 0
sed -i '/^\*/d' ~/.ssh/known_hosts
eventually has_hosts 4
point_name_at 6
exits 255 'IDENTIFICATION HAS CHANGED' ssh $NAME true
stop_sshd 6
exits 5 'ssh-keyscan HOST' publish_keys
start_sshd 6
publish_keys
append_keys
logins_work 6 3 4 5

# So does a reinstalled one, whose old keys leave the file.
old_key=$(host_key 6)
rm "$LAB_DIR"/6/key*
add_sshd 6 "ListenAddress $NET.6" 'SetEnv HOST_NUMBER=6' 'AuthorizedKeysFile .ssh/id_ed25519.pub'
ssh-keygen -q -f admin.keys -R node6
publish_keys
omits "$old_key" cat lab_keys
append_keys
logins_work 6 3 4 5
