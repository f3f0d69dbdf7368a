"""Tests of `Lab` with a fake backend."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from services.lib.proc import Completed
from tools.lab import Lab, NotAllowed, SwitchPort
from tools.vm import Credential
from tools.vm.serial import Serial


@dataclass
class Fake:
    """A fake that acts both as the backend and as each system that it starts."""

    log: list[str] = field(default_factory=list)
    networks: list[str] = field(default_factory=list)

    @property
    def console(self) -> Serial:
        raise NotImplementedError

    def run(self, command: str, *, stdin: bytes = b"", **_options: object) -> Completed:
        if stdin:
            self.networks.append(stdin.decode())
        return Completed((command,), 0, b"", b"", time.monotonic())

    def reboot(self) -> None:
        raise NotAllowed("a fake cannot reboot")

    @contextmanager
    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> Iterator[Fake]:
        self.log.append(f"{name} starts")
        yield self
        self.log.append(f"{name} ends")


def test_each_system_has_an_address_of_its_own() -> None:
    backend = Fake()
    with Lab(backend) as lab:
        systems = [lab.start(name) for name in ("one", "two", "three")]
        assert len({system.address for system in systems}) == 3
        for system, network in zip(systems, backend.networks, strict=True):
            assert f"Address={system.address}/24" in network
        assert backend.log == ["one starts", "two starts", "three starts"]
    assert backend.log[3:] == ["three ends", "two ends", "one ends"]
