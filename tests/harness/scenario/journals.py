"""Save the journals of a failed scenario's machines, next to their consoles.

A journal can be read only while its machine runs, and an error stops the machines on its way up. So
running machines are registered here, and their journals are saved at the moment of the failure.
Without `STRAKE_EVIDENCE`, this module does nothing. See `tools.vm.evidence`.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from services.lib.errors import StrakeError
from tools.lab import Backend, SwitchPort
from tools.lab.lab import SystemHandle
from tools.lab.machine import RunningMachine
from tools.vm import Credential, VirtualMachine

_COMMAND = "journalctl --no-pager --all --output=short-precise"
_TIMEOUT_S = 120.0
_SSH_TIMEOUT_S = 15.0

_running: dict[Path, Callable[[], bytes]] = {}
"""The function that reads the journal of each running machine, by the machine's console file."""


def save_all() -> None:
    """Save the journal of every running machine. If one cannot be read, its file says why."""
    for console, read in list(_running.items()):
        _save(console, read)


@contextmanager
def saved_on_failure(machine: VirtualMachine) -> Iterator[None]:
    """Register a virtual machine for the block, and save its journal if the block fails."""

    def read() -> bytes:
        machine.wait_ssh(_SSH_TIMEOUT_S)
        return machine.ssh(f"sudo {_COMMAND}", timeout=_TIMEOUT_S).stdout

    with _registered(machine.console.copy, read):
        yield


@dataclass(frozen=True, slots=True)
class RegisteringBackend:
    """A lab backend that registers the systems of another one."""

    backend: Backend

    @contextmanager
    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> Iterator[SystemHandle]:
        """Start a system and yield it when it has finished booting."""
        with self.backend.start(name, port, credentials) as handle:
            if isinstance(handle, RunningMachine):
                registered = saved_on_failure(handle.machine)
            else:
                read = partial(handle.run, _COMMAND, timeout=_TIMEOUT_S)
                registered = _registered(handle.console.copy, lambda: read().stdout)
            with registered:
                yield handle


@contextmanager
def _registered(console: Path | None, read: Callable[[], bytes]) -> Iterator[None]:
    if console is None or console in _running:
        yield
        return
    _running[console] = read
    try:
        yield
    except Exception:
        _save(console, read)
        raise
    finally:
        del _running[console]


def _save(console: Path, read: Callable[[], bytes]) -> None:
    journal = console.with_suffix(".journal")
    try:
        journal.write_bytes(read())
    except StrakeError as error:
        with journal.open("a") as file:
            file.write(f"-- the journal could not be read: {error.message}\n")
