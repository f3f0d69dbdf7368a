"""Fixtures for the tests that share one healthy machine."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.plugins.machines import TINY_IMAGE_TAR, Boot, log_in
from tools.vm import VirtualMachine
from tools.vm.image import MIB

EXTRA_MIB = 2048
HOST_KEY = "/etc/ssh/ssh_host_ed25519_key.pub"


@pytest.fixture(scope="module")
def machine(boot: Boot, raw: Path) -> Iterator[VirtualMachine]:
    with boot("healthy", disk_size=raw.stat().st_size // MIB + EXTRA_MIB) as machine:
        log_in(machine)
        yield machine


@pytest.fixture(scope="module")
def tiny(machine: VirtualMachine) -> str:
    """Import a minimal container image and return its name."""
    machine.ssh(f"{TINY_IMAGE_TAR} | sudo podman import - localhost/tiny")
    return "localhost/tiny"
