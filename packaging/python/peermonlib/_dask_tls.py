"""The key and certificate that all members of one Dask cluster share."""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from distributed import Security

#: Applies to the past too. A host whose clock is behind would reject the certificate of ``Security.temporary``.
_VALIDITY = timedelta(days=3650)


@contextlib.contextmanager
def _clearing_openssl_errors() -> Iterator[None]:
    """Keeps the failure of one connection from breaking the others.

    OpenSSL 3.4 and later record a failed write in a per-thread queue. CPython leaves it there, and healthy connections
    then raise the same error (CPython issue 148594). Python has no call to empty the queue, but it does so when it
    rejects a cipher list.
    """
    try:
        yield
    except ssl.SSLError:
        # CPython has emptied the queue.
        raise
    except OSError:
        with contextlib.suppress(ssl.SSLError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers("no-such-cipher")
        raise


class _Socket(ssl.SSLSocket):
    """Wraps the calls that Tornado makes. ``recv`` and ``recv_into`` use ``read``."""

    def do_handshake(self, *args: Any, **kwargs: Any) -> None:
        with _clearing_openssl_errors():
            super().do_handshake(*args, **kwargs)

    def read(self, *args: Any, **kwargs: Any) -> bytes:
        with _clearing_openssl_errors():
            return super().read(*args, **kwargs)

    def send(self, *args: Any, **kwargs: Any) -> int:
        with _clearing_openssl_errors():
            return super().send(*args, **kwargs)


class _Security(Security):
    def get_connection_args(self, role: str) -> dict[str, Any]:
        return _configure_context(super().get_connection_args(role))

    def get_listen_args(self, role: str) -> dict[str, Any]:
        return _configure_context(super().get_listen_args(role))


def _configure_context(arguments: dict[str, Any]) -> dict[str, Any]:
    context = arguments["ssl_context"]
    context.sslsocket_class = _Socket
    # Dask closes connections without a TLS shutdown; its frames carry their length. OpenSSL 1.1 needs no option.
    context.options |= getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
    return arguments


def generate() -> tuple[str, str]:
    """Returns a new self-signed certificate and its key, both in PEM format."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "peermon-dask")])
    now = datetime.now(timezone.utc)
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).serial_number(x509.random_serial_number())
    builder = builder.public_key(key.public_key()).not_valid_before(now - _VALIDITY).not_valid_after(now + _VALIDITY)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    return certificate.decode(), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def security(certificate: str, key: str) -> Security:
    """Requires both ends of every connection to hold ``key``."""
    credentials = {}
    for role in ("client", "scheduler", "worker"):
        credentials[f"tls_{role}_cert"] = certificate
        credentials[f"tls_{role}_key"] = key
    return _Security(require_encryption=True, tls_ca_file=certificate, **credentials)
