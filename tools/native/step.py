"""Build step that compiles modules for the Python of the tools tree, which is also the image's.

Inputs: `python` (the sources) and `site-packages` (mypyc). Parameter: `list`, the path of the
module whose `MODULES` names the modules to compile.

Outputs: the stripped library, its index, and LICENSE.mypyc, because the library contains mypyc's
runtime.
"""

from __future__ import annotations

import runpy
import shutil
import sys
import textwrap

from services.lib.compiled import NativeError
from services.lib.proc import ProgramFailed
from tools.native.compile import Compiler
from tools.native.compile import build as compile_modules
from tools.native.interpreters import installed_interpreter
from tools.sandbox import guest


def build(step: guest.Step) -> None:
    """Compile the modules."""
    sources, mypyc = step.build / "sources", step.inputs["site-packages"]
    # Without generated modules, mypyc treats messages as Any, as it does in every other build.
    shutil.copytree(step.inputs["python"], sources, ignore=shutil.ignore_patterns("*_pb2*"))
    modules = runpy.run_path(str(sources / step.params["list"]))["MODULES"]
    compiler = Compiler(("gcc", "-s"), installed_interpreter(sys.executable))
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


if __name__ == "__main__":
    guest.main(build)
