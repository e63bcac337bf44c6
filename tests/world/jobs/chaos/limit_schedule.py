"""Prints a seed's steps for lab.bash, in which two users keep changing the limits of their sweeps."""

import random
import sys
from collections.abc import Iterator

from schedule import LOGIN_HOSTS, WORKERS

USERS = ["ada", "bob"]
JOBS_PER_USER = 24
DURATION = 40_000

Step = tuple[int, str]


def submissions(rng: random.Random) -> Iterator[str]:
    for user in USERS:
        limit = rng.choice(["", "--max-running 3"])
        for number in range(JOBS_PER_USER):
            status = rng.choice([0, 0, 0, 0, 3])
            yield f"submit_job {user}{number:02} {user} {rng.randint(1, 3)} {status} --detach --gpu 1 --retries 1 {limit}"


def limit_changes(rng: random.Random, outage: range) -> Iterator[Step]:
    """Bob's login host is off during `outage`. He limits his sweep before it, and only lists his jobs after it."""
    for user in USERS:
        time = rng.randrange(1, 2_000)
        while time < DURATION:
            if user == "ada" or not outage.start - 1_000 <= time <= outage.stop + 4_000:
                yield time, f"limit_sweep {user} {rng.choice(['0', '1', '1', '2', '3', 'none'])}"
            time += rng.randrange(500, 5_000)
        yield DURATION, f"limit_sweep {user} none"

    yield outage.start - 1, f"limit_sweep bob {rng.choice(['0', '1'])}"
    yield outage.stop + 1, "resume_jobs bob"


def faults(rng: random.Random, outage: range) -> Iterator[Step]:
    yield outage.start, f"fault power {LOGIN_HOSTS['bob']}"
    yield outage.stop, f"repair power {LOGIN_HOSTS['bob']}"

    worker = rng.choice(WORKERS)
    start = rng.randrange(1_000, DURATION - 8_000)
    yield start, f"fault power {worker}"
    yield start + 6_000, f"repair power {worker}"

    for role in ["runner", "runner", "runner", "launch", "daemon"]:
        time = rng.randrange(1_000, DURATION)
        yield time, f"kill_process {role} {rng.randrange(1000)} KILL"
        if role == "runner":
            yield time + 1, "resume_jobs ada"


def main() -> None:
    rng = random.Random(int(sys.argv[1]))
    print(f"PRIVATE_HOMES={rng.choice(['', '5'])}", "SWEEP=fit", "start_chaos_lab", sep="\n")
    print(*submissions(rng), "start_clock", sep="\n")

    start = rng.randrange(5_000, DURATION // 2)
    outage = range(start, start + rng.randrange(3_000, 8_000))
    steps = [*limit_changes(rng, outage), *faults(rng, outage)]
    print(*(f"at {time} {command}" for time, command in sorted(steps)), sep="\n")


if __name__ == "__main__":
    main()
