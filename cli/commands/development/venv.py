"""`./strake venv`: create a virtual environment for editors and debuggers."""

from __future__ import annotations

import click

from cli.caches import protos
from cli.progress.builds import spinner
from tools.buildsystem import editor_venv
from tools.buildsystem.cache import install_locked
from tools.workspace import cache_dir, repo_root


@click.command()
def venv() -> None:
    """Create dist/venv for your editor and debugger, and print the path of its Python.

    It has the locked packages, pytest, this source tree and the generated protobuf modules. Run
    the command again when a lock or a .proto file has changed.
    """
    root = repo_root()
    protoc = install_locked(root / protos.LOCK, cache_dir() / "protoc", "the protobuf compiler")
    with spinner("creating the environment"):
        python = editor_venv.create(root, root / "dist/venv", protoc)
    click.echo(python)
