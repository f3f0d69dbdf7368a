"""Build step that makes the manual's site. A warning or a broken link fails it.

Inputs: `docs`, `brand`, `look` (the brand's TOML files, with page.toml if it has one),
`version` (which every page shows) and `site-packages` (Sphinx).

Output: manual.tar.gz, with the site in the directory `docs`.
"""

from __future__ import annotations

import gzip
import os
import shutil
import sys
import tarfile
import textwrap
from pathlib import Path

from release.manual import pages, project
from release.publishing import theme
from services.lib.proc import ProgramFailed, run
from services.lib.release.version import Version, load_version
from tools.sandbox import guest

ARCHIVE = "manual.tar.gz"
_SOURCES = Path(__file__).resolve().parents[2]
_UNUSED = (".buildinfo", "objects.inv", "_sources", "_static/searchtools.js")


def build(step: guest.Step) -> None:
    """Build the site and archive it."""
    look = theme.load(step.inputs["brand"], step.inputs["look"] / theme.FILE)
    version = load_version(step.inputs["version"])
    site = make_site(step.inputs["docs"], look, version, step.inputs["site-packages"], step.build)
    archive(site, step.out / ARCHIVE, step.epoch)


def make_site(
    docs: Path, look: theme.Theme, version: Version, site_packages: Path, work: Path
) -> Path:
    """Build the site below `work`, and return its directory. Raises ManualError."""
    source = work / "source"
    site = work / "site"
    project.write(docs, look, version, source)
    guest.progress("run Sphinx")
    env = {
        "PYTHONPATH": os.pathsep.join(map(str, (_SOURCES, site_packages))),
        "PYTHONHASHSEED": "0",
        "PYTHONUTF8": "1",
    }
    options = ("--quiet", "--no-color", "--fail-on-warning", "--doctree-dir", work / "doctrees")
    try:
        run([sys.executable, "-sB", "-m", "sphinx", *options, source, site], env=env)
    except ProgramFailed as failure:
        warnings = failure.tail.replace(f"{source}/", "docs/").replace("index.md", pages.INDEX)
        raise pages.ManualError(
            f"Sphinx rejects the manual:\n{textwrap.indent(warnings, '  ')}"
        ) from failure
    for path in (site / name for name in _UNUSED):
        if path.is_dir():
            shutil.rmtree(path)
        path.unlink(missing_ok=True)
    return site


def archive(site: Path, file: Path, epoch: int) -> None:
    """Write a site as a reproducible tar archive."""
    with (
        file.open("wb") as raw,
        gzip.GzipFile("", "wb", fileobj=raw, mtime=0) as compressed,
        tarfile.TarFile(fileobj=compressed, mode="w", format=tarfile.USTAR_FORMAT) as tar,
    ):
        for path in sorted(path for path in site.rglob("*") if path.is_file()):
            member = tarfile.TarInfo(f"docs/{path.relative_to(site)}")
            member.size = path.stat().st_size
            member.mtime = epoch
            with path.open("rb") as data:
                tar.addfile(member, data)


def unpack(file: Path, directory: Path) -> None:
    """Write the site in an archive of this step into a directory."""
    with tarfile.open(file) as tar:
        for member in tar:
            if (data := tar.extractfile(member)) is not None:
                path = directory / Path(member.name).relative_to("docs")
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(data.read())


if __name__ == "__main__":
    guest.main(build)
