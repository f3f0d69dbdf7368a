from contextlib import suppress

import pytest

from services.containers.api.errors import Conflict, Invalid, NotFound, Unreachable
from services.containers.api.messages import Response
from services.containers.client import parse_locator
from services.containers.transfer import backup, checksum


class Host:
    """`db` and `tool` share the volume `rows`. `new` has `fresh` at the same path."""

    def __init__(self):
        self.volumes, self.is_cut = {"rows": b"orders" * 1000}, False
        self.mounts = {"db": "rows", "tool": "rows", "new": "fresh"}
        self.started, self.at_boot = {"db", "tool"}, {"db", "tool"}

    def request(self, host, method, path, query=None, upload=()):
        match method, path.split("/")[1:]:
            case "GET", ["containers"]:
                return Response(
                    {"Containers": [{"Id": mount, "LoadState": ""} for mount in self.mounts]}
                )
            case "GET", ["container", name] if name in self.mounts:
                mounts = [{"Source": self.mounts[name], "Path": "/data", "ReadOnly": False}]
                return Response({"Mounts": mounts, "Started": name in self.started})
            case "PUT", ["container", name, state]:
                (self.started.add if state == "started" else self.started.remove)(name)
                if state == "stopped" and query != {"temporary": "1"}:
                    self.at_boot.remove(name)
            case "GET", ["deployments"]:
                return Response({"Containers": [], "Deployments": {}})
            case "GET", ["volume", name] if name in self.volumes:
                return Response({"HasFiles": True})
            case "GET", ["volume", name, "archive"]:
                assert not self.started
                return Response(stream=checksum.appended(self._send(name)))
            case "PUT", ["volume", name, "archive"]:
                assert name not in map(self.mounts.get, self.started)
                self.volumes[name] = b"".join(checksum.verified(upload))
                if self.is_cut:
                    raise Unreachable("the connection broke")
            case _:
                raise NotFound(path)
        return Response()

    def _send(self, name):
        yield self.volumes[name]
        if self.is_cut:
            raise Unreachable("the connection broke")


@pytest.fixture
def host():
    return Host()


@pytest.fixture
def file(host, tmp_path):
    backup.save(host, parse_locator("db"), tmp_path / "db.zip", print, live=False)
    return tmp_path / "db.zip"


@pytest.mark.parametrize(("name", "volume"), [("new", "fresh"), ("other", "other")])
def test_a_backup_fills_another_container_or_volume(host, file, name, volume):
    backup.load(host, parse_locator(name), file, print, replace=False)
    assert host.volumes[volume] == host.volumes["rows"]
    assert (host.started, file.stat().st_mode & 0o777) == ({"db", "tool"}, 0o600)


def test_files_are_replaced_only_on_request(host, file):
    saved, host.volumes["rows"] = host.volumes["rows"], b"newer"
    with pytest.raises(Conflict, match="has files already"):
        backup.load(host, parse_locator("db"), file, print, replace=False)
    backup.load(host, parse_locator("db"), file, print, replace=True)
    assert (host.volumes["rows"], host.started) == (saved, {"db", "tool"})


def test_a_failed_backup_leaves_the_last_one_and_starts_the_containers(host, file):
    before, host.is_cut = file.read_bytes(), True
    with pytest.raises(Unreachable):
        backup.save(host, parse_locator("db"), file, print, live=False)
    assert (file.read_bytes(), list(file.parent.iterdir())) == (before, [file])
    assert host.started == {"db", "tool"}


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-40], lambda data: data.replace(b"orders", b"Orders", 1)]
)
def test_a_damaged_backup_changes_nothing(host, file, damage):
    file.write_bytes(damage(file.read_bytes()))
    host.volumes["rows"] = b"newer"
    with pytest.raises(Invalid, match="damaged"):
        backup.load(host, parse_locator("db"), file, print, replace=True)
    assert host.volumes["rows"] == b"newer"


def test_a_power_cut_would_not_leave_the_containers_stopped(host, file):
    backup.load(host, parse_locator("db"), file, print, replace=True)
    assert host.at_boot == {"db", "tool"}


def test_a_restore_whose_outcome_is_unknown_says_so(host, file):
    host.is_cut, said = True, []
    with pytest.raises(Unreachable):
        backup.load(host, parse_locator("db"), file, said.append, replace=True)
    assert "warning: rows may already have the backup's files" in said


def test_a_flipped_bit_in_the_zip_directory_is_refused_or_harmless(host, file):
    whole = file.read_bytes()
    for at in range(whole.index(b"PK\x01\x02"), len(whole)):
        for bit in (1, 8, 64, 128):
            file.write_bytes(whole[:at] + bytes([whole[at] ^ bit]) + whole[at + 1 :])
            with suppress(Invalid):
                backup.load(host, parse_locator("db"), file, lambda line: None, replace=True)
            assert host.volumes["rows"] == b"orders" * 1000
