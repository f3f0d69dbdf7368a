from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import Config, configure
from services.etcd.ports.certificates import ensure_auto_tls
from tests.faults.processes import LocalCluster, our_server


def config(data_dir: Path, *argv: str) -> Config:
    return configure(parse([f"--data-dir={data_dir}", *argv], {}))


@pytest.mark.costly
def test_auto_tls_cluster_becomes_healthy(tmp_path: Path) -> None:
    flags = ("--auto-tls", "--peer-auto-tls", "--unsafe-no-fsync")
    cluster = LocalCluster(our_server(), tmp_path, 3, flags, peer_scheme="https")
    for member in cluster.members:
        member.scheme = "https"
    with cluster:
        cluster.wait_healthy()


def test_generated_certificate_is_reused(tmp_path: Path) -> None:
    auto_tls_config = config(
        tmp_path / "d", "--auto-tls", "--listen-peer-urls=https://10.0.0.1:2380"
    )
    first = ensure_auto_tls(auto_tls_config)
    cert_file = Path(first.client_tls.certificate)
    generated = cert_file.read_bytes()
    assert cert_file == tmp_path / "d/fixtures/client/cert.pem"
    assert not first.peer_tls.is_set
    assert ensure_auto_tls(auto_tls_config) == first and cert_file.read_bytes() == generated


def test_certificate_names_the_listen_hosts(tmp_path: Path) -> None:
    urls = "--listen-peer-urls=https://10.0.0.1:2380,https://[::1]:2380,https://localhost:2380"
    generated = ensure_auto_tls(config(tmp_path, "--peer-auto-tls", urls)).peer_tls
    context = ssl.create_default_context(cafile=generated.certificate)
    context.load_cert_chain(generated.certificate, generated.key)
    (names,) = (found["subjectAltName"] for found in context.get_ca_certs())
    assert names == (
        ("IP Address", "10.0.0.1"),
        ("IP Address", "0:0:0:0:0:0:0:1"),
        ("DNS", "localhost"),
    )


def test_given_files_are_preferred(tmp_path: Path) -> None:
    auto_tls_config = config(tmp_path, "--auto-tls", "--cert-file=c.pem", "--key-file=k.pem")
    assert ensure_auto_tls(auto_tls_config) == auto_tls_config


def test_validity_must_be_at_least_one_year(tmp_path: Path) -> None:
    with pytest.raises(OptionError, match="--self-signed-cert-validity"):
        ensure_auto_tls(config(tmp_path, "--auto-tls", "--self-signed-cert-validity=0"))
