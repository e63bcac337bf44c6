"""name_server.py LAB_DIR NET: resolves nodeN to NET.N. A file in the asking host's directory selects a fault."""

import re
import socket
import socketserver
import struct
import sys
import time
from pathlib import Path

LAB_DIR = Path(sys.argv[1])
NET = sys.argv[2]
# Longer than a login waits, but shorter than the resolver's timeout.
SLOW_SECONDS = 2
HEADER_LENGTH = 12
TYPE_A = b"\0\1"
NOERROR = 0
SERVFAIL = 2
NXDOMAIN = 3


def reply(query: bytes, code: int, answer: bytes = b"") -> bytes:
    header = struct.pack("!2s5H", query[:2], 0x8580 | code, 1, bool(answer), 0, 0)
    return header + query[HEADER_LENGTH:] + answer


def resolve(query: bytes) -> bytes:
    question = re.match(rb"\x05node(\d)\0(..)", query[HEADER_LENGTH:], re.DOTALL)
    if not question:
        return reply(query, NXDOMAIN)
    if question[2] != TYPE_A:
        return reply(query, NOERROR)

    address = socket.inet_aton(f"{NET}.{question[1].decode()}")
    # A pointer to the question's name, then type, class, time to live and length.
    return reply(query, NOERROR, struct.pack("!3HIH", 0xC000 | HEADER_LENGTH, 1, 1, 0, len(address)) + address)


class Handler(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, server = self.request
        host = LAB_DIR / self.client_address[0].removeprefix(f"{NET}.")
        if (host / "dns_lost").exists():
            return
        if (host / "dns_slow").exists():
            time.sleep(SLOW_SECONDS)

        response = reply(query, SERVFAIL) if (host / "dns_fails").exists() else resolve(query)
        server.sendto(response, self.client_address)


if __name__ == "__main__":
    socketserver.ThreadingUDPServer((f"{NET}.1", 53), Handler).serve_forever()
