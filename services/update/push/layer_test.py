from __future__ import annotations

import marshal
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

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
