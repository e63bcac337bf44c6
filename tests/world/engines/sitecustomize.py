"""Blocks and records connections to addresses outside the test lab, such as Dask's default route lookup."""

import sys


def check(event: str, arguments: tuple) -> None:
    if event == "socket.connect" and isinstance(arguments[1], tuple):
        host = arguments[1][0]
        if not host.startswith(("10.77.0.", "127.", "node", "localhost")):
            with open("/tmp/lab/outside.log", "a") as log:
                print(sys.argv, host, file=log)
            raise RuntimeError(f"{host} is outside the lab")


sys.addaudithook(check)
