"""``hydra/launcher=peermon`` runs each configuration of a sweep as a detached peermon job.

Every Hydra application imports this module, so it imports submitit, and the names that Hydra 1.0 lacks, only when a sweep
uses them.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import hydra
from hydra.core.config_store import ConfigStore
from hydra.core.singleton import Singleton
from hydra.core.utils import JobReturn, configure_log, filter_overrides, run_job, setup_globals
from hydra.plugins.launcher import Launcher
from omegaconf import DictConfig, open_dict

if TYPE_CHECKING:
    from hydra.types import HydraContext, TaskFunction

logger = logging.getLogger(__name__)

if tuple(map(int, hydra.__version__.split(".")[:2])) >= (1, 3):
    ConfigStore.instance().store(
        group="hydra/launcher",
        name="peermon",
        provider="peermonlib",
        node={
            "_target_": f"{__name__}.PeermonLauncher",
            "submitit_folder": "${hydra.sweep.dir}/.submitit/%j",
            "name": "${hydra.job.name}",
            "gpus_per_node": 1,
            "cpus_per_task": None,
            "mem_gb": None,
            "timeout_min": None,
            "nodes": 1,
            "tasks_per_node": 1,
            "stderr_to_stdout": True,
            "gpu": None,
            "where": None,
            "options": [],
        },
    )


class PeermonLauncher(Launcher):
    """Takes the parameters of ``peermonlib.submitit.PeermonExecutor``."""

    def __init__(self, submitit_folder: str, **parameters: Any) -> None:
        self._folder = submitit_folder
        self._parameters = parameters

    def setup(self, *, hydra_context: HydraContext, task_function: TaskFunction, config: DictConfig) -> None:
        self._context = hydra_context
        self._task = task_function
        self._config = config

    def launch(self, job_overrides: Sequence[Sequence[str]], initial_job_idx: int) -> list[JobReturn]:
        from peermonlib.submitit import PeermonExecutor, _cancel

        configure_log(self._config.hydra.hydra_logging, self._config.hydra.verbose)
        executor = PeermonExecutor(self._folder)
        executor.update_parameters(**self._parameters)
        Path(self._config.hydra.sweep.dir).mkdir(parents=True, exist_ok=True)
        logger.info("Submitting to peermon; output is in %s", self._config.hydra.sweep.dir)

        shared = _shared_overrides(job_overrides)
        jobs = []
        try:
            for number, overrides in enumerate(job_overrides, initial_job_idx):
                if self._parameters.get("name") == self._config.hydra.job.name:
                    distinct = [override for override in filter_overrides(overrides) if override not in shared]
                    executor.update_parameters(name=" ".join([self._config.hydra.job.name, *distinct]))
                jobs.append(executor.submit(self._run, number, list(overrides), Singleton.get_state()))
                logger.info("\t#%d is job %s: %s", number, jobs[-1].job_id, " ".join(filter_overrides(overrides)))
            return [_wait(job, overrides) for job, overrides in zip(jobs, job_overrides)]
        except KeyboardInterrupt:
            if jobs:
                logger.info("Cancelling the sweep's jobs")
                _cancel(jobs, check=False)
            raise

    def _run(self, number: int, overrides: list[str], singletons: Any) -> JobReturn:
        """Runs on the job's host."""
        from peermonlib.submitit import PeermonJobEnvironment

        Singleton.set_state(singletons)
        setup_globals()
        config = self._context.config_loader.load_sweep_config(self._config, overrides)
        with open_dict(config):
            config.hydra.job.id = PeermonJobEnvironment().job_id
            config.hydra.job.num = number
        result = run_job(self._task, config, "hydra.sweep.dir", "hydra.sweep.subdir", self._context)
        # Raises the task's exception here, where it has a traceback and makes the job fail.
        _ = result.return_value
        return result


def _shared_overrides(job_overrides: Sequence[Sequence[str]]) -> set[str]:
    """The overrides that do not tell several runs apart."""
    if len(job_overrides) < 2:
        return set()
    return set(job_overrides[0]).intersection(*job_overrides[1:])


def _wait(job: Any, overrides: Sequence[str]) -> JobReturn:
    """Returns a failure as a value, so that the sweeper gets the results of the other runs too."""
    from hydra.core.utils import JobStatus

    error = job.exception()
    if error is None:
        return job.result()
    overrides = filter_overrides(overrides)
    logger.error("Job %s (%s) did not succeed; see peermon jobs %s", job.job_id, " ".join(overrides), job.job_id)
    return JobReturn(overrides=overrides, status=JobStatus.FAILED, _return_value=error)
