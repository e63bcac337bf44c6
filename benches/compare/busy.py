"""Makes every host look busy with one program, without using the CPU time that it seems to use.

The program is a sleeping process. Each host has its own copy of that process's CPU counter and of the machine's, mounted
over the real files. The rest of /proc is real, so a search for the heaviest programs also reads every other daemon.
"""

import os
import signal
import subprocess
import threading
import time
from pathlib import Path

from network import Host, Lan

# The program uses these shares of a core in turn, each for this many seconds.
LOW_CORES, HIGH_CORES = 0.3, 0.8
MEAN_CORES = (LOW_CORES + HIGH_CORES) / 2
STEP_SECONDS = 30

UPDATE_SECONDS = 0.5
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
CORES = os.sysconf("SC_NPROCESSORS_ONLN")


def used_seconds(elapsed: float) -> float:
    """Returns the CPU time that the program has used after running for this long."""
    cycles, rest = divmod(elapsed, 2 * STEP_SECONDS)
    low_seconds = cycles * STEP_SECONDS + min(rest, STEP_SECONDS)
    return LOW_CORES * low_seconds + HIGH_CORES * (elapsed - low_seconds)


def overwrite(path: Path, text: str) -> None:
    """Writes without truncating, so that a reader never finds the file empty. The counters never get shorter."""
    with path.open("r+") as file:
        file.write(text)


class Workload:
    """Advances the counters of these networks' hosts. Create it before their daemons start."""

    def __init__(self, lans: list[Lan]) -> None:
        # The program's command line stands in for /proc/meminfo, or all hosts would report each change of this machine's
        # memory. Unlike a copy, it is a kernel file, which a daemon keeps open.
        self.program = subprocess.Popen([Path("/proc/meminfo").read_text(), "infinity"], executable="sleep")
        self.program_fields = Path(f"/proc/{self.program.pid}/stat").read_text().split()
        self.machine_lines = Path("/proc/stat").read_text().partition("\n")[2]
        self.started = time.monotonic()

        # Real programs do not change in step, so each host of a network begins at another point of the cycle.
        self.head_starts: dict[Host, float] = {}
        for lan in lans:
            for index, host in enumerate(lan.hosts):
                self.head_starts[host] = 2 * STEP_SECONDS * index / len(lan.hosts)
                self.prepare(host)
        self.update()

        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def prepare(self, host: Host) -> None:
        process = f"/proc/{self.program.pid}"
        # gmond reads the files as an unprivileged user.
        for name in "program-stat", "machine-stat":
            host.write(name, "").chmod(0o644)
        script = (
            f"mount --bind program-stat {process}/stat && mount --bind machine-stat /proc/stat"
            f' && mount --bind {process}/cmdline /proc/meminfo && exec "$@"'
        )
        host.wrapper = ["unshare", "--mount", "sh", "-c", script, "sh"]

    def update(self) -> None:
        # Wake the program briefly, because a daemon does not read the counters of a process that has not run.
        self.program.send_signal(signal.SIGSTOP)
        self.program.send_signal(signal.SIGCONT)

        for host, head_start in self.head_starts.items():
            elapsed = time.monotonic() - self.started + head_start
            used = int(used_seconds(elapsed) * TICKS_PER_SECOND)
            idle = int(CORES * elapsed * TICKS_PER_SECOND) - used

            # The user time is field 14 in proc_pid_stat(5).
            fields = [*self.program_fields[:13], str(used), *self.program_fields[14:]]
            overwrite(host.directory / "program-stat", " ".join(fields) + "\n")
            overwrite(host.directory / "machine-stat", f"cpu  {used} 0 0 {idle} 0 0 0 0 0 0\n{self.machine_lines}")

    def run(self) -> None:
        while not self.stopped.wait(UPDATE_SECONDS):
            self.update()

    def stop(self) -> None:
        self.stopped.set()
        self.thread.join()
        self.program.kill()
        self.program.wait()
