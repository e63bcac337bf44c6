# shellcheck shell=bash
# Runs the documented Snakefile and command. One training run fails at first, so Snakemake must repeat it.
start_network 1 1
cp /tmp/Snakefile .
cat >train.py <<'END'
import os, pathlib, socket, sys
seed, first_attempt = sys.argv[-1], pathlib.Path("failed-once")
if seed == "2" and not first_attempt.exists():
    first_attempt.touch()
    sys.exit(1)
print(seed, socket.gethostname(), os.environ["PEERMON_GPUS"])
END
cat >report.py <<'END'
import fileinput, os, socket
print(*fileinput.input(), "report ", socket.gethostname(), " ", os.getenv("PEERMON_GPUS", "none"), sep="")
END
timeout 400 bash -e /tmp/example
test -e failed-once
same "$(sed 's/node[34]/remote/' report.txt)" $'1 remote 0\n2 remote 0\nreport remote none'
eventually free_gpus 2
