"""Prints the results as Markdown tables, and checks the required ratios."""

import os
from collections.abc import Callable

from measure import Plan, Result
from systems import INTERVAL, System

# Heading, number format and value. Lower is better in every column.
COLUMNS: list[tuple[str, str, Callable[[Result], float | None]]] = [
    ("CPU %", ".3f", lambda result: result.usage.cpu_percent),
    ("Private MiB", ".2f", lambda result: result.usage.private_mib),
    ("RSS MiB", ".1f", lambda result: result.usage.resident_mib),
    ("Sent B/s", ",.0f", lambda result: result.sent),
    ("Received B/s", ",.0f", lambda result: result.received),
    ("Mean age s", ".2f", lambda result: result.mean_age),
    ("p99 age s", ".1f", lambda result: result.p99_age),
    ("Load change s", ".1f", lambda result: result.load_change),
    ("Crash s", ".1f", lambda result: result.crash),
    ("Syscalls/s", ".1f", lambda result: result.system_calls),
]

# The most that the daemon may use, relative to other systems. gmond reads no GPUs, so the GPU row has no limit.
LIMITS = {
    "gmond": {"CPU %": 1.0},
    "baseline": {"CPU %": 1.15, "Private MiB": 1.1, "Sent B/s": 1.1, "Received B/s": 1.1},
}
BUSY_LIMITS = LIMITS | {"gmond": {"CPU %": 0.6}}


def missed_limits(size: int, results: list[Result], plan: Plan) -> list[str]:
    by_name = {result.name: result for result in results}
    missed = []
    for name, limits in (BUSY_LIMITS if plan.is_busy else LIMITS).items():
        if not {"peermon", name} <= by_name.keys():
            continue
        for heading, _, value in COLUMNS:
            own, other = value(by_name["peermon"]), value(by_name[name])
            if heading in limits and own and other and own / other > limits[heading]:
                missed.append(f"{size} hosts: {heading} is {own / other:.2f} of {name}'s; the limit is {limits[heading]}")
    return missed


def print_header(systems: list[System], plan: Plan) -> None:
    machine = os.uname()
    print(f"Linux {machine.release}, {machine.machine}, {os.cpu_count()} cores")
    for system in systems:
        print(f"{system.name}: {system.version()}")
    print(
        f"Means per {'busy ' if plan.is_busy else ''}host over {plan.duration} s, reporting every {INTERVAL} s. CPU is a share of one core.\n",
        flush=True,
    )


def cell(value: float | None, style: str) -> str:
    return "" if value is None else format(value, style)


def ratio(value: float | None, other: float | None) -> str:
    return cell(value / other if value is not None and other else None, ".2f")


def print_results(size: int, results: list[Result]) -> None:
    columns = [column for column in COLUMNS if any(column[2](result) is not None for result in results)]
    rows = [[f"{size} hosts", *(heading for heading, _, _ in columns)]]
    for result in results:
        rows.append([result.name, *(cell(value(result), style) for _, style, value in columns)])
    first, *others = results
    by_name = {result.name: result for result in results}
    pairs = [(first, other) for other in others]
    if {"peermon-gpu", "gmond"} <= by_name.keys():
        pairs.append((by_name["peermon-gpu"], by_name["gmond"]))
    for own, other in pairs:
        rows.append([f"{own.name} / {other.name}", *(ratio(value(own), value(other)) for _, _, value in columns)])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    rows.insert(1, ["-" * width for width in widths])
    print()
    for name, *cells in rows:
        print("|", " | ".join([name.ljust(widths[0]), *map(str.rjust, cells, widths[1:])]), "|")
    for result in results:
        if server := result.server:
            print(
                f"\nThe {result.name} row includes 1/{size} of its server, which used {server.cpu_percent:.2f}% of a core, "
                f"{server.private_mib:.0f} MiB private and {server.resident_mib:.0f} MiB resident."
            )
    print(flush=True)
