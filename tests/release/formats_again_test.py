"""Check that every image format is reproducible.

Each format is rebuilt on one CPU, with a different directory, umask, time zone and locale. The
result must be bit-identical to the output of the Pants build. `./strake reproduce` covers the image
itself and the steps before it.
"""

import hashlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.release.conftest import Formats
from tools.debian import lock
from tools.formats import table
from tools.sandbox.step import StepSpec, run_step
from tools.workspace import store_dir

pytestmark = pytest.mark.time_limit(1500)

ROOT = Path(__file__).resolve().parents[2]
FORMATS = ROOT / "os/image/formats"
LOCK = ROOT / "os/packages/packages.lock"
ROWS = [row.name for row in table.load(FORMATS / "formats.toml")]
INITRD_FORMATS = ("pxe", "iso")
"""Formats that carry the root slot in an initrd."""


def built(*names: str) -> Path:
    """Return the output directory of a step that Pants built, from the first location
    that has it.
    """
    override = os.environ.get("STRAKE_DIST_DIR")
    for directory in (Path(override) if override else Path(), Path("dist")):
        if directory.joinpath(*names).is_dir():
            return directory.joinpath(*names).absolute()
    pytest.fail(f"{'/'.join(names)} was not built")


@pytest.fixture
def varied_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Change the time zone, locale, CPU affinity and umask, and yield a different build path."""
    monkeypatch.setenv("TZ", "Pacific/Kiritimati")
    monkeypatch.setenv("LANG", "tr_TR.UTF-8")
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cpus)})
    before = os.umask(0o077)
    yield tmp_path / "a much longer path" / "to the work"
    os.umask(before)
    os.sched_setaffinity(0, cpus)


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


@pytest.mark.parametrize("name", ROWS)
def test_format_is_reproducible(name: str, formats: Formats, varied_environment: Path) -> None:
    varied_environment.mkdir(parents=True)
    packages = lock.load(LOCK)
    tools = varied_environment / "tools.json"
    kind = "mkimage" if name == "vagrant" else "formats"
    tools.write_text(lock.dump_packages(packages.subset(kind)))
    inputs = {
        "strake": built("os.image", "strake"),
        "brand": ROOT / "os/brands/strake",
        "version": ROOT / "release/version.toml",
        "formats.toml": FORMATS / "formats.toml",
        "templates": FORMATS / "templates",
    }
    if name in INITRD_FORMATS:
        inputs |= {
            "bios": built("os.image", "bios"),
            "uki": built("os.image", "uki"),
            "initrd": built("os.image.formats", "initrd"),
            "live": built("os.image.formats", "live"),
        }
    out = varied_environment / "out"
    spec: dict[str, Any] = {
        "name": f"os/image/formats:{name}",
        "program": "tools.formats.step",
        "packages": {"tools": str(tools)},
        "inputs": {key: str(path) for key, path in inputs.items()},
        "params": {"format": name},
        "epoch": packages.dates[kind],
        "out": str(out),
    }
    run_step(StepSpec.parse(json.dumps(spec)), store_dir(), lambda _: None)
    outputs = sorted(path.name for path in out.iterdir())
    row = table.find(table.load(FORMATS / "formats.toml"), name)
    assert set(row.files) <= set(outputs)
    different = [file for file in row.files if digest(out / file) != digest(formats(name, file))]
    assert different == []
