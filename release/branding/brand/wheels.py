"""Turn the wheels that a brand asks for into .deb files of the brand.

pip resolves the requirements for the image's Python, and each wheel becomes a file such as
packages/pypi-flask_3.1.0_amd64.deb. From there on, it is locked, installed and listed in the SBOMs
like any other package of the vendor. Only wheels are accepted, so no setup script runs.
"""

import csv
import importlib.metadata
import io
import json
import lzma
import os
import re
import sys
import tarfile
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import quote, unquote

from release.errors import ReleaseError
from services.lib import files
from services.lib.proc import ProgramFailed, run
from tools import pylock
from tools.brand import Brand
from tools.debian import commands, deb822, lock
from tools.debian.deb import ar
from tools.package_settings import DIRECTORY, PYPI, WHEELS, is_wheel

_PREFIX = "pypi-"
_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
_PIP = """
import json, runpy, sys
from pip._vendor.packaging import markers
environment = markers.default_environment() | json.loads(sys.argv.pop(1))
markers.default_environment = environment.copy
runpy.run_module("pip", run_name="__main__")
"""
"""A script that runs pip with the environment markers in its first argument.

Whatever its options say, pip would evaluate a marker such as `python_version` for its own Python.
"""
_OF_THIS_HOST = ("INSTALLER", "RECORD", "REQUESTED", "direct_url.json")
"""The files in .dist-info that describe pip's installation on this host, and are left out."""

Files = Mapping[str, tuple[int, bytes]]
"""The mode and content of files, by path."""


class WheelError(ReleaseError):
    """A brand's Python requirements cannot be met."""


def packaged(directory: Path, architecture: str) -> list[str]:
    """Return the paths of the files that `update` has written for an architecture."""
    found = directory.glob(f"{DIRECTORY}/{_PREFIX}*_{architecture}.deb")
    return sorted(str(path.relative_to(directory)) for path in found)


def update(
    root: Path,
    brand: Brand,
    architectures: Sequence[str],
    *,
    keep_versions: bool,
) -> None:
    """Write the packages of the brand's wheels, and delete those of wheels that it has dropped.

    `root` is the source tree. Raises WheelError, and changes nothing then.
    """
    old_paths = {path for name in _MACHINES for path in packaged(brand.directory, name)}
    debs: dict[str, bytes] = {}
    if wanted := list(filter(is_wheel, brand.packages)):
        image = lock.load(commands.lock_path(root)).packages
        (python_version,) = (package.version for package in image if package.name == "python3")
        with tempfile.TemporaryDirectory(prefix="strake-wheels-") as work:
            run([sys.executable, "-m", "venv", work])
            for name in architectures:
                pip = _Pip(Path(work), brand.directory, python_version.partition("-")[0], name)
                kept = packaged(brand.directory, name) if keep_versions else []
                debs |= _as_debs(pip.install(wanted, kept), name)
    for path, data in debs.items():
        (brand.directory / DIRECTORY).mkdir(exist_ok=True)
        files.write(brand.directory / path, data)
    for path in old_paths - debs.keys():
        (brand.directory / path).unlink()


@dataclass(frozen=True, slots=True)
class _Pip:
    """pip in the virtual environment `work`, for one architecture of an image.

    `python` is the version of the image's Python, without Debian's revision, such as 3.13.5.
    """

    work: Path
    brand_directory: Path
    python: str
    architecture: str

    def install(self, wanted: Iterable[str], kept: Iterable[str]) -> Path:
        """Return a directory with the libraries. They keep the versions in `kept`, if they can."""
        requirements = [item.removeprefix(PYPI) for item in wanted if self._is_for_machine(item)]
        # The file names in `kept` look like pypi-flask_3.1.0_amd64.deb.
        pins = (PurePosixPath(path).name.removeprefix(_PREFIX).split("_") for path in kept)
        constraints = self.work / "constraints.txt"
        constraints.write_text(
            "".join(f"{name}=={unquote(version)}\n" for name, version, _ in pins)
        )
        if constraints.stat().st_size:
            with suppress(WheelError):
                return self._install("--constraint", str(constraints), *requirements)
        return self._install(*requirements)

    def _is_for_machine(self, item: str) -> bool:
        """Return whether a requirement is anything but a wheel file of another architecture."""
        others = (name for key, name in _MACHINES.items() if key != self.architecture)
        return not item.endswith(tuple(f"_{name}.whl" for name in others))

    def _install(self, *arguments: str) -> Path:
        target = Path(tempfile.mkdtemp(dir=self.work))
        machine = _MACHINES[self.architecture]
        markers = {
            "python_version": self.python.rpartition(".")[0],
            "python_full_version": self.python,
            "implementation_version": self.python,
            "platform_machine": machine,
        }
        argv = [str(self.work / "bin/python"), "-c", _PIP, json.dumps(markers), "install", "-qq"]
        argv += ["--disable-pip-version-check", "--only-binary=:all:", "--no-compile"]
        argv += [f"--target={target}", f"--platform=linux_{machine}"]
        argv += pylock.Target(self.python, machine).pip_flags()
        try:
            run([*argv, *arguments], env=pylock.pip_env(), cwd=self.brand_directory)
        except ProgramFailed as error:
            reasons = re.findall(r"(?m)^ERROR: (.*)", error.tail) or [error.message]
            raise WheelError(
                f"the Python libraries cannot be installed for {self.architecture}: {reasons[0]}",
                f"each needs a wheel for Python {self.python}; edit packages in brand.toml",
            ) from error
        return target


def _as_debs(target: Path, architecture: str) -> dict[str, bytes]:
    """Return a package for each distribution that pip has installed, by its path in the brand."""
    debs = {}
    taken: set[str] = set()
    for info in sorted(target.glob("*.dist-info")):
        distribution = importlib.metadata.Distribution.at(info)
        name = _PREFIX + pylock.normalise(distribution.name)
        version = distribution.version
        control = {
            "Package": name,
            "Version": version.replace("!", ":"),  # Python's epoch 1!2.0 is Debian's 1:2.0.
            "Architecture": architecture,
            "Maintainer": "unknown",
            "Depends": "python3",
            "Description": f"The Python library {distribution.name}",
        }
        contents = _files_of(info, name)
        # Two distributions may have one file, such as a namespace's __init__.py. dpkg refuses that.
        contents = {path: entry for path, entry in contents.items() if path not in taken}
        taken.update(contents)
        members = (
            ("debian-binary", b"2.0\n"),
            ("control.tar.xz", _tar({"control": (0o644, deb822.dump(control).encode())})),
            ("data.tar.xz", _tar(contents)),
        )
        debs[f"{DIRECTORY}/{name}_{quote(version, '+')}_{architecture}.deb"] = ar(members)
    return debs


def _files_of(info: Path, package: str) -> Files:
    """Return a distribution's files by their paths in the image. Its RECORD lists them."""
    found = {}
    licences = []
    for listed, *_ in sorted(csv.reader((info / "RECORD").read_text("utf-8").splitlines())):
        # With --target, what belongs below the prefix, such as ../../bin/flask, is in bin/flask.
        relative = PurePosixPath(listed.removeprefix("../../"))
        source = info.parent / relative
        is_metadata = relative.parts[0] == info.name
        if is_metadata and relative.name in _OF_THIS_HOST:
            continue
        data = source.read_bytes()
        if is_metadata and re.match(r"(?i)licen[cs]e|copying|notice", relative.name):
            licences.append(data)
        if listed.startswith("../../bin/"):
            data = re.sub(rb"\A#!.*python.*", b"#!/usr/bin/python3", data)
        path = f"usr/{relative}" if listed.startswith("../../") else f"{WHEELS}/{relative}"
        mode = 0o755 if os.access(source, os.X_OK) else 0o644
        found[path] = (mode, data)
    # Without a licence file, the notice is the header fields of METADATA.
    notice = b"\n".join(licences) or (info / "METADATA").read_bytes().partition(b"\n\n")[0]
    return found | {f"usr/share/doc/{package}/copyright": (0o644, notice)}


def _tar(contents: Files) -> bytes:
    directories = {str(parent) for path in contents for parent in PurePosixPath(path).parents}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted((directories - {"."}) | contents.keys()):
            member = tarfile.TarInfo(f"./{path}")
            member.mode, data = contents.get(path, (0o755, b""))
            member.type = tarfile.REGTYPE if path in contents else tarfile.DIRTYPE
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return lzma.compress(out.getvalue(), preset=1)
