"""Test helpers: .deb builders, a fake signed archive, and an HTTP mirror that injects faults.

A typical test creates a valid archive, corrupts one part of it, and checks the error.
"""

from __future__ import annotations

import functools
import gzip
import hashlib
import io
import json
import lzma
import tarfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

from services.lib.proc import run
from tests.harness.programs import programs
from tools.debian import deb822
from tools.debian.deb import ar
from tools.debian.lock import LockedPackage

NOW = datetime(2026, 11, 21, 12, 0, tzinfo=UTC)
"""A time at which the Release files of fake archives are valid."""

_COMPRESSORS: Mapping[str, Callable[[bytes], bytes]] = {
    ".xz": functools.partial(lzma.compress, preset=0),
    ".gz": functools.partial(gzip.compress, mtime=0),
    "": bytes,
}


@dataclass(frozen=True, slots=True)
class Member:
    """One member of a data tar. `target` is what a link points to."""

    name: str
    content: bytes = b""
    kind: bytes = tarfile.REGTYPE
    mode: int = 0o644
    target: str = ""


def directory(name: str) -> Member:
    """Return a directory member."""
    return Member(name, kind=tarfile.DIRTYPE, mode=0o755)


def symlink(name: str, target: str) -> Member:
    """Return a symlink member."""
    return Member(name, kind=tarfile.SYMTYPE, mode=0o777, target=target)


def hard_link(name: str, target: str) -> Member:
    """Return a hard link to an earlier member."""
    return Member(name, kind=tarfile.LNKTYPE, target=target)


def tar(members: Sequence[Member]) -> bytes:
    """Build a tar with exactly these members."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for member in members:
            info = tarfile.TarInfo(member.name)
            info.type = member.kind
            info.mode = member.mode
            info.linkname = member.target
            info.size = len(member.content)
            archive.addfile(info, io.BytesIO(member.content))
    return out.getvalue()


def deb(
    control: Mapping[str, str],
    members: Sequence[Member],
    suffix: str = ".xz",
    scripts: Mapping[str, str] | None = None,
) -> bytes:
    """Build a .deb. `suffix` selects the compression of the data tar."""
    compress: Callable[[bytes], bytes] = _COMPRESSORS[suffix]
    executables = (
        Member(f"./{name}", text.encode(), mode=0o755) for name, text in (scripts or {}).items()
    )
    control_tar = tar([Member("./control", deb822.dump(control).encode()), *executables])
    return ar(
        [
            ("debian-binary", b"2.0\n"),
            ("control.tar.xz", lzma.compress(control_tar, preset=0)),
            (f"data.tar{suffix}", compress(tar(members))),
        ]
    )


def locked(name: str, content: bytes, sets: tuple[str, ...] = ("image",)) -> LockedPackage:
    """Return a lock entry with version 1 for a file's contents."""
    return LockedPackage(
        name=name,
        version="1",
        arch="amd64",
        suite="stable",
        pool=f"debian/pool/main/{name}_1_amd64.deb",
        sha256=hashlib.sha256(content).hexdigest(),
        size=len(content),
        sets=sets,
    )


def package(name: str, members: Sequence[Member] = ()) -> tuple[LockedPackage, bytes]:
    """Build a small package, and return its lock entry and contents."""
    content = deb({"Package": name, "Version": "1", "Architecture": "amd64"}, members)
    return locked(name, content), content


def debootstrap(default_mirror: str, old_releases: str) -> tuple[LockedPackage, bytes]:
    """Return a mock of the debootstrap package that names these two mirrors."""
    script = f"default_mirror {old_releases}\n"
    members = [
        Member("./usr/sbin/debootstrap", f'#!/bin/sh\nDEF_MIRROR="{default_mirror}"\n'.encode()),
        Member("./usr/share/debootstrap/scripts/etch", script.encode()),
    ]
    return package("debootstrap", members)


@dataclass(frozen=True, slots=True)
class Key:
    """A signing key: the GnuPG home directory and the ASCII-armoured public key."""

    home: Path
    public: Path


@contextmanager
def signing_key(directory: Path, name: str = "Test") -> Iterator[Key]:
    """Generate a key, and stop its gpg-agent when the `with` block exits."""
    home = directory / "gnupg"
    home.mkdir(mode=0o700, parents=True)
    user = f"{name} <{name.lower()}@example.org>"
    try:
        run([*_gpg(home), "--passphrase", "", "--quick-gen-key", user, "ed25519", "sign", "never"])
        public = directory / "key.asc"
        public.write_bytes(run([*_gpg(home), "--armor", "--export"]).stdout)
        yield Key(home, public)
    finally:
        stop_agent = ("--homedir", home, "--no-autostart", "KILLAGENT", "/bye")
        run([programs("tests") / "gpg-connect-agent", *stop_agent], check=False)


def sign(text: str, key: Key, how: str = "--clear-sign") -> bytes:
    """Return `text` as a clearsigned file, or what another option of gpg makes."""
    return run([*_gpg(key.home), "--armor", how], stdin=text.encode()).stdout


def _gpg(home: Path) -> list[str | Path]:
    gpg, agent = (programs("tests") / name for name in ("gpg", "gpg-agent"))
    options = ("--batch", "--quiet", "--pinentry-mode", "loopback")
    return [gpg, "--agent-program", agent, "--homedir", home, *options]


@dataclass(slots=True)
class Archive:
    """A fake Debian archive at `root/debian` with one suite. Tests can modify its fields."""

    root: Path
    suite: str = "stable"
    date: datetime = NOW - timedelta(days=1)
    valid_for: timedelta | None = timedelta(days=7)
    stanzas: list[dict[str, str]] = field(default_factory=list)
    sources: list[dict[str, str]] = field(default_factory=list)

    def add_source(self, name: str, version: str) -> None:
        """Put a source package into the pool and the index."""
        notice = Member("debian/copyright", f"Copyright {name} {version}".encode())
        sums = ""
        for end, content in (
            ("dsc", f"Source: {name}\nVersion: {version}\n".encode()),
            ("orig.tar.gz", f"upstream {name} {version}".encode()),
            ("debian.tar.gz", gzip.compress(tar([notice]), mtime=0)),
        ):
            file = self.root / "debian/pool/main" / f"{name}_{version}.{end}"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            sums += f"\n{hashlib.sha256(content).hexdigest()} {len(content)} {file.name}"
        where = {"Directory": "pool/main", "Checksums-Sha256": sums}
        self.sources.append({"Package": name, "Version": version, **where})

    def add(
        self,
        name: str,
        members: Sequence[Member] = (),
        version: str = "1",
        scripts: Mapping[str, str] | None = None,
        **fields: str,
    ) -> LockedPackage:
        """Put a package into the pool, and into the index of its `architecture`, or of amd64."""
        arch = fields.get("architecture", "amd64")
        named = {key.replace("_", "-").title(): value for key, value in fields.items()}
        control = {"Package": name, "Version": version, "Architecture": "amd64", **named}
        content = deb({**control, "Description": name}, members, scripts=scripts)
        path = f"pool/main/{name}_{version}_{arch}.deb"
        file = self.root / "debian" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        digest = hashlib.sha256(content).hexdigest()
        found = {"Filename": path, "Size": str(len(content)), "SHA256": digest}
        self.stanzas.append({**control, **found, "Description": name})
        pool = f"debian/{path}"
        size = len(content)
        return LockedPackage(name, version, arch, self.suite, pool, digest, size, ("image",))

    def release(self, index: bytes) -> str:
        """Return the text of the Release file for an index."""
        digest = hashlib.sha256(index).hexdigest()
        fields = {
            "Origin": "Test",
            "Suite": self.suite,
            "Codename": self.suite,
            "Date": format_datetime(self.date, usegmt=True).replace("GMT", "UTC"),
            "Architectures": "amd64",
            "Components": "main",
            "SHA256": f"\n{digest} {len(index)} main/binary-amd64/Packages.xz",
        }
        plain = lzma.decompress(index) if index.startswith(b"\xfd7zXZ") else index
        line = f"{hashlib.sha256(plain).hexdigest()} {len(plain)} main/binary-amd64/Packages"
        fields["SHA256"] += f"\n{line}"  # apt checks an index after it has decompressed it.
        if data := self._index("arm64"):
            line = f"{hashlib.sha256(data).hexdigest()} {len(data)} main/binary-arm64/Packages.xz"
            fields["SHA256"] += f"\n{line}"
            fields["Architectures"] += " arm64"
        if self.sources:
            data = self._source_index()
            line = f"{hashlib.sha256(data).hexdigest()} {len(data)} main/source/Sources.xz"
            fields["SHA256"] += f"\n{line}"
        if self.valid_for is not None:
            until = format_datetime(self.date + self.valid_for, usegmt=True)
            fields["Valid-Until"] = until.replace("GMT", "UTC")
        return deb822.dump(fields)

    def publish(self, key: Key) -> None:
        """Write the index and sign the release file."""
        index = self._index("amd64") or lzma.compress(b"")
        self.index_path.parent.mkdir(parents=True, exist_ok=True)
        self.index_path.write_bytes(index)
        if other := self._index("arm64"):
            path = self.inrelease_path.parent / "main/binary-arm64/Packages.xz"
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(other)
        if self.sources:
            path = self.inrelease_path.parent / "main/source/Sources.xz"
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(self._source_index())
        self.inrelease_path.write_bytes(sign(self.release(index), key))

    def _index(self, architecture: str) -> bytes:
        """Return an architecture's index, or nothing if it has no package of its own.

        Every stanza that is not for arm64 goes into the index of amd64, including those for `all`.
        """
        is_arm = architecture == "arm64"
        listed = [
            stanza for stanza in self.stanzas if (stanza.get("Architecture") == "arm64") == is_arm
        ]
        text = "\n".join(map(deb822.dump, listed))
        return lzma.compress(text.encode(), preset=0) if text else b""

    def _source_index(self) -> bytes:
        return lzma.compress("\n".join(map(deb822.dump, self.sources)).encode(), preset=0)

    @property
    def inrelease_path(self) -> Path:
        """The signed release file."""
        return self.root / "debian" / "dists" / self.suite / "InRelease"

    @property
    def index_path(self) -> Path:
        """The package index."""
        return self.inrelease_path.parent / "main" / "binary-amd64" / "Packages.xz"


@dataclass(slots=True)
class FakeMirror:
    """The files and faults of the fake HTTP mirror.

    Attributes:
        files: the contents by URL path.
        cut, cuts_left: the next `cuts_left` responses are truncated after `cut` bytes.
        ranges: whether the mirror honours the Range header.
        status: if it is not 200, the error status of every request for an existing file.
        requests: the log, with one entry such as `GET /file bytes=10-` for each request.
        refusals: the statuses of the next requests. With `[429, 503]`, the third is served.
        retry_after: the Retry-After header of those refusals.
    """

    files: dict[str, bytes]
    cut: int | None = None
    cuts_left: int = 0
    ranges: bool = True
    status: int = 200
    requests: list[str] = field(default_factory=list)
    refusals: list[int] = field(default_factory=list)
    retry_after: str = "0"


def snapshot_archive(contents: Mapping[LockedPackage, bytes]) -> FakeMirror:
    """Return a mock of Debian's snapshot archive that serves these packages.

    The listing of each package also has a file for s390x, which the client must not choose.
    """
    files = {}
    for entry, content in contents.items():
        sha1 = hashlib.sha1(content).hexdigest()
        place = {"name": Path(entry.pool).name, "size": entry.size, "archive_name": "debian"}
        listing = {"fileinfo": {"0" * 40: [{**place, "name": "other_s390x.deb"}], sha1: [place]}}
        path = quote(f"/mr/binary/{entry.name}/{entry.version}/binfiles")
        files[f"{path}?fileinfo=1"] = json.dumps(listing).encode()
        files[f"/file/{sha1}"] = content
    return FakeMirror(files)


@contextmanager
def http_server(behaviour: FakeMirror) -> Iterator[str]:
    """Run an HTTP server on the loopback interface and yield its URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_HEAD(self) -> None:
            self._respond(body=False)

        def do_GET(self) -> None:
            self._respond(body=True)

        def log_message(self, *_: object) -> None:
            pass

        def _respond(self, body: bool) -> None:
            byte_range = self.headers.get("Range", "")
            behaviour.requests.append(f"{self.command} {self.path} {byte_range}".strip())
            if behaviour.refusals:
                self.send_response(behaviour.refusals.pop(0))
                self.send_header("Retry-After", behaviour.retry_after)
                self.end_headers()
                return
            content = behaviour.files.get(self.path)
            if content is None or behaviour.status != 200:
                self.send_error(404 if content is None else behaviour.status)
                return
            start = int(byte_range.removeprefix("bytes=").rstrip("-")) if byte_range else 0
            if not behaviour.ranges:
                start = 0
            if start and start >= len(content):
                self.send_error(416)
                return
            self.send_response(206 if start else 200)
            self.send_header("Content-Length", str(len(content) - start))
            self.end_headers()
            if body:
                self.wfile.write(content[start : self._end(start, len(content))])

        def _end(self, start: int, size: int) -> int:
            if behaviour.cut is None or behaviour.cuts_left == 0:
                return size
            behaviour.cuts_left -= 1
            self.close_connection = True
            return min(size, start + behaviour.cut)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02})
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
