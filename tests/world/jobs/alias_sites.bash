# shellcheck shell=bash
# The installed alias under the ssh configurations of several sites.
start_lab 0
echo "$NET.3 node3.lab.test node3.lab.test." >>/etc/hosts

# check_site CONFIG_LINE...: starts without known hosts.
check_site() {
    echo "$*" >>"$LAB_DIR/sites.log"
    printf '%s\n' 'BatchMode yes' "$@" >~/.ssh/config
    : >~/.ssh/known_hosts
    peermon ssh-config prepare --yes
    same "$(smarterSSH -- printenv HOST_NUMBER)" 3

    peermon ssh-config install --no-sticky --no-probe
    same "$(ssh -l root -- lab printenv HOST_NUMBER 2>&1)" 3
    peermon ssh-config install --no-sticky
    same "$(ssh root@lab printenv HOST_NUMBER 2>&1)" 3
}

# Earlier releases recorded the key under the host's plain name.
check_earlier_key() {
    echo "node3 $(host_key 3)" >~/.ssh/known_hosts
    ssh lab true
}

check_site 'CanonicalizeHostname yes' 'CanonicalDomains lab.test'
check_earlier_key
check_site 'Host node*' 'HostName %h.lab.test'
check_earlier_key
check_site 'Host node*' 'HostKeyAlias cluster'
check_site 'Host node*' 'UserKnownHostsFile "~/.ssh/lab hosts"'
check_site 'Host node*' 'ProxyCommand none' 'Host *' 'ProxyCommand false'

start_sshd 3 -p 2222
check_site 'Port 2222'
check_earlier_key
check_site 'Match host node*' 'Port 2222'
check_site 'Host node*' "ProxyCommand /usr/sbin/sshd -i -f $LAB_DIR/3/sshd_config"
check_site 'Host node*' 'ProxyJump gate' 'Host gate' "HostName $NET.3" 'StrictHostKeyChecking no' 'Host *' 'Port 2222'
mv ~/.ssh/id_ed25519 ~/.ssh/'lab key'
check_site 'Host node*' 'Port 2222' 'IdentityFile "~/.ssh/lab key"' 'User root' 'Host *' 'User nobody'
ssh lab true

# The alias keeps its own settings, and is never its own proxy.
printf '%s\n' 'Host node*' 'User ada' 'Port 2222' 'ProxyJump lab' 'Host lab' 'User bob' >~/.ssh/config
peermon ssh-config install
same "$(ssh -G lab | grep -E '^(user|port|proxyjump) ' | xargs)" 'user bob port 2222'
