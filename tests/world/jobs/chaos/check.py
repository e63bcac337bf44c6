"""Compares what peermon reported with the jobs' own traces and the history of faults. Exits with 1 after a violation."""

import json
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

CPUS_PER_HOST = 4
GPUS = {"3": 2, "4": 2, "5": 1}
# Seconds for which processes may outlive a cancellation or their job's end: the grace period, and as much again for load.
STOP_SECONDS = 10
# Seconds by which a fault may precede a start that it affects, because a message was under way or a host not yet ready.
LEAD_SECONDS = 10
NEVER = float("inf")
FOREGROUND_STATES = {0: "done", 124: "timeout", 137: "lost", 143: "cancelled", 255: "lost"}
# The faults that may leave an MPI job in each state. A foreground job exits with 143 at a shutdown, as if cancelled.
MPI_FAULTS = {
    "failed": ["shutdown", "power", "partition"],
    "lost": ["shutdown", "power", "partition"],
    "timeout": ["limit"],
    "cancelled": ["cancel", "shutdown"],
}


@dataclass
class Run:
    """One process of a job. It was alive at least from `start` to `last`."""

    job: "Job"
    host: str
    rank: str
    gpus: set
    cpus: int
    # The value of a variable that the submission set to the job's name.
    submitted_as: str
    start: float
    last: float
    status: int | None = None

    @property
    def has_variable(self) -> bool:
        return self.submitted_as == self.job.name.partition("#")[0]


@dataclass
class Job:
    name: str
    user: str
    origin: str
    options: list
    submitted: float
    returned: float = NEVER
    return_code: int | None = None
    cancel_requested: bool = False
    cancel_confirmed: float = NEVER
    runs: list = field(default_factory=list)
    # The entry of `peermon jobs` and start.json, for a detached job.
    listed: dict = field(default_factory=dict)
    start_record: dict = field(default_factory=dict)
    attempt: int = 1
    retry: "Job | None" = None

    @property
    def is_detached(self):
        return "--detach" in self.options

    def count_of(self, option, default):
        return int(self.options[self.options.index(option) + 1]) if option in self.options else default

    @property
    def is_share(self) -> bool:
        return "share:24G" in self.options

    @property
    def host_count(self):
        return self.count_of("-n", 1)

    @property
    def state(self):
        if self.is_detached:
            return self.listed.get("state", "unlisted")
        return "unfinished" if self.return_code is None else FOREGROUND_STATES.get(self.return_code, "failed")

    @property
    def status(self):
        return self.listed.get("exit_code") if self.is_detached else self.return_code

    @property
    def ended(self):
        return (self.listed.get("ended_at") or NEVER) + 1 if self.is_detached else self.returned

    @property
    def records(self):
        return Path("/home", self.user, ".local/state/peermon/jobs", self.listed["id"])


@dataclass
class Fault:
    """An outage of `host`, which can also be a disk, or the kill of a process whose role is `kind`."""

    kind: str
    host: str
    start: float
    end: float
    boot_id: str = ""
    pid: int | None = None
    user: str | None = None


@dataclass
class Limit:
    """A user's `peermon limit`. It is in force from its return until the user begins the next."""

    user: str
    value: float
    since: float = NEVER
    until: float = NEVER
    return_code: int | None = None


def read(path):
    return path.read_text(errors="replace") if path.exists() else ""


def own_name(entry: dict) -> str:
    """The jobs of a sweep have names such as `fit job=ada07`."""
    return (entry["name"] or "").rpartition("=")[2]


class History:
    def __init__(self, lab):
        self.lab = lab
        self.jobs = {}
        self.faults = []
        self.limits: list[Limit] = []
        self.still_queued = []
        self.hosts_not_free = []
        self.events = [line.split() for line in read(lab / "history").splitlines()]
        self.trace = [line.split() for line in read(lab / "trace").splitlines()]
        for time, *event in self.events:
            self.add_event(float(time), event)
        for user in {job.user for job in self.jobs.values()}:
            entries = {entry["id"]: entry for entry in json.loads(read(lab / f"{user}.json") or "{}").get("jobs", [])}
            for entry in entries.values():
                job = self.jobs.get(own_name(entry))
                if job and job.is_detached and not entry.get("rerun_of"):
                    self.add_attempts(job, entry, entries)
        self.add_runs()

    def add_attempts(self, job: Job, entry: dict, entries: dict) -> None:
        """Each later attempt is checked as a job of its own, with a name such as job07#2."""
        self.jobs[job.name] = job
        job.listed = entry
        job.start_record = json.loads(read(job.records / "start.json") or "{}")
        if retry := entries.get(entry.get("rerun_as")):
            number = job.attempt + 1
            job.retry = replace(job, name=f"{own_name(entry)}#{number}", attempt=number, runs=[])
            self.add_attempts(job.retry, retry, entries)

    def add_event(self, time, event):
        match event:
            case ["submit", name, user, origin, *options]:
                self.jobs[name] = Job(name, user, origin, options, time)
            case ["returned", name, code]:
                self.jobs[name].returned = time
                self.jobs[name].return_code = int(code)
            case ["cancel", name]:
                self.jobs[name].cancel_requested = True
            case ["cancel_returned", name, "0"]:
                self.jobs[name].cancel_confirmed = time
            case ["limit", user, value]:
                for earlier in self.limits:
                    if earlier.user == user:
                        earlier.until = min(earlier.until, time)
                self.limits.append(Limit(user, NEVER if value == "none" else int(value)))
            case ["limit_returned", _, code]:
                self.limits[-1].since = time
                self.limits[-1].return_code = int(code)
            case ["kill", role, host, boot_id, pid, user, _]:
                self.faults.append(Fault(role, host, time, time + 1, boot_id, int(pid), user))
            case ["stop", kind, host]:
                self.faults.append(Fault(kind, host, time, time + 1))
            case ["fault", kind, target]:
                self.faults.append(Fault(kind, target, time, NEVER))
            case ["power_off", _, boot_id]:
                self.faults[-1].boot_id = boot_id
            case ["repair", kind, target]:
                next(f for f in reversed(self.faults) if (f.kind, f.host) == (kind, target)).end = time
            case ["still_queued", *ids]:
                self.still_queued = ids
            case ["not_free", host]:
                self.hosts_not_free.append(host)

    def add_runs(self):
        runs = {}
        for time, event, name, host, pid, rank, gpus, cpus, submitted_as, status in self.trace:
            job = self.jobs[name]
            # A signal can end a process before it has traced its start.
            if event == "start" or (name, host, pid) not in runs:
                reserved = set(gpus.split(",")) if "--gpu" in job.options else set()
                runs[name, host, pid] = Run(job, host, rank, reserved, int(cpus), submitted_as, float(time), float(time))
                job.runs.append(runs[name, host, pid])
            run = runs[name, host, pid]
            run.last = float(time)
            if event == "end":
                run.status = int(status)

    def had(self, kinds, hosts, since, until, user=None):
        """Whether such a fault was active at some time in the period. Another user's processes do not count."""
        return any(
            fault.kind in kinds
            and fault.host in hosts
            and (fault.kind == "daemon" or fault.user in (None, user))
            and fault.start <= until
            and since <= fault.end
            for fault in self.faults
        )

    def is_accepted(self, job):
        if job.is_detached:
            return job.return_code in (0, None) or bool(job.listed or job.runs)
        return job.return_code != 125 or bool(job.runs) or "waiting:" in read(self.lab / f"output/{job.name}.err")

    def accepted_jobs(self):
        return filter(self.is_accepted, self.jobs.values())


def repeated_starts(history):
    for job in history.jobs.values():
        for rank, count in Counter(run.rank for run in job.runs).items():
            if count > 1:
                yield [job], f"rank {rank} started {count} times"


def wrong_retries(history: History) -> Iterator[tuple[list[Job], str]]:
    for job in history.accepted_jobs():
        has_command_failed = job.state in ("failed", "lost") and job.status != 0
        deserves_retry = has_command_failed and job.attempt <= job.count_of("--retries", 0)
        if not job.retry:
            if deserves_retry and not job.cancel_requested:
                yield [job], f"is {job.state}, but was not retried"
        elif not deserves_retry:
            yield [job], f"was retried although attempt {job.attempt} is {job.state}"
        elif any(later.start <= run.last for run in job.runs for later in job.retry.runs):
            yield [job, job.retry], "ran at the same time"


def exceeded_limits(history: History) -> Iterator[tuple[list[Job], str]]:
    """A job starts when its start is recorded, and runs until its last trace."""
    started_jobs = [job for job in history.jobs.values() if job.runs and job.start_record]
    starts = {job.name: (job.records / "start.json").stat().st_mtime for job in started_jobs}

    for limit in history.limits:
        if limit.return_code != 0:
            yield [], f"{limit.user} could not change a limit"
            continue

        jobs = [job for job in started_jobs if job.user == limit.user]
        for job in jobs:
            start = starts[job.name]
            running = [other for other in jobs if other is not job and starts[other.name] <= start <= other.runs[0].last]
            if limit.since <= start < limit.until and len(running) >= limit.value:
                yield [job], f"started although {len(running)} jobs were running, with a limit of {limit.value}"


def shared_reservations(history):
    def is_protected(run):
        # Nothing is left to hold the reservation of a job that has lost both of these processes.
        period = (run.start - LEAD_SECONDS, run.last, run.job.user)
        return not all(history.had([role], [run.host], *period) for role in ("holder", "supervisor"))

    runs = [run for job in history.jobs.values() for run in job.runs if is_protected(run)]
    for run in runs:
        present = [other for other in runs if other.host == run.host and other.start <= run.start <= other.last]
        neighbours = [other for other in present if other is not run and other.gpus & run.gpus]
        if not (len(neighbours) == 1 and run.job.is_share and neighbours[0].job.is_share):
            for other in neighbours:
                yield [other.job, run.job], f"both had GPU {min(other.gpus & run.gpus)} of node{run.host}"
        cpus = sum(other.cpus for other in present)
        if run.cpus and cpus > CPUS_PER_HOST:
            yield [other.job for other in present if other.cpus], f"together had {cpus} CPUs of node{run.host}"


def leaked_reservations(history):
    for host in history.hosts_not_free:
        yield [], f"node{host} cannot grant all its GPUs and CPUs"
    for process in read(history.lab / "helpers").splitlines():
        yield [], f"a process remains: {process[:200]}"


def unfinished_jobs(history):
    for job in history.accepted_jobs():
        if job.state not in ("done", "failed", "cancelled", "timeout", "lost"):
            yield [job], f"is {job.state}"
        elif job.listed.get("id") in history.still_queued:
            yield [job], "stayed queued until its user returned"


def may_be_lost(history, job):
    owner = job.start_record.get("owner")
    for fault in history.faults:
        if owner and fault.boot_id == owner["boot_id"] and fault.pid in (None, owner["pid"]):
            return True
    # Once it runs, a detached job on one host depends on nothing but its supervisor.
    if job.is_detached and job.host_count == 1 and job.runs:
        return False
    hosts = {run.host for run in job.runs} | {name.removeprefix("node") for name in job.listed.get("hosts", [])}
    if len(hosts) < job.host_count:
        hosts = set(GPUS)
    since = job.start_record.get("at", job.submitted) - LEAD_SECONDS
    origin_faults = ["power", "ssh", "launch" if job.is_detached else "caller"]
    return history.had(origin_faults, [job.origin], since, job.ended, job.user) or history.had(
        ["power", "supervisor"], hosts, since, job.ended, job.user
    )


def failed_for_unknown_user(history, job):
    """A foreground job exits with 255 at once if ssh cannot look up its user."""
    if job.is_detached or job.runs:
        return False
    names_cause = "No user exists" in read(history.lab / f"output/{job.name}.err")
    return names_cause and history.had(["no_users"], [job.origin], job.submitted, job.ended)


def lost_program_at_start(history, job):
    """Whether the program vanished between a host's check and its execution."""
    started = job.start_record.get("at", job.ended)
    return job.status in (126, 127) and any(f.kind == "no_program" and abs(f.start - started) < 3 for f in history.faults)


def was_mpi_job_disturbed(history: History, job: Job, kinds: list[str]) -> bool:
    if "--mpi" not in job.options:
        return False
    hosts = {run.host for run in job.runs}
    if len(hosts) < job.host_count:
        hosts = set(GPUS)
    since = job.start_record.get("at", job.submitted) - LEAD_SECONDS
    return history.had(kinds, {job.origin, *hosts}, since, job.ended)


def is_state_true(history, job):
    if was_mpi_job_disturbed(history, job, MPI_FAULTS.get(job.state, [])):
        return True
    statuses = [run.status for run in job.runs]
    match job.state:
        case "done":
            return job.status == 0 and len(statuses) >= job.host_count and set(statuses) == {0}
        case "failed" if job.runs:
            has_lost_log = job.is_detached and job.status == 0 and set(statuses) == {0}
            return (
                (job.status != 0 and job.status in statuses)
                or (has_lost_log and history.had(["no_space"], ["/mnt/project"], job.runs[0].start, job.ended))
                or lost_program_at_start(history, job)
            )
        case "cancelled":
            return job.cancel_requested
        case "timeout":
            return "--time" in job.options
        case "lost":
            return may_be_lost(history, job) or failed_for_unknown_user(history, job)
    # The other checks judge the remaining cases.
    return True


def false_states(history):
    for job in history.accepted_jobs():
        last = max((run.last for run in job.runs), default=0)
        if not is_state_true(history, job):
            statuses = [run.status for run in job.runs]
            yield [job], f"is {job.state} with status {job.status}, but its processes ended with {statuses}"
        if last > job.cancel_confirmed + STOP_SECONDS:
            yield [job], "ran on after a successful cancel"
        elif job.state != "lost" and last > job.ended + STOP_SECONDS:
            yield [job], f"ran on after it was {job.state}"


def continued_scripts(history: History) -> Iterator[tuple[list[Job], str]]:
    """A shutdown or a cut cable can end `mpirun` before the first host learns of it. Nothing else may."""
    for name in read(history.lab / "last_lines").split():
        job = history.jobs[name]
        was_cut_off = any(run.status != 0 for run in job.runs)
        if was_cut_off and not was_mpi_job_disturbed(history, job, MPI_FAULTS["lost"]):
            yield [job], "ran its script's last line after its ranks were stopped"


def had_no_usable_host(history, job):
    """Whether a host lacked the program or peermon, and too few others could be asked. That looks like a mistyped command."""
    rejections = ["no_program", "no_peermon"]
    outages = ["power", "partition", "sshd", "daemon"]
    hosts = [host for host, gpus in GPUS.items() if job.is_share or gpus >= job.count_of("--gpu", 0)]
    is_isolated = history.had(outages, [job.origin], job.ended - LEAD_SECONDS, job.ended)
    usable = [
        host
        for host in hosts
        if not history.had(rejections, [host], job.submitted, job.ended)
        and not history.had(outages, [host], job.ended - LEAD_SECONDS, job.ended)
    ]
    return history.had(rejections, hosts, job.submitted, job.ended) and (is_isolated or len(usable) < job.host_count)


def failures_before_start(history):
    for job in history.accepted_jobs():
        # Only the queue waits for a repair. A user in the foreground gets the error.
        if not job.is_detached and had_no_usable_host(history, job):
            continue
        if not job.is_detached and history.had(["no_users"], [job.origin], job.ended - LEAD_SECONDS, job.ended):
            continue
        if was_mpi_job_disturbed(history, job, MPI_FAULTS["failed"]):
            continue
        if job.state == "failed" and not job.runs and not lost_program_at_start(history, job):
            yield [job], f"failed with status {job.status}, but never started"


def refused_jobs(history):
    """A peermon that runs nothing would pass all other checks."""
    for job in history.jobs.values():
        is_disturbed = any(f.start <= job.returned and job.submitted - LEAD_SECONDS <= f.end for f in history.faults)
        if not history.is_accepted(job) and not is_disturbed:
            yield [job], f"was refused with status {job.return_code} although nothing was wrong"
    if sum(bool(job.runs) for job in history.jobs.values()) < len(history.jobs) / 3:
        yield [], "fewer than a third of the jobs started"


def lost_variables(history: History) -> Iterator[tuple[list[Job], str]]:
    for job in history.jobs.values():
        if not all(run.has_variable for run in job.runs):
            yield [job], "ran without its variable"


CHECKS = {
    "repeated": repeated_starts,
    "retries": wrong_retries,
    "limit": exceeded_limits,
    "shared": shared_reservations,
    "leaked": leaked_reservations,
    "unfinished": unfinished_jobs,
    "untrue": false_states,
    "continued": continued_scripts,
    "failed early": failures_before_start,
    "refused": refused_jobs,
    "environment": lost_variables,
}


def print_evidence(history, suspects):
    began = float(history.events[0][0])
    for job in suspects:
        print(f"\n{job.name}: {json.dumps(job.listed)}")
        files = sorted(history.lab.glob(f"output/{job.name}.*"))
        if job.listed:
            files += [job.records / name for name in ("start.json", "end.json", "messages")] + [Path(job.listed["log"])]
        for path in files:
            if text := " ".join(read(path).split()):
                print(f"  {path.name}: {text[-1000:]}")
    print(f"\nThe history, in seconds since {began:.1f}. Traces have job, host, pid, rank, GPUs, CPUs, variable and status.")
    lines = history.events + [line for line in history.trace if line[1] != "alive"]
    for time, *words in sorted(lines, key=lambda line: float(line[0])):
        print(f"{float(time) - began:6.1f}", *words)


def main():
    history = History(Path(sys.argv[1]))
    states = Counter(job.state if history.is_accepted(job) else "refused" for job in history.jobs.values())
    seconds = float(history.events[-1][0]) - float(history.events[0][0])
    counts = ", ".join(f"{count} {state}" for state, count in states.most_common())
    print(f"{len(history.jobs)} attempts and {len(history.faults)} faults in {seconds:.0f} s: {counts}")
    violations = [(name, *violation) for name, check in CHECKS.items() for violation in check(history)]
    for name, jobs, text in violations:
        print(f"{name}:", *sorted(job.name for job in jobs), text)
    if violations:
        print_evidence(history, {job.name: job for _, jobs, _ in violations for job in jobs}.values())
        sys.exit(1)


if __name__ == "__main__":
    main()
