"""A Dask cluster on the idle hosts of a lab.

    from peermonlib.dask import LabCluster

    with LabCluster(3, where="mem > 8G") as cluster, cluster.get_client() as client:
        print(client.submit(sum, [1, 2]).result())

The scheduler runs in this process. ``peermon workers`` decides where the workers run and for how long.
"""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import json
import logging
import operator
import os
import sys
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from subprocess import PIPE
from typing import Any, NoReturn

from . import PeermonError, PeermonLib

try:
    import dask.config
    import dask.utils
    from distributed import Client, Scheduler, SpecCluster
    from distributed.comm.addressing import unparse_host_port
    from distributed.core import Status
    from distributed.utils import NoOpAwaitable, format_dashboard_link

    from . import _dask_tls, _dask_worker
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"peermonlib.dask needs {error.name}; run: pip install distributed cryptography", name=error.name
    ) from error

__all__ = ["LabCluster"]

logger = logging.getLogger(__name__)

#: How much of the end of stderr an exception quotes: enough for a traceback.
_STDERR_CHARACTERS = 2000


class LabCluster(SpecCluster):
    """Keeps one Dask worker on each of the best ``n_workers`` hosts, connected by TLS.

    The constructor returns once the first worker has connected. The hosts need the current directory and this Python
    environment at the same paths. Workers can import the same modules as this process, such as those beside the script.

    :param where: A host filter, such as ``"mem > 8G"``.
    :param gpu: The GPUs to reserve for each worker, such as ``1`` or ``"2x24G"``.
    :param env: Environment variables for the workers.
    :param worker_options: JSON-serialisable arguments of ``distributed.Nanny``, such as ``nthreads`` or ``memory_limit``.
    :param grace: Seconds that a withdrawn worker has to hand over its results.
    :param timeout: Seconds to wait for the first worker before raising ``TimeoutError``. By default there is no limit.
    :param python: The workers' interpreter.
    :param host: The scheduler's IP address. By default, the one that the local daemon advertises.
    :param scheduler_port: The scheduler's port. By default, any free port.
    :param dashboard_port: The dashboard's port on 127.0.0.1. By default, any free port.
    :param peermon: Selects another daemon or executable.
    :param ssh_options: Values for ``ssh -o``, such as ``["Port=2222"]``.
    :param silence_logs: The lowest level of Dask's log messages to show.
    :param options: Other long options of ``peermon workers``, with underscores. A list repeats the option.
    :raises PeermonError: If the options are invalid, no daemon answers, or the workers keep failing.
    """

    _supports_scaling = True
    status: Status

    def __init__(
        self,
        n_workers: int = 1,
        *,
        where: str | None = None,
        gpu: int | str | None = None,
        env: Mapping[str, str] | None = None,
        worker_options: Mapping[str, Any] | None = None,
        grace: int = 30,
        timeout: float | None = None,
        python: str = sys.executable,
        host: str | None = None,
        scheduler_port: int = 0,
        dashboard_port: int = 0,
        peermon: PeermonLib | None = None,
        ssh_options: Sequence[str] = (),
        silence_logs: int = logging.WARNING,
        name: str | None = None,
        asynchronous: bool = False,
        **options: str | float | list[str] | None,
    ) -> None:
        self._target = _count(n_workers)
        self._timeout = timeout
        self._process: asyncio.subprocess.Process | None = None
        self._monitor: asyncio.Task[None] | None = None
        self._failure: PeermonError | None = None
        self._stopping = False
        self._stderr = ""

        peermon = peermon or PeermonLib()
        # This also reports a missing daemon or executable before anything has started.
        advertised = peermon.status()["address"]
        certificate, key = _dask_tls.generate()
        security = _dask_tls.security(certificate, key)
        variables = {
            "PYTHONUNBUFFERED": "1",
            **_inherited("PYTHONPATH"),
            **(env or {}),
            _dask_worker.SETTINGS: _dask_worker.encode(
                certificate, key, {"silence_logs": silence_logs, **(worker_options or {})}
            ),
            _dask_worker.MODULE_PATH: json.dumps(_module_path(python, env or {})),
            "DASK_INTERNAL_INHERIT_CONFIG": dask.config.serialize(dask.config.global_config),
        }
        # `--env NAME` looks for this prefix first. It keeps a worker's PATH or HOME from affecting the local ssh.
        self._environment = {f"PEERMON_JOB_ENV_{name}": str(value) for name, value in variables.items()}
        flags = _flags(where=where, gpu=gpu, grace=grace, retire=_dask_worker.RETIRE, env=list(variables), **options)
        self._arguments = [peermon._command, "workers", "--json", "--control", *peermon._daemon, *flags]
        if isinstance(ssh_options, str):
            ssh_options = [ssh_options]
        self._arguments += [f"-o{option}" for option in ssh_options]
        self._worker_command = [python, "-m", _dask_worker.__name__]

        scheduler_options = {
            "host": unparse_host_port(host or advertised),
            "port": scheduler_port,
            "protocol": "tls",
            "security": security,
            "dashboard_address": f"127.0.0.1:{dashboard_port}",
        }
        try:
            super().__init__(
                scheduler={"cls": Scheduler, "options": scheduler_options},
                security=security,
                silence_logs=silence_logs,
                name=name,
                asynchronous=asynchronous,
            )
        except BaseException:
            # After an error or Ctrl-C, the caller has no object to close.
            if hasattr(self, "status"):
                self.close()
            raise

    def scale(self, n: int = 0, memory: None = None, cores: None = None) -> Awaitable[None] | None:
        """Sets the number of workers and returns at once. Surplus workers hand over their results first."""
        if memory is not None or cores is not None:
            raise ValueError("hosts differ in size, so LabCluster scales only by the number of workers")
        # SpecCluster calls scale(0) while it closes.
        if _count(n) > 0:
            self._check_open()
        self._target = _count(n)
        self.loop.add_callback(self._send_target)
        return NoOpAwaitable() if self.asynchronous else None

    scale_up = scale

    def adapt(self, *args: Any, **kwargs: Any) -> NoReturn:
        """Not supported, because Dask and peermon would both choose which workers to stop."""
        raise NotImplementedError("LabCluster does not scale adaptively; use scale(n)")

    @property
    def dashboard_link(self) -> str:
        """The dashboard's URL, which works only on this host."""
        return format_dashboard_link("127.0.0.1", self.scheduler.http_server.port) if self.scheduler else ""

    async def _start(self) -> None:
        await super()._start()
        try:
            self._process = await asyncio.create_subprocess_exec(
                *self._arguments,
                f"-n{self._target}",
                "--",
                *self._worker_command,
                self.scheduler_address,
                env={**os.environ, **self._environment},
                stdin=PIPE,
                stdout=PIPE,
                stderr=PIPE,
                # Interrupting a notebook cell must not stop the workers. They stop when stdin closes.
                start_new_session=True,
            )
            self._monitor = asyncio.create_task(self._supervise(self._process))
            await self._wait_for_workers(min(self._target, 1), self._timeout)
        except BaseException:
            await self._close()
            raise

    async def _wait_for_workers(self, n_workers: int = 0, timeout: float | str | None = None) -> None:
        """Unlike Dask's implementation, fails as soon as no more workers can arrive."""
        clock = asyncio.get_running_loop().time
        seconds = dask.utils.parse_timedelta(timeout)
        started = clock()
        while (running := min(len(self.scheduler.running), len(self.scheduler_info["workers"]))) < n_workers:
            self._check_open()
            if seconds is not None and clock() - started > seconds:
                raise TimeoutError(f"only {running} of {n_workers} workers connected within {seconds} s")
            await asyncio.sleep(0.05)

    async def _close(self) -> None:
        self._stopping = True
        # Open clients would try to reconnect, and the scheduler would warn about the loss of their results.
        for client in list(Client._instances):
            if client.status == "running" and client.cluster is self and client.loop is self.loop:
                await client.close()
        if self._process and self._monitor:
            with contextlib.suppress(ProcessLookupError):
                self._process.terminate()
            await asyncio.wait([self._monitor])
        # SpecCluster would keep trying to connect to a scheduler that has closed after a failure.
        if self.scheduler_comm and self.scheduler.status == Status.closed:
            await self.scheduler_comm.close_rpc()
        await super()._close()

    def _check_open(self) -> None:
        if self._failure:
            raise self._failure
        if self._stopping:
            raise RuntimeError("the cluster is closed")

    def _send_target(self) -> None:
        if self._process and self._process.stdin and not self._stopping:
            self._process.stdin.write(f"scale {self._target}\n".encode())

    async def _supervise(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdout and process.stderr
        await asyncio.gather(self._handle_events(process.stdout), self._relay_output(process.stderr))
        code = await process.wait()
        if not self._stopping:
            self._stopping = True
            self._failure = PeermonError(f"peermon workers exited with {code}:\n{self._stderr.strip()}", exit_code=code)
            logger.error("closing the scheduler because peermon workers exited with %s", code)
            # Without this, clients would wait forever for their results.
            await self.scheduler.close()

    async def _handle_events(self, stream: asyncio.StreamReader) -> None:
        async for line in stream:
            event = json.loads(line)
            logger.info("worker %s: %s %s", event["worker"], event["event"], event.get("reason", ""))
            address = self.scheduler.aliases.get(event["worker"])
            if address and event["event"] in ("lost", "left") and not self._stopping:
                # Dask itself notices a power loss only when TCP times out.
                connection = self.scheduler.stream_comms.get(address)
                await self.scheduler.remove_worker(address, stimulus_id=f"peermon-{event['event']}-{event['worker']}")
                if connection is not None:
                    connection.abort()

    async def _relay_output(self, stream: asyncio.StreamReader) -> None:
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        while chunk := await stream.read(1 << 16):
            text = decoder.decode(chunk)
            self._stderr = (self._stderr + text)[-_STDERR_CHARACTERS:]
            # Keep reading even if stderr is closed, or the workers would block.
            with contextlib.suppress(OSError, ValueError):
                print(text, end="", file=sys.stderr, flush=True)


def _count(workers: int) -> int:
    count = operator.index(workers)
    if count < 0:
        raise ValueError(f"invalid number of workers: {count}")
    return count


def _inherited(name: str) -> dict[str, str]:
    return {name: os.environ[name]} if name in os.environ else {}


def _module_path(python: str, env: Mapping[str, str]) -> list[str]:
    """Like ``multiprocessing``, passes on ``sys.path``; only the script's directory if the workers have their own."""
    has_own_path = python != sys.executable or "PYTHONPATH" in env
    return [os.path.abspath(entry) for entry in (sys.path[:1] if has_own_path else sys.path)]


def _flags(**options: str | float | list[str] | None) -> Iterator[str]:
    for name, values in options.items():
        flag = "--" + name.replace("_", "-")
        for value in values if isinstance(values, (list, tuple)) else [values]:
            if value is True:
                yield flag
            elif value is not None and value is not False:
                yield f"{flag}={value}"
