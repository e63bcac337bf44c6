"""Reads what the kernel counts for processes, without waking them."""

import os
import re
import time
from contextlib import suppress
from pathlib import Path

from network import Host
from programs import output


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


def memory_mib(pids: list[int]) -> tuple[float, float]:
    """Returns the total private and resident memory."""
    text = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    private, resident = (
        sum(map(int, re.findall(rf"\n{field}: +(\d+) kB", text))) / 1024 for field in (r"Private_\w+", "Rss")
    )
    return private, resident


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
