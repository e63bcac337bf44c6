"""A submitit executor that runs each function as a detached peermon job.

    executor = submitit.AutoExecutor("logs", cluster="peermon")
    executor.update_parameters(gpus_per_node=1, timeout_min=60)
    print(executor.submit(pow, 2, 10).result())

The hosts need the folder, the current directory and this Python environment at the same paths.
"""

from __future__ import annotations

import functools
import json
import math
import os
import shlex
import sys
import time
import uuid
import warnings
from collections.abc import Iterator, Sequence
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, ClassVar

from . import PeermonError, PeermonLib

try:
    from submitit.core import core, job_environment, plugins, utils
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"peermonlib.submitit needs {error.name}; run: pip install submitit", name=error.name
    ) from error

__all__ = ["PeermonExecutor", "PeermonJob", "PeermonJobEnvironment"]

#: submitit and its users expect Slurm's names.
_STATES = {
    "waiting": "PENDING",
    "stalled": "PENDING",
    "running": "RUNNING",
    "done": "COMPLETED",
    "failed": "FAILED",
    "cancelled": "CANCELLED",
    "timeout": "TIMEOUT",
    "lost": "NODE_FAIL",
}

#: The parameters that AutoExecutor passes to every executor.
_AMOUNTS = {"timeout_min", "mem_gb", "cpus_per_task", "gpus_per_node"}
_TASK_COUNTS = {"nodes", "tasks_per_node"}
_COMMON_PARAMETERS = _AMOUNTS | _TASK_COUNTS | {"name", "stderr_to_stdout"}

#: The limit of ``peermon run --name``.
_NAME_BYTES_MAX = 48

#: Inside a job, the id of its first attempt.
_FIRST_ID_VARIABLE = "SUBMITIT_PEERMON_FIRST_ID"


def _function_name(function: object) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    return getattr(function, "__name__", type(function).__name__)


def _fit_name(name: str) -> str:
    """Omits the middle of a long name, because the names of a sweep usually differ at the end."""
    encoded = "".join(char if char.isprintable() else " " for char in name).strip().encode()
    if len(encoded) > _NAME_BYTES_MAX:
        kept = (_NAME_BYTES_MAX - len("...")) // 2
        encoded = encoded[:kept] + b"..." + encoded[-kept:]
    return encoded.decode(errors="ignore")


def _peermon(*arguments: str) -> CompletedProcess[str]:
    library = PeermonLib()
    with library._run([library._command, *arguments]) as process:
        stdout, stderr = process.communicate()
    return CompletedProcess(arguments, process.returncode, stdout.strip(), stderr.strip())


def _cancel(jobs: Sequence[core.Job], check: bool) -> None:
    """Uses one command, so that no waiting job starts in the place of a cancelled one."""
    result = _peermon("cancel", *(job.get_info("cache").get("id", job.job_id) for job in jobs))
    if result.returncode and check:
        raise PeermonError(result.stderr, exit_code=result.returncode)
    if result.returncode:
        warnings.warn(result.stderr, stacklevel=2)


class _Watcher(core.InfoWatcher):
    """Caches the states of all jobs."""

    def update(self) -> None:
        # With ids, the command would log in to the host of each running job.
        result = _peermon("jobs", "--json")
        self._num_calls += 1
        self._last_status_check = time.time()
        for line in result.stderr.splitlines():
            warnings.warn(line, stacklevel=1)
        # If the daemon is down, the command fails but still lists detached jobs.
        for job in json.loads(result.stdout)["jobs"] if result.stdout else []:
            self._info_dict[job["id"]] = job
            if job["state"] == "stalled" and job["id"] in self._registered:
                warnings.warn(f"peermon job {job['id']} is stalled: {job['reason']}", stacklevel=1)

    def get_info(self, job_id: str, mode: str = "standard") -> dict[str, Any]:
        """Describes the job's latest attempt."""
        info = super().get_info(job_id, mode)
        while info.get("rerun_as") in self._info_dict:
            info = self._info_dict[info["rerun_as"]]
        return info

    def get_state(self, job_id: str, mode: str = "standard") -> str:
        return _STATES.get(self.get_info(job_id, mode).get("state", ""), "UNKNOWN")


class PeermonJob(core.Job[core.R]):
    """A detached job. ``get_info()`` returns its entry in ``peermon jobs --json``."""

    watcher = _Watcher(delay_s=10)

    def cancel(self, check: bool = True) -> None:
        _cancel([self], check)

    def _get_outcome_and_result(self) -> tuple[str, Any]:
        if self.watcher.get_state(self.job_id, "cache") in ("CANCELLED", "TIMEOUT"):
            # There is no result that NFS could be slow to show.
            self._results_timeout_s = 0
        try:
            return super()._get_outcome_and_result()
        except utils.UncompletedJobError as error:
            info = self.get_info("cache")
            reason = f" ({info['reason']})" if info.get("reason") else ""
            raise utils.UncompletedJobError(f"peermon job {self.job_id}: {info.get('state')}{reason}\n{error}") from None


class PeermonJobEnvironment(job_environment.JobEnvironment):
    """What ``submitit.JobEnvironment()`` returns inside a job, which always has one task."""

    _env: ClassVar[dict[str, str]] = {"job_id": "PEERMON_JOB_ID"}
    num_tasks = num_nodes = 1
    node = global_rank = local_rank = 0

    @property
    def job_id(self) -> str:
        return os.environ.get(_FIRST_ID_VARIABLE) or super().job_id

    def _handle_signals(self, paths: utils.JobPaths, submission: utils.DelayedSubmission) -> None:
        """Keeps the default handlers. submitit would ignore TERM, with which peermon stops a job."""


class PeermonExecutor(core.PicklingExecutor):
    """Takes submitit's common parameters and these, which have the prefix ``peermon_`` in an ``AutoExecutor``:

    :param gpu: A GPU request such as ``"2x24G"``, in place of ``gpus_per_node``.
    :param where: A host filter, such as ``"mem > 8G"``.
    :param options: Other arguments of ``peermon run``, such as ``["--grace", "1m"]``.
    """

    job_class = PeermonJob

    def __init__(self, folder: str | Path) -> None:
        if "peermon" not in plugins.get_job_environments():
            raise PeermonError("submitit cannot find its peermon plugin", "install peermonlib with pip")
        if "%a" in str(folder):
            raise ValueError("peermon has no job arrays; use %j instead of %a in the folder")
        super().__init__(folder, max_num_timeout=0)
        self._throttling = 0
        self._default_names: Iterator[str] = iter([])

    @classmethod
    def affinity(cls) -> int:
        """AutoExecutor uses this executor only on request."""
        return 0

    @classmethod
    def _valid_parameters(cls) -> set[str]:
        # Never add a name that Slurm's executor has, such as "exclude". AutoExecutor would pass an unprefixed parameter
        # of that name to this plugin instead of Slurm.
        return {"gpu", "where", "options"}

    def _internal_update_parameters(self, **parameters: Any) -> None:
        known = _COMMON_PARAMETERS | self._valid_parameters()
        for name, value in parameters.items():
            if name not in known:
                raise ValueError(f"peermon has no parameter {name!r}; it has {', '.join(sorted(known))}")
            if value is None:
                continue
            if name in _TASK_COUNTS and value != 1:
                raise ValueError(f"{name}={value}: peermon runs one task per job; for more, use peermon run and torchrun")
            if name in _AMOUNTS and not (isinstance(value, (int, float)) and value >= 0):
                raise ValueError(f"{name}={value!r}: expected a number that is not negative")
            if name == "options" and (isinstance(value, str) or not isinstance(value, Sequence)):
                raise ValueError(f"options={value!r}: expected a list of arguments for peermon run")
        self.parameters.update(parameters)
        if self.parameters.get("gpu") and self.parameters.get("gpus_per_node") not in (None, 1):
            warnings.warn("gpu replaces gpus_per_node; give the number in it, as in 2x24G", stacklevel=3)

    def _internal_process_submissions(self, delayed_submissions: list[utils.DelayedSubmission]) -> list[core.Job]:
        if any(hasattr(submission.function, "checkpoint") for submission in delayed_submissions):
            warnings.warn("peermon neither calls checkpoint() nor requeues a job at its time limit", stacklevel=3)
        self._default_names = iter([_function_name(submission.function) for submission in delayed_submissions])
        return super()._internal_process_submissions(delayed_submissions)

    def _num_tasks(self) -> int:
        return 1

    @property
    def _submitit_command_str(self) -> str:
        return shlex.join([sys.executable, "-u", "-m", "peermonlib._submitit_job", str(self.folder)])

    def _make_submission_file_text(self, command: str, uid: str) -> str:
        streams = "merged" if self.parameters.get("stderr_to_stdout") else "separate"
        return f"{command} {shlex.quote(str(self._early_file(uid, 'id')))} {streams}"

    def _early_file(self, uid: str, extension: str) -> Path:
        """A file whose path must be known before the job has an id."""
        return utils.JobPaths.get_first_id_independent_folder(self.folder) / f"{uid}.{extension}"

    def _make_submission_command(self, log: Path) -> list[str]:
        get = self.parameters.get
        options = {
            "name": _fit_name(str(get("name") or next(self._default_names, ""))),
            "gpu": get("gpu") or get("gpus_per_node"),
            "cpus": get("cpus_per_task"),
            "memory": get("mem_gb") and f"{math.ceil(get('mem_gb') * 1024)}M",
            "time": get("timeout_min") and f"{math.ceil(get('timeout_min') * 60)}s",
            "where": get("where"),
            "log": str(log).replace("%", "%%"),
        }
        # The function may refer to modules beside the caller's script.
        search_path = os.pathsep.join(filter(None, [os.path.abspath(sys.path[0]), os.environ.get("PYTHONPATH")]))
        return [
            "run",
            "--detach",
            "--env=SUBMITIT_EXECUTOR=peermon",
            f"--env=PYTHONPATH={search_path}",
            *(f"--{name}={value}" for name, value in options.items() if value),
            *map(str, get("options") or []),
        ]

    @staticmethod
    def _get_job_id_from_submission_command(string: bytes | str) -> str:
        return os.fsdecode(string)

    def _submit_command(self, command: str) -> PeermonJob:
        """Uses no submission file, because submitit would rename it while the job starts."""
        uid = uuid.uuid4().hex
        log = self._early_file(uid, "log")
        words = shlex.split(self._make_submission_file_text(command, uid))
        result = _peermon(*self._make_submission_command(log), "--", *words)
        if result.returncode:
            raise utils.FailedSubmissionError(result.stderr)

        job = PeermonJob(self.folder, self._get_job_id_from_submission_command(result.stdout))
        self._early_file(uid, "id").write_text(job.job_id)
        job.paths.folder.mkdir(parents=True, exist_ok=True)
        job.paths.stdout.symlink_to(os.path.relpath(log, job.paths.folder))
        for line in result.stderr.splitlines():
            warnings.warn(line, stacklevel=1)
        return job
