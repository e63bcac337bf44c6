"""Prints the jobs and faults of a seed as commands of lab.bash. Times are in milliseconds."""

import random
import sys
from collections.abc import Iterator

LOGIN_HOSTS = {"ada": 1, "bob": 2, "cy": 2}
WORKERS = [3, 4, 5]
DISKS = ["/mnt/project", "/mnt/project", "/home/ada", "/home/bob", "/home/cy"]
ROLES = ["daemon", "sensor", "caller", "runner", "launch", "holder", "supervisor", "ssh"]
REQUESTS = ["--gpu 1"] * 6 + ["--gpu 2", "--gpu 1 --cpus 2", "--cpus 3", "--cpus 2", "", "-n 2 --gpu 1", "-n 2"]
# Two of these fit a GPU of the lab, and three do not.
REQUESTS += ["--gpu share:24G"] * 4
JOB_COUNT = 36
DURATION = 40_000

Outage = tuple[str, int | str, int, int]


def outages(rng: random.Random, spares_queues: bool) -> list[Outage]:
    """Returns (kind, target, start, end). Outages overlap, but not on one target."""
    wanted = [
        ("power", WORKERS if spares_queues else [2, *WORKERS]),
        ("partition", [2, *WORKERS]),
        ("no_space", DISKS),
        ("no_inodes", DISKS),
        ("commands_fail", WORKERS),
        ("no_program", WORKERS),
        ("no_peermon", WORKERS),
        ("sshd", WORKERS),
    ]
    chosen = []
    for kind, targets in wanted + rng.choices(wanted[:4], k=2):
        for _ in range(100):
            target = rng.choice(targets)
            length = rng.randrange(4_000, 14_000)
            start = rng.randrange(1_000, DURATION - length)
            end = start + length
            if all(other != target or end < since or until < start for _, other, since, until in chosen):
                chosen.append((kind, target, start, end))
                break
    return chosen


def lookup_outages(rng: random.Random) -> Iterator[Outage]:
    """Outages of DNS and of the user directory on the login hosts. They may overlap with any other."""
    for kind in ["dns_lost", "dns_slow", "dns_fails"]:
        start = rng.randrange(1_000, DURATION)
        yield kind, rng.choice([1, 2]), start, start + rng.randrange(4_000, 14_000)

    start = rng.randrange(1_000, DURATION // 2)
    yield "no_users", rng.choice([1, 2]), start, start + rng.randrange(200, 4_000)
    # A user's next command would resume a stalled queue, so these outlast the last one.
    for host in [1, 2]:
        yield "no_users", host, DURATION - rng.randrange(4_000), DURATION + rng.randrange(4_000, 14_000)


def kills(rng: random.Random, spares_queues: bool) -> Iterator[tuple[int, str]]:
    # A host reports no GPUs for a minute after its sensor's reader was killed, so only some seeds do that.
    for role in ROLES + rng.choices([*ROLES, "reader"], k=4):
        if spares_queues and role == "runner":
            continue
        yield rng.randrange(1_000, DURATION), f"kill_process {role} {rng.randrange(1000)} KILL"
    for _ in range(2):
        yield rng.randrange(1_000, DURATION), f"kill_process daemon {rng.randrange(1000)} TERM"


def jobs(rng, faults):
    def time_with_power(user, earliest, latest):
        time = rng.randrange(earliest, latest)
        for kind, target, start, end in sorted(faults, key=lambda fault: fault[2]):
            if (kind, target) == ("power", LOGIN_HOSTS[user]) and start <= time <= end:
                time = end + 1
        return time

    for number in range(JOB_COUNT):
        name = f"job{number:02}"
        user = rng.choice(list(LOGIN_HOSTS))
        # The first jobs fill the queue before the clock starts.
        time = 0 if number < JOB_COUNT // 3 else time_with_power(user, 1, DURATION - 8_000)
        options = [rng.choice(["--detach", "--detach", "--detach", ""]), rng.choice(REQUESTS)]
        if "--detach" in options and number % 2 == 0:
            options.append("--retries 2")
        seconds = rng.randint(1, 6)
        status = 0
        ending = rng.choice(["success"] * 12 + ["failure"] * 3 + ["cancel"] * 2 + ["time limit"])
        if ending == "failure":
            status = rng.randint(2, 9)
        elif ending == "cancel":
            seconds = 25
            yield time_with_power(user, time + 2_000, time + 8_000), f"cancel_job {name} {user}"
        elif ending == "time limit":
            seconds = 15
            options.append("--time 4s")
        yield time, " ".join(["submit_job", name, user, str(seconds), str(status), *filter(None, options)])


def main():
    seed = int(sys.argv[1])
    rng = random.Random(seed)
    # Odd seeds kill no runner and no login host, so every queue must finish without a command of its user.
    spares_queues = seed % 2 == 1
    print(f"PRIVATE_HOMES={rng.choice(['', '5'])}")
    print("start_chaos_lab")
    faults = outages(rng, spares_queues)
    steps = [*kills(rng, spares_queues), *jobs(rng, faults)]
    for kind, target, start, end in [*faults, *lookup_outages(rng)]:
        steps += [(start, f"fault {kind} {target}"), (end, f"repair {kind} {target}")]
    print(*sorted(command for time, command in steps if time == 0), "start_clock", sep="\n")
    print(*(f"at {time} {command}" for time, command in sorted(steps) if time > 0), sep="\n")


if __name__ == "__main__":
    main()
