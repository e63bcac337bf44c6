"""The command that ``LabCluster`` runs on each host. Its argument is the scheduler's address."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import sys
from collections.abc import Mapping
from typing import Any

from distributed import Nanny
from distributed.comm.addressing import unparse_host_port

from . import _dask_tls

#: The variable that holds the output of ``encode``. Other users can read a process's arguments, but not its environment.
SETTINGS = "PEERMON_DASK_SETTINGS"

#: The variable that holds, as a JSON list, the directories to put first in the worker's ``sys.path``.
MODULE_PATH = "PEERMON_DASK_MODULE_PATH"

#: The value of ``--retire``. TERM cannot start the handover, because it also reaches the process that holds the results.
RETIRE = "kill -USR1 $PEERMON_WORKER_PID; while kill -0 $PEERMON_WORKER_PID 2>/dev/null; do sleep 0.2; done"

#: Arguments of ``Nanny`` on which encryption and the tracking of workers depend.
_RESERVED = {"name", "host", "interface", "protocol", "security", "dashboard_address", "listen_address"}

#: Time for a worker to exit by itself, and again before it is killed. Its running tasks have been reassigned by then.
_CLOSE_SECONDS = 2


def encode(certificate: str, key: str, options: Mapping[str, Any]) -> str:
    """Serialises a worker's credentials and its arguments for ``Nanny``."""
    if reserved := _RESERVED.intersection(options):
        raise ValueError(f"worker_options cannot set {', '.join(sorted(reserved))}")
    return json.dumps([certificate, key, dict(options)])


async def _retire(nanny: Nanny, requested: asyncio.Event) -> None:
    await requested.wait()
    nanny.close_gracefully()
    # The scheduler refuses while no other worker can take the results, as when the replacement is still starting.
    while not await nanny.scheduler.retire_workers(names=[nanny.name], close_workers=True):
        await asyncio.sleep(1)
        while set(await nanny.scheduler.ncores_running()) <= {nanny.worker_address}:
            await asyncio.sleep(0.5)
    await asyncio.sleep(_CLOSE_SECONDS)


async def _main(scheduler: str) -> None:
    certificate, key, options = json.loads(os.environ.pop(SETTINGS))
    # The process that Nanny starts inherits sys.path.
    sys.path[:] = dict.fromkeys([*json.loads(os.environ.pop(MODULE_PATH, "[]")), *sys.path])
    options.setdefault("death_timeout", 60)
    # Nanny restores the log level before its last message.
    logging.getLogger("distributed").setLevel(options["silence_logs"])
    if gpus := os.environ.get("PEERMON_GPUS"):
        options["resources"] = {"GPU": len(gpus.split(",")), **options.get("resources", {})}
    nanny = await Nanny(
        scheduler,
        name=os.environ["PEERMON_WORKER"],
        host=unparse_host_port(os.environ["PEERMON_WORKER_ADDRESS"]),
        protocol="tls",
        security=_dask_tls.security(certificate, key),
        dashboard_address="127.0.0.1:0",
        **options,
    )
    withdrawn, terminated = asyncio.Event(), asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, withdrawn.set)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.set)
    endings = [asyncio.create_task(end) for end in (_retire(nanny, withdrawn), terminated.wait(), nanny.finished())]
    await asyncio.wait(endings, return_when=asyncio.FIRST_COMPLETED)
    # Dask logs a traceback for each connection that the shutdown interrupts.
    logging.disable(logging.ERROR)
    await nanny.close(timeout=_CLOSE_SECONDS)


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1]))
