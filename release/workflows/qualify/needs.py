"""The capabilities that a check can need from its host, and the probes for them."""

import os
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path

from tools.lab import mode

RELEASED_SAMPLES = "STRAKE_RELEASED_SAMPLES"
"""The variable that names the directory with what released versions stored."""


def _always() -> str:
    return ""


def _namespaces() -> str:
    choice = mode.choose()
    return f"it needs namespaces, but {choice.reason}" if choice.mode is mode.Mode.MACHINES else ""


def _root() -> str:
    return "" if os.geteuid() == 0 else "it needs root"


def _released_samples() -> str:
    directory = os.environ.get(RELEASED_SAMPLES)
    if directory and Path(directory).is_dir():
        return ""
    return f"{RELEASED_SAMPLES} does not name the directory with the samples of released versions"


NEEDS: Mapping[str, Callable[[], str]] = {
    "vm": _always,  # QEMU comes from locked packages, and emulates without KVM.
    "lab": _always,  # A lab falls back from namespaces to virtual machines.
    "downloads": _always,  # The check fails if it cannot reach a package index.
    "namespaces": _namespaces,
    "root": _root,
    "released-samples": _released_samples,
}


@cache
def missing(need: str) -> str:
    """Return why this host lacks a capability, or an empty string if it has it."""
    return NEEDS[need]()
