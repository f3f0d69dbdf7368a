from collections.abc import Iterable
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.app import strake
from cli.caches.protos import generated
from services.programs import PROGRAMS
from tools.buildsystem.cache import CacheError


@pytest.mark.parametrize("name", PROGRAMS)
def test_programs_are_listed(name: str) -> None:
    result = CliRunner().invoke(strake, ["run", "--help"])
    assert name in result.output and PROGRAMS[name].summary in result.output


def test_an_unknown_program_is_a_usage_error() -> None:
    assert CliRunner().invoke(strake, ["run", "nonsense"]).exit_code == 2


class Compiler:
    """A fake protoc that copies each file, and fails on the content "nonsense"."""

    def __init__(self) -> None:
        self.runs = 0

    def __call__(self, root: Path, names: Iterable[str], target: Path) -> None:
        self.runs += 1
        for name in names:
            text = (root / name).read_text()
            if text == "nonsense":
                raise CacheError("it does not compile")
            (target / Path(name).name).write_text(text)


def write(root: Path, text: str) -> list[Path]:
    path = root / "services/notes/note.proto"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return [path]


def test_modules_are_generated_once_per_content(tmp_path: Path) -> None:
    root, cache, compiler = tmp_path / "root", tmp_path / "cache", Compiler()
    first = generated(root, write(root, "one"), cache, compiler)
    assert generated(root, write(root, "one"), cache, compiler) == first
    assert (first / "note.proto").read_text() == "one" and compiler.runs == 1
    second = generated(root, write(root, "two"), cache, compiler)
    assert (second / "note.proto").read_text() == "two" and compiler.runs == 2


def test_a_file_that_does_not_compile_leaves_nothing(tmp_path: Path) -> None:
    root, cache = tmp_path / "root", tmp_path / "cache"
    with pytest.raises(CacheError):
        generated(root, write(root, "nonsense"), cache, Compiler())
    assert [path.name for path in (cache / "protos").iterdir()] == [".lock"]


def test_an_unwritable_cache(tmp_path: Path) -> None:
    (tmp_path / "cache").write_text("a file")
    with pytest.raises(CacheError):
        generated(tmp_path, write(tmp_path, "one"), tmp_path / "cache", Compiler())
