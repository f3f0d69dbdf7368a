"""Tests for the image's `etcdctl` wrapper, with `env` in place of the program."""

import subprocess
from pathlib import Path

import pytest

from services.lib.machine.identity import PATHS, Identity, Paths

WRAPPER = Path(__file__).resolve().parents[3] / "os/rootfs/overlay/usr/bin/etcdctl"
ALL = {"ENDPOINTS", "CACERT", "CERT", "KEY"}


@pytest.fixture
def run(tmp_path):
    script = WRAPPER.read_text().replace(str(PATHS.directory), str(tmp_path))
    script = script[: script.index("exec /usr/lib/")] + "env"

    def call(line, **variables):
        argv = ["sh", "-c", script, "etcdctl", *line.split()]
        environment = {"PATH": "/usr/bin:/bin", **variables}
        done = subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)
        pairs = (row.partition("=")[::2] for row in done.stdout.splitlines())
        found = {name[8:]: value for name, value in pairs if name.startswith("ETCDCTL_")}
        return done.stderr if done.returncode else found

    return call


def become(directory, role):
    paths, address = Paths(directory), "192.0.2.1" if role == "member" else ""
    Identity("prod", role, ("192.0.2.1", "192.0.2.2"), address, paths=paths).save()
    paths.key.touch()
    if address:
        paths.peer_certificate.touch()


def test_outside_a_cluster(run):
    assert run("get a") == {}


def test_default_endpoints(run, tmp_path):
    become(tmp_path, "worker")
    assert run("get a")["ENDPOINTS"] == "https://192.0.2.1:2379,https://192.0.2.2:2379"
    become(tmp_path, "member")
    assert run("snapshot save a")["ENDPOINTS"] == "https://127.0.0.1:2379"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("put -- --cert b", ALL),
        ("--endpoints https://192.0.2.2:2379 get a", ALL - {"ENDPOINTS"}),
        ("get a --endpoints=https://192.0.2.1:2379/,https://192.0.2.2:2379", ALL - {"ENDPOINTS"}),
        ("--endpoints=localhost:2379 get a", ALL - {"ENDPOINTS"}),
        ("--endpoints=https://other:2379 get a", set()),
        ("--endpoints=http://127.0.0.1:2379 get a", set()),
        ("--cert mine --key mine get a", {"ENDPOINTS", "CACERT"}),
    ],
)
def test_flags_take_precedence(run, tmp_path, line, expected):
    become(tmp_path, "member")
    assert run(line).keys() == expected


def test_v2_has_variables_of_its_own(run, tmp_path):
    become(tmp_path, "worker")
    assert run("ls", ETCDCTL_API="2")["KEY_FILE"] == str(tmp_path / "machine.key")


def test_without_access_to_the_key(run, tmp_path):
    become(tmp_path, "worker")
    (tmp_path / "machine.key").unlink()
    assert "only root" in run("get a")
    assert run("get --help") == run("version") == {}
    assert run("get a", ETCDCTL_CERT="mine")["CERT"] == "mine"
