"""Tests of LabCluster, run on host 1 of network.bash's lab. The argument names a function."""

import asyncio
import faulthandler
import os
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor
from pathlib import Path
from unittest import TestCase

from distributed import Client, Security
from peermonlib import DaemonUnreachable, PeermonError, PeermonLib
from peermonlib.dask import LabCluster

raises = TestCase().assertRaisesRegex

# Dask greets every connection that it accepts. This client has no certificate.
WITHOUT_KEY = """
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
connection = socket.create_connection(tuple(sys.argv[1].split(":")), 60)
try:
    sys.exit(bool(context.wrap_socket(connection).recv(1)))
except (ssl.SSLError, ConnectionError):
    pass
"""


def lab(command: str) -> str:
    return subprocess.check_output(["bash", "-ec", f". /tmp/lab/functions; {command}"], text=True)


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.2)


def hosts(client: Client) -> dict[str, str]:
    """The workers' addresses by host number."""
    return {address.rsplit(":", 1)[0][-1]: address for address in client.nthreads()}


def nothing_runs() -> bool:
    processes = lab("ps axww")
    return "_dask_worker" not in processes and "multiprocessing" not in processes


def square(number: int) -> int:
    # Keeps the batch unfinished until both faults have happened.
    while number >= 300 and not os.path.exists("continue"):
        time.sleep(0.1)
    return number * number


def faults() -> None:
    # At the default priority, tests that run alongside would starve the workers.
    with LabCluster(3, where="mem > 8G", worker_options={"nthreads": 2}, nice=0, grace=120) as cluster:
        client = cluster.get_client()
        cluster.wait_for_workers(3, timeout=120)
        (dead, dead_address), (desktop, desktop_address), _ = hosts(client).items()
        # Scattered data cannot be recomputed, so it survives only a graceful retirement.
        data = client.scatter("unique", workers=[desktop_address])
        futures = client.map(square, range(300))
        client.gather(futures)
        futures += client.map(square, range(300, 1000))
        total = client.submit(sum, futures)
        eventually(lambda: all(client.processing().values()))
        lab(f"power_off {dead}; sit_down {desktop}; touch continue")
        assert total.result(timeout=120) == sum(number**2 for number in range(1000))
        assert client.gather(futures) == [number**2 for number in range(1000)]
        eventually(lambda: set(hosts(client)) == set("3456") - {dead, desktop})
        assert data.result(timeout=60) == "unique"
        assert "peermon-lost" in str(client.get_events(dead_address))
    eventually(nothing_runs)


def check_private(cluster: LabCluster, host: str) -> None:
    assert cluster.security.tls_worker_key.splitlines()[2] not in lab("ps axww")
    assert cluster.dashboard_link.startswith("http://127.0.0.1:")
    sockets = [line.split()[3] for line in lab(f"ss -Hltn; on {host} ss -Hltn").splitlines()]
    exposed = [address for address in sockets if not address.startswith("127.0.0.1:") and not address.endswith(":22")]
    # The scheduler, the nanny and the worker.
    assert sorted(address.split(":")[0] for address in exposed) == [f"10.77.0.{n}" for n in (1, host, host)], sockets
    for address in exposed:
        subprocess.run([sys.executable, "-c", WITHOUT_KEY, address], user=65534, check=True)
    with LabCluster(0) as other, raises(OSError, "TLS|SSL|certificate"):
        Client(cluster.scheduler_address, security=other.security, timeout=30)


def lifecycle() -> None:
    with LabCluster(0, gpu=1, env={"GREETING": "a b"}, nice=0, grace=120) as cluster, cluster.get_client() as client:
        cluster.scale(1)
        environment = client.submit(lambda: dict(os.environ), resources={"GPU": 1}).result(timeout=120)
        assert (environment["ROCR_VISIBLE_DEVICES"], environment["GREETING"]) == ("0", "a b")
        assert "PRIVATE KEY" not in str(environment)
        (first,) = hosts(client)
        check_private(cluster, first)

        # The only worker keeps its data until the replacement can take it.
        data = client.scatter("unique")
        lab(f"sit_down {first}")
        eventually(lambda: first not in hosts(client))
        assert data.result(timeout=60) == "unique"

        lab(f"stand_up {first}")
        cluster.scale(2)
        cluster.wait_for_workers(2, timeout=120)
        parts = {host: client.scatter(host, workers=[address]) for host, address in hosts(client).items()}
        cluster.scale(1)
        eventually(lambda: len(hosts(client)) == 1)
        assert client.gather(parts) == {"3": "3", "4": "4"}
    eventually(nothing_runs)
    lab("eventually free_gpus 2")
    with raises(RuntimeError, "closed"):
        cluster.scale(1)


async def supervisor_dies() -> None:
    async with LabCluster(0, asynchronous=True) as cluster, Client(cluster, asynchronous=True, timeout=15) as client:
        future = client.submit(abs, -1)
        cluster._process.kill()
        with raises(PeermonError, "exited"):
            await cluster.wait_for_workers(1, timeout=60)
        with raises(CancelledError, ""):
            await future.result(timeout=60)


def errors() -> None:
    with raises(ValueError, "-1"):
        LabCluster(-1)
    with raises(ValueError, "security"):
        LabCluster(worker_options={"security": None})
    with raises(DaemonUnreachable, ""):
        LabCluster(peermon=PeermonLib(socket="/tmp/missing"))
    with raises(PeermonError, "mme"):
        LabCluster(where="mme > 8G")
    with raises(PeermonError, "--polcy"):
        LabCluster(polcy="cpu")
    with raises(PeermonError, "/missing/python"):
        LabCluster(python="/missing/python")
    with raises(TimeoutError, "0 of 1"):
        LabCluster(where="load > 50", timeout=1)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with raises(KeyboardInterrupt, ""):
        threading.Timer(3, os.kill, [os.getpid(), signal.SIGINT]).start()
        LabCluster(where="load > 50")
    asyncio.run(supervisor_dies())
    example = subprocess.run([sys.executable, "/tmp/example"], capture_output=True, text=True, check=False)
    assert (example.returncode, example.stdout) == (0, "328350\n") and "Traceback" not in example.stderr, example
    eventually(nothing_runs)


IMPORTING_SCRIPT = """
import os, sys
sys.path.append("lib")
import extra, maths
from peermonlib.dask import LabCluster
with LabCluster(1, nice=0) as cluster, cluster.get_client() as client:
    print(client.submit(maths.square, 6).result(), client.submit(extra.double, 6).result())
with LabCluster(1, nice=0, env={"PYTHONPATH": "override:" + os.environ["PYTHONPATH"]}) as cluster, cluster.get_client() as client:
    print(client.submit(maths.square, 6).result(), client.submit(extra.double, 6).result())
"""


def imports() -> None:
    for name, text in {
        "src: a/main.py": IMPORTING_SCRIPT,
        "src: a/maths.py": "def square(n): return n * n",
        "lib/extra.py": "def double(n): return n + n",
        "override/extra.py": "def double(n): return 'overridden'",
    }.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    output = subprocess.check_output([sys.executable, "src: a/main.py"], text=True)
    assert output == "36 12\n36 overridden\n", output


def connected_pair(security: Security) -> tuple[ssl.SSLSocket, ssl.SSLSocket]:
    server, client = security.get_listen_args("scheduler"), security.get_connection_args("client")
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        connecting = pool.submit(client["ssl_context"].wrap_socket, socket.create_connection(listener.getsockname()))
        return server["ssl_context"].wrap_socket(listener.accept()[0], server_side=True), connecting.result()


def broken_connections() -> None:
    """Writing to a peer that has gone must not affect other connections, on either side."""
    with LabCluster(0) as cluster:
        healthy, _peer = connected_pair(cluster.security)
        healthy.setblocking(False)
        for side in (0, 1):
            pair = connected_pair(cluster.security)
            pair[1 - side].close()
            with raises(OSError, ""):
                while True:
                    pair[side].send(b"x")
            with raises(ssl.SSLWantReadError, ""):
                healthy.recv(1)


def repeated(runs: int = 20) -> None:
    """The runs share one process, which saves start-up time."""
    broken_connections()
    for run in range(runs):
        faulthandler.dump_traceback_later(120, exit=True)
        workers = 2 if run % 4 == 0 else 1
        with LabCluster(workers, nice=0) as cluster, cluster.get_client() as client:
            cluster.wait_for_workers(workers)
            assert client.submit(sum, client.map(square, range(100))).result() == 328350
        print(f"run {run + 1} of {runs} passed", flush=True)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
