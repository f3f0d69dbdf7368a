"""An emulated TPM 2.0 for a machine: swtpm, from the locked tools tree."""

import shlex
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.lib.proc import FIXED_ENV, run
from tools.vm.machine import dying_with_parent
from tools.vm.programs import Programs

STATE = "tpm"
"""The directory, in a machine's own, that holds the secrets of its TPM."""


@contextmanager
def emulated(programs: Programs, directory: Path, *, keep: bool) -> Iterator[Path]:
    """Run the TPM of the machine in `directory`, and yield the path of its control socket.

    Without `keep`, it is a new TPM, which cannot unseal what the previous one has sealed.
    """
    state = directory / STATE
    if not keep:
        shutil.rmtree(state, ignore_errors=True)
    if not state.exists():
        _manufacture(programs, state)
    # A socket path is limited to 107 bytes, so it is not in the machine's directory.
    with tempfile.TemporaryDirectory(prefix="tpm-") as scratch:
        path = Path(scratch) / "socket"
        with socket.socket(socket.AF_UNIX) as listener, (directory / "tpm.log").open("wb") as log:
            listener.bind(str(path))
            listener.listen()
            control = f"type=unixio,fd={listener.fileno()}"
            argv = programs.argv(
                "swtpm", "socket", "--tpm2", "--tpmstate", "dir=.", "--ctrl", control
            )
            process = subprocess.Popen(
                dying_with_parent(argv),
                cwd=state,
                env={**FIXED_ENV, **programs.env},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                pass_fds=[listener.fileno()],
                process_group=0,
            )
        try:
            yield path
        finally:
            process.kill()
            process.wait()


def _manufacture(programs: Programs, state: Path) -> None:
    """Create a TPM with one PCR bank, as servers have. Each bank costs a hash of the UKI."""
    state.mkdir(mode=0o700)
    # swtpm_setup starts swtpm itself. This script makes it use the tools tree's loader.
    (state / "swtpm.sh").write_text(f'exec {shlex.join(programs.argv("swtpm"))} "$@"\n')
    options = ("--tpm2", "--tpm-state=.", "--pcr-banks=sha256", "--config=/dev/null")
    argv = programs.argv("swtpm_setup", *options, "--tpm=/bin/sh swtpm.sh socket")
    run(argv, env=programs.env, cwd=state)
