"""Uses peermonlib as released in 11a464b, against the daemon at PEERMON_SOCKET."""

import os
from collections.abc import Callable

import peermonlib
from peermonlib import Node, PeermonError, PeermonLib, Table


def check_error(kind: type[PeermonError], code: int, call: Callable[[], object]) -> None:
    try:
        call()
    except PeermonError as error:
        assert isinstance(error, kind), repr(error)
        assert error.exit_code == code
        assert error.message and isinstance(error.hint, str)
    else:
        raise AssertionError(f"expected {kind.__name__}")


def check_node(node: Node) -> None:
    assert node.name == node["name"] == dict(node)["name"] == node.HOSTNAME
    assert (node.state, node.cores, node.load1) == ("fresh", 2, 1.5)
    assert (node.labels, node.drained) == ({"rack": "7"}, False)
    assert (node.address, node.port) == (node.IP, node.PORTNUM)
    assert (node.load, node.ram, node.indeg, node.score) == (1.5, 8 << 20, 0, 1)
    assert 1 <= node.ttl <= 10
    assert node in {node}


def main() -> None:
    socket, command = os.environ["PEERMON_SOCKET"], os.environ["PEERMON"]
    lib = PeermonLib(port=None, socket=socket, command=command, timeout=60)
    table = lib.table(all=True)
    assert isinstance(table, Table)
    assert (len(table), table.interval_seconds) == (1, 1.0)
    assert lib.status()["name"] == table.self_name
    assert peermonlib.DEFAULT_PORT == 1981

    check_node(table[0])
    check_node(peermonlib.PeerMonLib(None, socket, command, 60).nodes_list[0])
    check_node(lib.choose(n=1, policy="cpu", exclude="a,b", max_age=60, seed=1)[0])
    check_node(next(lib.watch(seconds=1))[0])

    check_error(peermonlib.UsageError, 2, lambda: lib.choose(1, "unknown"))
    check_error(peermonlib.DaemonUnreachable, 3, PeermonLib(socket="./missing").table)
    check_error(peermonlib.NothingEligible, 4, lambda: lib.choose(exclude_self=True))
    check_error(peermonlib.TooFewHosts, 5, lambda: lib.choose(2, strict=True))
    check_error(peermonlib.PeermonNotFound, 127, PeermonLib(command="./missing").table)
    print(table.self_name)


if __name__ == "__main__":
    main()
