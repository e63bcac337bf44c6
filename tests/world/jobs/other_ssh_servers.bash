# shellcheck shell=bash
# An agent that Dropbear or Tailscale SSH forwards ends with the login, as one that OpenSSH forwards does.
start_lab 1
eval "$(ssh-agent)"
ssh-add -q
mv ~/.ssh/id_ed25519 /tmp/key

install -m 600 ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys
chmod go-w ~
dropbearkey -t ed25519 -f /tmp/dropbear_key | sed -n 's/^ssh-/* &/p' >>~/.ssh/known_hosts
/usr/sbin/dropbear -F -E -s -r /tmp/dropbear_key -P /tmp/dropbear.pid -p "$NET.3:2222" 2>"$LAB_DIR/dropbear.log" &
eventually ssh -p 2222 node3 true
exits 0 'node3 need your forwarded ssh agent' ssh -A -p 2222 node3 /mnt/peermon ssh-config prepare --port 1

# This agent stands in for Tailscale's relay, behind the link that users of tmux keep.
mkdir /tmp/auth-agent123
eval "$(ssh-agent -a /tmp/auth-agent123/listener.sock)"
ssh-add -q /tmp/key
ln -s "$SSH_AUTH_SOCK" /tmp/agent
SSH_AUTH_SOCK=/tmp/agent exits 0 'node3 need your forwarded ssh agent' peermon ssh-config prepare
