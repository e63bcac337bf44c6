"""Hosts as network namespaces on a bridge, inside a sandbox that the kernel removes when the benchmark exits."""

import ctypes
import os
import resource
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address
from pathlib import Path

from programs import output

# Debian 12 has Python 3.11, which lacks os.unshare and os.setns.
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS, CLONE_NEWUTS, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x4000000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1

# The range that is reserved for benchmarks.
SUBNET = IPv4Address("198.18.0.0")

# Interfaces do not count Ethernet's frame check sequence.
CHECK_SEQUENCE_BYTES = 4

HOSTS_FILE = Path("/run/hosts")

# The NIS domain name holds any text and is private to each host's namespace. It stands in for /proc/loadavg.
LOAD_FILE = Path("/proc/sys/kernel/domainname")
IDLE_LOAD = 0.05


def call(function: str, *arguments: int) -> None:
    if getattr(LIBC, function)(*arguments) != 0:
        raise OSError(f"{function}: {os.strerror(ctypes.get_errno())}")


def isolate() -> None:
    """Returns in a child with private processes, mounts and network. The parent exits with the child's status.

    The child is process 1 and dies with its parent, so even SIGKILL leaves no daemon, interface or file behind.
    """
    call("unshare", CLONE_NEWPID)
    if child := os.fork():
        try:
            sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        except KeyboardInterrupt:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
            raise
    call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)
    os.setsid()
    call("unshare", CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWNET)
    output("mount", "--make-rprivate", "/")
    output("mount", "-t", "proc", "proc", "/proc")
    output("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    HOSTS_FILE.touch()
    output("mount", "--bind", HOSTS_FILE, "/etc/hosts")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def show_load(load: float) -> None:
    """Makes /proc/loadavg show this load on every host. Call it after isolate().

    Otherwise each host counts the other hosts' daemons as its own jobs. The replacement is still a kernel file, so it
    costs the same system calls to read.
    """
    write_load(load)
    output("mount", "--bind", LOAD_FILE, "/proc/loadavg")


def write_load(load: float) -> None:
    """Sets the 1-minute load of the host that the calling thread has entered."""
    LOAD_FILE.write_text(f"{load:.2f} {IDLE_LOAD} {IDLE_LOAD} {round(load) + 1}/200 1000")


def open_namespaces() -> list[int]:
    return [os.open(f"/proc/thread-self/ns/{kind}", os.O_RDONLY) for kind in ("net", "uts")]


@contextmanager
def restoring_namespaces() -> Iterator[None]:
    previous = open_namespaces()
    try:
        yield
    finally:
        for descriptor in previous:
            call("setns", descriptor, 0)
            os.close(descriptor)


class Namespace:
    """A network stack and a host name. `ip netns` would add a mount per host, which the monitors would then scan."""

    def __init__(self, name: str) -> None:
        self.name = name
        with restoring_namespaces():
            call("unshare", CLONE_NEWNET | CLONE_NEWUTS)
            socket.sethostname(name)
            self.descriptors = open_namespaces()
            # Both settings are local to the namespace. They remove IPv6 chatter and the cost of a bridge firewall.
            for setting, value in ("ipv6/conf/default/disable_ipv6", "1"), ("bridge/bridge-nf-call-iptables", "0"):
                if (path := Path("/proc/sys/net", setting)).exists():
                    path.write_text(value)
        self.path = f"/proc/{os.getpid()}/fd/{self.descriptors[0]}"

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Moves the calling thread here, and with it the sockets and processes that it creates."""
        with restoring_namespaces():
            for descriptor in self.descriptors:
                call("setns", descriptor, 0)
            yield

    def ip(self, *commands: str) -> None:
        with self.entered():
            output("ip", "-batch", "-", stdin="\n".join(commands) + "\n")

    def close(self) -> None:
        for descriptor in self.descriptors:
            os.close(descriptor)


class Host(Namespace):
    """A namespace with an address, a directory and one daemon."""

    def __init__(self, number: int) -> None:
        super().__init__(f"host-{number}")
        self.address = SUBNET + number
        self.mac = "02:00:" + self.address.packed.hex(":")
        self.directory = Path(tempfile.mkdtemp(dir="/run"))
        self.daemon: subprocess.Popen[bytes] | None = None
        # A command that prepares the host and then executes its arguments.
        self.wrapper: list[str | Path] = []

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(0o600)
        path.write_text(text)
        return path

    def start(self, *command: str | Path) -> None:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "XDG_RUNTIME_DIR": str(self.directory)}
        with self.entered(), (self.directory / "log").open("w") as log:
            self.daemon = subprocess.Popen(
                [*self.wrapper, *command],
                cwd=self.directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def check_running(self) -> None:
        if self.daemon and self.daemon.poll() is not None:
            log = (self.directory / "log").read_text()
            raise RuntimeError(f"{self.daemon.args!r} exited with status {self.daemon.returncode}:\n{log[-2000:]}")

    def kill(self) -> None:
        if self.daemon:
            self.daemon.kill()
            self.daemon.wait()
            self.daemon = None


class Lan:
    """Monitored hosts and an optional server on a switch of their own."""

    def __init__(self, size: int, has_server: bool) -> None:
        self.switch = Namespace("switch")
        self.hosts = [Host(number) for number in range(1, size + 1)]
        self.servers = [Host(size + 1)] if has_server else []
        self.machines = self.hosts + self.servers
        HOSTS_FILE.write_text("127.0.0.1 localhost\n" + "".join(f"{host.address} {host.name}\n" for host in self.hosts))
        self.switch.ip(
            "link add br0 up type bridge mcast_snooping 0",
            *(
                f"link add {host.name} up master br0 type veth peer name eth0 address {host.mac} netns {host.path}"
                for host in self.machines
            ),
        )
        for host in self.machines:
            host.ip(
                "link set lo up",
                # Without segmentation offload, the counters include the headers of every TCP segment.
                "link set eth0 gso_max_segs 1 up",
                f"address add {host.address}/16 dev eth0",
                "route add 224.0.0.0/4 dev eth0",
                # All namespaces share one neighbour table. Permanent entries do not count towards its limit of 1,024.
                *(f"neigh add {peer.address} lladdr {peer.mac} dev eth0 nud permanent" for peer in self.machines),
            )

    def traffic(self) -> tuple[int, int]:
        """Returns the bytes that all machines have sent and received."""
        with self.switch.entered():
            lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
        ports = [[int(word) for word in line.split(":")[1].split()] for line in lines if "host-" in line]
        sent, received = (sum(port[at] + CHECK_SEQUENCE_BYTES * port[at + 1] for port in ports) for at in (0, 8))
        return sent, received

    def crash(self, host: Host) -> None:
        """Imitates a power failure: peers get no departure message, TCP reset or ICMP error."""
        self.switch.ip(f"link set {host.name} nomaster")
        host.kill()

    def check_running(self) -> None:
        for host in self.machines:
            host.check_running()

    def close(self) -> None:
        for host in self.machines:
            host.kill()
            host.close()
        self.switch.close()
