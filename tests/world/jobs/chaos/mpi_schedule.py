"""Like schedule.py, for MPI jobs. Each host meets a shutdown, a time limit, a cut cable and a cancellation."""

import random
import sys
from collections.abc import Iterator

from schedule import LOGIN_HOSTS, WORKERS

JOB_COUNT = 30
# Each host has its shutdown and its cut cable in turns of this length, so that the other hosts can run jobs meanwhile.
TURN = 12_000
# From TERM to the loss of power.
SHUTDOWN_LENGTH = 3_500
OUTAGES = [(kind, host) for kind in ["shutdown", "partition"] for host in [2, *WORKERS]]
DURATION = len(OUTAGES) * TURN

Step = tuple[int, str]


def faults(rng: random.Random) -> Iterator[Step]:
    for turn, (kind, host) in enumerate(rng.sample(OUTAGES, len(OUTAGES))):
        start = turn * TURN + rng.randrange(1_000, 4_000)
        if kind == "shutdown":
            yield start, f"stop_jobs shutdown {host}"
            yield start + SHUTDOWN_LENGTH, f"fault power {host}"
            yield start + SHUTDOWN_LENGTH + 1, f"repair power {host}"
        else:
            # Some cuts are shorter than the jobs' --lost-after.
            yield start, f"fault partition {host}"
            yield start + rng.randrange(2_000, 8_000), f"repair partition {host}"

    for kind in ["limit", "cancel"]:
        for host in WORKERS:
            yield rng.randrange(1_000, DURATION), f"stop_jobs {kind} {host}"


def jobs(rng: random.Random) -> Iterator[Step]:
    for number in range(JOB_COUNT):
        name = f"job{number:02}"
        user = rng.choice(list(LOGIN_HOSTS))
        time = rng.randrange(1, DURATION)
        options = ["--mpi --lost-after 5s", rng.choice(["-n 2", "-n 3"]), rng.choice(["--gpu 1", ""])]
        options.append(rng.choice(["--detach", "--detach", ""]))

        ending = rng.choice(["success"] * 4 + ["cancel", "time limit"])
        seconds = rng.randint(1, 6) if ending == "success" else 15
        if ending == "cancel":
            yield time + rng.randrange(500, 6_000), f"cancel_job {name} {user}"
        elif ending == "time limit":
            options.append("--time 4s")
        yield time, " ".join(["submit_job", name, user, str(seconds), "0", *filter(None, options)])


def main() -> None:
    rng = random.Random(int(sys.argv[1]))
    print("start_chaos_lab", "start_clock", sep="\n")
    for time, command in sorted([*faults(rng), *jobs(rng)]):
        print(f"at {time} {command}")


if __name__ == "__main__":
    main()
