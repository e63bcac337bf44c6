"""How to start each monitoring system and read its view of the fleet. Settings not named here keep their defaults."""

import base64
import json
import os
import re
import socket
from abc import ABC, abstractmethod
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from network import Host, Lan
from programs import output, package_version

# Seconds between two reports of a host's load.
INTERVAL = 5

SEEDS = 3
QUERY_TIMEOUT = 20


class System(ABC):
    name: str
    programs: tuple[str, ...]
    has_server = False
    reports_load = True
    # Whether hosts probe each other, so that one crash can affect the detection of another.
    probes_peers = False
    # Seconds between queries while waiting for a crash to be detected. Slower detectors need less precision.
    poll_seconds = 0.2
    # Seconds from convergence to the steady state.
    warmup = 20

    def version(self) -> str:
        return ", ".join(map(package_version, self.programs))

    @abstractmethod
    def start(self, host: Host, lan: Lan) -> None:
        """Starts the daemon of a host or server."""

    @abstractmethod
    def alive(self, observer: Host) -> set[str]:
        """Returns the hosts that are up according to the observer, by the system's own definition."""

    def ages(self, observer: Host) -> dict[str, float]:
        """Returns the age in seconds of each host's load average on the observer."""
        return {}

    def load(self, observer: Host, subject: Host) -> float:
        """Returns the subject's 1-minute load according to the observer."""
        raise NotImplementedError(f"{self.name} carries no metrics")


class Peermon(System):
    """An encrypted network that reads the real /proc. A host is down once it is suspect, and so gets no work."""

    programs = ("perf",)
    probes_peers = True
    # A new daemon asks 24 peers for history, one every 15 s at worst, before it slows down.
    warmup = 420

    def __init__(self, name: str, binary: Path) -> None:
        self.name = name
        self.binary = binary
        self.key = output(binary, "keygen")

    def version(self) -> str:
        return f"{output(self.binary, '--version').splitlines()[0]}, {self.binary}"

    def start(self, host: Host, lan: Lan) -> None:
        key = host.write(".config/peermon/gossip.key", self.key)
        host.write(".config/peermon/machines.txt", "".join(f"{seed.address}\n" for seed in lan.hosts[:SEEDS]))
        host.start(*self.prefix(host), self.binary, "daemon", "--user", "--interval", str(INTERVAL), "--key-file", key)

    def prefix(self, host: Host) -> list[str | Path]:
        """Returns the command that prepares the host and then executes its daemon."""
        return []

    def hosts(self, observer: Host) -> list[dict[str, Any]]:
        reply = output(self.binary, "query", "--all", "--json", "--socket", observer.directory / "peermon/1981.sock")
        return [host for host in json.loads(reply)["nodes"] if host["state"] in ("fresh", "late")]

    def alive(self, observer: Host) -> set[str]:
        return set(self.ages(observer))

    def ages(self, observer: Host) -> dict[str, float]:
        return {host["name"]: host["age_seconds"] for host in self.hosts(observer)}

    def load(self, observer: Host, subject: Host) -> float:
        return next((host["load1"] for host in self.hosts(observer) if host["name"] == subject.name), 0.0)

    def busy_hosts(self, observer: Host) -> set[str]:
        """Returns the hosts whose heaviest program uses at least a quarter of a core, according to the observer."""
        return {host["name"] for host in self.hosts(observer) if host["consumers"] and host["consumers"][0]["cpus"] >= 0.25}


class PeermonWithGpu(Peermon):
    """Every host has an idle stand-in AMD GPU, and so also runs the sensor's processes. No driver is involved."""

    # The GPU reader stays resident for ten minutes. After that, it starts once a minute.
    warmup = 610

    def prefix(self, host: Host) -> list[str | Path]:
        device = {
            "vendor": "0x1002",
            "product_name": "Instinct MI210",
            "mem_info_vram_total": str(64 << 30),
            "mem_info_vram_used": "0",
            "gpu_busy_percent": "0",
        }
        for name, value in device.items():
            host.write(f"class/drm/card0/device/{name}", f"{value}\n")
        # The machine's other device classes stay visible through links to a second mount of /sys.
        (host.directory / "sys").mkdir()
        for name in set(os.listdir("/sys/class")) - {"drm"}:
            (host.directory / "class" / name).symlink_to(host.directory / "sys/class" / name)
        script = 'mount --bind /sys sys && mount --bind class /sys/class && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "sh"]

    def alive(self, observer: Host) -> set[str]:
        return {host["name"] for host in self.hosts(observer) if host.get("gpus")}


class Gmond(System):
    """Debian's multicast configuration, with the load averages sent every interval."""

    name = "gmond"
    programs = ("gmond",)
    poll_seconds = 2
    # Most metrics are collected every 40 s, and their second report still causes an exchange of metadata.
    warmup = 42

    def start(self, host: Host, lan: Lan) -> None:
        path = Path("/etc/ganglia/gmond.conf")
        config, found = re.subn(
            r"collect_every = \d+\s+time_threshold = \d+(?=\s+/\* Load Averages)",
            f"collect_every = {INTERVAL}\ntime_threshold = {INTERVAL}",
            path.read_text(),
        )
        if found != 1:
            raise RuntimeError(f"cannot find the load averages in {path}; restore Debian's version of the file")
        host.start("gmond", "--foreground", "--conf", host.write("gmond.conf", config))

    def hosts(self, observer: Host) -> dict[str, str]:
        """Returns the XML of each host. Fully parsing a megabyte per query would disturb the other fleets."""
        with (
            observer.entered(),
            socket.create_connection(("127.0.0.1", 8649), QUERY_TIMEOUT) as connection,
            connection.makefile(encoding="latin-1") as reply,
        ):
            return {xml[: xml.index('"')]: xml for xml in reply.read().split('<HOST NAME="')[1:]}

    def alive(self, observer: Host) -> set[str]:
        # gmetad's rule: a host is down after four heartbeat periods of silence.
        timers = {name: re.search(r'TN="(-?\d+)" TMAX="(\d+)"', xml) for name, xml in self.hosts(observer).items()}
        return {name for name, timer in timers.items() if timer and int(timer[1]) < 4 * int(timer[2])}

    def ages(self, observer: Host) -> dict[str, float]:
        loads = {name: re.search(r'"load_one"[^>]* TN="(\d+)"', xml) for name, xml in self.hosts(observer).items()}
        # gmond rounds ages down to whole seconds.
        return {name: int(load[1]) + 0.5 for name, load in loads.items() if load}

    def load(self, observer: Host, subject: Host) -> float:
        load = re.search(r'"load_one" VAL=" *([\d.]+)"', self.hosts(observer).get(subject.name, ""))
        return float(load[1]) if load else 0.0


class Serf(System):
    """Encrypted membership with the LAN profile. It carries no metrics."""

    name = "serf"
    programs = ("serf",)
    reports_load = False
    probes_peers = True
    poll_seconds = 0.5

    def __init__(self) -> None:
        self.key = base64.b64encode(os.urandom(32)).decode()

    def start(self, host: Host, lan: Lan) -> None:
        join = [] if host is lan.hosts[0] else [f"-retry-join={lan.hosts[0].address}", "-retry-interval=1s"]
        host.start("serf", "agent", f"-bind={host.address}", f"-encrypt={self.key}", *join)

    def alive(self, observer: Host) -> set[str]:
        with observer.entered():
            members = json.loads(output("serf", "members", "-rpc-addr=127.0.0.1:7373", "-format=json"))["members"]
        return {member["name"] for member in members if member["status"] == "alive"}


class Prometheus(System):
    """One server that scrapes node_exporter on every host. A host is down when its `up` series is 0."""

    name = "prometheus"
    programs = ("prometheus", "prometheus-node-exporter")
    has_server = True

    def start(self, host: Host, lan: Lan) -> None:
        if host not in lan.servers:
            # These hosts do not run systemd.
            host.start("prometheus-node-exporter", "--no-collector.systemd")
            return
        targets = [{"targets": [f"{target.address}:9100"], "labels": {"instance": target.name}} for target in lan.hosts]
        job = {"job_name": "node", "scrape_interval": f"{INTERVAL}s", "static_configs": targets}
        config = host.write("prometheus.yml", json.dumps({"scrape_configs": [job]}))
        host.start("prometheus", "--config.file", config, "--storage.tsdb.path", host.directory / "data")

    def query(self, server: Host, expression: str) -> dict[str, float]:
        with server.entered(), closing(HTTPConnection("127.0.0.1", 9090, QUERY_TIMEOUT)) as connection:
            connection.request("GET", "/api/v1/query?" + urlencode({"query": expression}))
            reply = connection.getresponse()
            if reply.status != 200:
                raise OSError(f"Prometheus replied {reply.status} {reply.reason}")
            return {row["metric"]["instance"]: float(row["value"][1]) for row in json.load(reply)["data"]["result"]}

    def alive(self, observer: Host) -> set[str]:
        return set(self.query(observer, "up == 1"))

    def ages(self, observer: Host) -> dict[str, float]:
        return self.query(observer, "time() - timestamp(node_load1)")

    def load(self, observer: Host, subject: Host) -> float:
        return self.query(observer, "node_load1").get(subject.name, 0.0)
