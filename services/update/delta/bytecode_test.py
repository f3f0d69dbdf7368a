from __future__ import annotations

import random
from pathlib import Path

import pytest

from release.contents.delta.erofs import ClusterOptions
from release.contents.delta.generate import generate_delta
from release.contents.delta.testkit import MemoryTarget, lz4, release, text
from services.lib.proc import run
from services.update.delta import ReleaseFiles, bytecode, rebuild_slot, wire
from services.update.errors import UnsupportedError
from tests.harness.programs import package_tree
from tools.image.rootfs import bytecode as of_images

KERNEL = text(3, 10_000)
SOURCE, CODE = "usr/lib/a/b.py", "usr/lib/a/__pycache__/b.cpython-313.pyc"
BASE = {"usr/bin/program": text(1, 90_000)}


def module(seed: int, functions: int = 300) -> bytes:
    rng = random.Random(seed)
    forms = ("{} + {}", "[{} for _ in {}]", "{}.get({}, 'é')", "{} in {{'x', 'y', 'z'}} or {}")
    lines = []
    for index in range(functions):
        names = [f"name{rng.randrange(99)}" for _ in range(2)]
        lines += [f"def f{index}():", f"    return {rng.choice(forms).format(*names)}"]
    return "\n".join(lines).encode()


def compiled(source: bytes, path: str = SOURCE) -> bytes:
    """Compile a source as the image build does, with the image's interpreter."""
    python = bytecode.interpreter(package_tree("mkimage"))
    script = (
        "import sys; from tools.image.rootfs.bytecode import compiled;"
        "sys.stdout.buffer.write(compiled(sys.stdin.buffer.read(), sys.argv[1]))"
    )
    env = {"PYTHONPATH": str(Path(of_images.__file__).parents[2])}
    return run([*python, "-B", "-c", script, path], env=env, stdin=source).stdout


def step(
    directory: Path, before: dict[str, bytes], after: dict[str, bytes]
) -> tuple[Path, ReleaseFiles]:
    """Generate and verify the delta between two sets of files."""
    one = release(directory / "one", BASE | before, KERNEL, ClusterOptions())
    other = release(directory / "other", BASE | after, KERNEL, ClusterOptions())
    generate_delta(one, other, directory / "delta", lz4())
    return directory / "delta", one


def named(delta_path: Path) -> list[tuple[str, str]]:
    with wire.Reader(delta_path) as reader:
        return [(one.path, one.base) for one in bytecode.sources(reader.part("sources")[0])]


@pytest.fixture
def _python(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the miniature releases use the real image's interpreter."""
    argv = bytecode.interpreter(package_tree("mkimage"))
    monkeypatch.setattr(bytecode, "interpreter", lambda _: argv)


def pair(source: bytes) -> dict[str, bytes]:
    return {SOURCE: source, CODE: compiled(source)}


@pytest.mark.usefixtures("_python")
def test_bytecode_adds_little_to_the_delta(tmp_path: Path) -> None:
    alone, _ = step(tmp_path / "alone", {}, {SOURCE: module(1)})
    both, _ = step(tmp_path / "both", {}, pair(module(1)))
    assert named(both) == [(SOURCE, "")]
    assert both.stat().st_size < alone.stat().st_size + 200
    assert {one.name for one in both.parent.iterdir()} == {"one", "other", "delta"}


@pytest.mark.costly
@pytest.mark.usefixtures("_python")
@pytest.mark.parametrize(
    ("before", "source", "base"),
    [
        pytest.param({SOURCE: module(1)}, b"import os\n" + module(1), SOURCE, id="changed"),
        pytest.param({"usr/lib/c.py": module(1)}, module(1), "usr/lib/c.py", id="moved"),
        pytest.param({}, b"# coding: latin-1\r\nx = '\xe9'\r\n", "", id="another encoding"),
        pytest.param({}, b"x = '\\d' is 1\n", "", id="with warnings"),
    ],
)
def test_source_is_encoded_as_a_patch(
    tmp_path: Path, before: dict[str, bytes], source: bytes, base: str
) -> None:
    delta_path, _ = step(tmp_path, before, pair(source))
    assert named(delta_path) == [(SOURCE, base)]
    assert delta_path.stat().st_size < 1500


@pytest.mark.costly
@pytest.mark.usefixtures("_python")
@pytest.mark.parametrize(
    "files",
    [
        pytest.param(lambda: {SOURCE: module(1), CODE: compiled(module(2))}, id="another compiler"),
        pytest.param(lambda: {SOURCE: b"def (", CODE: compiled(module(2))}, id="newer syntax"),
        pytest.param(lambda: {CODE: compiled(module(2))}, id="no source"),
        pytest.param(lambda: pair(module(1, 4000)), id="too much memory"),
    ],
)
def test_irreproducible_bytecode_is_included_in_the_delta(tmp_path: Path, files) -> None:
    assert named(step(tmp_path, {}, files())[0]) == []


def test_bytecode_is_included_if_the_old_release_has_no_python(tmp_path: Path) -> None:
    assert named(step(tmp_path, {}, pair(module(1)))[0]) == []


@pytest.mark.costly
@pytest.mark.usefixtures("_python")
@pytest.mark.parametrize("argv", [None, ["false"], ["/no/python"]], ids=["none", "fails", "gone"])
def test_a_machine_that_cannot_compile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, argv: list[str] | None
) -> None:
    delta_path, old = step(tmp_path, {}, pair(module(1)))
    monkeypatch.setattr(bytecode, "interpreter", lambda _: argv)
    with pytest.raises(UnsupportedError, match="Python"):
        rebuild_slot(delta_path, old, MemoryTarget(), lz4())
