"""The program of a submitit job: ``python -m peermonlib._submitit_job FOLDER ID_FILE {merged,separate}``.

submitit names a job's files after its id. A rerun has a new id, so it takes that of the first attempt from ID_FILE.
"""

from __future__ import annotations

import os
import sys
import traceback
from pathlib import Path

from submitit.core import submission, utils

from .submitit import _FIRST_ID_VARIABLE


def read_first_id(id_file: Path) -> str | None:
    # Opening the directory makes NFS forget that the file was missing.
    os.close(os.open(id_file.parent, os.O_RDONLY))
    try:
        return id_file.read_text()
    except FileNotFoundError:
        # The first attempt can start before its submitter has written the file.
        return None


def prepare_rerun(paths: utils.JobPaths) -> None:
    if not paths.submitted_pickle.exists():
        sys.exit(f"submit the function again, because {paths.submitted_pickle} is gone")

    paths.result_pickle.unlink(missing_ok=True)
    # submitit refuses to replace a result that a killed attempt was still writing.
    Path(f"{paths.result_pickle}.save_tmp").unlink(missing_ok=True)


def run_with_separate_errors(folder: str, errors: Path) -> None:
    """An exception also goes to peermon's log, whose last line ``peermon jobs`` shows."""
    errors.parent.mkdir(parents=True, exist_ok=True)
    with errors.open("ab") as file:
        os.dup2(file.fileno(), sys.stderr.fileno())

    try:
        submission.process_job(folder)
    except Exception:
        traceback.print_exc(file=sys.__stdout__)
        raise


def main(folder: str, id_file: str, streams: str) -> None:
    own_id = os.environ["PEERMON_JOB_ID"]
    first_id = read_first_id(Path(id_file)) or own_id
    os.environ[_FIRST_ID_VARIABLE] = first_id

    paths = utils.JobPaths(folder, job_id=first_id)
    if first_id != own_id:
        prepare_rerun(paths)

    if streams == "merged":
        submission.process_job(folder)
    else:
        run_with_separate_errors(folder, paths.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
