"""`./strake venv`: create a virtual environment for editors and debuggers."""

import click

from cli.progress.builds import spinner
from tools.buildsystem import editor_venv
from tools.workspace import cache_dir, repo_root


@click.command()
def venv() -> None:
    """Create dist/venv for your editor and debugger, and print the path of its Python.

    It has the locked packages, pytest, ruff, mypy, this source tree and the generated protobuf
    modules. Run the command again when a lock or a .proto file has changed. `./strake presubmit`
    does that too.
    """
    root = repo_root()
    tools = editor_venv.EditorTools.install(root, cache_dir())
    with spinner("creating the environment"):
        python = editor_venv.provide(root, tools)
    click.echo(python)
