"""Tests of the removal of labels, on stores in the formats of podman 5.4 and Docker Engine 26."""

import json
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

from services.lib.proc import run
from services.selinux import unlabel

PROCESS = "system_u:system_r:container_t:s0:c1,c2"
MOUNT = "system_u:object_r:container_file_t:s0:c1,c2"


def write(path, value):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value))
    path.chmod(0o600)
    return path


def config(process, mount):
    spec = {"process": {"selinuxLabel": process}, "linux": {"mountLabel": mount}}
    own = {"labels": {"MountLabel": "the owner's"}, "limit": 2**64 - 1}
    return {"spec": spec, "ProcessLabel": process, "MountLabel": mount, **own}


def test_podman(tmp_path):
    store = tmp_path / "moved"
    (tmp_path / "storage.conf").write_text(f'[storage]\ngraphroot = "{store}"\n')
    layers = write(store / "overlay-layers/layers.json", [{"id": "a", "mountlabel": MOUNT}])
    containers = write(
        store / "overlay-containers/volatile-containers.json", [{"flags": {"MountLabel": MOUNT}}]
    )
    with closing(sqlite3.connect(store / "db.sql")) as database:
        with database:
            database.execute("CREATE TABLE ContainerConfig (ID TEXT, JSON TEXT)")
            stored = json.dumps(config(PROCESS, MOUNT)).encode()
            database.execute("INSERT INTO ContainerConfig VALUES ('a', ?)", (stored,))
        assert unlabel.unlabel_podman(tmp_path / "default", tmp_path / "storage.conf")
        (document,) = database.execute("SELECT JSON FROM ContainerConfig").fetchone()
    assert json.loads(document) == config("", "")
    assert json.loads(layers.read_text()) == [{"id": "a", "mountlabel": ""}]
    assert json.loads(containers.read_text()) == [{"flags": {"MountLabel": ""}}]
    assert layers.stat().st_mode & 0o777 == 0o600


def test_a_damaged_docker_container_does_not_stop_the_others(tmp_path, capsys):
    good = write(tmp_path / "containers/b/config.v2.json", {"MountLabel": MOUNT})
    for name in "ac":
        write(tmp_path / f"containers/{name}/config.v2.json", {}).write_text("")
    assert not unlabel.unlabel_docker(tmp_path, tmp_path / "daemon.json")
    assert json.loads(good.read_text()) == {"MountLabel": ""}
    assert "containers/a/config.v2.json" in capsys.readouterr().err


def test_files_without_labels_are_not_rewritten():
    assert unlabel.without_labels(json.dumps(config("", "")).encode()) is None


def test_the_file_needs_only_the_standard_library(tmp_path):
    copy = tmp_path / "copy.py"
    copy.write_bytes(Path(unlabel.__file__).read_bytes())
    code = f"import runpy; print('main' in runpy.run_path({str(copy)!r}))"
    assert run([sys.executable, "-I", "-S", "-c", code]).text == "True\n"
