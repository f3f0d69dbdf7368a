"""Checks of what a released cluster member and a released gear stored, on a system in a lab.

The system must be the first of its lab, because the member's certificates name that address.
"""

from __future__ import annotations

import lzma
from pathlib import Path

from services.lib.proc import ProgramFailed
from tests.compatibility.released import recorded
from tests.harness.scenario import ScenarioError, wait_until
from tools.lab import System

_SAMPLE = "/var/tmp/sample"
_OF_THE_HOST = ("since", "room", "hostname", "problem")
_OF_RUNNING_CONTAINERS = (
    "ActiveState", "SubState", "Pid", "Health", "HealthReason", "Warnings",
    "Up", "Address", "Reason",
)  # fmt: skip
_NEED_IMAGES = ("deploy-dry-run.txt", "rollback-dry-run.txt", "clean.txt")


def check_cluster_member(archive: Path, system: System, work: Path) -> str:
    """Give the system the member's files, reboot it, and compare what its clients print."""
    _install(archive, system, "member")
    system.reboot()
    system.run("systemctl start etcd fleet flanneld")
    commands = recorded.commands(recorded.unpack(archive, work) / "expected")
    failures: list[str] = []

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE} && . sample/env && {command}").text

    def matches() -> bool:
        # The member registers itself and starts its units again in the first seconds.
        for file, command in list(commands.items()):
            try:
                recorded.expect_output(file, output(command), _OF_THE_HOST)
            except (ProgramFailed, ScenarioError) as error:
                failures.append(error.message)
                return False
            del commands[file]
        return True

    count = len(commands)
    wait_until(matches, "the outputs match", 180, interval=2, explain=lambda: failures[-1])
    system.run(f"cd {_SAMPLE} && . olga/env && fleetctl list-units")
    return f"{count} outputs"


def check_gear(archive: Path, system: System, work: Path) -> str:
    """Give the system gear's files and accounts, and compare what gear prints without images."""
    _install(archive, system, "host")
    system.run(
        f"cd {_SAMPLE}/files && for name in passwd shadow group gshadow; do"
        " cat $name.added >>/etc/$name; done && systemctl daemon-reload"
    )
    expected = recorded.unpack(archive, work) / "expected"
    commands = {f: c for f, c in recorded.commands(expected).items() if f.name not in _NEED_IMAGES}

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE}/files && {command}", check=False).text

    return recorded.expect_outputs(commands, output, _OF_RUNNING_CONTAINERS)


def _install(archive: Path, system: System, folder: str) -> None:
    """Unpack the sample on the system, and copy `etc` and `var` of its `folder` into place."""
    system.run(
        f"mkdir {_SAMPLE} && tar --numeric-owner --strip-components=1 -xpC {_SAMPLE}",
        stdin=lzma.decompress(archive.read_bytes()),
    )
    system.run(f"cd {_SAMPLE}/{folder} && cp -a etc/. /etc && cp -a var/. /var")
