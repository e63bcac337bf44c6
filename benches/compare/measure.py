"""The phases of a run: start, converge, warm up, measure the cost undisturbed, and only then query and crash hosts."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from statistics import fmean, quantiles

import counters
from busy import Workload
from network import Lan, write_load
from systems import INTERVAL, Peermon, System

# The hosts whose view is queried. In a system with a server, only the server has a view.
OBSERVERS = 4
CRASHES = 8

# Ages are sampled over two intervals. An odd count puts every sample at a different phase of the interval.
AGE_SAMPLES = 15

# This many hosts go from idle to this load, one after another and at different phases of the interval.
LOAD_CHANGES = 5
BUSY_LOAD = 8.0
LOAD_POLL_SECONDS = 0.1

# Seconds to wait for convergence or crash detection. gmond needs 80 for the latter.
TIMEOUT = 120

# With less idle time than this, the daemons wait for a core and report each other's load.
IDLE_MIN = 0.3


@dataclass(frozen=True)
class Plan:
    warmup: int | None
    duration: int
    cost_only: bool
    shared_load: bool
    is_busy: bool


@dataclass(frozen=True)
class Usage:
    cpu_percent: float
    private_mib: float
    resident_mib: float


@dataclass
class Result:
    """Means per monitored host. `usage` and the bytes include an equal share of the server."""

    name: str
    usage: Usage
    server: Usage | None
    sent: float
    received: float
    system_calls: float | None = None
    mean_age: float | None = None
    p99_age: float | None = None
    load_change: float | None = None
    crash: float | None = None


class Snapshot:
    """A fleet's cumulative counters at one moment."""

    def __init__(self, lan: Lan) -> None:
        lan.check_running()
        self.cpu = {pid: counters.cpu_seconds(pid) for pid in counters.processes(lan.machines)}
        self.time = time.monotonic()
        self.sent, self.received = lan.traffic()


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


class Fleet:
    """One system running on a network of its own."""

    def __init__(self, system: System, size: int) -> None:
        self.system = system
        self.size = size
        self.lan = Lan(size, system.has_server)
        self.observers = self.lan.servers or self.lan.hosts[:OBSERVERS]
        self.names = {host.name for host in self.lan.hosts}
        self.started = 0.0

    def start(self) -> None:
        # Real hosts do not report in step. If these did, one wake-up could handle many reports.
        self.started = started = time.monotonic()
        for index, host in enumerate(self.lan.servers + self.lan.hosts):
            sleep_until(started + INTERVAL * index / self.size)
            self.system.start(host, self.lan)
        while problem := self.problem():
            if time.monotonic() > started + TIMEOUT:
                load = f"the machine's load is {os.getloadavg()[0]:.0f}"
                raise RuntimeError(f"{self.system.name} did not converge within {TIMEOUT} s: {problem}; {load}")
            time.sleep(1)

    def problem(self) -> str | None:
        """Explains why the fleet has not converged, if it has not."""
        self.lan.check_running()
        for observer in self.observers:
            try:
                if missing := self.names - self.system.alive(observer):
                    return f"{observer.name} is missing {len(missing)} hosts"
            except OSError as error:
                return str(error)
        return None

    def cost(self, before: Snapshot, after: Snapshot) -> Result:
        seconds = after.time - before.time

        def usage(pids: list[int], hosts: int) -> Usage:
            cpu = sum(after.cpu[pid] - before.cpu.get(pid, 0) for pid in pids)
            private, resident = counters.memory_mib(pids)
            return Usage(100 * cpu / seconds / hosts, private / hosts, resident / hosts)

        return Result(
            self.system.name,
            usage(list(after.cpu), self.size),
            usage(counters.processes(self.lan.servers), 1) if self.lan.servers else None,
            sent=(after.sent - before.sent) / seconds / self.size,
            received=(after.received - before.received) / seconds / self.size,
        )

    def probe(self, result: Result, plan: Plan) -> None:
        """Adds the measurements that would have disturbed the CPU measurements."""
        if problem := self.problem():
            raise RuntimeError(f"{self.system.name} did not stay converged: {problem}")
        if isinstance(self.system, Peermon):
            if plan.is_busy and (missing := self.names - self.system.busy_hosts(self.observers[0])):
                raise RuntimeError(f"{self.system.name} does not show the stand-in program of {len(missing)} hosts")
            try:
                pids = counters.processes(self.lan.hosts)
                result.system_calls = (
                    counters.system_calls_per_second(pids, max(INTERVAL, plan.duration // 2)) / self.size
                )
            except OSError as error:
                print(f"warning: cannot count system calls: {error}", file=sys.stderr)
        if plan.cost_only:
            return
        if self.system.reports_load and not plan.shared_load:
            result.load_change = fmean(self.load_change_times())
        with ThreadPoolExecutor() as thread:
            # Where crashes cannot affect the surviving hosts, sample their ages during the wait.
            early = None if self.system.probes_peers else thread.submit(self.detection_times)
            if self.system.reports_load:
                ages = self.ages()
                result.mean_age, result.p99_age = fmean(ages), quantiles(ages, n=100)[-1]
            result.crash = fmean(early.result() if early else self.detection_times())

    def ages(self) -> list[float]:
        survivors = {host.name for host in self.lan.hosts[:-CRASHES]}
        started = time.monotonic()
        samples = []
        for index in range(AGE_SAMPLES):
            sleep_until(started + 2 * INTERVAL * index / AGE_SAMPLES)
            for observer in self.observers:
                ages = self.system.ages(observer)
                if missing := survivors - ages.keys():
                    print(f"warning: {self.system.name} has no load for {len(missing)} hosts", file=sys.stderr)
                samples += [age for name, age in ages.items() if name in survivors and name != observer.name]
        return samples

    def load_change_times(self) -> list[float]:
        """Makes idle hosts busy. Returns for each how long it took until every host, or the server, showed that."""
        times = []
        started = time.monotonic()
        for index, subject in enumerate(self.lan.hosts[:LOAD_CHANGES]):
            # Hosts start, and so report, at phases that follow their position.
            phase = self.started + INTERVAL * (index / self.size + (index + 0.5) / LOAD_CHANGES)
            time.sleep((phase - time.monotonic()) % INTERVAL)
            with subject.entered():
                write_load(BUSY_LOAD)
            changed = visible = time.monotonic()
            # The time to query the hosts that already show the change does not count.
            for observer in self.lan.servers or self.lan.hosts:
                while self.system.load(observer, subject) < BUSY_LOAD / 2:
                    if time.monotonic() > started + TIMEOUT:
                        raise RuntimeError(f"{self.system.name} did not show a load change on {observer.name}")
                    time.sleep(LOAD_POLL_SECONDS)
                    visible = time.monotonic()
            times.append(visible - changed)
        return times

    def detection_times(self) -> list[float]:
        """Crashes hosts at different phases of the interval. Returns how long the slowest observer took for each."""
        spacing = INTERVAL / CRASHES + (INTERVAL if self.system.probes_peers else 0)
        victims = self.lan.hosts[-CRASHES:]
        crashed: dict[str, float] = {}
        times: list[float] = []
        started = next_crash = polled = time.monotonic()
        while victims or crashed:
            next_poll = polled + self.system.poll_seconds
            if victims and next_crash <= next_poll:
                sleep_until(next_crash)
                crashed[victims[-1].name] = time.monotonic()
                self.lan.crash(victims.pop())
                next_crash += spacing
                continue
            sleep_until(next_poll)
            previous, polled = polled, time.monotonic()
            detected = set(crashed)
            for observer in self.observers:
                if detected:
                    detected -= self.system.alive(observer)
            # The change happened between two polls. The midpoint does not penalise a system that is polled less often.
            times += [(previous + polled) / 2 - crashed.pop(name) for name in detected]
            if polled > started + TIMEOUT:
                raise RuntimeError(f"{self.system.name} did not detect every crash within {TIMEOUT} s")
        return times


def side_by_side(systems: list[System], size: int, plan: Plan) -> list[Result]:
    """Measures one fleet of each system during the same seconds."""
    print(f"starting {size} hosts each of {', '.join(system.name for system in systems)}", file=sys.stderr)
    fleets = [Fleet(system, size) for system in systems]
    workload = Workload([fleet.lan for fleet in fleets]) if plan.is_busy else None
    # A cold start is expensive, so the fleets start one at a time, beginning with the slowest to warm up.
    warm = []
    for fleet in sorted(fleets, key=lambda fleet: -fleet.system.warmup):
        fleet.start()
        warm.append(time.monotonic() + (plan.warmup or fleet.system.warmup))
    sleep_until(max(warm))

    before = [Snapshot(fleet.lan) for fleet in fleets]
    idle = counters.idle_seconds()
    time.sleep(plan.duration)
    idle = (counters.idle_seconds() - idle) / plan.duration
    after = [Snapshot(fleet.lan) for fleet in fleets]
    results = list(map(Fleet.cost, fleets, before, after))
    print(f"measured CPU with the machine {idle:.0%} idle", file=sys.stderr)
    if idle < IDLE_MIN:
        print("warning: the machine is too busy for reliable figures", file=sys.stderr)

    with ThreadPoolExecutor(len(fleets)) as threads:
        list(threads.map(lambda fleet, result: fleet.probe(result, plan), fleets, results))
    for fleet in fleets:
        fleet.lan.close()
    if workload:
        workload.stop()
    return results
