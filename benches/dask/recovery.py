"""One trial of `experiment`: 60 tasks of 0.1 s on three hosts with two threads each. Both clusters use default timeouts."""

import os
import subprocess
import sys
import time

from distributed import SpecCluster, SSHCluster, wait
from peermonlib.dask import LabCluster

TASKS = 60


def square(number: int) -> int:
    time.sleep(0.1)
    return number * number


def start(kind: str) -> SpecCluster:
    if kind == "LabCluster":
        return LabCluster(3, worker_options={"nthreads": 2})
    # The first host runs the scheduler.
    return SSHCluster(
        ["node3", "node3", "node4", "node5"],
        scheduler_options={"host": "10.77.0.3", "dashboard_address": "127.0.0.1:0"},
        worker_options={"nthreads": 2, "dashboard_address": "127.0.0.1:0"},
        remote_python=f"PYTHONPATH=/tmp {sys.executable}",
    )


def main(kind: str) -> None:
    started = time.monotonic()
    client = start(kind).get_client()
    client.wait_for_workers(3)
    startup = time.monotonic() - started
    futures = client.map(square, range(TASKS))
    wait(futures, return_when="FIRST_COMPLETED")
    failed = time.monotonic()
    subprocess.run(["bash", "-c", "power_off 5"], check=True)
    assert not all(future.done() for future in futures)
    assert client.gather(futures) == [number**2 for number in range(TASKS)]
    recovery = time.monotonic() - failed
    print(f"{kind}: started in {startup:.1f} s, finished {recovery:.1f} s after the power loss", flush=True)
    # The cluster is killed when the namespaces are removed.
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1])
