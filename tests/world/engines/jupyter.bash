# shellcheck shell=bash
# Runs the documented Jupyter recipe on a login host, and reaches the server from there and from a laptop (host 2).
start_network 1
mkdir -p ~/.jupyter
printf '%s\n' 'c.ServerApp.allow_root = True' 'c.IdentityProvider.token = "secret"' >~/.jupyter/jupyter_server_config.py
answers() { on "$1" curl --silent --fail --noproxy '*' 'http://localhost:8888/api/contents?token=secret' | grep -q collisions; }
set -m
bash /tmp/example 2>/tmp/lab/jupyter.log </dev/null &
recipe=$!
eventually answers 1
reserved

add_sshd 1 'AuthorizedKeysFile .ssh/id_ed25519.pub'
echo "* $(host_key 1)" >>~/.ssh/known_hosts
on 2 ssh -N -L 8888:localhost:8888 "$NET.1" &
eventually answers 2

kill -INT -- -$recipe
wait $recipe || true
available
exits 1 '' answers 1
