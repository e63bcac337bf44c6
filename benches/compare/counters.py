"""Reads what the kernel counts for processes, without waking them."""

import os
import re
import time
from array import array
from collections import defaultdict
from contextlib import suppress
from mmap import PAGESIZE
from pathlib import Path

from network import Host
from programs import output

# The fields of an entry in /proc/PID/pagemap.
PAGE_PRESENT = 1 << 63
PAGE_NUMBER_MASK = (1 << 55) - 1


def processes(hosts: list[Host]) -> list[int]:
    """Returns every process on these hosts, including the daemons' children."""
    namespaces = {os.readlink(host.path) for host in hosts}
    found = []
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(f"/proc/{name}/ns/net") in namespaces:
                found.append(int(name))
    return found


def cpu_seconds(pid: int) -> float:
    """Returns the user and system time of all threads, including those that have exited, and of reaped children."""
    # The clock of clock_getcpuclockid(3) counts nanoseconds. A daemon uses only a few of /proc's 10 ms ticks per run.
    own = time.clock_gettime(~pid << 3 | 2)
    cutime, cstime = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
    return own + (int(cutime) + int(cstime)) / os.sysconf("SC_CLK_TCK")


def resident_pages(pid: int) -> set[int]:
    """Returns the numbers of the physical pages that a process has mapped."""
    pages: set[int] = set()
    mappings = re.findall(r"^(\w+)-(\w+) .*?^Rss: +(\d+)", Path(f"/proc/{pid}/smaps").read_text(), re.MULTILINE | re.DOTALL)
    with open(f"/proc/{pid}/pagemap", "rb") as pagemap:
        for start, end, resident in mappings:
            if int(resident):
                first, count = int(start, 16) // PAGESIZE, (int(end, 16) - int(start, 16)) // PAGESIZE
                entries = array("Q", os.pread(pagemap.fileno(), 8 * count, 8 * first))
                pages.update(entry & PAGE_NUMBER_MASK for entry in entries if entry & PAGE_PRESENT)
    return pages


def memory_mib(pids: list[int]) -> tuple[float, float]:
    """Returns the total private and resident memory. A page that several processes of one host share counts once."""
    text = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    private = sum(map(int, re.findall(r"\nPrivate_\w+: +(\d+) kB", text))) / 1024
    pages_by_host: dict[str, set[int]] = defaultdict(set)
    for pid in pids:
        pages_by_host[os.readlink(f"/proc/{pid}/ns/net")] |= resident_pages(pid)
    return private, sum(map(len, pages_by_host.values())) * PAGESIZE / 2**20


def system_calls_per_second(pids: list[int], seconds: int) -> float:
    """Counts the calls of all threads. Unlike strace, a tracepoint does not stop them."""
    text = output(
        *("perf", "stat", "--log-fd=1", "--field-separator=;", "--event=raw_syscalls:sys_enter"),
        *("--pid", ",".join(map(str, pids)), "--", "sleep", str(seconds)),
    )
    counts = re.findall(r"^(\d+);", text, re.MULTILINE)
    if len(counts) != 1:
        raise OSError(f"unexpected output from perf: {text.strip()}")
    return int(counts[0]) / seconds


def idle_seconds() -> float:
    """Returns the idle time of the machine's average core."""
    return float(Path("/proc/uptime").read_text().split()[1]) / os.sysconf("SC_NPROCESSORS_ONLN")
