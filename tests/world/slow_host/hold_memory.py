"""Holds memory for two minutes. Arguments: the pattern, which also names the process, and MiB."""

import mmap
import os
import sys
import time
from pathlib import Path

pattern, size = sys.argv[1], int(sys.argv[2]) << 20


def fill(flags=mmap.MAP_PRIVATE):
    memory = mmap.mmap(-1, size, flags)
    for offset in range(0, size, mmap.PAGESIZE):
        memory[offset] = 1
    return memory


def fork_workers(count):
    return any(os.fork() == 0 for _ in range(count))


Path("/proc/self/comm").write_text(pattern)
if pattern == "pool":
    held = fork_workers(3) and fill()
else:
    held = fill(mmap.MAP_SHARED if pattern == "shared" else mmap.MAP_PRIVATE)

if pattern == "loader":
    fork_workers(8)
elif pattern == "shared" and fork_workers(2):
    held.find(b"absent")
elif pattern == "trainer" and fork_workers(4):
    Path("/proc/self/comm").write_text("worker")
elif pattern == "orphans" and not fork_workers(3):
    sys.exit()
elif pattern == "freed" and not fork_workers(3):
    held.close()

os.write(1, b"ready\n")
time.sleep(120)
