from __future__ import annotations

import marshal
import os
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.release import development
from services.update.push import facts, layer
from tools.push.plan import Entry


def assemble(root: Path, source: bytes, asked: list[str]) -> Path:
    def read(name: str) -> Iterator[bytes]:
        asked.append(name)
        yield source

    def entry(path: str, kind: str, **fields: str) -> dict[str, object]:
        return Entry(path, kind, 0o750, os.getuid(), os.getgid(), "", **fields)._asdict()

    entries = [
        entry("", "directory"),
        entry("a.py", "file", digest=f"a{source.hex()}"),
        entry("a.pyc", "file", digest=f"b{source.hex()}", source="a.py"),
    ]
    return layer.assemble(read, entries, root)


def test_bytecode_is_made_from_the_source_and_a_file_is_sent_once(tmp_path: Path) -> None:
    asked: list[str] = []
    assemble(tmp_path, b"x = 1", asked)
    asked.clear()
    draft = assemble(tmp_path, b"x = 1", asked)
    assert (asked, (draft / "a.py").stat().st_mode & 0o777) == ([], 0o750)
    names: dict[str, object] = {}
    exec(marshal.loads((assemble(tmp_path, b"x = 2", asked) / "a.pyc").read_bytes()[16:]), names)
    assert names["x"] == 2
    assert len(os.listdir(draft.with_name("files"))) == 2


def test_a_syntax_error_is_reported(tmp_path: Path) -> None:
    with pytest.raises(StrakeError, match="/a.py does not compile"):
        assemble(tmp_path, b"x =", [])


def test_files_that_are_no_longer_merged_count_as_outdated(tmp_path: Path) -> None:
    assert facts.pushed(tmp_path) == {}
    for name, expected in ((facts.PUSHED, ""), (development.RELEASE_FILE, "digest")):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text('{"usr/bin/app": "digest"}')
        assert facts.pushed(tmp_path) == {"usr/bin/app": expected}


@pytest.mark.parametrize(
    ("polls", "log"),
    [
        ([("exit-code", 0, 0)], "the log"),
        ([("success", 0, 0), ("success", 0, 400), ("exit-code", 0, 800)], "the log"),
        ([("success", 0, 100), ("success", 1, 50)], "the log"),
        ([("success", 0, 0), ("success", 0, 400), ("success", 0, 401)], None),
        ([("success", 0, 500 * poll) for poll in range(20)], None),
    ],
    ids=["cannot be executed", "fails in its imports", "crash loop", "idle", "always busy"],
)
def test_a_unit_that_fails_just_after_its_start_has_not_started(
    monkeypatch: pytest.MonkeyPatch, polls: list[tuple[str, int, int]], log: str | None
) -> None:
    left = list(polls)

    def run(argv: list[str], **_: object) -> SimpleNamespace:
        text = "the log"
        if "show" in argv:
            result, restarts, milliseconds = left.pop(0)
            text = f"Result={result}\nNRestarts={restarts}\nCPUUsageNSec={milliseconds * 10**6}\n"
        return SimpleNamespace(returncode=0, text=text)

    monkeypatch.setattr(proc, "run", run)
    monkeypatch.setattr(time, "sleep", lambda _: None)
    assert layer.restart(lambda _: iter(()), ["app.service"], {}) == {"app.service": log}
    assert left == []
