"""Test helpers: a seeded v2 workload, and writers for upstream's files."""

from __future__ import annotations

import random
from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from crc32c import crc32c

from services.etcd.state.wire import delimited, varint_field
from services.etcd.v2.testkit import send

Record = tuple[int, bytes]


def listing(endpoint: str, *paths: str) -> dict[str, Any]:
    """Return the nodes at and below some paths, by key and without their children."""
    answers = (send(endpoint, "GET", f"/v2/keys{path}?recursive=true") for path in paths)
    pending = [a.json()["node"] for a in answers if a.status == 200]
    found = {}
    while pending:
        node = pending.pop()
        pending += node.pop("nodes", ())
        found[node.get("key")] = node
    found.pop(None, None)
    return found


def run_workload(endpoint: str, seed: int, count: int) -> None:
    """Send random writes of every kind, many of which fail."""
    rng = random.Random(seed)
    seen: list[dict[str, Any]] = [{"key": "/a", "modifiedIndex": 1}]
    for number in range(count):
        node = rng.choice(seen[-8:])
        path = "/" + "/".join(rng.choices("abcd", k=rng.randint(1, 3)))
        form = {"value": f"{number} é"} if rng.random() < 0.8 else {}
        options = {
            "dir": ("true", 0.15),
            "ttl": (rng.choice((0, 3600, 3600)), 0.2),
            "refresh": ("true", 0.05 if form else 0.6),
            "recursive": ("true", 0.2),
            "prevExist": (rng.choice(("true", "false")), 0.2),
            "prevIndex": (node["modifiedIndex"], 0.15),
            "prevValue": (node.get("value") or "x", 0.1),
        }
        form |= {name: str(value) for name, (value, odds) in options.items() if rng.random() < odds}
        if form.keys() & {"prevIndex", "prevValue", "refresh"} or rng.random() < 0.2:
            path = node["key"]
        method = rng.choices(("PUT", "POST", "DELETE"), (6, 2, 2))[0]
        answer = send(endpoint, method, f"/v2/keys{path}?{urlencode(form)}")
        if answer.status < 300:
            seen.append(answer.json()["node"])


def put_entry(index: int, path: bytes, value: bytes) -> Record:
    """Return the record of an entry that sets a key."""
    request = delimited(2, b"PUT") + delimited(3, b"/1" + path) + delimited(4, value)
    return 2, varint_field(3, index) + delimited(4, request)


def commit(index: int) -> Record:
    """Return the record of a commit index."""
    return 3, varint_field(3, index)


def write_wal(directory: Path, *segments: Iterable[Record]) -> list[Path]:
    """Write WAL segments without padding, as etcd 2.3 does. Return their paths."""
    (directory / "member/wal").mkdir(parents=True)
    crc = 0
    paths = []
    for sequence, records in enumerate(segments):
        data = b""
        for kind, payload in ((4, b""), *records):
            crc = crc32c(payload, crc)
            record = varint_field(1, kind) + varint_field(2, crc) + delimited(3, payload)
            data += len(record).to_bytes(8, "little") + record
        paths.append(directory / f"member/wal/{sequence:016x}-{sequence * 100:016x}.wal")
        paths[-1].write_bytes(data)
    return paths
