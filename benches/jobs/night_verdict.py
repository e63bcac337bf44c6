"""Judges a night from the jobs' traces and records. It runs no peermon command, because that could resume a queue."""

import json
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path


@dataclass
class Run:
    """One attempt, which was alive at least from `start` to `last`."""

    job: str
    gpu: str
    start: float
    last: float
    has_succeeded: bool = False


def read_runs(trace: str) -> list[Run]:
    runs = []
    latest: dict[tuple[str, str, str], Run] = {}
    for time, event, name, host, pid, _, gpu, _, status in map(str.split, trace.splitlines()):
        key = (name, host, pid)
        if event == "start":
            latest[key] = Run(name.partition("#")[0], f"GPU {gpu} of node{host}", float(time), float(time))
            runs.append(latest[key])
        latest[key].last = float(time)
        latest[key].has_succeeded = status == "0"
    return runs


def read_results() -> Iterator[tuple[str, str]]:
    """Yields the job's name and the state of every attempt."""
    for record in Path("/home").glob("*/.local/state/peermon/jobs/[!.]*/job.json"):
        end = record.with_name("end.json")
        state = json.loads(end.read_text())["state"] if end.exists() else "unfinished"
        yield json.loads(record.read_text())["name"], state


def find_overlaps(runs: list[Run]) -> Iterator[str]:
    for first, second in combinations(runs, 2):
        if first.start <= second.last and second.start <= first.last:
            if first.job == second.job:
                yield f"{first.job} had two attempts at once"
            if first.gpu == second.gpu:
                yield f"{first.job} and {second.job} shared {first.gpu}"


def main(trace: str, job_count: int) -> int:
    runs = read_runs(trace)
    results = list(read_results())
    states = Counter(state for _, state in results)
    done = Counter(name for name, state in results if state == "done")

    violations = list(find_overlaps(runs))
    violations += [f"{name} was done {count} times" for name, count in done.items() if count > 1]
    successes = {run.job for run in runs if run.has_succeeded}
    violations += [f"{name} is done, but never succeeded" for name in done if name not in successes]
    violations += [f"the faults left no job {state}" for state in ("lost", "failed") if not states[state]]

    has_passed = len(done) == job_count and not violations
    counts = ", ".join(f"{count} {state}" for state, count in states.most_common())
    print(f"{len(done)} of {job_count} jobs done; attempts: {counts}: {'PASS' if has_passed else 'FAIL'}")
    for violation in violations:
        print(violation)
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).read_text(), int(sys.argv[2])))
