"""The key and certificate that all members of one Dask cluster share."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from distributed import Security

#: Applies to the past too. A host whose clock is behind would reject the certificate of ``Security.temporary``.
_VALIDITY = timedelta(days=3650)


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
    return Security(require_encryption=True, tls_ca_file=certificate, **credentials)
