"""Download the wheels of a hashed lock with pip, and unpack them into one directory.

    python unpack_wheels.py LOCK DIRECTORY PYTHON_VERSION MACHINE [PIP_OPTION...]

An empty MACHINE stands for the host. The wheels are unpacked instead of installed, because pip
would add scripts and records with paths of this host. PEX would start pip once for each wheel.

The script supports CPython 3.9 and later. It needs pip, and otherwise only the standard library.
"""

import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

GLIBC_MINORS = range(39, 4, -1)
DATA = re.compile(r"[^/]+\.data/(?P<scheme>[^/]+)/(?P<path>.*)")


def platform_options(machine):
    """Return the options with which pip takes any manylinux wheel for a CPU."""
    if not machine:
        return []
    tags = [*(f"manylinux_2_{minor}" for minor in GLIBC_MINORS), "manylinux2014"]
    return [f"--platform={tag}_{machine}" for tag in tags]


def import_path(name):
    """Return where a member of a wheel belongs in site-packages, or None if it is not for there."""
    data = DATA.fullmatch(name)
    if data is None:
        return name
    return data["path"] if data["scheme"] in ("purelib", "platlib") else None


def unpack(wheel, directory):
    """Unpack the importable files of a wheel, and its metadata."""
    with zipfile.ZipFile(wheel) as archive:
        for member in archive.infolist():
            path = import_path(member.filename)
            if path and not member.is_dir():
                member.filename = path
                archive.extract(member, directory)


def main(lock, directory, python, machine, *pip_options):
    """Return pip's exit status."""
    with tempfile.TemporaryDirectory(dir=".") as wheels:
        status = subprocess.call(
            [
                *(sys.executable, "-m", "pip", "download", "-q", "--disable-pip-version-check"),
                *("--no-cache-dir", "--require-hashes", "--no-deps", "--only-binary=:all:"),
                *("--implementation=cp", f"--python-version={python}", *platform_options(machine)),
                *(*pip_options, "--dest", wheels, "-r", lock),
            ]
        )
        if status == 0:
            for wheel in sorted(Path(wheels).iterdir()):
                unpack(wheel, directory)
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
