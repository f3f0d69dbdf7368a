"""The real grype and trivy with small databases, in a sandbox that has only a loopback.

A database maps each source package of Debian 13 to its vulnerabilities, none of which has a fix.
"""

import json
import sqlite3
import struct
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.harness import conda
from tests.harness.programs import package_tree
from tools.sandbox import Bind, Sandbox

Database = Mapping[str, Sequence[str]]
Matches = set[tuple[str, str]]
"""The pairs of a vulnerability and a binary package that a scanner reports."""

_GRYPE = "6901a174c51b9d07c17612e4c6ceea8e58dc56edbe429b895bc8be25d89f3af8"
_TRIVY = "acf961f1989a99cb4e07d57210b49812160836ba43fb3f89be629f6723ffdb1e"
_TIME = "2026-01-01T00:00:00Z"
_PAGE = 4096


def _run(program: Path, work: Path, *arguments: str, **env: str) -> bytes:
    binds = (Bind(work, "/build", writable=True), Bind(program, "/build/scanner"))
    sandbox = Sandbox(package_tree("registries"), binds, tuple(env.items()))
    done = sandbox.run(["/build/scanner", *arguments], check=False, timeout=600)
    assert done.returncode == 0, done.stderr.decode()
    return bytes(done.stdout)


class Grype:
    """It reads files in `work`."""

    def __init__(self, work: Path, database: Database) -> None:
        self._work = work
        self._program = conda.program("grype", "grype-0.110.0-h643be8f_0", _GRYPE)
        with closing(sqlite3.connect(work / "grype.db")) as db, db:
            _fill(db, database)
        self._run("db", "import", "grype.db")  # This adds the tables that are left out.

    def scan(self, sbom: str, vex: str = "") -> Matches:
        found = json.loads(
            self._run(f"sbom:{sbom}", "-o", "json", *(["--vex", vex] if vex else []))
        )
        return {(m["vulnerability"]["id"], m["artifact"]["name"]) for m in found["matches"]}

    def _run(self, *arguments: str) -> bytes:
        off = ("GRYPE_CHECK_FOR_APP_UPDATE", "GRYPE_DB_AUTO_UPDATE", "GRYPE_DB_VALIDATE_AGE")
        return _run(self._program, self._work, *arguments, **dict.fromkeys(off, "false"))


def _fill(db: sqlite3.Connection, database: Database) -> None:
    """Write the rows of grype's schema 6 that a match needs."""

    def add(table: str, **row: Any) -> int | None:
        types = {name: "integer" if isinstance(v, int) else "text" for name, v in row.items()}
        types["id"] = "text PRIMARY KEY" if "id" in row else "integer PRIMARY KEY AUTOINCREMENT"
        types |= {name: "datetime" for name, value in row.items() if value == _TIME}
        columns = ",".join(f"`{name}` {kind}" for name, kind in types.items())
        db.execute(f"CREATE TABLE IF NOT EXISTS `{table}` ({columns})")
        values = ",".join(f":{name}" for name in row)
        return db.execute(f"INSERT INTO {table} ({','.join(row)}) VALUES ({values})", row).lastrowid

    add("db_metadata", build_timestamp=_TIME, model=6, revision=1, addition=4)
    add("providers", id="debian", date_captured=_TIME)
    system = add(
        "operating_systems",
        name="debian",
        release_id="debian",
        major_version="13",
        minor_version="",
        label_version="",
        codename="trixie",
        channel="",
    )
    unfixed = {"version": {"type": "deb"}, "fix": {"state": "not-fixed"}}
    for source, names in database.items():
        package = add("packages", ecosystem="deb", name=source)
        for name in names:
            about = add("blobs", value=json.dumps({"id": name}))
            row = {"name": name, "status": "active", "provider_id": "debian", "blob_id": about}
            add(
                "affected_package_handles",
                vulnerability_id=add("vulnerability_handles", **row),
                operating_system_id=system,
                package_id=package,
                blob_id=add("blobs", value=json.dumps({"ranges": [unfixed]})),
            )


class Trivy:
    """It reads files in `work`."""

    def __init__(self, work: Path, database: Database) -> None:
        self._work = work
        self._program = conda.program("trivy", "trivy-0.70.0-hfc2019e_0", _TRIVY)
        buckets = {
            "debian 13": {source: dict.fromkeys(names, "{}") for source, names in database.items()},
            "vulnerability": {n: '{"Severity":"HIGH"}' for ns in database.values() for n in ns},
        }
        (folder := work / "trivy/db").mkdir(parents=True)
        (folder / "trivy.db").write_bytes(_bolt(buckets))
        times = dict.fromkeys(("NextUpdate", "UpdatedAt", "DownloadedAt"), _TIME)
        (folder / "metadata.json").write_text(json.dumps({"Version": 2, **times}))

    def scan(self, sbom: str, vex: str = "") -> Matches:
        skipped = ("db-update", "java-db-update", "vex-repo-update", "version-check")
        flags = [*(f"--skip-{name}" for name in skipped), "--disable-telemetry", "--offline-scan"]
        flags += ["--cache-dir=trivy", "--format=json", *([f"--vex={vex}"] if vex else [])]
        results = json.loads(_run(self._program, self._work, "sbom", *flags, sbom))["Results"]
        found = (each for result in results for each in result.get("Vulnerabilities", ()))
        return {(each["VulnerabilityID"], each["PkgName"]) for each in found}


def _bolt(top: Mapping[str, Any]) -> bytes:
    """Return a bbolt database. Each mapping is a bucket, and must fit into one page."""
    pages = [b"", b"", struct.pack("<QHHI", 2, 0x10, 0, 0)]  # two meta pages, and the free list

    def bucket(content: Mapping[str, Any]) -> bytes:
        headers = b""
        data = b""
        for number, (key, value) in enumerate(sorted(content.items())):
            nested = not isinstance(value, str)
            raw = bucket(value) if nested else value.encode()
            offset = 16 * (len(content) - number) + len(data)
            headers += struct.pack("<4I", nested, offset, len(key), len(raw))
            data += key.encode() + raw
        pages.append(struct.pack("<QHHI", len(pages), 0x02, len(content), 0) + headers + data)
        assert len(pages[-1]) <= _PAGE
        return struct.pack("<QQ", len(pages) - 1, 0)

    root = bucket(top)
    for number in (0, 1):
        meta = struct.pack("<4I16s3Q", 0xED0CDAED, 2, _PAGE, 0, root, 2, len(pages), number)
        checksum = 0xCBF29CE484222325  # FNV-1a
        for byte in meta:
            checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
        pages[number] = struct.pack("<QHHI", number, 4, 0, 0) + meta + struct.pack("<Q", checksum)
    return b"".join(page.ljust(_PAGE, b"\0") for page in pages)
