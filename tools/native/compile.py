"""Compile Python modules into one shared library, using mypyc and a C compiler."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import run
from services.lib.runtime.compiled import INDEX, ModuleIndex, init_function_suffix, library_file
from tools.native import emit
from tools.native.interpreters import DEFAULT_INTERPRETER, Interpreter

GROUP = "services"
"""The name of the library. Its symbols contain it, so it must not name a brand."""
EMIT_TIMEOUT_S = 900.0
COMPILE_TIMEOUT_S = 600.0
FLAGS = ("-O1", "-fPIC", "-fno-plt", "-fno-semantic-interposition", "-fwrapv", "-DNDEBUG", "-w")
"""Higher optimisation levels compile 50 % more slowly and give no measurable speedup."""
LINK_FLAGS = ("-shared", "-Wl,-Bsymbolic", "-Wl,-z,relro,-z,now")
"""-Bsymbolic makes modules call each other directly instead of through the PLT."""
_UNITS = 12
"""The number of translation units for the generated code. It must not depend on the host."""


@dataclass(frozen=True, slots=True)
class Compiler:
    """The command prefix that runs a C compiler, and the interpreter that it compiles for."""

    argv: tuple[str, ...]
    python: Interpreter = DEFAULT_INTERPRETER


def build(
    root: Path, modules: Sequence[str], mypyc: Path, compiler: Compiler, target: Path
) -> None:
    """Compile modules of the tree at `root` into the directory `target`, for `install`.

    Args:
        mypyc: the directory that contains mypyc and its dependencies.

    Raises:
        ProgramError: mypyc or the C compiler failed.
    """
    with tempfile.TemporaryDirectory(prefix="native-", dir=target.parent) as scratch:
        work = Path(scratch)
        plan = _emit(compiler.python, root, modules, mypyc, work)
        library = str(plan["library"])
        include = [*_strings(plan["include"]), str(work)]
        sources = _combined([work / source for source in _strings(plan["sources"])], work)
        shims = plan["shims"]
        assert isinstance(shims, dict)
        sources.append(_entry_points(shims, work))
        objects = _objects(compiler, sources, include, work)
        file = target / library_file(compiler.python.version)
        run([*compiler.argv, *LINK_FLAGS, "-o", file, *objects], timeout=COMPILE_TIMEOUT_S)
    ModuleIndex(library, tuple(modules)).write(target / INDEX)


def _emit(
    python: Interpreter, root: Path, modules: Iterable[str], mypyc: Path, work: Path
) -> dict[str, object]:
    """Generate C in `work`, and return the JSON in which `emit` describes the files."""
    files = [module.replace(".", "/") + ".py" for module in modules]
    done = run(
        [python.program, Path(emit.__file__).resolve(), work, GROUP, *files],
        # The order of sets in mypyc must not vary, or the library would not be reproducible.
        env={"PYTHONPATH": str(mypyc), "PYTHONDONTWRITEBYTECODE": "1", "PYTHONHASHSEED": "0"},
        cwd=root,
        timeout=EMIT_TIMEOUT_S,
    )
    plan = json.loads(done.stdout.splitlines()[-1])
    assert isinstance(plan, dict)
    return plan


def _strings(value: object) -> list[str]:
    assert isinstance(value, list)
    return value


def _combined(sources: Sequence[Path], work: Path) -> list[Path]:
    """Combine the generated C files into a few, so that their large headers are parsed less often.

    The files of mypyc's runtime stay as they are.
    """
    generated = [source for source in sources if source.name.startswith("__native")]
    combined = [work / f"combined_{index}.c" for index in range(min(_UNITS, len(generated)))]
    for index, path in enumerate(combined):
        path.write_bytes(b"".join(source.read_bytes() for source in generated[index::_UNITS]))
    return combined + [source for source in sources if source not in generated]


def _entry_points(shims: Mapping[str, str], work: Path) -> Path:
    """Write one C file that includes the small entry-point shims of all modules.

    mypyc names each entry point after the last component of its module's name. That name may not be
    unique, so each entry point is renamed with a macro.
    """
    lines: list[str] = []
    for index, (module, shim) in enumerate(shims.items()):
        default_name = f"PyInit_{module.rpartition('.')[2]}"
        lines += [
            f"#define {default_name} PyInit_{init_function_suffix(module)}",
            # Every shim also defines this symbol, which only Windows needs.
            f"#define PyInit___init__ unused_{index}",
            f'#include "{work / shim}"',
            "#undef PyInit___init__",
            f"#undef {default_name}",
        ]
    path = work / "entry_points.c"
    path.write_text("\n".join([*lines, ""]))
    return path


def _objects(
    compiler: Compiler, sources: Iterable[Path], include: Iterable[str], work: Path
) -> list[Path]:
    """Compile the sources in parallel, one per CPU, and return the object files."""
    flags = [*FLAGS, *compiler.python.header_flags, *(f"-I{directory}" for directory in include)]

    def compile_one(numbered: tuple[int, Path]) -> Path:
        index, source = numbered
        target = work / f"{index}.o"
        argv: list[str | Path] = [*compiler.argv, *flags, "-c", source, "-o", target]
        run(argv, cwd=work, timeout=COMPILE_TIMEOUT_S)
        return target

    # Start the largest sources first, because they take longest.
    numbered = sorted(enumerate(sources), key=lambda row: -row[1].stat().st_size)
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        objects = pool.map(compile_one, numbered)
        # Restore the original order. File sizes depend on the length of the `work` path, and the
        # link order must not.
        return sorted(objects, key=lambda path: int(path.stem))
