"""Uses the submitit plugin in a lab whose only host, node3, has one GPU. The module `sibling` is beside this script."""

import os
import signal
import subprocess
import sys
import time
import unittest
from unittest import mock

import sibling
import submitit
from submitit.core.utils import (
    FailedJobError,
    FailedSubmissionError,
    UncompletedJobError,
)


def executor(**parameters):
    result = submitit.AutoExecutor("ada's logs/%j", cluster="peermon")
    result.update_parameters(**parameters)
    return result


def peermon(*arguments: str) -> str:
    return subprocess.run(["peermon", *arguments], stdout=subprocess.PIPE, text=True, check=False).stdout.strip()


def describe():
    print("to stdout")
    print("to stderr", file=sys.stderr)
    job = submitit.JobEnvironment()
    return job.job_id, job.hostname, os.environ["PEERMON_GPUS"], sibling.ANSWER


class Resumable(submitit.helpers.Checkpointable):
    def __call__(self):
        time.sleep(500)


class Plugin(unittest.TestCase):
    def test_other_executors_are_unaffected(self):
        with mock.patch("shutil.which", return_value=None):
            self.assertEqual(submitit.AutoExecutor.which(), "local")
        with mock.patch("shutil.which", return_value="/usr/bin/srun"):
            self.assertEqual(submitit.AutoExecutor.which(), "slurm")
        names = {name: kind._valid_parameters() for name, kind in submitit.core.plugins.get_executors().items()}
        self.assertFalse(names["peermon"] & (names["slurm"] | names["local"]))

    def test_result_logs_and_reservation(self):
        job = executor(name="one", peermon_gpu="24G", cpus_per_task=2, mem_gb=0.5, timeout_min=9).submit(describe)
        self.assertEqual(job.result(), (job.job_id, "node3", "0", 42))
        while job.state != "COMPLETED":
            time.sleep(0.1)
        self.assertIn("to stdout", job.stdout())
        self.assertEqual(job.stderr(), "to stderr\n")
        info = job.get_info()
        expected = {"name": "one", "gpus": 1, "cpus": 2, "memory_bytes": 1 << 29, "time_limit_seconds": 540}
        self.assertEqual({key: info[key] for key in expected}, expected)

    def test_failures(self):
        self.assertRaisesRegex(FailedJobError, "ZeroDivisionError", executor().submit(divmod, 1, 0).result)
        killed = executor().submit(signal.raise_signal, signal.SIGKILL)
        self.assertRaisesRegex(UncompletedJobError, "FAILED", killed.result)

    def test_rerun_delivers_result(self) -> None:
        job = executor().submit(os.listdir, "data")
        peermon("wait", job.job_id)
        self.assertRegex(peermon("jobs"), "listdir .*FileNotFoundError")
        self.assertIn("Traceback", peermon("logs", job.job_id))
        self.assertIn("Traceback", job.stderr())

        os.makedirs("data/first")
        peermon("wait", peermon("rerun", job.job_id))
        self.assertEqual(job.result(), ["first"])
        self.assertEqual(job.get_info()["state"], "done")

    def test_rerun_needs_pickle(self) -> None:
        job = executor().submit(divmod, 1, 0)
        peermon("wait", job.job_id)
        job.paths.submitted_pickle.unlink()
        peermon("wait", peermon("rerun", job.job_id))
        self.assertIn("submit the function again", job.stdout())

    def test_time_limit(self):
        with self.assertWarnsRegex(UserWarning, "checkpoint"):
            job = executor(peermon_options=["--time", "2s"]).submit(Resumable())
        self.assertRaisesRegex(UncompletedJobError, "TIMEOUT", job.result)

    def test_cancellation(self):
        jobs = executor(gpus_per_node=1).map_array(time.sleep, [500, 500])
        while {job.state for job in jobs} != {"RUNNING", "PENDING"}:
            time.sleep(0.1)
        for job in reversed(jobs):
            job.cancel()
            self.assertRaisesRegex(UncompletedJobError, "CANCELLED", job.result)

    def test_unsupported_parameters(self):
        self.assertRaisesRegex(ValueError, "one task", executor, nodes=2)
        self.assertRaisesRegex(ValueError, "one task", executor, tasks_per_node=2)
        self.assertRaisesRegex(ValueError, "a list", executor, peermon_options="--nice 5")
        self.assertWarnsRegex(UserWarning, "replaces", executor, peermon_gpu="a100", gpus_per_node=2)
        self.assertRaisesRegex(FailedSubmissionError, "GPU", executor(gpus_per_node=8).submit, int)


unittest.main()
