# shellcheck shell=bash
# DeepSpeed's own parsers read the documented recipe's host file and arguments. Nothing is launched.
start_network 4 4
use_gpu 3 0 90
use_gpu 3 1 90
use_gpu 4 0 90
eventually free_gpus 5
ln -s /mnt/peermon /mnt/stand-ins/autoMPIgen
deepspeed() {
    DS_ACCELERATOR=cpu python - "$@" <<'END' | tail -n 1
from deepspeed.launcher import runner
args = runner.parse_args()
hosts = runner.parse_inclusion_exclusion(runner.fetch_hostfile(args.hostfile), args.include, args.exclude)
print(sorted(hosts.items()))
END
}
export -f deepspeed
same "$(bash -e /tmp/example)" "[('node3', [2, 3]), ('node4', [1, 2, 3])]"

# With --wait, the value names the GPUs that the hosts have reserved.
gpus=$(autoMPIgen -n 2 --gpu 1 --format deepspeed --print-include hosts --wait 60)
same "$(deepspeed --hostfile hosts --include "$gpus" train.py)" "[('node3', [2]), ('node4', [1])]"
