"""Build step that compiles modules for the Python of the tools tree, which is also the image's.

Inputs: `python` (the sources) and `site-packages` (mypyc). Parameter: `list`, the path of the
module whose `MODULES` names the modules to compile. With the parameter `triplet`, they are compiled
for that architecture, and the debs have the headers of its Python.

Outputs: the stripped library, its index, and LICENSE.mypyc, because the library contains mypyc's
runtime.
"""

from __future__ import annotations

import runpy
import shutil
import sys
import textwrap

from services.lib.proc import ProgramFailed
from services.lib.runtime.compiled import CURRENT_PYTHON, NativeError
from tools.debian.deb import Deb
from tools.debian.unpack import Unpacker
from tools.native.compile import Compiler
from tools.native.compile import build as compile_modules
from tools.native.interpreters import Interpreter, installed_interpreter
from tools.sandbox import guest


def build(step: guest.Step) -> None:
    """Compile the modules."""
    sources = step.build / "sources"
    mypyc = step.inputs["site-packages"]
    # Without generated modules, mypyc treats messages as Any, as it does in every other build.
    shutil.copytree(step.inputs["python"], sources, ignore=shutil.ignore_patterns("*_pb2*"))
    modules = runpy.run_path(str(sources / step.params["list"]))["MODULES"]
    compiler = _compiler(step)
    guest.progress(f"compile {len(modules)} modules for Python {compiler.python.version}")
    target = step.build / "compiled"
    target.mkdir()
    try:
        compile_modules(sources, modules, mypyc, compiler, target)
    except ProgramFailed as failure:
        raise NativeError(
            f"the modules do not compile:\n{textwrap.indent(failure.tail, '  ')}",
            f"fix them, or remove them from {step.params['list']}",
        ) from failure
    shutil.copytree(target, step.out, dirs_exist_ok=True)
    (licence,) = mypyc.glob("mypy-*.dist-info/licenses/LICENSE")
    shutil.copyfile(licence, step.out / "LICENSE.mypyc")


def _compiler(step: guest.Step) -> Compiler:
    if "triplet" not in step.params:
        return Compiler(("gcc", "-s"), installed_interpreter(sys.executable))
    # mypyc's C code is the same for all 64-bit architectures, so the host's Python generates it.
    root = step.build / "target"
    root.mkdir()
    # Only the headers are needed, so these three directories are skipped.
    unpacker = Unpacker(root, step.epoch, ("usr/bin/", "usr/lib/", "usr/share/"))
    unpacker.add(Deb(step.debs[f"libpython{CURRENT_PYTHON}-dev"]), "headers")
    headers = root / f"usr/include/python{CURRENT_PYTHON}"
    python = Interpreter(CURRENT_PYTHON, sys.executable, headers)
    return Compiler((f"{step.params['triplet']}-gcc", "-s"), python)


if __name__ == "__main__":
    guest.main(build)
