"""Prints the interfaces of the submitit and Hydra plugins, one item per line. Stubs replace both libraries."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any, Generic, TypeVar
from unittest.mock import MagicMock

from dask_api import describe, parameters

#: A value for each of the executor's parameters.
EXAMPLES = {
    "name": "train",
    "gpus_per_node": 2,
    "cpus_per_task": 4,
    "mem_gb": 1.5,
    "timeout_min": 90,
    "nodes": 1,
    "tasks_per_node": 1,
    "stderr_to_stdout": True,
    "gpu": "2x24G",
    "where": "mem > 8G",
    "options": ["--grace=1m"],
}

STUBBED_MODULES = """submitit submitit.core omegaconf hydra hydra.core hydra.core.config_store hydra.core.singleton
    hydra.core.utils hydra.plugins hydra.plugins.launcher hydra.types"""

R = TypeVar("R")


class Base(Generic[R]):
    """Stands in for the libraries' base classes."""

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        self.parameters: dict[str, Any] = {}


def install_stubs() -> MagicMock:
    stub = MagicMock(__path__=[], __spec__=None, __version__="1.3.2", Launcher=Base)
    stub.core = MagicMock(R=R, InfoWatcher=Base, Job=Base, PicklingExecutor=Base)
    stub.job_environment.JobEnvironment = Base
    stub.plugins.get_job_environments.return_value = ["peermon"]
    sys.modules.update(dict.fromkeys(STUBBED_MODULES.split(), stub))
    return stub


def describe_entry_points(module: ModuleType) -> Iterator[str]:
    project = Path(str(module.__file__)).parent.with_name("pyproject.toml").read_text()
    table = project.split("[project.entry-points.submitit]\n")[1].split("\n\n")[0]
    for line in table.splitlines():
        yield f"entry point {line}"


def describe_executor(module: ModuleType) -> Iterator[str]:
    for name in sorted(module.PeermonExecutor._valid_parameters()):
        yield f"AutoExecutor parameter peermon_{name}"

    default_command = module.PeermonExecutor("logs")._make_submission_command(Path("log"))
    for name, value in EXAMPLES.items():
        executor = module.PeermonExecutor("logs")
        executor._internal_update_parameters(**{name: value})
        command = executor._make_submission_command(Path("log"))
        yield f"parameter {name}={value!r} adds {[word for word in command if word not in default_command]}"


def describe_states(module: ModuleType) -> Iterator[str]:
    watcher = module.PeermonJob.watcher
    for state in ("waiting", "stalled", "running", "done", "failed", "cancelled", "timeout", "lost"):
        watcher.get_info = MagicMock(return_value={"state": state})
        yield f"state {state} is {watcher.get_state('id')}"


def describe_launcher(stub: MagicMock) -> Iterator[str]:
    module = importlib.import_module("hydra_plugins.peermon_launcher")
    yield from parameters("PeermonLauncher.__init__", module.PeermonLauncher.__init__)

    stored = stub.ConfigStore.instance().store.call_args.kwargs
    for key, default in stored["node"].items():
        yield f"{stored['group']}={stored['name']} {key}={default!r}"


def describe_plugins() -> Iterator[str]:
    stub = install_stubs()
    module = importlib.import_module("peermonlib.submitit")
    yield from describe(module)
    yield from describe_entry_points(module)
    yield from describe_executor(module)
    yield from describe_states(module)
    yield from describe_launcher(stub)


if __name__ == "__main__":
    print(*describe_plugins(), sep="\n")
