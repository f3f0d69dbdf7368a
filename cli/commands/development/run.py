"""`./strake run`: run a service or client program from the source tree."""

__lazy_modules__ = ["cli.caches", "cli.caches.protos", "tools.workspace"]

import importlib
import os
import sys

import click

from cli.caches import compiled
from cli.caches.protos import activate
from cli.program_group import ProgramGroup
from services.fleet.client.options import PROGRAM_PATH_VARIABLE
from services.programs import Program
from tools.workspace import cache_dir, repo_root

_INFO_FLAGS = frozenset(("-h", "-help", "--help", "-version", "--version"))
"""Flags that only print information, so the server is not compiled for them."""


def _start(program: Program, arguments: list[str]) -> None:
    if program.compiled and not _INFO_FLAGS & set(arguments):
        compiled.activate(repo_root(), cache_dir())
    activate(repo_root(), cache_dir())  # This makes the generated protobuf modules importable.
    # fleetctl gives this path to ssh, as the program that answers its prompts (SSH_ASKPASS).
    os.environ.setdefault(PROGRAM_PATH_VARIABLE, str(repo_root() / "strake"))
    os.chdir(os.environ.get("STRAKE_CALLER_DIR", "."))
    main = importlib.import_module(program.module).main
    sys.exit(main(arguments))


@click.group(cls=ProgramGroup, start=_start)
def run() -> None:
    """Run etcd, its tools, fleetctl, gear, rkt or locksmithctl from the source tree.

    \b
    ./strake run etcd --data-dir /tmp/one
    ./strake run etcdctl put greeting hello

    Arguments and the environment are passed to the program, and its exit status is returned. Put
    --help after the program's name to see its options. Paths are relative to your directory.
    """
