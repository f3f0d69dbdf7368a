"""Track running machines, with one state directory per machine name.

The process that runs a machine holds a lock in that directory. A machine is running if and only if
the lock is held, so a crash leaves no stale state. The state file tells other processes, such as
`strake ssh`, how to reach the machine.
"""

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

from services.lib import files
from services.lib.runtime import locks
from tools.vm.errors import NoSuchVm, VmError, VmStarting
from tools.vm.ssh import Login

DEFAULT_NAME = "strake"
IMAGES = "images"
"""The directory of cached disks. It is next to the machines' directories, so it is reserved."""

_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,62}")
_POLL_S = 0.3
_HANDOVER_S = 3.0
"""How long `wait_running` goes on waiting after the name of a starting machine was released.

`./strake boot` claims a name for the build, releases it, and claims it again for the machine. In
between, the machine seems not to exist.
"""


@dataclass(frozen=True, slots=True)
class VmState:
    """The contents of a running machine's state file.

    Attributes:
        pid: the PID of QEMU.
        ssh_port: the port on the host's loopback interface, or 0 if SSH is not forwarded.
        key, log: the paths of the private SSH key and of the console's log.
    """

    name: str
    pid: int
    ssh_port: int
    key: str
    accel: str
    log: str

    @property
    def login(self) -> Login:
        """The settings for an SSH connection to the machine."""
        return Login(self.ssh_port, Path(self.key))


@contextmanager
def claim(base: Path, name: str) -> Iterator[Path]:
    """Lock the state directory of machine `name` for the block, and yield its path.

    Raises:
        VmError: a machine with that name is running, or the name is invalid.
    """
    directory = _directory(base, name)
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    busy = VmError(
        f"a machine named {name} is already running", "stop it first, or choose another --name"
    )
    with locks.held(directory / "lock", create=0o600, busy=busy):
        try:
            (directory / "state.json").unlink(missing_ok=True)
            yield directory
        finally:
            (directory / "state.json").unlink(missing_ok=True)


def publish(directory: Path, state: VmState) -> None:
    """Write the machine's state file atomically, so that other processes can find the machine."""
    files.write(directory / "state.json", (json.dumps(asdict(state), indent=1) + "\n").encode())


def running(base: Path, name: str = DEFAULT_NAME) -> VmState:
    """Return the state of the running machine with this name.

    Raises:
        NoSuchVm: no such machine is running.
        VmStarting: its name is claimed, but it does not run yet.
    """
    directory = _directory(base, name)
    if not locks.is_held(directory / "lock"):
        others = ", ".join(names(base))
        raise NoSuchVm(
            f"no machine named {name} is running",
            f"select a running machine with --name: {others}" if others else "start one",
            command="" if others else "./strake boot",
        )
    try:
        values = json.loads((directory / "state.json").read_text(encoding="utf-8"))
    except FileNotFoundError, ValueError:
        raise VmStarting(f"the machine {name} is still starting", "try again in a moment") from None
    return VmState(**values)


def wait_running(base: Path, name: str) -> VmState:
    """Return a machine's state, and wait for it as long as another process is starting it.

    Raises:
        NoSuchVm: nothing is starting that machine, or its start has failed.
    """
    give_up = 0.0  # Until the machine has been seen starting, give up at once.
    while True:
        try:
            return running(base, name)
        except VmStarting:
            give_up = time.monotonic() + _HANDOVER_S
        except NoSuchVm:
            if time.monotonic() >= give_up:
                raise
        time.sleep(_POLL_S)


def names(base: Path) -> tuple[str, ...]:
    """Return the sorted names of all running machines."""
    held = (lock for lock in base.glob("*/lock") if locks.is_held(lock))
    return tuple(sorted(lock.parent.name for lock in held if lock.with_name("state.json").exists()))


def _directory(base: Path, name: str) -> Path:
    if not _NAME.fullmatch(name):
        raise VmError(f"“{name}” is not a valid machine name", "use a-z, 0-9, dot and dash")
    if name == IMAGES:
        raise VmError(
            f"a machine cannot be named {name}", "that name is reserved for the image cache"
        )
    return base / name
