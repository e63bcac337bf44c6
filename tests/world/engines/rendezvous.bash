# shellcheck shell=bash
# The variables that PyTorch and NCCL read. peermon sets only those that the user and the host leave open.
start_network 0 0

interface() { peermon run -n 1 --exclude node4 "$@" -- sh -c 'printenv NCCL_SOCKET_IFNAME || echo unset'; }
same "$(peermon run -n 2 -- printenv NCCL_SOCKET_IFNAME | sort)" $'node3: =eth3\nnode4: =eth4'
same "$(NCCL_SOCKET_IFNAME=^docker interface)" ^docker
same "$(GLOO_SOCKET_IFNAME=ib0 interface)" '=eth3'
same "$(interface --env NCCL_SOCKET_IFNAME==ib0)" '=ib0'
same "$(interface --env NCCL_COMM_ID=10.77.0.3:5000)" unset
echo '#NCCL_SOCKET_IFNAME=ib0' >~/.nccl.conf
same "$(interface)" '=eth3'
echo NCCL_SOCKET_IFNAME=ib0 >>~/.nccl.conf
same "$(interface)" unset
mv ~/.nccl.conf other.conf
same "$(interface --env NCCL_CONF_FILE=other.conf)" unset

cat >listen.py <<'END'
import os, socket, sys, time
assert os.environ["MASTER_PORT"] == os.environ["PET_MASTER_PORT"]
server = socket.create_server(("", int(os.environ["MASTER_PORT"])))
open(sys.argv[1], "w").close()
while not (os.path.exists("first") and os.path.exists("second")):
    time.sleep(0.1)
END
timeout 100 peermon run --exclude node4 -- python3 listen.py first &
timeout 100 peermon run --exclude node4 --env MASTER_ADDR=localhost -- python3 listen.py second
wait $!

cat >ports <<'END'
echo "${MASTER_PORT-unset} ${PET_MASTER_PORT-unset}"
END
same "$(peermon run --env MASTER_PORT=99 -- sh ports)" '99 99'
same "$(peermon run --env MASTER_PORT=99 --env PET_MASTER_PORT=98 -- sh ports)" '99 98'
# Ranks that the user starts as separate jobs must still agree on PyTorch's default.
same "$(peermon run --env MASTER_ADDR=node3 -- sh ports)" 'unset unset'
same "$(peermon run -- sh ports --master-addr node3)" 'unset unset'
same "$(peermon run -- sh -c 'sh ports --master_addr=node3')" 'unset unset'
