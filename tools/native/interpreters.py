"""Target interpreters for compilation. A library works with one minor version of CPython."""

from __future__ import annotations

import json
import sys
import sysconfig
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import run
from services.lib.runtime.compiled import NativeError

_PROBE = (
    "import json, sysconfig as s;"
    "print(json.dumps([s.get_python_version(), s.get_config_var('SOABI'), s.get_path('include')]))"
)


@dataclass(frozen=True, slots=True)
class Interpreter:
    """A CPython: its version (such as 3.15), its executable, and the directory of `Python.h`."""

    version: str
    program: str
    headers: Path

    @property
    def header_flags(self) -> tuple[str, ...]:
        """The include flags for a C compiler. Debian keeps some headers one directory up."""
        return f"-I{self.headers}", f"-idirafter{self.headers.parent}"


DEFAULT_INTERPRETER = Interpreter(
    sysconfig.get_python_version(), sys.executable, Path(sysconfig.get_path("include"))
)
"""The interpreter that runs this program."""


def installed_interpreter(program: str) -> Interpreter:
    """Inspect an interpreter that is installed on this host.

    Raises:
        NativeError: its ABI is unsupported, or its headers are missing.
        ProgramError: it does not run.
    """
    version, abi, headers = json.loads(run([program, "-I", "-c", _PROBE]).stdout)
    if abi != f"cpython-{version.replace('.', '')}-x86_64-linux-gnu":
        raise NativeError(f"{program} is {abi}", "use a standard CPython for x86-64 with glibc")
    if not Path(headers, "Python.h").is_file():
        raise NativeError(f"{headers} has no Python.h", "install python3-dev or python3-devel")
    return Interpreter(version, program, Path(headers))
