"""Tests of rkt's commands, with podman replaced."""

import io
import json
import os
import re
import tarfile

import pytest

from services.containers.rkt import credentials, engine, formats, pods
from services.containers.rkt.__main__ import COMMANDS, main
from services.containers.rkt.flags import GLOBAL, Settings, duration
from services.containers.trust import admission
from services.lib.http.testkit import ScriptedServer, answer, running
from tests.harness.mocks.signed_images import GpgKey, aci

UUID = "5bc080ca-9e03-480d-b705-5928af396cc5"
KEY = GpgKey("team")
IMAGE = aci("example.org/app", [(tarfile.TarInfo("rootfs/app"), b"program")])


@pytest.fixture
def rkt(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(engine, "output", lambda *arguments, failure: "sha256:1234")
    monkeypatch.setattr(engine, "succeeds", lambda *arguments: True)
    monkeypatch.setattr(admission, "admit_archive", lambda: None)
    (tmp_path / "app.aci").write_bytes(IMAGE)
    (tmp_path / "app.aci.asc").write_bytes(KEY.detached_signature(IMAGE))
    (tmp_path / "key.asc").write_bytes(KEY.public)

    def rkt(line, status=0):
        result = main(["--dir=data", "--local-config=etc", *line.split()])
        captured = capsys.readouterr()
        assert result == status, captured.err
        return captured.err if status else captured.out

    return rkt


@pytest.fixture
def lock(tmp_path):
    """Create a running pod. Closing the file ends it."""
    pod, descriptor = pods.create(tmp_path / "data", UUID, 1000)
    pod.apps = {name: {"name": f"example.org/{name}:1", "id": "sha512-0"} for name in ("a", "b")}
    pod.started, pod.pid, pod.addresses = 1001.5, 42, {"default": "10.88.0.2"}
    pod.save()
    (pod.directory / "status/a").write_text("3\n")
    with io.FileIO(os.open(os.devnull, os.O_RDONLY)) as file:
        os.dup2(descriptor, file.fileno())
        os.close(descriptor)
        yield file


def test_the_login_in_an_images_url_is_neither_shown_nor_stored(rkt, tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with running(ScriptedServer()) as server:
        server.answers = [answer(200, IMAGE)]
        url = server.url.replace("://", "://me:secret@") + "/app.aci"
        line = f"fetch --insecure-options=image --pull-policy=new {url}"
        assert rkt(line) == rkt(line)
    assert server.sent("Authorization") == ["Basic bWU6c2VjcmV0"]
    stored = "".join(path.read_text() for path in (tmp_path / "data").rglob("*") if path.is_file())
    assert f"{server.url}/app.aci" in stored and "secret" not in stored


def test_an_aci_needs_a_signature_by_a_key_for_its_name(rkt, tmp_path):
    rkt("trust --skip-fingerprint-review --prefix=example.org/ap key.asc")
    assert "no key is trusted for example.org/app" in rkt("fetch app.aci", 254)
    added = rkt("trust --skip-fingerprint-review --prefix=example.org key.asc")
    assert f"etc/trustedkeys/prefix.d/example.org/{KEY.fingerprint.lower()}" in added
    image_id = rkt("fetch app.aci")
    assert re.fullmatch(r"sha512-[0-9a-f]{32}\n", image_id)
    assert rkt(f"fetch {image_id}") == rkt("fetch example.org/app:1.0") == image_id
    assert "discovery of images by name is not supported" in rkt("fetch example.org/app:2", 254)
    for signature in (GpgKey("stranger").detached_signature(IMAGE), KEY.detached_signature(b"")):
        (tmp_path / "other.asc").write_bytes(signature)
        assert "no valid signature" in rkt("fetch app.aci --signature=other.asc", 254)
    (tmp_path / "app.aci.asc").unlink()
    assert "app.aci.asc" in rkt("fetch app.aci", 254)
    assert rkt("fetch --insecure-options=image app.aci") == image_id
    assert rkt("image list --no-legend --fields=name") == "example.org/app:1.0\n"
    rkt("image rm example.org/app")
    assert rkt("image list --format=json") == "null\n"


def test_a_key_is_not_trusted_without_a_yes(rkt, tmp_path, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    assert "--skip-fingerprint-review" in rkt("trust --root key.asc", 254)
    assert "not a valid prefix" in rkt("trust --prefix=../x key.asc", 254)
    assert not (tmp_path / "etc").exists()


def test_the_life_of_a_pod(rkt, lock, tmp_path):
    header, first, second = (re.split("\t+", line) for line in rkt("list").splitlines())
    assert header == ["UUID", "APP", "IMAGE NAME", "STATE", "CREATED", "STARTED", "NETWORKS"]
    assert first[:4] + first[6:] == [
        UUID[:8],
        "a",
        "example.org/a:1",
        "running",
        "default:ip4=10.88.0.2",
    ]
    assert second == ["", "b", "example.org/b:1", ""]
    assert "currently running" in rkt("rm 5bc", 254)
    assert "--app with one of: a, b" in rkt("enter 5bc", 254)
    assert "timed out" in rkt("status --wait=1ms 5bc", 254)
    assert rkt("gc --grace-period=0") == ""
    lock.close()
    (tmp_path / "uuid").write_text(f"{UUID}\r\n")
    assert rkt("status --wait --uuid-file=uuid").endswith("pid=42\nexited=true\napp-a=3\n")
    assert rkt("stop 5bc") == f'pod "{UUID}" is already stopped\n'
    assert rkt("gc") == ""
    assert json.loads(rkt("list --format=json"))[0]["state"] == "exited garbage"
    assert rkt("gc --grace-period=0s") == f'Garbage collecting pod "{UUID}"\n'
    assert "no pod has the UUID" in rkt("rm --uuid-file=uuid", 254)


def test_a_missing_volume_source_creates_no_pod(rkt, tmp_path):
    assert "/nowhere" in rkt("run --volume v,kind=host,source=/nowhere app.aci", 254)
    assert not (tmp_path / "data").exists()


def test_registry_credentials_are_read(tmp_path):
    (tmp_path / "auth.d").mkdir()
    found = {"registries": ["registry-1.docker.io"], "credentials": {"user": "a", "password": "b"}}
    (tmp_path / "auth.d/hub.json").write_text(json.dumps({"rktKind": "dockerAuth", **found}))
    settings = Settings(configs=(tmp_path,))
    assert credentials.authorization(settings, "dockerAuth", "docker.io") == "Basic YTpi"
    assert credentials.authorization(settings, "dockerAuth", "quay.io") == ""


def test_durations_and_ages():
    assert duration("x", "1h30m0.5s") == 5400.5
    assert [formats.ago(0, now) for now in (0.5, 1, 130)] == [
        "now",
        "1 second ago",
        "2 minutes ago",
    ]


@pytest.mark.parametrize("name", COMMANDS)
def test_the_help_describes_every_flag(name, capsys):
    assert main([*name.split(), "--help"]) == 0
    described = re.findall(r"(?m)^  --([a-z0-9-]+)\S*  +\S", capsys.readouterr().out)
    assert sorted(described) == sorted({*(flag.name for flag in COMMANDS[name].flags), *GLOBAL})
