"""The reasons that the client gives for an unusable endpoint."""

import subprocess
import sys
import time

import pytest

from services.etcd.client.config import Tls
from services.etcd.client.diagnosis import diagnose
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.testkit import cluster, python_env
from services.etcd.v2.client.testkit import dead_url, reply, server
from services.lib.certificates import pki


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr("services.etcd.client.diagnosis._TIMEOUT_S", 60.0)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Two CAs, and certificates that all have the key `key`."""
    directory, now = tmp_path_factory.mktemp("pem"), time.time()
    (directory / "key").write_text(pki.new_key())
    public = pki.load_key((directory / "key").read_text()).public_key()
    for ca, leaves in (("ca", {"good": 999, "expired": -9}), ("old-ca", {"old": 999})):
        key = pki.load_key(pki.new_key())
        (directory / ca).write_text(pki.issue(ca, key, now - 99, now + 999, ca=True))
        (issuer,) = pki.load_certificates((directory / ca).read_text())
        uses = {"hosts": ["127.0.0.1"], "server": True, "client": True}
        for name, left in leaves.items():
            text = pki.issue(name, key, now - 99, now + left, issuer=issuer, key=public, **uses)
            (directory / name).write_text(text)
    return directory


@pytest.fixture(scope="module")
def url(files):
    options = {"cert-file": files / "good", "key-file": files / "key", "client-cert-auth": "true"}
    options["trusted-ca-file"] = files / "ca"
    program = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")
    with cluster(files, 1, program, options, scheme="https") as running:
        yield running[0].client_url


@pytest.mark.parametrize(
    ("ca", "certificate", "message", "hint"),
    [
        ("ca", "expired", "has expired, on", "new certificate"),
        ("old-ca", "old", "is not trusted", "fleetctl user renew"),
        ("ca", "old", "does not accept the client certificate", "fleetctl user renew"),
    ],
)
def test_a_certificate_problem_is_named(files, url, ca, certificate, message, hint):
    error = diagnose(Endpoint.parse(url), Tls(files / ca, files / certificate, files / "key"))
    assert message in error.message and hint in error.hint


def test_nothing_is_blamed_for_an_endpoint_that_works_or_is_down(files, url):
    tls = Tls(files / "ca", files / "good", files / "key")
    assert diagnose(Endpoint.parse(url), tls) is None
    assert diagnose(Endpoint.parse(dead_url()), None) is None


def test_etcdctl_prints_one_error_and_no_log_of_grpc(files, url):
    flags = [f"--cacert={files}/ca", f"--cert={files}/expired", f"--key={files}/key"]
    argv = [sys.executable, "-m", "services.etcd.ctl", f"--endpoints={url}", *flags]
    env = {name: value for name, value in python_env().items() if name != "GRPC_VERBOSITY"}
    done = subprocess.run(
        [*argv, "--command-timeout=500ms", "get", "/x"], env=env, capture_output=True, check=False
    )
    error, hint = done.stderr.decode().splitlines()
    assert done.returncode == 1 and "has expired" in error and hint.startswith("hint: ")


def test_etcd_2_has_no_v3_api():
    with server(reply(200, {"etcdserver": "2.3.8", "etcdcluster": "2.3.0"})) as old:
        assert "2.3.8, which has no v3 API" in diagnose(Endpoint.parse(old.url), None).message
