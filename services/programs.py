"""The programs that the services provide, under their upstream names.

`./strake run` and the entry points of the Python packages are generated from this list.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final


@dataclass(frozen=True, slots=True)
class Program:
    """A module with a `main` that takes arguments and returns an exit status."""

    module: str
    summary: str
    compiled: bool = False
    """Whether some of its modules are compiled with mypyc."""


PROGRAMS: Final[Mapping[str, Program]] = MappingProxyType(
    {
        "etcd": Program("services.etcd.entry_point", "Run an etcd member.", compiled=True),
        "etcdutl": Program("services.etcd.utl.__main__", "Inspect and restore etcd data offline."),
        "etcdctl": Program("services.etcd.ctl.__main__", "The command-line client for etcd."),
        "discovery": Program("services.etcd.discovery.__main__", "Run an etcd discovery service."),
        "fleetctl": Program("services.cluster.ctl.__main__", "The command-line client for fleet."),
        "gear": Program("services.containers.cli.__main__", "Run images as systemd services."),
        "rkt": Program("services.containers.rkt.__main__", "Run rkt's commands on podman."),
        "locksmithctl": Program("services.update.locksmithctl.__main__", "Manage the reboot lock."),
        "update-server": Program("services.update_server.__main__", "Run the update server."),
        "updateservicectl": Program(
            "services.update_server.ctl.__main__", "The command-line client for the update server."
        ),
    }
)
