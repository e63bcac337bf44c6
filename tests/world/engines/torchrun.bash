# shellcheck shell=bash
# torchrun needs no options, although each host resolves its own name to 127.0.1.1. The GPUs are stand-ins, so it uses gloo.
# PyTorch looks up the names of its peers, and this lab has no name server.
echo 'hosts: files' >/tmp/nsswitch.conf
mount --bind /tmp/nsswitch.conf /etc/nsswitch.conf
start_network 2 2
same "$(on 3 hostname -i)" 127.0.1.1
cat >train.py <<'END'
import os, pathlib, socket, torch, torch.distributed as dist
dist.init_process_group("gloo")
value = torch.tensor([dist.get_rank() + 1])
dist.all_reduce(value)
gpus = os.environ["ROCR_VISIBLE_DEVICES"] or "none"
pathlib.Path(f"result.{dist.get_rank()}").write_text(f"{socket.gethostname()} {gpus} {value.item()}\n")
dist.barrier()
dist.destroy_process_group()
END
timeout 200 peermon run -n 2 --gpu 2 -- torchrun train.py
same "$(sort result.*)" "$(printf 'node%s 0,1 10\n' 3 3 4 4)"
eventually free_gpus 4
rm result.*
timeout 200 peermon run -n 2 -- torchrun train.py
same "$(sort result.*)" "$(printf 'node%s none 3\n' 3 4)"
rm result.*
timeout 200 peermon run -n 1 --gpu 2 --exclude node4 -- torchrun train.py
same "$(sort result.*)" "$(printf 'node3 0,1 3\n%.0s' 1 2)"
# Two jobs run on one host at the same time, each with the port that it was given.
cat >meet <<'END'
touch "started.$1"
until [ -e started.1 ] && [ -e started.2 ]; do sleep 0.1; done
[ "$MASTER_PORT" = "$PET_MASTER_PORT" ]
END
timeout 200 peermon run --gpu 1 --exclude node4 -- torchrun --master-addr 127.0.0.1 --no-python sh meet 1 &
timeout 200 peermon run --gpu 1 --exclude node4 -- torchrun --no-python sh meet 2
wait $!
