"""A self-signed TLS certificate for 127.0.0.1, valid for one day."""

import datetime
from pathlib import Path

from services.etcd.ports.certificates import write_certificate as write


def write_certificate(directory: Path) -> tuple[Path, Path]:
    """Write the certificate and its private key as PEM files, and return both paths."""
    certificate = directory / "server.pem"
    key = directory / "server.key"
    write(certificate, key, ["127.0.0.1"], datetime.timedelta(days=1))
    return certificate, key
