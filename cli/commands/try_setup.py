"""The labs and the progress log that the `./strake try` commands share."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any

import click

from cli.commands.boot import image_dir, vm_programs
from cli.commands.build import IMAGE, run_build
from tools.lab import ContainerBackend, FirstAllowed, Lab, VmBackend
from tools.vm import Image, Machine, Options, launched

TREE = "os/rootfs:tree"


def timed_log() -> Callable[[str], None]:
    """Return a function that prints each line with the seconds since this call."""
    started = time.monotonic()

    def log(text: str) -> None:
        for line in text.splitlines():
            click.echo(f"{time.monotonic() - started:7.1f} s  {line}")

    return log


def new_lab(vm: bool, scratch: str) -> Lab:
    """Return a lab that uses namespaces if permitted and `vm` is false, else virtual machines."""
    machines = direct_boot_vms(Path(scratch))
    if vm:
        return Lab(machines)
    return Lab(FirstAllowed((containers(), machines)))


def containers() -> ContainerBackend:
    """Return a backend that runs this tree's root file system in namespaces. It needs root."""
    tree = run_build(TREE).artifacts[0]
    return ContainerBackend(next((tree if tree.is_dir() else tree.parent).rglob("root.tar")))


def direct_boot_vms(work_dir: Path) -> VmBackend:
    """Return a backend that boots this tree's image in virtual machines, without firmware."""
    build_lock = Lock()

    @cache
    def image() -> Image:
        return Image.load(image_dir(run_build(IMAGE).artifacts))

    def launch(name: str, **options: Any) -> AbstractContextManager[Machine]:
        with build_lock:
            built, programs = image(), vm_programs()
        vm_options = Options(name=name, direct=True, **options)
        return launched(built, vm_options, programs, base=work_dir)

    return VmBackend(launch)
