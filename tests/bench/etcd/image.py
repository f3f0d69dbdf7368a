"""The image's etcd, run on this host with the image's Python, libraries and compiled modules."""

import tarfile
from pathlib import Path

from services.lib.proc import run
from tests.bench.etcd.load import LoadError
from tests.faults.processes import Program
from tools.debian import toolstree
from tools.image.payload_step import PAYLOAD
from tools.image.tree_step import COMPILED

_NEEDED = ("usr/bin/python3", "usr/lib/python3", "usr/lib/x86_64-linux-gnu/", PAYLOAD)


def from_image(archive: Path, directory: Path) -> Program:
    """Unpack what etcd needs from an image's root.tar into `directory`, and return the program.

    Raises:
        LoadError: the image's etcd does not load its compiled modules.
        ProgramError: it does not start.
    """
    with tarfile.open(archive) as tar:
        members = [one for one in tar if one.name.startswith(_NEEDED)]
        tar.extractall(directory, members, filter="tar")  # The default refuses absolute links.
    python = toolstree.program(directory, "usr/bin/python3")
    argv = (*python, "-sPB", "-m", "services.etcd.entry_point")
    env = {"PYTHONHOME": str(directory / "usr"), "PYTHONPATH": str(directory / PAYLOAD)}
    # The program says so on standard error if it has compiled modules and cannot load them.
    note = run([*argv, "--version"], env=env).stderr.decode()
    if note or not (directory / COMPILED).is_dir():
        raise LoadError(f"the etcd in {archive} runs without compiled modules", note.strip())
    return Program("strake", argv, env)
