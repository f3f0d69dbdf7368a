"""Reading damaged and unusual sources. command_test.py reads what upstream etcd wrote."""

import base64
import json
import zlib

import pytest

from services.etcd.v2.migrate import keys, source
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.testkit import commit, put_entry, write_wal

NOW = 1_800_000_000 * 10**9
FIRST = [put_entry(1, b"/a", b"\xff"), commit(1)]
SECOND = [put_entry(2, b"/b", b"2" * 2000), commit(2)]


def read(path):
    found = source.read(path, None, NOW)
    values = {item.path: item.value for item in keys.items_of(found.tree)}
    return values, "\n".join(found.warnings)


def test_replaced_and_uncommitted_entries_are_left_out(tmp_path):
    lost = [put_entry(2, b"/lost", b""), put_entry(3, b"/lost-too", b"")]
    write_wal(tmp_path, [*FIRST, *lost], [*SECOND, put_entry(3, b"/unsure", b"")])
    values, warnings = read(tmp_path)
    assert values == {b"/a": b"\xff", b"/b": b"2" * 2000}
    assert "not known to be committed, and were left out: /unsure;" in warnings


@pytest.mark.parametrize("tail", [b"", bytes(4096)], ids=["short file", "zero sectors"])
def test_torn_write_is_ignored(tmp_path, tail):
    (path,) = write_wal(tmp_path, [*FIRST, *SECOND])
    path.write_bytes(path.read_bytes()[:1024] + tail)
    values, warnings = read(tmp_path)
    assert values == {b"/a": b"\xff"} and "incomplete write" in warnings


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda p: p[1].write_bytes(p[1].read_bytes().replace(b"222", b"223")), "checksum"),
        (lambda p: p[0].write_bytes(p[0].read_bytes()[:-3]), "corrupt at offset"),
        (lambda p: p[2].write_bytes(b"\x7f" * 100), "corrupt at offset 0"),
        (lambda p: p[0].write_bytes(b""), "has no records"),
        (lambda p: p[0].unlink(), "entry 1 is missing"),
        (lambda p: p[1].unlink(), "the file after"),
    ],
)
def test_damaged_wal_is_refused(tmp_path, damage, message):
    damage(write_wal(tmp_path, FIRST, SECOND, [commit(2)]))
    with pytest.raises(MigrationError, match=message):
        read(tmp_path)


@pytest.mark.parametrize("records", [[*FIRST, commit(2)], [*FIRST, put_entry(3, b"/c", b"")]])
def test_gap_in_the_log_is_refused(tmp_path, records):
    write_wal(tmp_path, records)
    with pytest.raises(MigrationError, match="entry 2 is missing"):
        read(tmp_path)


def test_snapshot_of_etcd_0_4(tmp_path):
    def node(**children):
        times = {"CreatedIndex": 1, "ModifiedIndex": 1, "ExpireTime": "0001-01-01T00:00:00Z"}
        return {**times, "Value": "" if children else "v", "Children": children or None}

    root = node(_etcd=node(machines=node(one=node())), _hidden=node(), a=node(b=node()))
    state = json.dumps({"Root": root, "CurrentIndex": 9}).encode()
    body = json.dumps({"lastIndex": 9, "state": base64.b64encode(state).decode()}).encode()
    for data in (state, b"%08x\n%s" % (zlib.crc32(body), body)):
        (tmp_path / "file").write_bytes(data)
        assert read(tmp_path / "file")[0] == {b"/_hidden": b"v", b"/a": None, b"/a/b": b"v"}


def test_listing_of_a_directory(tmp_path):
    nodes = [
        {"key": "/a/b/empty", "dir": True, "expiration": "2027-01-15T09:00:01.5+01:00", "ttl": 9},
        {"key": "/a/b/key", "ttl": 5},
    ]
    document = {"action": "get", "node": {"key": "/a/b", "dir": True, "nodes": nodes}}
    (tmp_path / "file").write_text(json.dumps(document), encoding="utf-8-sig")
    found = source.read(tmp_path / "file", None, NOW)
    assert {item.path: (item.value, item.expiration) for item in keys.items_of(found.tree)} == {
        b"/a": (None, 0),
        b"/a/b": (None, 0),
        b"/a/b/empty": (None, NOW + 1_500_000_000),
        b"/a/b/key": (b"", NOW + 5 * 10**9),
    }
    assert "recursive=true" in found.warnings[-1]


@pytest.mark.parametrize(
    ("files", "name", "message"),
    [
        ({}, "nothing", "cannot read .*: No such file"),
        ({"f": b""}, "f", "not a valid v2 store"),
        ({"f": b"[" * 100_000}, "f", "not a valid v2 store"),
        ({"f": b'{"a": 1}'}, "f", "'node' is missing"),
        ({"f": b'{"node": {"key": "/a", "value": 1}}'}, "f", "not a valid v2 store"),
        ({"f": b'{"node": {"dir": true, "nodes": [{"key": "/"}]}}'}, "f", "listed twice"),
        ({"f": b'{"errorCode": 100, "message": "Key not found"}'}, "f", "Key not found"),
        ({"f": b"\x08\x01\x12\x01x"}, "f", "checksum mismatch"),
        ({"f": b"00000000\n{}"}, "f", "checksum mismatch"),
        ({"d/other": b""}, "d", "not a data directory"),
        ({"d/proxy/cluster": b""}, "d", "of a proxy"),
        ({"d/log": b"", "d/conf": b""}, "d", "etcd 0.4"),
        ({"d/member/identity": b""}, "d", "not written by upstream"),
        ({"d/member/snap/db": b""}, "d", "has no WAL"),
    ],
)
def test_other_input_gives_one_clear_error(tmp_path, files, name, message):
    for path, data in files.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(data)
    with pytest.raises(MigrationError, match=message):
        read(tmp_path / name)
