"""allocate.py PROCESSES SHARED_MIB PRIVATE_MIB: holds memory until the file `free` exists, and runs until `finish` does.

The private memory is not taken while the file `pause` exists. Each fork then adds 4 MiB, so that the total shows
whether it was measured after the forks.
"""

import os
import sys
import time
from pathlib import Path


def wait_for(name: str) -> None:
    while not Path(name).exists():
        time.sleep(0.2)


processes, shared_mib, private_mib = map(int, sys.argv[1:])
memory = [b"s" * (shared_mib << 20)]
is_parent = True
for _ in range(processes - 1):
    if os.fork() == 0:
        is_parent = False
        break
    if Path("pause").exists():
        memory.append(b"f" * (4 << 20))
while Path("pause").exists():
    time.sleep(0.2)
memory.append(b"p" * (private_mib << 20))

wait_for("free")
memory.clear()
wait_for("finish")

# A child that outlived the command would cause a warning in the job's log.
if is_parent:
    for _ in range(processes - 1):
        os.wait()
