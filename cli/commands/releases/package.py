"""`./strake package`: build Python packages of the services, for use without a clone."""

import tempfile
from pathlib import Path

import click

from cli.caches import compiled
from cli.caches.protos import prepare
from cli.paths import CallerPath
from release.contents.artifacts import PACKAGES
from release.contents.wheel import contents
from release.contents.wheel.names import installed_name
from release.contents.wheel.tree import source_archive
from services.etcd.compiled_modules import MODULES
from services.lib.cli.table import table_row
from services.lib.files import sha256, write
from tools.buildsystem.cache import content_key, create_once
from tools.native import compiler
from tools.native.interpreters import Interpreter, installed_interpreter
from tools.workspace import cache_dir, repo_root, store_dir


@click.command()
@click.option("--pure", is_flag=True, help="Skip the wheel with compiled modules.")
@click.option(
    "--directory",
    type=CallerPath(file_okay=False),
    help="Output directory.  [default: dist/python]",
)
@click.option(
    "--python",
    type=CallerPath(exists=True, dir_okay=False),
    help="Compile for this interpreter, using its headers, instead of the default ones.",
)
def package(pure: bool, directory: Path | None, python: Path | None) -> None:
    """Build wheels and a source distribution of the services, and list them.

    \b
    strake             etcd, fleetctl, gear, rkt, strake.etcd, strake.buildkit, the strake command
    strake_programs    etcd, etcdctl, fleetctl, gear and the other programs as commands

    The strake package has two wheels: a pure Python wheel, and a compiled wheel for CPython 3.13
    and 3.15 on x86-64, whose etcd server is twice as fast. The packages are reproducible, and every
    cut signs and publishes them.
    """
    interpreter = installed_interpreter(str(python)) if python else None
    for path in make_packages(directory, pure=pure, python=interpreter):
        click.echo(table_row((sha256(path), path.stat().st_size, path), (0, 12), right=(1,)))


def make_packages(
    directory: Path | None = None, *, pure: bool = False, python: Interpreter | None = None
) -> list[Path]:
    """Build the packages of this source tree and return their paths.

    Raises:
        StrakeError: the sources cannot be packaged or compiled.
    """
    root = repo_root()
    cache = cache_dir()
    strake = contents.strake(root, prepare(root, cache), source_archive(root))
    wheels = [
        strake.pure(),
        contents.programs(root).pure(),
        contents.source_distribution(root, strake),
    ]
    if not pure:
        pythons = (python,) if python else compiler.locked_interpreters(root, store_dir())
        compiled_dirs = {
            interpreter.version: _compiled(strake, interpreter, root, cache)
            for interpreter in pythons
        }
        wheels.append(strake.native(compiled_dirs))
    if directory is None:
        directory = root / "dist" / PACKAGES
        for older in directory.glob("strake[-_]*"):
            older.unlink()  # users pass these files to pip with a glob
    directory.mkdir(parents=True, exist_ok=True)
    for wheel in wheels:
        write(directory / wheel.name, wheel.data)
    return [directory / wheel.name for wheel in wheels]


def _compiled(strake: contents.Package, python: Interpreter, root: Path, cache: Path) -> Path:
    """Return the directory of a package's compiled modules, which are cached by content."""
    sources = {
        name: data
        for name, data in strake.files.items()
        # Generated modules are untyped. If they are absent, mypyc treats them as Any.
        if name.endswith(".py") and not name.endswith("_pb2.py")
    }
    parts = [name.encode() + b"\0" + data for name, data in sources.items()]
    parts += [(root / lock).read_bytes() for lock in (compiled.LOCK, compiler.LOCK)]
    parts += [python.version.encode(), bytes(python.headers)]
    target = cache / "compiled" / content_key(parts)

    def populate(staging: Path) -> None:
        with tempfile.TemporaryDirectory(dir=staging.parent) as work:
            for name, data in sources.items():
                path = Path(work, name)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(data)
            modules = [installed_name(module) for module in MODULES]
            compiled.compile_modules(root, cache, Path(work), modules, staging, python)

    create_once(target, populate)
    return target
