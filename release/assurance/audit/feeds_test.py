"""Feeds: their containers, their limits, their age and the cache."""

import bz2
import datetime
import email.utils
import gzip
import io
import json
import lzma
import os
import random
import tarfile
import zipfile
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from release.assurance.audit import feed_files, feeds, json_stream
from release.assurance.audit.model import AuditError
from release.assurance.audit.testkit import cna_record, tracker, write_feeds
from tests.harness.servers import in_thread

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
CVE = "CVE-2026-1000"
TRACKER = json.dumps(tracker(("openssl", CVE, {}))).encode()
OSV = {"id": CVE, "affected": [{"package": {"ecosystem": "Debian:13", "name": "openssl"}}]}
RECORD = json.dumps(cna_record(CVE, ["a.c"])).encode()


@pytest.fixture
def load(tmp_path):
    defaults = write_feeds(tmp_path, tracker())

    def run(now=NOW, **given):
        for name, data in given.items():
            if isinstance(data, bytes):
                (tmp_path / "given").write_bytes(data)
                given[name] = str(tmp_path / "given")
        return feeds.load(replace(defaults, **given), now, run.log.append, tmp_path / "cache")

    run.log = []
    return run


def ids(found):
    return [entry.id for entry in found.entries("13", "openssl")]


def as_zip(files):
    with zipfile.ZipFile(data := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return data.getvalue()


def as_tar(files, mtime=0):
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(content), mtime
            archive.addfile(member, io.BytesIO(content))
    return data.getvalue()


FORMATS = {
    "plain": TRACKER,
    "bom": b"\xef\xbb\xbf" + json.dumps(json.loads(TRACKER), indent="\t").encode() + b"\r\n",
    "gzip": gzip.compress(TRACKER),
    "xz": lzma.compress(TRACKER, preset=0),
    "bzip2": bz2.compress(TRACKER),
    "osv-lines": f"{json.dumps(OSV)}\r\n{json.dumps(OSV)}\r\n".encode(),
    "osv-array": json.dumps([OSV]).encode(),
    "osv-zip": as_zip({"a.json": json.dumps(OSV), "README": "text"}),
}


@pytest.mark.parametrize("name", FORMATS)
def test_formats(load, name):
    assert ids(load(debian=FORMATS[name])) == [CVE]


def test_the_kernels_repository_as_an_archive_and_as_a_directory(load, tmp_path):
    files = {
        f"vulns/cve/published/2026/{CVE}.json": RECORD,
        f"vulns/cve/published/2026/{CVE}.mbox": b"From",
        "vulns/cve/rejected/2026/CVE-2026-2000.json": RECORD.replace(b"-1000", b"-2000"),
        "vulns/cve/schema.json": b"{}",
    }
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    for location in (gzip.compress(as_tar(files)), str(tmp_path / "vulns")):
        found = load(kernel=location)
        assert (set(found.kernel_records), found.rejected) == ({CVE}, {"CVE-2026-2000"})
    assert load(kernel_rejected=lzma.compress(f"{CVE}\r\n".encode(), preset=0)).rejected == {CVE}


TWO = as_tar({"a.json": TRACKER, "b.json": TRACKER})
BAD = {
    "empty": (b"", "no records"),
    "no-records": (b"[]", "no records"),
    "empty-object": (b"{}", "neither"),
    "page": (b"<html>Sign in</html>", "not JSON"),
    "binary": (b"\xff\x00\xfe", "UTF-8"),
    "utf-16": (TRACKER.decode().encode("utf-16"), "UTF-8"),
    "cut": (TRACKER[:-1], "cut short"),
    "trailing": (TRACKER + b"x", "further text"),
    "cut-gzip": (gzip.compress(TRACKER)[:-9], "damaged"),
    "cut-zip": (FORMATS["osv-zip"][:-30], "damaged"),
    "cut-tar": (TWO[: TWO.index(b"b.json")], "cut short"),
    "zstd": (b"\x28\xb5\x2f\xfd", "zstd"),
    "other-feed": (RECORD, "neither"),
    "deep": (b'{"id": "CVE-1-1", "x": ' + b"[" * 40 + b"]" * 40 + b"}", "nested"),
    "very-deep": (b"[" * 100_000, "nested"),
    "long": (gzip.compress(b'{"id": "' + b"x" * (17 << 20), 1), "larger than 8 MiB"),
    "many-items": (gzip.compress(b'{"id": [' + b'"%s",' % (b"x" * 1024) * 9000, 1), "than 8 MiB"),
    "long-number": (b'{"id": ' + b"1" * 5000 + b"}", "thousands of digits"),
    "huge-exponent": (b'{"id": 1e' + b"9" * 30 + b"}", "exponent"),
    "blank": (gzip.compress(b" " * (9 << 20), 1), "blanks"),
    "id": (TRACKER.replace(b"CVE-2026", b"CVE\\u001b[2J"), r"'CVE\\x1b.* is not the ID"),
    "type": (TRACKER.replace(b'"open"', b"[]"), f"openssl: {CVE}: the field status"),
}


@pytest.mark.parametrize("name", BAD)
def test_an_unreadable_feed_is_an_error(load, name):
    with pytest.raises(AuditError, match=f"Debian feed .* is unreadable: .*{BAD[name][1]}"):
        load(debian=BAD[name][0])


def test_a_missing_feed_is_an_error(load, tmp_path):
    with pytest.raises(AuditError, match=r"cannot read the kernel feed .*No such file"):
        load(kernel=str(tmp_path / "none"))
    with pytest.raises(AuditError, match="not in the CVE Record Format"):
        load(kernel=TRACKER)


def test_size_limits(load, monkeypatch):
    monkeypatch.setattr(feed_files, "MAX_UNPACKED", 5000)
    for data in (gzip.compress(b"[]" * 3000), as_zip({"a.json": "[]" * 3000})):
        with pytest.raises(AuditError, match="unpacks to more"):
            load(debian=data)
    monkeypatch.setattr(feed_files, "MAX_SIZE", 100)
    with pytest.raises(AuditError, match="is larger than"):
        load(debian=TRACKER)


def test_a_record_may_lie_across_any_number_of_chunks():
    values = [{"ä" * at: [at, "😀"]} for at in range(40)]
    source = io.BytesIO(json.dumps(values, ensure_ascii=False, indent=1).encode())
    assert list(json_stream.JsonStream(lambda _: source.read(7)).records()) == values


@pytest.mark.parametrize("size", [1, 5, 7, 5000])
def test_half_a_character_does_not_spoil_a_feed(size):
    source = io.BytesIO(json.dumps(["a\udc00b\ud800c😀\\ud800"] * 60).encode())
    records = json_stream.JsonStream(lambda _: source.read(size)).records()
    assert list(records) == ["a\ufffdb\ufffdc😀\\ud800"] * 60


def test_a_number_beyond_64_bits_does_not_spoil_a_feed():
    values = [{"unused": 10**20, "score": 7.5}, -(10**400)]
    source = io.BytesIO(json.dumps(values).encode())
    records = list(json_stream.JsonStream(source.read).records())
    assert records == values
    assert isinstance(records[0]["score"], float)


def test_the_size_limit_is_for_each_record():
    values = ["x" * (1 << 20)] * 9
    source = io.BytesIO(json.dumps(values).encode())
    assert list(json_stream.JsonStream(source.read).records()) == values


def test_any_field_of_any_type_gives_findings_or_one_error(load):
    chance, outcomes = random.Random(2), set()

    def mutated(value):
        if not (value and isinstance(value, dict | list)) or chance.random() < 0.15:
            return chance.choice([None, 1, "x", "\ud800\n", [], [[]], {}, {"a": 1}, True])
        key = chance.choice(list(value) if isinstance(value, dict) else range(len(value)))
        value[key] = mutated(value[key])
        return value

    for name, data in [("debian", TRACKER), ("debian", json.dumps(OSV)), ("kernel", RECORD)] * 40:
        try:
            load(**{name: json.dumps(mutated(json.loads(data))).encode()})
            outcomes.add("read")
        except AuditError as error:
            outcomes.add("refused" if error.message.isprintable() else error.message)
    assert outcomes == {"read", "refused"}


def test_text_is_one_printable_line(load):
    data = tracker(("openssl", CVE, {"description": "a\x1b[2J\nb\u202e" + "c" * 999}))
    (entry,) = load(debian=json.dumps(data).encode()).entries("13", "openssl")
    assert entry.summary.startswith("a\ufffd[2J b\ufffdc")
    assert len(entry.summary) == 200


def test_a_stale_feed_is_an_error_even_if_its_file_is_new(load):
    with pytest.raises(AuditError, match="stale"):
        load(NOW + 8 * DAY)
    old = json.dumps(OSV | {"modified": (NOW - 30 * DAY).isoformat()}).encode()
    with pytest.raises(AuditError, match=r"stale.* 30 d") as raised:
        load(debian=old)
    assert "--max-age 31d" in raised.value.hint
    assert load(debian=old, max_age=31 * 86400).info[0].date.date() == (NOW - 30 * DAY).date()
    with pytest.raises(AuditError, match=r"kernel feed .* stale"):
        load(kernel=as_tar({f"{CVE}.json": RECORD}, int((NOW - 30 * DAY).timestamp())))


def test_a_file_is_read_again_if_it_or_the_cache_has_changed(load, tmp_path):
    load()
    load()
    assert len(load.log) == 2
    before = (tmp_path / "debian.json").stat()
    (tmp_path / "debian.json").write_bytes(TRACKER)
    os.utime(tmp_path / "debian.json", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert ids(load()) == [CVE]
    for path in (tmp_path / "cache").iterdir():
        path.write_bytes(path.read_bytes().replace(b"1000", b"2000"))
    assert ids(load()) == [CVE]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            unchanged = self.headers["If-None-Match"] == web.headers["ETag"]
            web.statuses.append(304 if unchanged and web.status == 200 else web.status)
            self.send_response(web.statuses[-1])
            for name, value in web.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(web.body if web.statuses[-1] == 200 else b"")

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as web:
        web.url = f"http://me:secret@127.0.0.1:{web.server_port}/json?token=secret"
        web.status, web.body, web.headers, web.statuses = 200, TRACKER, {"ETag": '"1"'}, []
        with in_thread(web):
            yield web


def test_a_download_is_cached_and_checked_again(load, server):
    with pytest.raises(AuditError, match="not in the cache"):
        load(debian=server.url, offline=True)
    server.body, server.headers["Content-Encoding"] = gzip.compress(TRACKER), "gzip"
    for now, given in ((NOW, {}), (NOW, {}), (NOW + DAY, {"offline": True})):
        found = load(now, debian=server.url, **given)
        assert ids(found) == [CVE]
    assert server.statuses == [200]
    load(NOW, debian=server.url, refresh=True)
    assert load(NOW + DAY, debian=server.url).info[0].date.date() == (NOW + DAY).date()
    assert server.statuses == [200, 304, 304]
    assert "secret" not in f"{found.info} {load.log}"


def test_the_cache_bridges_an_outage_until_it_is_stale(load, server):
    load(debian=server.url)
    server.status = 503
    with pytest.raises(AuditError) as refused:
        load(debian=server.url, refresh=True)
    assert refused.value.hint.startswith("try again later")
    assert ids(load(NOW + DAY, debian=server.url)) == [CVE]
    assert "cached copy is used" in load.log[-1]
    with pytest.raises(AuditError, match=r"Debian feed .* stale"):
        load(NOW + 8 * DAY, debian=server.url)


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [(404, b"", "404"), (200, TRACKER[:-5], "cut short"), (200, b"<html>", "HTML page")],
)
def test_a_bad_download_is_an_error_and_keeps_the_cache(load, server, status, body, message):
    load(debian=server.url)
    server.status, server.body, server.headers["ETag"] = status, body, '"2"'
    with pytest.raises(AuditError, match=message):
        load(NOW + DAY, debian=server.url)
    assert ids(load(NOW + DAY, debian=server.url, offline=True)) == [CVE]


def test_a_mirror_that_is_no_longer_updated_is_stale(load, server):
    server.headers["Last-Modified"] = email.utils.format_datetime(NOW - 9 * DAY, usegmt=True)
    with pytest.raises(AuditError, match="stale"):
        load(debian=server.url)
